// Package remoteexec runs a command in a running task for the leader, as steppe exec does for a user.
package remoteexec

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

const (
	// PartBytes is the most that one message carries. With its header, that fits a buffer of 128 KiB.
	PartBytes = 127 << 10
	saidBytes = 1200
)

// Command is a program with its arguments, and the task that runs it.
type Command struct {
	Task string
	Args []string
	// In, if set, writes the standard input. If it fails, the command is killed without having seen an end of its input.
	In func(io.Writer) error
	// Out, if set, gets the standard output.
	Out io.Writer
}

// ExitError is the failure of a command, with the end of its standard error.
type ExitError struct {
	Code int
	Said string
}

// Error returns what the command has said, in one line.
func (e *ExitError) Error() string {
	if e.Said == "" {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return strings.Join(strings.Fields(e.Said), " ")
}

// Run runs a command in an allocation on a node. The error has the code unavailable if the task is away, or the command was killed.
func Run(ctx context.Context, node rpc.Caller, a *model.Allocation, cmd Command) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var feeding sync.WaitGroup
	defer feeding.Wait()
	defer cancel(nil)
	st, err := msg.ClientExec.Open(ctx, node)
	if err != nil {
		return away(a, err)
	}
	defer st.Close()
	start := &msg.ExecStart{AllocID: a.ID, Task: cmd.Task, Command: cmd.Args}
	start.Namespace = a.Namespace
	_ = st.Send(&msg.ExecInput{Start: start}) // if this fails, Recv returns the error
	feeding.Go(func() {
		if err := feed(st, cmd.In); err != nil && !errors.Is(err, errNotRead) {
			cancel(err)
		}
	})
	var said []byte
	for {
		m, err := st.Recv()
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return away(a, err)
		case m.Exited && m.ExitCode == 0:
			return nil
		case m.Exited && (m.ExitCode > 128 || m.ExitCode < 0):
			return away(a, errors.New("a command in it was killed"))
		case m.Exited:
			return &ExitError{m.ExitCode, strings.ToValidUTF8(string(said), "")}
		}
		said = append(said, m.Stderr...)
		said = said[max(0, len(said)-saidBytes):]
		if cmd.Out != nil && len(m.Stdout) > 0 {
			if _, err := cmd.Out.Write(m.Stdout); err != nil {
				return err
			}
		}
	}
}

func away(a *model.Allocation, err error) error {
	if model.CodeOf(err) == model.CodeDenied {
		return err
	}
	return model.Errorf(model.CodeUnavailable, "waiting for %s: %s", a.JobID, err.Error())
}

type stream = rpc.Stream[msg.ExecInput, msg.ExecOutput]

// feed ends a command's input only if all of it was written.
func feed(st *stream, in func(io.Writer) error) error {
	if in != nil {
		w := bufio.NewWriterSize(stdin{st}, PartBytes)
		if err := in(w); err != nil {
			return err
		}
		if err := w.Flush(); err != nil {
			return err
		}
	}
	_ = st.Send(&msg.ExecInput{StdinEnd: true}) // if this fails, Recv returns the error
	return nil
}

var errNotRead = errors.New("the command no longer reads its input")

type stdin struct{ st *stream }

// Write implements io.Writer.
func (s stdin) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, PartBytes) {
		if s.st.Send(&msg.ExecInput{Stdin: bytes.Clone(part)}) != nil { // messages within a process are not copied
			return 0, errNotRead
		}
	}
	return len(p), nil
}

// Text returns an input for a command.
func Text(s string) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.WriteString(w, s)
		return err
	}
}

// Output holds what a command prints. That comes from a tenant's image, and so needs a limit.
type Output struct {
	Bytes []byte
	Limit int
}

// Write implements io.Writer.
func (o *Output) Write(p []byte) (int, error) {
	if len(o.Bytes)+len(p) > o.Limit {
		return 0, fmt.Errorf("a command in the task has printed more than %d bytes", o.Limit)
	}
	o.Bytes = append(o.Bytes, p...)
	return len(p), nil
}

// Shell returns the Args that run a script with arguments.
func Shell(script string, args ...string) []string {
	return append([]string{"/bin/sh", "-c", script, "sh"}, args...)
}
