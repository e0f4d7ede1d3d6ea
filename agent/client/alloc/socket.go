package alloc

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// apiSocket is a task's secrets/api.sock. The starts of a task do not overlap, so it needs no lock.
type apiSocket struct {
	listener  net.Listener
	accepting sync.WaitGroup
}

// taskConn is a connection to the HTTP API from a task's socket. Its remote address names the task, for the API's
// rate limits and the audit log.
type taskConn struct {
	net.Conn
	from net.Addr
}

// RemoteAddr implements net.Conn.
func (c taskConn) RemoteAddr() net.Addr { return c.from }

// open replaces the socket. A failure becomes an event and does not fail the task, since few tasks use it.
func (s *apiSocket) open(r *Runner, taskName string) (failure *model.TaskEvent) {
	if r.deps.TaskConns == nil {
		return nil
	}
	if s.listener != nil {
		_ = s.listener.Close()
	}
	l, err := r.dir.ListenAPI(taskName)
	if err != nil {
		return task.SetupEvent(time.Now(), "Cannot make secrets/api.sock: "+err.Error())
	}
	s.listener = l
	s.accepting.Go(func() { acceptAPI(r, l, taskName, func(c net.Conn) net.Conn { return c }) })
	return nil
}

// acceptAPI hands a task's connections to the HTTP API until l is closed. wrap may add TLS.
func acceptAPI(r *Runner, l net.Listener, taskName string, wrap func(net.Conn) net.Conn) {
	from := &net.UnixAddr{Net: "unix", Name: "task " + r.id + "/" + taskName}
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil { // out of descriptors
			wake.Sleep(r.ctx, retryPause)
			continue
		}
		select {
		case r.deps.TaskConns <- wrap(taskConn{c, from}):
		case <-r.quit:
			_ = c.Close()
		}
	}
}

// close must be called after the runner's other goroutines have ended.
func (s *apiSocket) close() {
	if s.listener != nil {
		_ = s.listener.Close()
	}
	s.accepting.Wait()
}
