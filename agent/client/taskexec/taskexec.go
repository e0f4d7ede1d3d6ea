// Package taskexec implements `alloc exec` on the node: it runs a command in a task and connects it to a
// remote caller's streams.
//
// Contract: Run returns when the command has ended and all that it wrote has been sent, or when ctx ends,
// which kills the command. The last message that is sent has Exited; after an error there is none. Errors are
// worded for operators.
//
// Invariants: a message is never modified after it is sent, because in-process messages are not copied; one message is sent at
// a time; a command that does not read its stdin blocks only further input.
//
// Example:
//
//	err := taskexec.Run(ctx, driver, taskID, start, stream.Recv, stream.Send)
package taskexec

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"sync"

	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Run executes start.Command in the task that the driver knows as id. recv and send are the stream to the caller;
// recv must return an error soon after Run has returned.
func Run(
	ctx context.Context, d *driverset.Driver, id string, start *msg.ExecStart,
	recv func() (*msg.ExecInput, error), send func(*msg.ExecOutput) error,
) error {
	x, ok := d.Driver.(plugins.ExecTasker)
	if !ok || !d.Caps.Exec {
		return model.Errorf(model.CodeInvalid, "the driver %s cannot run commands in its tasks", d.Name)
	}
	setup := SetupOf(start)
	if start.Setup != nil && !d.Caps.ExecOverrides {
		return model.Errorf(model.CodeInvalid, "the driver %s cannot run a command with another user, directory or environment: leave out -u, -w and -env",
			d.Name)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	out := &output{send: send}
	stdin, feed := io.Pipe()
	defer stdin.CloseWithError(io.ErrClosedPipe) // discard further input
	sizes := make(chan plugins.TermSize, 1)
	go receive(recv, feed, sizes, cancel)
	exit, err := x.ExecTaskStreaming(ctx, id, &plugins.ExecOptions{
		Command: setup.Command, User: setup.User, WorkDir: setup.WorkDir, Env: setup.Env, TTY: start.TTY, Stdin: stdin, Resize: sizes,
		Stdout: writer{out, false}, Stderr: writer{out, true},
	})
	if err != nil && start.Setup == nil && !out.began() && unsupported(err) {
		exit, err = execBuffered(ctx, x, id, start, out)
	}
	if err != nil {
		return explain(err)
	}
	return out.put(&msg.ExecOutput{Exited: true, ExitCode: exit.ExitCode})
}

// SetupOf returns start.Setup, or builds one from start.Command if the caller sent only that.
func SetupOf(start *msg.ExecStart) *msg.ExecSetup {
	return cmp.Or(start.Setup, &msg.ExecSetup{Command: start.Command})
}

// WithEnv returns start with further variables. Those that it has itself win.
func WithEnv(start *msg.ExecStart, env map[string]string) *msg.ExecStart {
	if len(env) == 0 {
		return start
	}
	with := *start
	with.Setup = new(*SetupOf(start))
	with.Setup.Env = maps.Clone(env)
	maps.Copy(with.Setup.Env, SetupOf(start).Env)
	return &with
}

// ResolveAction returns a copy of start with the command of the named action, taken from the allocation's version of the job.
func ResolveAction(start *msg.ExecStart, a *msg.AssignedAlloc, task string) (*msg.ExecStart, error) {
	job, group := a.Alloc.JobID, a.Alloc.TaskGroup
	if cmp.Or(start.JobID, job) != job || cmp.Or(start.Group, group) != group {
		return nil, model.Errorf(model.CodeInvalid, "allocation %s belongs to another job or group", start.AllocID)
	}
	for _, action := range a.Job.Actions() {
		if action.TaskGroupName == group && action.TaskName == task && action.Name == start.Action {
			resolved := *start
			resolved.Command = action.CommandLine()
			resolved.Setup = nil
			return &resolved, nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "task %q has no action %q in the version of the job that allocation %s runs",
		task, start.Action, start.AllocID)
}

// unsupported reports whether err means that a third-party plugin has no streaming exec. The error may come from
// the plugin library or be worded by the plugin's author.
func unsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errtext.NotSupported.In(err)
}

// execBuffered runs a command without stdin or a terminal, and sends its output once it has exited.
func execBuffered(ctx context.Context, x plugins.ExecTasker, id string, start *msg.ExecStart, out *output) (*plugins.ExitResult, error) {
	r, err := x.ExecTask(ctx, id, start.Command, 0)
	if err != nil {
		return nil, err
	}
	for _, part := range []struct {
		data   []byte
		stderr bool
	}{{r.Stdout, false}, {r.Stderr, true}} {
		if start.TTY { // the caller's terminal is raw and expects CRLF
			part.data, part.stderr = bytes.ReplaceAll(part.data, []byte("\n"), []byte("\r\n")), false
		}
		if _, err := (writer{out, part.stderr}).Write(part.data); err != nil {
			return nil, err
		}
	}
	return &r.Exit, nil
}

// explain adds a hint to a "command not found" error.
func explain(err error) error {
	if errtext.CommandNotFound.In(err) {
		return model.Errorf(model.CodeNotFound, "%w; most images have /bin/sh", err)
	}
	return err
}

// receive forwards the caller's stdin and terminal sizes to the command, until the stream ends.
func receive(recv func() (*msg.ExecInput, error), feed *io.PipeWriter, sizes chan plugins.TermSize, cancel func()) {
	defer feed.Close()
	for {
		m, err := recv()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			cancel() // the caller is gone
			return
		}
		if m.Size != nil {
			latest(sizes, plugins.TermSize{Height: m.Size.Height, Width: m.Size.Width})
		}
		if len(m.Stdin) > 0 {
			_, _ = feed.Write(m.Stdin) // fails once the command no longer reads its stdin
		}
		if m.StdinEnd {
			_ = feed.Close()
		}
	}
}

// latest sends a new terminal size, replacing one that has not been received yet. Only one goroutine calls it.
func latest(sizes chan plugins.TermSize, s plugins.TermSize) {
	select {
	case <-sizes:
	default:
	}
	sizes <- s
}

// output serializes the messages from a command's stdout and stderr.
type output struct {
	mu   sync.Mutex
	some bool
	send func(*msg.ExecOutput) error
}

func (o *output) began() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.some
}

func (o *output) put(m *msg.ExecOutput) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.some = true
	return o.send(m)
}

// writer is the command's stdout or stderr.
type writer struct {
	out    *output
	stderr bool
}

// Write implements io.Writer.
func (w writer) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	m := &msg.ExecOutput{Stdout: bytes.Clone(p)}
	if w.stderr {
		m = &msg.ExecOutput{Stderr: bytes.Clone(p)}
	}
	if err := w.out.put(m); err != nil {
		return 0, err
	}
	return len(p), nil
}
