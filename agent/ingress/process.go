package ingress

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/internal/sockpath"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/routing"
)

// callTimeout is how long a proxy may take to answer before it counts as hung.
const callTimeout = 20 * time.Second

const socketSuffix = ".sock"

// process is the agent's handle on one proxy.
type process struct {
	dir   string
	pid   int
	watch *net.UnixConn
	// gone is closed when the process has exited. died is also closed if the exit was unexpected.
	gone, died chan struct{}
	expected   atomic.Bool

	// The Runner's mutex guards these.
	state reply
	sent  sent
	// isCurrent is set while the proxy is known to have the table of the last Sync.
	isCurrent bool
}

func newProcess(dir string, pid int) *process {
	return &process{dir: dir, pid: pid, gone: make(chan struct{}), died: make(chan struct{})}
}

func (p *process) socketName() string { return strconv.Itoa(p.pid) + socketSuffix }

func dial(ctx context.Context, dir, name string) (conn *net.UnixConn, err error) {
	err = sockpath.Within(dir, name, func(path string) error {
		conn, err = new(net.Dialer).DialUnix(ctx, "unix", nil, &net.UnixAddr{Net: "unix", Name: path})
		return err
	})
	return conn, err
}

// exchange sends a request and reads the reply, either of which may come with a socket.
func exchange(ctx context.Context, conn *net.UnixConn, req request, socket syscall.Conn) (r reply, received *os.File, err error) {
	_ = conn.SetDeadline(time.Now().Add(callTimeout)) // fails only on a closed connection, which the next call reports
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
	if err = send(conn, req, socket); err == nil {
		received, err = receive(conn, &r)
	}
	if !stop() {
		received.Close()
		return r, nil, ctx.Err()
	}
	_ = conn.SetDeadline(time.Time{})
	if err == nil && r.Error != "" {
		err = errors.New(r.Error)
	}
	return r, received, err
}

// ask makes one request. It is safe for concurrent use.
func (p *process) ask(ctx context.Context, req request, socket syscall.Conn) (reply, *os.File, error) {
	conn, err := dial(ctx, p.dir, p.socketName())
	if err != nil {
		return reply{}, nil, err
	}
	defer conn.Close()
	return exchange(ctx, conn, req, socket)
}

// call makes a request and stores the state from the reply. It kills a proxy that hangs, in order to free its ports.
func (p *process) call(ctx context.Context, req request, socket syscall.Conn) error {
	state, received, err := p.ask(ctx, req, socket)
	received.Close()
	if errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() == nil {
		p.kill()
	}
	if err != nil {
		return fmt.Errorf("ingress proxy (process %d): %s: %w", p.pid, req.Op, err)
	}
	p.state = state
	return nil
}

// update passes on the changes of a table. A proxy that may lack earlier ones gets all of it, and so does one of another build than
// the given one, which may not understand them.
func (p *process) update(ctx context.Context, t *routing.Table, changes *routing.Changes, build string) error {
	if !p.isCurrent || p.state.Build != build {
		changes = nil
	}
	err := p.call(ctx, request{Op: opUpdate, Update: p.sent.update(t, changes)}, nil)
	p.isCurrent = err == nil
	return err
}

// await calls want for each group that the proxy asks to wake, until the process exits or the watch connection closes. child is
// nil for an adopted process.
func (p *process) await(child *os.Process, want func(routing.Group)) {
	lines := bufio.NewScanner(p.watch)
	for lines.Scan() {
		var group routing.Group
		if json.Unmarshal(lines.Bytes(), &group) == nil && want != nil { // skip a line that was partly consumed along with the reply
			want(group)
		}
	}
	_, err := io.Copy(io.Discard, p.watch) // keep reading: the scanner also stops at a long line, not only on exit
	if errors.Is(err, net.ErrClosed) {
		return
	}
	p.watch.Close()
	if child != nil {
		_, _ = child.Wait() // the exit status is not needed: a crash is explained in the process's output
	}
	_ = os.Remove(filepath.Join(p.dir, p.socketName())) // if this fails, the next agent removes the socket
	close(p.gone)
	if !p.expected.Load() {
		close(p.died)
	}
}

func (p *process) ended() bool { return wake.Closed(p.gone) }

// awaitEnd reports whether the process ended in time.
func (p *process) awaitEnd(ctx context.Context, patience time.Duration) bool {
	select {
	case <-p.gone:
	case <-ctx.Done():
	case <-time.After(patience):
	}
	return p.ended()
}

// kill kills the proxy. It opens a process handle and then checks the command line, so that it never kills another process that
// has reused the ID.
func (p *process) kill() {
	handle, err := os.FindProcess(p.pid)
	if err != nil {
		return
	}
	defer handle.Release()
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.pid))
	if strings.HasSuffix(string(args), "\x00"+mainArg+"\x00"+p.dir+"\x00") {
		_ = handle.Kill() // ignore the error: the process may already have exited
	}
}
