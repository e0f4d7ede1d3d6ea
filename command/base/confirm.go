package base

import (
	"context"
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"
)

// Confirm asks whether to go on, and returns an error unless the user agrees.
func (o *IO) Confirm(ctx context.Context) error {
	fmt.Fprint(o.Err, "Go on? [y/N] ")
	line, err := o.ReadLine(ctx)
	if err != nil {
		return err
	}
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return &Exit{Code: ExitError, Text: "Nothing was changed. In a script, give -yes."}
	}
	return nil
}

// ConfirmErasure says what is about to be lost. At a terminal it also asks, unless yes is set.
func (o *IO) ConfirmErasure(ctx context.Context, yes bool, effect string) error {
	o.Say("%s", effect)
	if yes || Terminal(o.In) == nil {
		return nil
	}
	return o.Confirm(ctx)
}

// ConfirmLoss warns of a loss that a command has as a side effect, and asks unless yes is set.
func (o *IO) ConfirmLoss(ctx context.Context, yes bool, loss string) error {
	o.Say("%s %s.", o.Paint(Yellow, "Warning:"), Clean(loss))
	if yes {
		return nil
	}
	return o.Confirm(ctx)
}

// AskSecret reads a line from a terminal without showing it. Ctrl-C ends that, and restores the echo.
func (o *IO) AskSecret(ctx context.Context, tty *os.File, prompt string) (string, error) {
	before, err := term.GetState(int(tty.Fd()))
	if err != nil {
		return "", err
	}
	fmt.Fprint(o.Err, prompt)
	defer o.Say("")
	var typed []byte
	done := make(chan error, 1)
	go func() { // ends with the process at the latest
		var err error
		typed, err = term.ReadPassword(int(tty.Fd()))
		done <- err
	}()
	select {
	case err := <-done:
		return string(typed), err
	case <-ctx.Done():
		_ = term.Restore(int(tty.Fd()), before) // fails only if the terminal is gone
		return "", ctx.Err()
	}
}
