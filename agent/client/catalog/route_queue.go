package catalog

import "time"

// ingressPatience is how long the node's filters and virtual addresses wait for its ingress.
const ingressPatience = time.Second

// routeQueue hands updates to the ingress in their order, so that a proxy that hangs holds up nothing else. Only Run uses it.
type routeQueue struct {
	// done is closed when the last update has been handed on. It is nil while none is awaited.
	done chan struct{}
	// since is when the queue was last empty.
	since time.Time
}

func (q *routeQueue) add(publish func()) {
	earlier, done := q.done, make(chan struct{})
	if earlier == nil {
		q.since = time.Now()
	}
	q.done = done
	go func() {
		defer close(done)
		if earlier != nil {
			<-earlier
		}
		publish()
	}()
}

// await reports whether the queue is empty. It waits for that until the queue has been busy for ingressPatience.
func (q *routeQueue) await() (isEmpty bool) {
	if q.done == nil {
		return true
	}
	select {
	case <-q.done:
	case <-time.After(ingressPatience - time.Since(q.since)):
	}
	select {
	case <-q.done:
		q.done = nil
	default:
	}
	return q.done == nil
}

// finish waits for all updates.
func (q *routeQueue) finish() {
	if q.done != nil {
		<-q.done
	}
}
