// Package envsource is the first process of a run of an app's env source. It runs the user's command, and hands the variables that
// this prints to the servers, so that they never reach the task's log.
//
// Example:
//
//	if envsource.Main(os.Args) {
//		return
//	}
package envsource

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	mainArg = "__source"
	// maxErrorBytes is how much of the command's standard error is kept.
	maxErrorBytes = 16 << 10
	retryPause    = 2 * time.Second
)

// Main runs an env source if the process was started for that.
func Main(args []string) (handled bool) {
	if len(args) < 3 || args[1] != mainArg {
		return false
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	values, err := read(ctx, args[2:], os.Stderr)
	if err == nil {
		err = report(ctx, values, os.Stdout)
	}
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "No variable was changed: %v\n", err)
		os.Exit(1)
	}
	return true
}

// capped keeps the first bytes that are written to it, and calls full, if that is set, when more come.
type capped struct {
	data     []byte
	limit    int
	exceeded bool
	full     func()
}

// Write implements io.Writer.
func (c *capped) Write(p []byte) (int, error) {
	fits := min(len(p), c.limit-len(c.data))
	c.data = append(c.data, p[:fits]...)
	c.exceeded = c.exceeded || fits < len(p)
	if c.exceeded && c.full != nil {
		c.full()
	}
	return len(p), nil
}

// read runs a command, and returns the variables that it has printed. Only a command that fails has its standard error logged.
func read(ctx context.Context, command []string, log io.Writer) (map[string]string, error) {
	ctx, kill := context.WithCancel(ctx)
	defer kill()
	stdout, stderr := &capped{limit: envfile.MaxBytes, full: kill}, &capped{limit: maxErrorBytes}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = stdout, stderr, time.Second
	err := cmd.Run()
	switch {
	case stdout.exceeded:
		return nil, fmt.Errorf("the command has printed more than %d KiB", envfile.MaxBytes>>10)
	case err != nil && !errors.Is(err, exec.ErrWaitDelay): // a helper that it has left running does no harm
		complaint := stderr.data
		if stderr.exceeded { // a part of a value would not be recognized
			complaint = complaint[:bytes.LastIndexByte(complaint, '\n')+1]
		}
		fmt.Fprint(log, conceal(string(complaint), stdout.data, os.Environ()))
		return nil, fmt.Errorf("the command has failed: %w", err)
	}
	return parse(stdout.data)
}

// report tries until the run's time is over, because the app may be in the middle of another release.
func report(ctx context.Context, values map[string]string, log io.Writer) error {
	token := os.Getenv("NOMAD_TOKEN")
	if text, err := os.ReadFile("/secrets/nomad_token"); err == nil { // the app may have a variable of that name
		token = string(text)
	}
	client, err := api.New(api.Config{Address: "unix:///secrets/api.sock", Token: token})
	if err != nil {
		return err
	}
	var result *apps.Result
	for said := ""; ; {
		result, err = client.Apps().TakeSourced(ctx, values)
		if !retry.Transient(err) {
			break
		}
		if err.Error() != said {
			said = err.Error()
			fmt.Fprintln(log, "Waiting:", said)
		}
		if !wake.Sleep(ctx, retryPause) {
			break
		}
	}
	if err != nil {
		return err
	}
	for _, text := range slices.Concat(result.Notes, result.Warnings) {
		fmt.Fprintln(log, text)
	}
	if r := result.Release; r != nil {
		fmt.Fprintf(log, "v%d has begun: %s.\n", r.Number, r.Reason)
	} else {
		fmt.Fprintf(log, "None of the %d variables has changed.\n", len(values))
	}
	return nil
}
