package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/tinylib/msgp/msgp"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
)

type driver struct {
	mu    sync.Mutex
	tasks map[string]*task
}

// task is one script. ended and exit are set before done is closed.
type task struct {
	name           string
	pid            int
	started, ended time.Time
	exit           plugins.ExitResult
	done           chan struct{}
}

func (t *task) running() bool {
	select {
	case <-t.done:
		return false
	default:
		return true
	}
}

// signal sends a signal to the script and its children.
func (t *task) signal(s syscall.Signal) {
	if t.running() {
		_ = syscall.Kill(-t.pid, s) // the process may have just exited
	}
}

func (d *driver) task(id string) (*task, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t := d.tasks[id]; t != nil {
		return t, nil
	}
	return nil, plugins.ErrTaskNotFound
}

// command returns the process that a task's configuration describes.
func command(c *plugins.TaskConfig) (*exec.Cmd, error) {
	if c.User != "" || c.NetworkIsolation != nil {
		return nil, errors.New("the driver shell supports neither a user nor a network of the group's own")
	}
	var text bytes.Buffer
	if _, err := msgp.UnmarshalAsJSON(&text, c.Msgpack); err != nil {
		return nil, err
	}
	var config struct{ Script string }
	if err := json.Unmarshal(text.Bytes(), &config); err != nil {
		return nil, err
	}
	cmd := exec.Command("/bin/sh", "-c", config.Script)
	cmd.Dir = filepath.Join(c.AllocDir, c.Name)
	for name, value := range c.Env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd, nil
}

// StartTask sends the script's output to the FIFOs from which the agent writes the logs.
func (d *driver) StartTask(_ context.Context, c *plugins.TaskConfig) (*plugins.TaskHandle, *plugins.NetworkOverride, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tasks[c.ID] != nil {
		return nil, nil, fmt.Errorf("task %s exists", c.ID)
	}
	cmd, err := command(c)
	if err != nil {
		return nil, nil, err
	}
	stdout, err := os.OpenFile(c.StdoutPath, os.O_WRONLY, 0)
	if err != nil {
		return nil, nil, err
	}
	defer stdout.Close()
	stderr, err := os.OpenFile(c.StderrPath, os.O_WRONLY, 0)
	if err != nil {
		return nil, nil, err
	}
	defer stderr.Close()
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	t := &task{name: c.Name, started: time.Now(), done: make(chan struct{})}
	started := make(chan error)
	go t.run(cmd, started)
	if err := <-started; err != nil {
		return nil, nil, err
	}
	d.tasks[c.ID] = t
	return &plugins.TaskHandle{Version: 1, Config: c, State: plugins.StateRunning}, nil, nil
}

func (t *task) run(cmd *exec.Cmd, started chan<- error) {
	runtime.LockOSThread() // the kernel sends Pdeathsig when the starting thread ends
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		started <- err
		return
	}
	t.pid = cmd.Process.Pid
	started <- nil
	_ = cmd.Wait() // ProcessState has the outcome
	t.signal(syscall.SIGKILL)
	t.ended = time.Now()
	t.exit.ExitCode = cmd.ProcessState.ExitCode()
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		t.exit = plugins.ExitResult{ExitCode: 128 + int(status.Signal()), Signal: int(status.Signal())}
	}
	close(t.done)
}

// RecoverTask reattaches to a task after an agent restart. That works because the plugin process keeps running.
func (d *driver) RecoverTask(_ context.Context, h *plugins.TaskHandle) error {
	if h == nil || h.Config == nil {
		return errors.New("the handle names no task")
	}
	_, err := d.task(h.Config.ID)
	return err
}

// StopTask kills the script if the signal has not ended it in time.
func (d *driver) StopTask(ctx context.Context, id string, timeout time.Duration, signal string) error {
	t, err := d.task(id)
	if err != nil {
		return err
	}
	first := unix.SignalNum(signal)
	if first == 0 {
		first = syscall.SIGTERM
	}
	t.signal(first)
	kill := time.AfterFunc(timeout, func() { t.signal(syscall.SIGKILL) })
	defer kill.Stop()
	_, err = d.WaitTask(ctx, id)
	return err
}

// DestroyTask forgets a task.
func (d *driver) DestroyTask(ctx context.Context, id string, force bool) error {
	t, err := d.task(id)
	if err != nil {
		return err
	}
	if t.running() && !force {
		return errors.New("the task is running")
	}
	if err := d.StopTask(ctx, id, 0, "SIGKILL"); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.tasks, id)
	return nil
}

// WaitTask may be called any number of times.
func (d *driver) WaitTask(ctx context.Context, id string) (*plugins.ExitResult, error) {
	t, err := d.task(id)
	if err != nil {
		return nil, err
	}
	select {
	case <-t.done:
		return new(t.exit), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// InspectTask works until the task is destroyed.
func (d *driver) InspectTask(_ context.Context, id string) (*plugins.TaskStatus, error) {
	t, err := d.task(id)
	if err != nil {
		return nil, err
	}
	s := &plugins.TaskStatus{ID: id, Name: t.name, State: plugins.StateRunning, StartedAt: t.started}
	if !t.running() {
		s.State = plugins.StateExited
		s.CompletedAt = t.ended
		s.Exit = new(t.exit)
	}
	return s, nil
}

// TaskStats reports the memory of the shell itself.
func (d *driver) TaskStats(ctx context.Context, id string, interval time.Duration) (<-chan *plugins.TaskUsage, error) {
	t, err := d.task(id)
	if err != nil {
		return nil, err
	}
	out := make(chan *plugins.TaskUsage)
	go func() {
		defer close(out)
		for ctx.Err() == nil && t.running() {
			select {
			case out <- t.usage():
			case <-ctx.Done():
			}
			select {
			case <-time.After(interval):
			case <-t.done:
			case <-ctx.Done():
			}
		}
	}()
	return out, nil
}

func (t *task) usage() *plugins.TaskUsage {
	var size, resident uint64
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", t.pid)) // a process that has ended uses nothing
	_, _ = fmt.Sscan(string(text), &size, &resident)
	memory := plugins.MemoryUsage{RSS: resident * uint64(os.Getpagesize()), Measured: []string{plugins.MeasuredRSS}}
	return &plugins.TaskUsage{Timestamp: time.Now(), Total: plugins.Usage{Memory: memory}}
}
