package base

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/command/ssh"
)

// progressEvery is the pause between two lines about a file that is being sent.
const progressEvery = 5 * time.Second

// useTunnel leads the command's connections through the machines of its context.
func (o *IO) useTunnel(fs *flag.FlagSet, machines []string) {
	if meansThisAgent(fs) {
		machines = machines[:1]
	}
	o.Tunnel = ssh.NewTunnel(machines, o.Say)
	o.client.Dial = o.Tunnel.Dial
}

// logIn connects the command's tunnel, if it has one.
func (o *IO) logIn() error {
	if o.Tunnel == nil {
		return nil
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	o.Tunnel.Connect(ctx)
	if ctx.Err() != nil {
		return context.Canceled
	}
	return nil
}

func (o *IO) disconnect() {
	if o.Tunnel != nil {
		o.Tunnel.Close()
	}
}

// RootShell opens root's shell on a machine. It asks for sudo's password on the terminal, and never uses one machine's for another.
func (o *IO) RootShell(ctx context.Context, machine string) (*ssh.Session, error) {
	s, err := ssh.Open(ctx, machine, false)
	if err != nil {
		return nil, err
	}
	err = s.BecomeRoot(ctx, func(again bool) (string, error) {
		tty := Terminal(o.In)
		if tty == nil {
			return "", errors.New("sudo wants a password, and there is no terminal to ask on: use one, log in as root, or give the user NOPASSWD")
		}
		if again {
			o.Say("sudo has refused that password.")
		}
		return o.AskSecret(ctx, tty, fmt.Sprintf("Password for sudo on %s: ", machine))
	})
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// SendFile writes a file to a machine, and shows how far it is.
func (o *IO) SendFile(ctx context.Context, s *ssh.Session, path string, content ssh.Packed) error {
	o.Say("%s: sending Steppe (%s)", s.Name, Bytes(int64(len(content))))
	said := time.Now()
	return s.Send(ctx, path, content, func(sent int) {
		if time.Since(said) > progressEvery {
			o.Say("%s: %d%% sent", s.Name, int64(sent)*100/int64(len(content)))
			said = time.Now()
		}
	})
}

// On puts a machine's name before an error, and indents its further lines.
func On(machine string, err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	return &machineError{machine, err}
}

type machineError struct {
	machine string
	cause   error
}

func (e *machineError) Error() string {
	return e.machine + ": " + strings.ReplaceAll(strings.TrimSpace(e.cause.Error()), "\n", "\n  ")
}

func (e *machineError) Unwrap() error { return e.cause }
