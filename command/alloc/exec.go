package alloc

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"io"
	"os"
	ossignal "os/signal"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/term"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Exec is "alloc exec".
var Exec = &base.Command{
	Name: "alloc exec", Synopsis: "Run a command, such as a shell, inside a task", Args: "ALLOC COMMAND [ARG...]", MinArgs: 2, MaxArgs: -1, Verbatim: 2,
	Local: base.LocalTasks,
	Long: "Runs a command in a task's container, as the task's user and with its environment. " +
		"-u, -w and -env change these. ALLOC is the id of an allocation, " +
		"or a job's name, which selects its newest running allocation. Put options before COMMAND; everything after it is passed to the command.\n\n" +
		"If standard input and output are terminals, the command gets a terminal too, and typing ~. at the start of a line disconnects. " +
		"Otherwise standard input is passed on. The exit code is that of the command.",
	Example: "steppe exec web /bin/sh\nsteppe exec -u root -w /etc -e DEBUG=1 web sh\nsteppe exec -task db 8f3a psql -U postgres\n" +
		"steppe exec web tar -c /data > data.tar\nsteppe exec web sh -c 'cat > /tmp/file' < file",
	New: func() base.Runner { return &execCmd{} },
}

type execCmd struct {
	stdin, job   bool
	tty          auto
	task, escape string
	group        string
	user, dir    string
	env          map[string]string
}

// auto is a boolean option whose value is detected unless it is given.
type auto struct{ given, on bool }

// String implements flag.Value.
func (a *auto) String() string { return "" }

// Set implements flag.Value.
func (a *auto) Set(s string) (err error) {
	a.given = true
	a.on, err = strconv.ParseBool(s)
	return err
}

// IsBoolFlag lets the option be given without a value.
func (a *auto) IsBoolFlag() bool { return true }

func (e *execCmd) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&e.stdin, "i", true, "Pass standard input to the command.")
	fs.Var(&e.tty, "t", "Give the command a terminal. Without this option it gets one where standard input and output are terminals.")
	for _, name := range []string{"it", "ti"} {
		fs.BoolFunc(name, "The same as -i -t.", func(s string) error {
			e.stdin = true
			return e.tty.Set(s)
		})
	}
	fs.StringVar(&e.user, "u", "", "Run as this `user`: a name or id, with or without :group. Default: the task's.")
	fs.StringVar(&e.user, "user", "", "The same as -u `user`.")
	fs.StringVar(&e.dir, "w", "", "Run in this `directory`, an absolute path. Default: the task's.")
	fs.StringVar(&e.dir, "workdir", "", "The same as -w `directory`.")
	fs.Func("env", "Set a variable: `NAME=value`, or NAME for the value that it has here. May be repeated.", e.setVariable)
	fs.StringVar(&e.task, "task", "", "The `task`. It may be left out when there is only one.")
	fs.StringVar(&e.group, "group", "", "If the argument is a job, choose an allocation of this `group`.")
	fs.BoolVar(&e.job, "job", false, "The first argument is a job, not an allocation.")
	e.escape = "~"
	fs.Func("e", "With NAME=value the same as -env. Otherwise the `character` that, at the beginning of a line and followed by a dot, "+
		"leaves the command's terminal; none for none. Default: ~.", func(s string) error {
		if len(s) > 1 && strings.Contains(s, "=") {
			return e.setVariable(s)
		}
		e.escape = s
		return nil
	})
}

// setVariable parses NAME=value, or NAME to copy the value from this process's environment.
func (e *execCmd) setVariable(text string) error {
	name, value, given := strings.Cut(text, "=")
	if !given {
		value, given = os.LookupEnv(name)
	}
	if !given || name == "" {
		return errors.New("write NAME=value, or the name of a variable that is set here")
	}
	seq.Put(&e.env, name, value)
	return nil
}

// errLeft ends a session when the user types the escape sequence.
var errLeft = errors.New("disconnected: the command was stopped")

func (e *execCmd) Run(ctx context.Context, o *base.IO, args []string) error {
	if e.escape != "none" && len(e.escape) != 1 {
		return model.Errorf(model.CodeInvalid, "-e takes one character, or none, or NAME=value; -env NAME passes a variable on")
	}
	a, err := allocOf(ctx, o, args[0], e.group, e.job)
	if err != nil {
		return err
	}
	task, err := taskOf(a, cmp.Or(e.task, base.ServiceTask(a.Job, args[0]), mainTask(a)))
	if err != nil {
		return err
	}
	return e.session(ctx, o, a.ID, api.Exec{Task: task, Command: args[1:], User: e.user, WorkDir: e.dir, Env: e.env})
}

