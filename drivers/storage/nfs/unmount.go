package nfs

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
)

// removal is an unmount that continues in the background after its caller has given up. It is kept until a caller has seen its outcome.
type removal struct {
	done chan struct{}
	err  error
}

// UnmountVolume implements plugins.VolumeMounter. It first flushes pending writes to the server. If the server does not
// respond, the mount is removed by force. For a writable mount, one call then returns an error to report that, and the next
// call succeeds.
func (c *client) UnmountVolume(ctx context.Context, id, target string) error {
	c.mu.Lock()
	r := c.removals[target]
	if r == nil {
		r = &removal{done: make(chan struct{})}
		c.removals[target] = r
		go func() {
			defer close(r.done)
			r.err = c.remove(target)
		}()
	}
	c.mu.Unlock()
	select {
	case <-r.done:
	case <-ctx.Done():
		return plugins.Recoverable(fmt.Errorf("%s: still waiting for the server to take the last writes: %w", id, ctx.Err()))
	}
	c.mu.Lock()
	if c.removals[target] == r {
		delete(c.removals, target)
	}
	c.mu.Unlock()
	if r.err != nil {
		return plugins.Recoverable(fmt.Errorf("%s: %w", id, r.err))
	}
	return nil
}

// isUnmounting reports whether an abandoned unmount of the target is still running. It forgets a finished unmount, so that the
// next one does not return the stale result.
func (c *client) isUnmounting(target string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.removals[target]
	if r == nil {
		return false
	}
	select {
	case <-r.done:
		delete(c.removals, target)
		return false
	default:
		return true
	}
}

func (c *client) remove(target string) error {
	m, err := c.kernel.mountAt(target)
	if m == nil {
		return err
	}
	if err := checkIsNFS(m); err != nil {
		return err
	}
	writable := !slices.Contains(strings.Split(m.Options, ","), "ro")
	flushed, flushErr := c.flush(m, writable)
	if flushed {
		err := c.unmount(m, 0)
		if errors.Is(err, unix.EBUSY) {
			return fmt.Errorf("a process still uses %s: `fuser -vm` with that path names it", target)
		}
		if err != nil || flushErr == nil {
			return err
		}
		return fmt.Errorf("it is unmounted, but the server has refused some writes (%w): check the export's free space", flushErr)
	}
	if err := c.force(m); err != nil || !writable {
		return err
	}
	return errors.New("the server does not answer, so it was unmounted by force: " +
		"writes that the server had not confirmed are lost, or reach it when it answers again")
}

// flush waits until the server has all writes of a mount. It reports false if the server is silent or hangs.
func (c *client) flush(m *mountinfo.Info, writable bool) (bool, error) {
	done := make(chan error, 1)
	started := false
	begin, heard := time.Now(), time.Now()
	for time.Since(heard) < c.timeouts.silence && time.Since(begin) < c.timeouts.flush {
		// A thread that waits for writes cannot be killed and would keep the agent from exiting, so the flush
		// starts only once the server has answered.
		if c.answers(m) {
			heard = time.Now()
			if !writable {
				return true, nil
			}
			if !started {
				started = true
				go func() { done <- c.kernel.flush(m.Mountpoint) }()
			}
		}
		select {
		case err := <-done:
			return true, err
		case <-time.After(c.timeouts.silence / 10):
		}
	}
	return false, nil
}

// answers reports whether the NFS server of a mount responds. It also returns true if there is no way to ping the server.
func (c *client) answers(m *mountinfo.Info) bool {
	var options []option
	var addr netip.Addr
	for _, text := range strings.Split(m.VFSOptions, ",") {
		name, value, _ := strings.Cut(text, "=")
		options = append(options, option{name, value})
		if name == "addr" {
			addr, _ = netip.ParseAddr(value)
		}
	}
	t := transportOf(options)
	if !addr.IsValid() || !t.canPing() {
		return true
	}
	_, err := c.ping(context.Background(), netip.AddrPortFrom(addr, t.port), nfsProgram, 4)
	if errors.Is(err, unix.ECONNREFUSED) && m.FSType == "nfs" {
		// The mount table does not show the port if it was looked up with rpcbind.
		_, err = c.ping(context.Background(), netip.AddrPortFrom(addr, c.rpcbindPort), rpcbindProgram, 2)
	}
	return err == nil
}

// force removes a mount whose server is silent.
func (c *client) force(m *mountinfo.Info) error {
	shared, err := c.kernel.isShared(m)
	if err != nil {
		return err
	}
	// Use MNT_FORCE only if the file system has no other mounts. It aborts all pending calls of the file system, which would
	// break the tasks that use those mounts.
	if !shared && c.unmount(m, unix.MNT_FORCE) == nil {
		return nil
	}
	return c.unmount(m, unix.MNT_DETACH)
}

// unmount removes a mount from the mount table. After removing the last mount, the kernel ends its session with the server.
// unmount does not wait for that, because it takes minutes if the server does not respond.
func (c *client) unmount(m *mountinfo.Info, flags int) error {
	done := make(chan error, 1)
	go func() {
		deadline := time.Now().Add(c.timeouts.busy)
		for {
			// Retry on EBUSY: a child process that the agent is starting briefly holds the agent's file descriptors.
			err := c.kernel.unmount(m.Mountpoint, flags)
			if !errors.Is(err, unix.EBUSY) || time.Now().After(deadline) {
				done <- err
				return
			}
			time.Sleep(c.timeouts.busy / 20)
		}
	}()
	for {
		var err error
		returned := false
		select {
		case err = <-done:
			returned = true
		case <-time.After(c.timeouts.busy):
		}
		left, tableErr := c.kernel.mountAt(m.Mountpoint)
		switch {
		case left == nil:
			return tableErr
		case returned && err == nil:
			return fmt.Errorf("a second file system is mounted at %s", m.Mountpoint)
		case returned:
			return err
		}
	}
}
