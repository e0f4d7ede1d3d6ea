package tunnel

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/peercred"
)

const (
	self = "/proc/self/exe"
	// socketDir is where WireGuard's tools look for the control sockets of its implementations in user space.
	socketDir = "/var/run/wireguard"
	// crashFile gets the standard error of the process, where Go reports a crash.
	crashFile = "tunnel-crash.log"
	// processPatience bounds the wait for a process that starts or was killed.
	processPatience = 10 * time.Second
	// leastLife is how long a process must have run to be restarted immediately when it exits. One that exits sooner is
	// restarted by Reconcile.
	leastLife = time.Second
)

// process is a running wireguard-go.
type process struct {
	pid, port int
	// watch is an idle connection to the process's control socket, used to detect its exit. ended is closed when that happens.
	watch *net.UnixConn
	ended chan struct{}
}

func (t *Tunnel) socket() string { return filepath.Join(socketDir, t.name+".sock") }

// ensureProcess finds or starts the wireguard-go process for the link. A process with a different version or port is replaced.
// The caller holds t.mu.
func (t *Tunnel) ensureProcess() error {
	if t.process == nil && t.attach() == nil {
		device, err := t.read()
		if err == nil && isThisProgram(t.process.pid) {
			t.process.port = device.ListenPort
		}
	}
	if t.process != nil && t.process.port == t.settings.Port {
		return nil
	}
	if t.process != nil && t.process.port != 0 && isTaken(t.settings.Port) { // the new port is in use, so keep the process on its current port
		return portInUse(t.settings.Port)
	}
	t.stopProcess()
	t.configured = false
	if err := t.spawn(); err != nil {
		return err
	}
	if err := t.attach(); err != nil {
		return fmt.Errorf("the tunnel's process has ended (its output is in %s): %w", filepath.Join(t.dir, crashFile), err)
	}
	t.process.port = t.settings.Port
	return nil
}

func isThisProgram(pid int) bool {
	own, err := os.Stat(self)
	if err != nil {
		return true // without our own executable, the process could not be replaced anyway
	}
	other, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid))
	return err == nil && os.SameFile(own, other)
}

// spawn starts the process, and waits until it listens.
func (t *Tunnel) spawn() error {
	tun, err := openTUN(t.name)
	// Retry briefly, because an exiting process closes its socket before it releases the link.
	for end := time.Now().Add(time.Second); errors.Is(err, unix.EBUSY) && time.Now().Before(end); tun, err = openTUN(t.name) {
		time.Sleep(5 * time.Millisecond)
	}
	if err != nil {
		return fmt.Errorf("opening link %s: %w", t.name, err)
	}
	defer tun.Close()
	output, err := os.OpenFile(filepath.Join(t.dir, crashFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer output.Close()
	outcome, report, err := os.Pipe()
	if err != nil {
		return err
	}
	defer outcome.Close()
	cmd := exec.Command(self, mainArg, strconv.Itoa(t.settings.Port))
	cmd.Args[0] = "steppe"
	cmd.Dir = "/"
	cmd.Env = []string{}
	cmd.Stderr = output
	cmd.ExtraFiles = []*os.File{tun, report}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err = cmd.Start()
	report.Close()
	if err != nil {
		return fmt.Errorf("starting the tunnel's process: %w", err)
	}
	go func() { _ = cmd.Wait() }() // only reaps; the watch connection detects the exit

	_ = outcome.SetReadDeadline(time.Now().Add(processPatience)) // cannot fail: pipes support deadlines
	failure, err := io.ReadAll(outcome)
	if err != nil {
		return errors.Join(fmt.Errorf("the tunnel's process does not start: %w", err), cmd.Process.Kill())
	}
	if len(failure) > 0 {
		return errors.New(string(failure))
	}
	return nil
}

// attach connects to the running wireguard-go process, and arranges for a new one to start when it exits. The caller holds t.mu.
func (t *Tunnel) attach() error {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: t.socket()})
	if err != nil {
		return err
	}
	pid, err := peerPID(conn)
	if err != nil {
		return errors.Join(err, conn.Close())
	}
	p := &process{pid: pid, watch: conn, ended: make(chan struct{})}
	t.process = p
	t.work.Go(func() { t.replaceAtEnd(p) })
	return nil
}

func peerPID(conn *net.UnixConn) (int, error) {
	credentials, err := peercred.Of(conn)
	if err != nil {
		return 0, err
	}
	if credentials.Pid <= 0 {
		return 0, errors.New("it belongs to a process of another namespace")
	}
	return int(credentials.Pid), nil
}

func (t *Tunnel) replaceAtEnd(p *process) {
	began := time.Now()
	_, _ = io.Copy(io.Discard, p.watch) // returns when the connection closes; the error is irrelevant
	p.watch.Close()
	close(p.ended)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.process != p || t.ctx.Err() != nil {
		return
	}
	t.process = nil
	t.log.Warn("the tunnel's process has ended, and is started again", "output", filepath.Join(t.dir, crashFile))
	if len(t.peers) == 0 || time.Since(began) < leastLife {
		return
	}
	if _, err := t.ensure(); err != nil {
		t.log.Error("cannot start the tunnel again", "error", err)
	}
}

// stopProcess kills the process, if one is known, and waits for its end. The caller holds t.mu.
func (t *Tunnel) stopProcess() {
	p := t.process
	if p == nil {
		return
	}
	t.process = nil
	select {
	case <-p.ended:
		return // the PID may have been reused by now
	default:
	}
	_ = unix.Kill(p.pid, unix.SIGKILL) // the process may have just exited
	select {
	case <-p.ended:
	case <-time.After(processPatience):
		p.watch.Close()
	}
}

// removeProcess stops the wireguard-go process, even one started by an earlier plugin process, and removes its files. The caller holds t.mu.
func (t *Tunnel) removeProcess() error {
	if t.process == nil {
		_ = t.attach() // usually fails, because no process is running
	}
	t.stopProcess()
	for _, path := range []string{t.socket(), filepath.Join(t.dir, crashFile)} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