// Attach runs a command in an allocation, as `steppe exec` does without options.
func Attach(ctx context.Context, o *base.IO, id string, x api.Exec) error {
	return (&execCmd{stdin: true, escape: "~"}).session(ctx, o, id, x)
}

// session connects x to the standard streams, and runs it in an allocation.
func (e *execCmd) session(ctx context.Context, o *base.IO, id string, x api.Exec) error {
	in, out := base.Terminal(o.In), base.Terminal(o.Out)
	if !e.tty.given {
		e.tty.on = e.stdin && in != nil && out != nil
	}
	x.TTY = e.tty.on
	x.Stdout, x.Stderr = o.Out, o.Err
	if x.TTY {
		x.Stdout, x.Stderr = base.Raw(o.Out), base.Raw(o.Err)
	}
	if e.stdin {
		x.Stdin = o.In
	}
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	if shown := cmp.Or(out, in); x.TTY && shown != nil {
		x.Sizes = sizes(ctx, shown)
	}
	code, err := e.attached(ctx, o, id, x, in, leave)
	switch {
	case errors.Is(context.Cause(ctx), errLeft):
		return &base.Exit{Code: base.ExitError, Text: "\n" + errLeft.Error()} // the remote prompt does not end with a newline
	case err != nil:
		return err
	case code != 0:
		return &base.Exit{Code: code}
	}
	return nil
}

// attached runs the command. A local terminal is put in raw mode, so that all keys go to the command, and is
// always restored.
func (e *execCmd) attached(ctx context.Context, o *base.IO, id string, x api.Exec, in *os.File, leave context.CancelCauseFunc) (int, error) {
	if x.TTY && x.Stdin != nil && in != nil {
		// Catch hangups and quits, so that the terminal is restored before the process exits.
		var stop func()
		ctx, stop = ossignal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGQUIT)
		defer stop()
		before, err := term.MakeRaw(int(in.Fd()))
		if err != nil {
			return 0, err
		}
		defer func() { _ = term.Restore(int(in.Fd()), before) }() // fails only if the terminal is gone
		if e.escape != "none" {
			x.Stdin = &escape{in: in, char: e.escape[0], atStart: true, leave: func() { leave(errLeft) }}
		}
	}
	return o.Client.Allocations().Exec(ctx, id, x)
}

// sizes reports how large a terminal is, now and whenever that changes, until ctx ends.
func sizes(ctx context.Context, f *os.File) <-chan api.TerminalSize {
	out := make(chan api.TerminalSize)
	changed, stop := resizes()
	go func() {
		defer stop()
		var last api.TerminalSize
		for {
			width, height, err := term.GetSize(int(f.Fd()))
			if size := (api.TerminalSize{Height: height, Width: width}); err == nil && size != last {
				last = size
				select {
				case out <- size:
				case <-ctx.Done():
					return
				}
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}()
	return out
}

// escape filters terminal input for the escape sequence that ends the session. Typing the escape character twice
// at the start of a line sends it once.
type escape struct {
	in      io.Reader
	char    byte
	leave   func()
	atStart bool // at the start of a line
	held    bool // the escape character was read; the next byte decides its meaning
	rest    []byte
}

// Read implements io.Reader.
func (e *escape) Read(p []byte) (int, error) {
	for len(e.rest) == 0 {
		buf := make([]byte, max(len(p), 1))
		n, err := e.in.Read(buf)
		for _, b := range buf[:n] {
			if e.take(b) {
				e.leave()
				return 0, io.EOF
			}
		}
		if err != nil && len(e.rest) == 0 {
			return 0, err
		}
	}
	n := copy(p, e.rest)
	e.rest = e.rest[n:]
	return n, nil
}

// take processes one input byte, and reports whether it completes the escape sequence that ends the session.
func (e *escape) take(b byte) (leaves bool) {
	switch {
	case e.held && b == '.':
		return true
	case e.held:
		e.held = false
		e.rest = append(e.rest, e.char)
		if b == e.char {
			e.atStart = false
			return false
		}
	case e.atStart && b == e.char:
		e.held = true
		return false
	}
	e.rest = append(e.rest, b)
	e.atStart = b == '\r' || b == '\n'
	return false
}
