package query

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

const (
	// maxWait is the default and the maximum wait of a blocking query. Proxies and API clients set their timeouts
	// above these five minutes.
	maxWait = 5 * time.Minute
	// Up to 1/jitterShare of the wait is added at random, so that waiting clients do not all return at the same
	// instant.
	jitterShare = 16
)

// result is the outcome of running a query on one snapshot.
type result[Resp any] struct {
	resp  *Resp
	index uint64 // index of the last change to the data that was read
	next  string // token of the next page
}

// response is a pointer to a message that embeds msg.QueryMeta.
type response[Resp any] interface {
	*Resp
	ReadMeta() *msg.QueryMeta
}

// run executes a possibly blocking query. It calls look with a snapshot, and again each time one of the topics
// changes, until the result is newer than MinIndex or the wait is over. It fills in the response's QueryMeta.
func run[Resp any, P response[Resp]](ctx context.Context, q *Queries, o *msg.QueryOptions, topics []state.Topic,
	look func(*state.Snapshot) (result[Resp], error),
) (*Resp, error) {
	past := !q.cfg.Past.IsZero()
	if past && o.MinIndex > 0 {
		return nil, model.Errorf(model.CodeInvalid, "the past does not change, so a read of it cannot wait for an index")
	}
	// Verify leadership in the default mode too: a leader that was paused and replaced meanwhile would return old
	// data. The check is free while the leader holds its lease.
	if !o.Stale && !past {
		if _, err := q.cfg.Consensus.ReadIndex(ctx); err != nil {
			return nil, err
		}
	}
	var w *state.Watch
	var timeout <-chan time.Time
	if o.MinIndex > 0 {
		w = q.cfg.Store.Watch(topics...)
		defer w.Close()
		timeout = time.After(waitTime(o.MaxWait))
	}
	for {
		snap, committed := q.snapshot(o)
		res, err := look(snap)
		if err != nil {
			return nil, err
		}
		done := o.MinIndex == 0 || res.index > o.MinIndex
		if !done {
			if done, err = wait(ctx, w, timeout); err != nil {
				return nil, err
			}
		}
		if done {
			meta := P(res.resp).ReadMeta()
			q.fill(meta, res.index, res.next)
			meta.KnownLeader = meta.KnownLeader && committed // a leader that has appeared since does not vouch for this answer
			return res.resp, nil
		}
	}
}

// snapshot is the state that a read sees. Without a leader, a stale read also sees entries that may never be committed.
func (q *Queries) snapshot(o *msg.QueryOptions) (snap *state.Snapshot, committed bool) {
	if o.Stale && q.cfg.Leaderless != nil {
		if snap := q.cfg.Leaderless(); snap != nil {
			return snap, false
		}
	}
	return q.cfg.Store.Snapshot(), true
}

// wait blocks until the state changes or the timeout expires. It returns true on timeout.
func wait(ctx context.Context, w *state.Watch, timeout <-chan time.Time) (over bool, err error) {
	select {
	case <-w.C():
		return false, nil
	case <-timeout:
		return true, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// waitTime returns how long a query blocks, given its MaxWait.
func waitTime(asked time.Duration) time.Duration {
	if asked <= 0 || asked > maxWait {
		asked = maxWait
	}
	return asked + rand.N(asked/jitterShare+1)
}

// fill completes an answer's meta data.
func (q *Queries) fill(m *msg.QueryMeta, index uint64, next string) {
	m.Index = max(index, 1)
	m.NextToken = next
	lead := q.cfg.Consensus.Leadership()
	m.KnownLeader = lead.Self || lead.Addr != ""
	if !lead.Self {
		m.LastContact = q.cfg.Consensus.LastContact()
	}
}

// namespaceOf is the namespace a request is about; "" means all.
func namespaceOf(o *msg.QueryOptions) string {
	if ns := o.RequestNamespace(); ns != model.AllNamespaces {
		return ns
	}
	return ""
}

// visible reports whether a row's namespace matches the one that the request asks for.
func visible(o *msg.QueryOptions, namespace string) bool {
	ns := namespaceOf(o)
	return ns == "" || ns == namespace
}
