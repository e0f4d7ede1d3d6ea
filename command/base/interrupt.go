package base

import (
	"bufio"
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/term"
)

// interruptGrace is how long an interrupted command may take to return. The process ends within a second.
const interruptGrace = 750 * time.Millisecond

// runInterruptibly runs a command, and cancels its context at SIGINT or SIGTERM. A command that is
// busy in a library or blocked in a read does not notice that, so it is abandoned: the process is about to end.
func (c *Command) runInterruptibly(r Runner, o *IO, args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if c.StopsSlowly {
		return r.Run(ctx, o, args)
	}
	restoreTerminal := saveTerminal(o)
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx, o, args) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-time.After(interruptGrace):
		restoreTerminal()
		return context.Canceled
	}
}

// saveTerminal returns a function that undoes changes to the terminal, such as the hidden input of a password.
func saveTerminal(o *IO) (restore func()) {
	file, ok := o.In.(*os.File)
	if !ok {
		return func() {}
	}
	fd := int(file.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return func() {} // not a terminal, so there is nothing to restore
	}
	return func() { _ = term.Restore(fd, before) }
}

// ReadLine reads a line from standard input. Unlike a plain read, it returns when ctx is cancelled.
func (o *IO) ReadLine(ctx context.Context) (string, error) {
	lines := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(o.In).ReadString('\n') // the end of the input is an empty answer
		lines <- line
	}()
	select {
	case line := <-lines:
		return line, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
