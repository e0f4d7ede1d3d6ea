package streams

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// replayAge is how young a container must be for attach to show its output from the start. kubectl run attaches only
// after the start, and would miss the first lines.
const replayAge = time.Minute

// containers returns all containers of a pod, the main ones first.
func containers(pod *corev1.Pod) []corev1.Container {
	all := slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers)
	for _, c := range pod.Spec.EphemeralContainers {
		all = append(all, corev1.Container(c.EphemeralContainerCommon))
	}
	return all
}

// attach follows a container's log, and passes the client's input to its process.
func (q *request) attach() error {
	c, err := q.startedContainer()
	if err != nil {
		return err
	}
	sel := q.selectAll(c)
	sel.Follow = true
	if begins := runBegins(c.state); len(begins) > 0 {
		sel.Since = begins[len(begins)-1]
	}
	if time.Since(c.state.StartedAt) > replayAge {
		sel.tail = 0
	}
	if _, err := q.seekTail(sel); err != nil {
		return err
	}
	return q.upgrade(func(s *session) (int, error) {
		show := func(f *msg.OutputFrame) error {
			for _, chunk := range f.Chunks {
				if err := s.print(chunk.Data, chunk.Stderr); err != nil {
					return err
				}
			}
			sel.Cursor = f.Cursor
			return nil
		}
		ctx, cancel := context.WithCancelCause(s.ctx)
		defer cancel(nil)
		q.passInput(s, c, cancel)
		err := q.output(ctx, sel, show)
		switch cause := context.Cause(ctx); {
		case cause == errEnough: // the process has ended, but the log goes on if the container restarts
			sel.Follow = false
			return 0, q.output(s.ctx, sel, show)
		case cause != nil:
			return 0, cause
		}
		return 0, err
	})
}

// passInput begins to send a session's input to a container. It calls over with errEnough when the container's process has
// ended, or with the reason why it gets no input.
func (q *request) passInput(s *session, c container, over func(error)) {
	if !s.wanted.stdin || c.state.State == model.TaskDead {
		s.listen(func(*msg.ExecInput) {})
		return
	}
	st, err := msg.ClientExec.Open(s.ctx, q.servers)
	if err != nil {
		s.listen(func(*msg.ExecInput) {})
		over(err)
		return
	}
	once := slices.ContainsFunc(containers(q.pod.Object), func(spec corev1.Container) bool { return spec.Name == c.name && spec.StdinOnce })
	// If the stream has ended, Recv tells why a Send failed.
	_ = st.Send(&msg.ExecInput{Start: &msg.ExecStart{QueryOptions: q.options(), AllocID: q.pod.Alloc.ID, Task: c.task, Attach: true, Once: once}})
	s.listen(func(in *msg.ExecInput) { _ = st.Send(in) })
	go func() { // ends with the session
		switch _, err := st.Recv(); {
		case ended(err) == nil:
			over(errEnough)
		default:
			over(err)
		}
	}()
}
