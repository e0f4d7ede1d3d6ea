// Package logpump saves the output of tasks whose drivers write no log files. Such a task writes into two FIFOs, and a separate
// process copies them into rotated files.
//
//	driver ──▶ .<task>.stdout.fifo ──▶ steppe __logs ──▶ <task>.stdout.0, .1, ...
//
// Contract and invariants:
//
//   - The process outlives the agent, so a task neither blocks nor dies of SIGPIPE
//     while the agent is away. The next agent finds it by its control FIFO.
//   - The agent holds the FIFOs open too, and replaces a process that was killed.
//   - A full disk loses output and never stops a task.
//
// Example:
//
//	pump, err := logpump.Start(logpump.Config{Dir: logs, Private: private, Task: "web", MaxFiles: 10, MaxBytes: 10 << 20, Logger: log})
//	config.StdoutPath, config.StderrPath = pump.Stdout, pump.Stderr
//	pump.Stop() // after the task has ended: what it wrote last is kept
package logpump

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
)

const (
	// checkEvery is how often the agent checks that the log process is alive.
	checkEvery = time.Second
	// stopLimit bounds the wait for the log process to exit, in case it is stuck on disk I/O.
	stopLimit = 5 * time.Second
)

// Config describes where one task's output is stored.
type Config struct {
	Dir      string // the directory of the FIFOs and log files
	Private  string // a directory of the task that only the agent may enter
	Task     string
	MaxFiles int
	MaxBytes int64
	Logger   *slog.Logger
}

// Pump is the agent's handle on the process that copies one task's output.
type Pump struct {
	// Stdout and Stderr are the paths of the FIFOs.
	Stdout, Stderr string

	config  Config
	control string
	fifos   []*os.File
	quit    chan struct{}
	watcher sync.WaitGroup
}

// Path returns the FIFO of one stream.
func Path(dir, task, kind string) string { return filepath.Join(dir, "."+task+"."+kind+".fifo") }

// Start makes the FIFOs and starts the process, unless an earlier agent did.
func Start(c Config) (*Pump, error) {
	p := &Pump{
		Stdout: Path(c.Dir, c.Task, "stdout"), Stderr: Path(c.Dir, c.Task, "stderr"),
		config: c, control: filepath.Join(c.Private, ".steppe-logs.fifo"), quit: make(chan struct{}),
	}
	for _, path := range []string{p.Stdout, p.Stderr} {
		f, err := openFIFO(path, 0o622)
		if err != nil {
			p.Leave()
			return nil, fmt.Errorf("pipe for the task's output: %w", err)
		}
		p.fifos = append(p.fifos, f)
	}
	if err := p.ensure(); err != nil {
		p.Leave()
		return nil, fmt.Errorf("start the task's log collector: %w", err)
	}
	p.watcher.Go(p.watch)
	return p, nil
}

// openFIFO creates a FIFO and opens it for reading and writing, so that readers never see EOF.
func openFIFO(path string, mode os.FileMode) (*os.File, error) {
	if err := unix.Mkfifo(path, uint32(mode)); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, &os.PathError{Op: "mkfifo", Path: path, Err: err}
	}
	// Not os.OpenFile: Go's poller would wake the agent at each write of the task.
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	f := os.NewFile(uintptr(fd), path)
	if info, err := f.Stat(); err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		return nil, errors.Join(fmt.Errorf("%s is not a pipe", path), err, f.Close())
	}
	if err := f.Chmod(mode); err != nil { // override the umask
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// dial opens the control FIFO for writing. That fails when no process holds it.
func (p *Pump) dial() (int, error) {
	return unix.Open(p.control, unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
}

// ensure starts the log process if it is not running.
func (p *Pump) ensure() error {
	fd, err := p.dial()
	if err == nil {
		return unix.Close(fd)
	}
	if err != unix.ENXIO && err != unix.ENOENT {
		return &os.PathError{Op: "open", Path: p.control, Err: err}
	}
	control, err := openFIFO(p.control, 0o600)
	if err != nil {
		return err
	}
	defer control.Close()
	c := p.config
	join, err := cgroup.Detect().Apart()
	if err != nil {
		c.Logger.Warn("the task's log collector may be stopped together with the agent's service", "task", c.Task, "error", err)
	}
	return shim.StartPump(shim.LogFiles{Dir: c.Dir, Name: c.Task, MaxFiles: c.MaxFiles, MaxBytes: c.MaxBytes}, control, p.fifos[0], p.fifos[1], join)
}

// watch restarts the log process if it is killed.
func (p *Pump) watch() {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	for failing := false; ; {
		select {
		case <-p.quit:
			return
		case <-tick.C:
		}
		err := p.ensure()
		if err != nil && !failing {
			p.config.Logger.Error("a task's output is not being collected", "task", p.config.Task, "error", err)
		}
		failing = err != nil
	}
}

// Leave detaches from the process, which keeps running so that a restarted agent can reattach.
func (p *Pump) Leave() {
	close(p.quit)
	p.watcher.Wait()
	p.closeFIFOs()
}

// Stop makes the process flush the remaining output, waits for it to exit, and removes the FIFOs.
func (p *Pump) Stop() {
	close(p.quit)
	p.watcher.Wait()
	if err := p.end(); err != nil {
		p.config.Logger.Warn("the last output of a task may be lost", "task", p.config.Task, "error", err)
	}
	p.closeFIFOs()
	for _, path := range []string{p.control, p.Stdout, p.Stderr} {
		_ = os.Remove(path) // on failure, the FIFO is removed later with its directory
	}
}

func (p *Pump) end() error {
	if err := p.ensure(); err != nil {
		return err
	}
	fd, err := p.dial()
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if _, err := unix.Write(fd, []byte{0}); err != nil {
		return err
	}
	// Wait for the process to exit: polling a FIFO reports an error once its reader is gone.
	for deadline := time.Now().Add(stopLimit); time.Now().Before(deadline); {
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, int(checkEvery.Milliseconds())); n > 0 {
			return nil
		}
	}
	return os.ErrDeadlineExceeded
}

func (p *Pump) closeFIFOs() {
	for _, f := range p.fifos {
		_ = f.Close() // no data can be lost: the agent neither reads nor writes these files
	}
}
