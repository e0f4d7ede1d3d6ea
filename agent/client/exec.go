package client

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/client/taskexec"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// maxExecSessions limits the exec sessions and forwarded connections that are open at the same time. One
	// namespace gets half of them.
	maxExecSessions = 4096
	// forwardChunkBytes is the most data of a forwarded connection in one message.
	forwardChunkBytes = 32 << 10
	// execUserTimeout limits the wait for a server to confirm that an exec command may run as the requested user.
	execUserTimeout = 5 * time.Second
)

func (c *Client) acquireExecSlot(allocID string) (done func(), err error) {
	return c.acquireSlot(c.execSlots, allocID, "exec sessions and forwarded connections")
}

// exec runs a command inside a task.
func (c *Client) exec(ctx context.Context, st *rpc.Stream[msg.ExecOutput, msg.ExecInput]) error {
	first, err := st.Recv()
	if err != nil {
		return err
	}
	start := first.Start
	if start == nil || start.Action == "" && !start.Attach && len(taskexec.SetupOf(start).Command) == 0 {
		return model.Errorf(model.CodeInvalid, msg.NoCommand)
	}
	done, err := c.acquireExecSlot(start.AllocID)
	if err != nil {
		return err
	}
	defer done()
	r, err := c.allocs.Get(start.AllocID)
	if err != nil {
		return err
	}
	live, err := runningTask(ctx, r, start.Task)
	if err != nil && start.Attach && r.Has(start.Task) { // its process has ended
		return nil
	} else if err != nil {
		return err
	}
	d, err := r.Driver(ctx, *live)
	if err != nil {
		return err
	}
	isolation := d.Caps.FSIsolation
	if taskexec.SetupOf(start).User != "" && isolation != plugins.FSImage {
		isolation = plugins.FSNone // the command runs as a user of the host, which may be root
	}
	if err := mayEnter(ctx, r.Assigned(), live.Task, isolation, c.Node()); err != nil {
		return err
	}
	if err := c.checkExecUser(ctx, r.Assigned().Alloc, taskexec.SetupOf(start).User); err != nil {
		return err
	}
	if start.Attach && !d.Caps.RotatesLogs {
		return model.Errorf(model.CodeInvalid, "the driver %s cannot pass input to its tasks", d.Name)
	} else if start.Attach {
		return ignoreDisconnect(taskexec.Attach(ctx, tasks.ControlDir(live.Config()), live.Ended(), start.Once, st.Recv))
	}
	if start.Action != "" {
		if start, err = taskexec.ResolveAction(start, r.Assigned(), live.Task); err != nil {
			return err
		}
	}
	c.log.Debug("running a command in a task", "alloc_id", start.AllocID, "task", live.Task, "tty", start.TTY)
	return ignoreDisconnect(taskexec.Run(ctx, d, live.ID, taskexec.WithEnv(start, live.Env), st.Recv, st.Send))
}

// checkExecUser asks a server whether the allocation's namespace allows exec commands to run as this user. If no server
// answers, only callers with permission to run commands on the node itself may choose a user.
func (c *Client) checkExecUser(ctx context.Context, a *model.Allocation, user string) error {
	if user == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, execUserTimeout)
	defer cancel()
	_, err := atServer(c, msg.ExecCheckUser)(ctx, &msg.ExecUserRequest{NodeProof: c.proof(), AllocID: a.ID, User: user})
	return judgeExecUser(ctx, a, user, err)
}

// judgeExecUser decides about a user, given the error of the question to the server.
func judgeExecUser(ctx context.Context, a *model.Allocation, user string, err error) error {
	switch {
	case err == nil:
		return nil
	case model.CodeOf(err) == model.CodeInvalid:
		return err
	case rpc.Can(acl.Namespace, acl.AllocNodeExec).Check(rpc.PrincipalOf(ctx), a.Namespace) == nil:
		return nil
	}
	return model.Errorf(model.CodeUnavailable, "no server confirmed that the namespace allows the user %q (%v): try again, or leave out -u", user, err)
}

// runningTask returns the running task of that name. If the name is empty, exactly one task must be running.
func runningTask(ctx context.Context, r *alloc.Runner, task string) (*alloc.Live, error) {
	live, err := r.Live(ctx, task)
	switch {
	case err != nil:
		return nil, err
	case len(live) == 1:
		return &live[0], nil
	case len(live) > 1:
		names := seq.Map(live, func(l alloc.Live) string { return l.Task })
		return nil, model.Errorf(model.CodeInvalid, "the allocation has several tasks, name one: %s", strings.Join(names, ", "))
	case task == "":
		return nil, model.Errorf(model.CodeInvalid, "no task of the allocation is running")
	}
	state := ""
	if u := r.Status(); u != nil && u.TaskStates[task] != nil {
		state = ": it is " + u.TaskStates[task].State
	}
	return nil, model.Errorf(model.CodeInvalid, "task %q is not running%s", task, state)
}

