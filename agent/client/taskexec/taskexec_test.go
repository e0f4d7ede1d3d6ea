package taskexec

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// fake runs commands in this process.
type fake struct {
	plugins.Driver
	stream func(context.Context, *plugins.ExecOptions) (*plugins.ExitResult, error)
	plain  *plugins.ExecResult
}

func (f *fake) ExecTask(context.Context, string, []string, time.Duration) (*plugins.ExecResult, error) {
	if f.plain == nil {
		return nil, errors.New("the plain exec was asked")
	}
	return f.plain, nil
}

func (f *fake) ExecTaskStreaming(ctx context.Context, _ string, o *plugins.ExecOptions) (*plugins.ExitResult, error) {
	return f.stream(ctx, o)
}

// caller is who asked for the command: it sends in and then, unless it stays, ends or breaks off.
type caller struct {
	in   []*msg.ExecInput
	then error
	out  strings.Builder
	code int
}

func (c *caller) recv() (*msg.ExecInput, error) {
	if len(c.in) == 0 {
		if c.then == nil {
			select {}
		}
		return nil, c.then
	}
	m := c.in[0]
	c.in = c.in[1:]
	return m, nil
}

func (c *caller) send(m *msg.ExecOutput) error {
	c.out.Write(m.Stdout)
	c.out.WriteString(strings.ToUpper(string(m.Stderr)))
	if m.Exited {
		c.code = m.ExitCode
	}
	return nil
}

func run(t *testing.T, f *fake, c *caller, tty bool) error {
	t.Helper()
	c.code = -1
	d := &driverset.Driver{Driver: f, Name: "fake", Caps: &plugins.Capabilities{Exec: true}}
	return Run(t.Context(), d, "id", &msg.ExecStart{Command: []string{"x"}, TTY: tty}, c.recv, c.send)
}

func TestStreams(t *testing.T) {
	f := &fake{stream: func(_ context.Context, o *plugins.ExecOptions) (*plugins.ExitResult, error) {
		data, err := io.ReadAll(o.Stdin)
		if err != nil {
			return nil, err
		}
		size := <-o.Resize
		_, _ = o.Stdout.Write(data)
		_, _ = o.Stderr.Write([]byte("err"))
		return &plugins.ExitResult{ExitCode: size.Height}, nil
	}}
	c := &caller{in: []*msg.ExecInput{
		{Size: &msg.TerminalSize{Height: 1}}, {Size: &msg.TerminalSize{Height: 7}}, {Stdin: []byte("in")},
		{Stdin: []byte("put"), StdinEnd: true}, {Stdin: []byte("late")},
	}}
	if err := run(t, f, c, true); err != nil || c.out.String() != "inputERR" || c.code != 7 {
		t.Errorf("%v %q %d", err, &c.out, c.code)
	}
}

// TestCallerGone: the command ends with who asked for it.
func TestCallerGone(t *testing.T) {
	f := &fake{stream: func(ctx context.Context, _ *plugins.ExecOptions) (*plugins.ExitResult, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
	if err := run(t, f, &caller{then: errors.New("gone")}, false); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

func TestPlainExec(t *testing.T) {
	f := &fake{
		stream: func(context.Context, *plugins.ExecOptions) (*plugins.ExitResult, error) {
			return nil, errors.ErrUnsupported
		},
		plain: &plugins.ExecResult{Stdout: []byte("a\nb\n"), Stderr: []byte("c\n"), Exit: plugins.ExitResult{ExitCode: 4}},
	}
	for tty, want := range map[bool]string{false: "a\nb\nC\n", true: "a\r\nb\r\nc\r\n"} {
		c := &caller{}
		if err := run(t, f, c, tty); err != nil || c.out.String() != want || c.code != 4 {
			t.Errorf("%v %q %d", err, &c.out, c.code)
		}
	}
}

func TestWords(t *testing.T) {
	f := &fake{stream: func(context.Context, *plugins.ExecOptions) (*plugins.ExitResult, error) {
		return nil, errors.New("command not found: bash")
	}}
	c := &caller{}
	if err := run(t, f, c, false); model.CodeOf(err) != model.CodeNotFound || !strings.Contains(err.Error(), "/bin/sh") || c.code != -1 {
		t.Error(err)
	}
	d := &driverset.Driver{Driver: f, Name: "fake", Caps: &plugins.Capabilities{}}
	if err := Run(t.Context(), d, "id", &msg.ExecStart{}, c.recv, c.send); err == nil || !strings.Contains(err.Error(), "the driver fake cannot") {
		t.Error(err)
	}
}

func TestDriverWithoutOverrides(t *testing.T) {
	d, c := &driverset.Driver{Driver: &fake{}, Name: "fake", Caps: &plugins.Capabilities{Exec: true}}, &caller{}
	err := Run(t.Context(), d, "id", &msg.ExecStart{Setup: &msg.ExecSetup{Command: []string{"x"}, User: "root"}}, c.recv, c.send)
	if err == nil || !strings.Contains(err.Error(), "leave out -u") {
		t.Error(err)
	}
}
