package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/session"
)

const (
	// fullScreen is a text that appears in the key hints on the last line once the list has a row to select.
	fullScreen = "details"
	// targetDraw is in milliseconds.
	targetDraw = 200
	// keyPause is a user's pause between two keys.
	keyPause = 100 * time.Millisecond
)

// terminal is steppe top on a pseudo-terminal.
type terminal struct {
	*os.File
	cmd *exec.Cmd
}

// openTop starts steppe top, and returns once its list fills the screen.
func (v *viewing) openTop(ctx context.Context, list string) (*terminal, error) {
	master, slave, err := session.OpenTerminal()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, v.steppe, "top", "-address", v.address(), list)
	cmd.Env = append(os.Environ(), "TERM=xterm-256color")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = slave, slave, slave
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	err = unix.IoctlSetWinsize(int(slave.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 60, Col: 200})
	if err == nil {
		err = cmd.Start()
	}
	slave.Close()
	if err != nil {
		return nil, errors.Join(err, master.Close())
	}
	t := &terminal{master, cmd}
	if err := t.await(fullScreen); err != nil {
		return nil, errors.Join(err, t.quit())
	}
	return t, nil
}

// await reads until top draws a text.
func (t *terminal) await(text string) error {
	var drawn []byte
	buf := make([]byte, 64<<10)
	err := t.SetReadDeadline(time.Now().Add(patience))
	for err == nil && !bytes.Contains(drawn, []byte(text)) {
		var n int
		n, err = t.Read(buf)
		drawn = append(drawn, buf[:n]...)
	}
	if err != nil {
		return fmt.Errorf("top has not drawn %q: %w\n%q", text, err, drawn[max(0, len(drawn)-tailBytes):])
	}
	return nil
}

// discard reads and drops the output of steppe top until the process exits, which makes the read fail.
func (t *terminal) discard() { _, _ = io.Copy(io.Discard, t.File) }

func (t *terminal) quit() error {
	_, err := t.WriteString("q")
	t.discard()
	return errors.Join(err, t.cmd.Wait(), t.Close())
}

// top views a list of steppe top.
func (v *viewing) top(list string) viewer {
	return func(ctx context.Context) (func() error, error) {
		t, err := v.openTop(ctx, list)
		if err != nil {
			return nil, err
		}
		go t.discard()
		return t.quit, nil
	}
}

// topTimes measures how long steppe top takes to draw the first screen of each list, and to handle the slowest key, which
// reverses the sort order.
func (v *viewing) topTimes(ctx context.Context) error {
	for _, list := range []string{"jobs", "instances", "nodes"} {
		var firsts, redraws []time.Duration
		for range v.rounds {
			start := time.Now()
			t, err := v.openTop(ctx, list)
			if err != nil {
				return err
			}
			firsts = append(firsts, time.Since(start))
			time.Sleep(keyPause)
			start = time.Now()
			if _, err = t.WriteString("O"); err == nil {
				err = t.await("↓")
			}
			redraws = append(redraws, time.Since(start))
			if err := errors.Join(err, t.quit()); err != nil {
				return err
			}
		}
		row("top "+list+", first screen", medianMS(firsts), targetDraw, "ms")
		row("top "+list+", redraw", medianMS(redraws), targetDraw, "ms")
	}
	return nil
}

func medianMS(times []time.Duration) float64 {
	slices.Sort(times)
	return times[len(times)/2].Seconds() * 1000
}