// forward connects the caller to a port of an allocation. It returns when both directions are closed, one of them
// fails, or the allocation ends.
func (c *Client) forward(ctx context.Context, st *rpc.Stream[msg.ForwardData, msg.ForwardData]) error {
	first, err := st.Recv()
	if err != nil {
		return err
	}
	start := first.Start
	if start == nil {
		return model.Errorf(model.CodeInvalid, "no port is named")
	}
	done, err := c.acquireExecSlot(start.AllocID)
	if err != nil {
		return err
	}
	defer done()
	r, err := c.allocs.Get(start.AllocID)
	if err != nil {
		return err
	}
	conn, err := c.dial(ctx, r, start)
	if err != nil {
		return err
	}
	defer conn.Close()
	// An open connection would keep the allocation's network namespace alive.
	defer closeWith(ctx, r, conn)()
	if err := st.Send(&msg.ForwardData{}); err != nil {
		return err
	}
	sent := make(chan struct{})
	go func() { // ends when the connection closes, or when Recv fails after the handler has returned
		defer close(sent)
		if err := toPort(st.Recv, conn); err != nil {
			_ = conn.SetLinger(0) // send a reset, so that the task sees a failure and not a clean close
			_ = conn.Close()
		}
	}()
	if err := fromPort(conn, st.Send); err != nil {
		return err
	}
	select {
	case <-sent:
	case <-ctx.Done():
	case <-r.Ended():
	}
	return nil
}

// closeWith closes the connection when ctx or the allocation ends.
func closeWith(ctx context.Context, r *alloc.Runner, conn net.Conn) (stop func()) {
	over := make(chan struct{})
	go func() {
		select {
		case <-over:
		case <-ctx.Done():
		case <-r.Ended():
		}
		_ = conn.Close() // closing twice is harmless
	}()
	return func() { close(over) }
}

func (c *Client) dial(ctx context.Context, r *alloc.Runner, start *msg.ForwardStart) (*net.TCPConn, error) {
	if !r.EndedAt().IsZero() {
		return nil, model.Errorf(model.CodeInvalid, "allocation %s has ended", start.AllocID)
	}
	if start.Task != "" && !r.Has(start.Task) {
		return nil, model.Errorf(model.CodeNotFound, "unknown task name %q", start.Task)
	}
	a, given, err := r.Attachments(ctx)
	if err != nil {
		return nil, err
	}
	if given == nil {
		return nil, model.Errorf(model.CodeUnavailable, "no task of the allocation has started yet")
	}
	target, err := c.nets.Find(ctx, a, given, start.Task, start.Port)
	if err != nil {
		return nil, err
	}
	return target.Dial(ctx)
}

// toPort copies the caller's data to the connection.
func toPort(recv func() (*msg.ForwardData, error), conn *net.TCPConn) error {
	for {
		m, err := recv()
		if err != nil {
			return err
		}
		if len(m.Data) > 0 {
			if _, err := conn.Write(m.Data); err != nil {
				return err
			}
		}
		if m.End {
			return conn.CloseWrite()
		}
	}
}

// fromPort copies the connection's data to the caller, followed by an end marker.
func fromPort(conn *net.TCPConn, send func(*msg.ForwardData) error) error {
	for {
		buf := make([]byte, forwardChunkBytes) // a new buffer each time, because in-process messages are not copied
		n, err := conn.Read(buf)
		if n > 0 {
			if err := send(&msg.ForwardData{Data: buf[:n]}); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return send(&msg.ForwardData{End: true})
		}
		if err != nil {
			return model.Errorf(model.CodeUnavailable, "the connection broke off: %w", err)
		}
	}
}

// mayEnter requires the alloc-node-exec permission if a command in the task would have access to the whole
// machine.
func mayEnter(ctx context.Context, a *msg.AssignedAlloc, task string, isolation plugins.FSIsolation, node *model.Node) error {
	open := isolation == plugins.FSNone
	for _, g := range a.Job.TaskGroups {
		all := slices.Concat(g.Tasks, seq.Map(a.Alloc.Debug, func(d *model.DebugTask) *model.Task { return d.Task }))
		// A task reaches those whose processes it sees.
		shared := slices.ContainsFunc(all, func(t *model.Task) bool { return t.PIDTarget() != "" })
		for _, t := range all {
			if g.Name == a.Alloc.TaskGroup && (t.Name == task || shared) {
				described := g.FootprintOf(t)
				if isolation == plugins.FSImage {
					described.Driver = footprint.Container // treat any image-based driver like the built-in one: the settings match
				}
				if slices.Contains(footprint.ParsePermissions(node.Attributes[footprint.Attribute(t.Driver)]), footprint.HostPID) {
					described.Defaults = map[string]string{"pid_mode": "host"} // this agent is configured with default_pid_mode = "host"
				}
				open = open || footprint.Of(described).Has(footprint.Machine, footprint.Processes)
			}
		}
	}
	if !open {
		return nil
	}
	return rpc.Can(acl.Namespace, acl.AllocNodeExec).Check(rpc.PrincipalOf(ctx), a.Alloc.Namespace)
}

// Alloc returns an allocation of this node.
func (c *Client) Alloc(id string) (*model.Allocation, error) {
	r, err := c.allocs.Get(id)
	if err != nil {
		return nil, err
	}
	return r.Assigned().Alloc, nil
}
