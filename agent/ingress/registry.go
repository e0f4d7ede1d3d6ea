package ingress

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/ingress/proxy"
	"github.com/steppe-project/steppe/internal/sockpath"
	"github.com/steppe-project/steppe/internal/wake"
)

// acceptPause is the wait after a failed accept, as when the agent has no file descriptors left.
const acceptPause = 100 * time.Millisecond

// registrySocket carries the proxy's requests for the cluster's registry and login page to the agent. It is no port on loopback,
// because any program could take that while the agent restarts, and would be sent the users' tokens.
type registrySocket struct {
	stop      context.CancelFunc
	accepting sync.WaitGroup
}

// serveRegistry opens or closes the socket. The caller holds r.mu.
func (r *Runner) serveRegistry(wanted bool) error {
	if !wanted && r.registry != nil {
		r.registry.stop()
		r.registry.accepting.Wait()
		r.registry = nil
	}
	if !wanted || r.registry != nil {
		return nil
	}
	l, err := r.listenForRegistry()
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	context.AfterFunc(ctx, func() { l.Close() })
	r.registry = &registrySocket{stop: stop}
	r.registry.accepting.Go(func() { forward(ctx, l, r.config.Registry) })
	return nil
}

func (r *Runner) listenForRegistry() (l *net.UnixListener, err error) {
	user, err := r.prepareDir()
	if err != nil {
		return nil, err
	}
	err = sockpath.Within(filepath.Join(r.config.Dir, logDir), proxy.RegistrySocket, func(path string) (err error) {
		_ = os.Remove(path) // left by the agent's last run
		if l, err = net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path}); err != nil {
			return err
		}
		l.SetUnlinkOnClose(false) // the path is valid only here
		if user == 0 {
			return nil
		}
		if err := os.Lchown(path, user, user); err != nil {
			return errors.Join(err, l.Close())
		}
		return nil
	})
	return l, err
}

func forward(ctx context.Context, l net.Listener, to chan<- net.Conn) {
	for {
		conn, err := l.Accept()
		if err != nil {
			if !wake.Sleep(ctx, acceptPause) {
				return
			}
			continue
		}
		select {
		case to <- conn:
		case <-ctx.Done():
			conn.Close()
		}
	}
}
