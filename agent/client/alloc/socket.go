package alloc

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/model"
)

// apiSockets are the secrets/api.sock of an allocation's tasks.
type apiSockets struct {
	mu        sync.Mutex
	byTask    map[string]net.Listener
	accepting sync.WaitGroup
}

// taskConn has its task as its address, for the API's limits and the audit log.
type taskConn struct {
	*net.UnixConn
	from net.Addr
}

// RemoteAddr implements net.Conn.
func (c taskConn) RemoteAddr() net.Addr { return c.from }

// openAPI gives a task with an identity a new socket. A failure is an event, since few tasks use it.
func (r *Runner) openAPI(t *model.Task) (failure *model.TaskEvent) {
	if r.deps.TaskConns == nil || len(t.ExposedIdentities()) == 0 {
		return nil
	}
	s := &r.sockets
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byTask == nil {
		s.byTask = map[string]net.Listener{}
	} else if old := s.byTask[t.Name]; old != nil {
		_ = old.Close()
	}
	l, err := r.dir.ListenAPI(t.Name)
	if err != nil {
		return task.SetupEvent(time.Now(), "Cannot make secrets/api.sock: "+err.Error())
	}
	s.byTask[t.Name] = l
	s.accepting.Go(func() { r.acceptAPI(l, &net.UnixAddr{Net: "unix", Name: "task " + r.id + "/" + t.Name}) })
	return nil
}

func (r *Runner) acceptAPI(l *net.UnixListener, from net.Addr) {
	for {
		c, err := l.AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil { // out of descriptors
			pause(r.ctx, retryPause)
			continue
		}
		select {
		case r.deps.TaskConns <- taskConn{c, from}:
		case <-r.quit:
			_ = c.Close()
		}
	}
}

// close follows the end of the runner's other goroutines.
func (s *apiSockets) close() {
	for _, l := range s.byTask {
		_ = l.Close()
	}
	s.accepting.Wait()
}
