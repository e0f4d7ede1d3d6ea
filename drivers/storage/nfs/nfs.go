// Package nfs mounts NFS exports with the kernel's client. It needs no mount.nfs.
//
// It runs inside the agent, and a system call on a server that hangs cannot be cancelled. So each such call runs in
// a goroutine that its caller may abandon: one for each export that is being mounted, and one for each target that is
// being unmounted. Whether a target is mounted is read from the mount table, which never asks the server.
package nfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// timeouts holds the NFS client's time limits, so that tests can shorten them.
type timeouts struct {
	// ping is how long a server has to answer a no-op RPC.
	ping time.Duration
	// mount is how long one call waits for the kernel to mount an export.
	mount time.Duration
	// silence is how long a server may be silent before an unmount is forced. It covers a restart of the server.
	silence time.Duration
	// flush is how long a responsive server has to accept a mount's pending writes.
	flush time.Duration
	// busy is how long an unmount is repeated while the mount is in use.
	busy time.Duration
}

type client struct {
	kernel   kernel
	timeouts timeouts
	// rpcbindPort is the port of rpcbind, from which clients learn the ports of an NFSv3 server.
	rpcbindPort uint16

	// mounting is locked per volume until the mount system call returns, so that retries do not pile up blocked threads.
	mounting keylock.Set[string]

	mu       sync.Mutex
	removals map[string]*removal // by target
}

// New returns the NFS client. The ID of a volume is "server:/export", and its MountFlags are those of nfs(5).
// An error that waiting may cure is plugins.Recoverable.
func New() plugins.VolumeMounter {
	return &client{
		kernel:      linux{},
		timeouts:    timeouts{ping: 5 * time.Second, mount: time.Minute, silence: 15 * time.Second, flush: 2 * time.Minute, busy: 2 * time.Second},
		rpcbindPort: 111,
		removals:    map[string]*removal{},
	}
}

// MountVolume implements plugins.VolumeMounter.
func (c *client) MountVolume(ctx context.Context, v *plugins.SharedVolume, target string) error {
	if err := c.mountVolume(ctx, v, target); err != nil {
		return fmt.Errorf("%s: %w", v.ID, err)
	}
	return nil
}

func (c *client) mountVolume(ctx context.Context, v *plugins.SharedVolume, target string) error {
	server, export, err := model.ParseNFS(v.ID)
	if err != nil {
		return err
	}
	req, err := newRequest(server, export, v)
	if err != nil {
		return err
	}
	if c.isUnmounting(target) {
		return plugins.Recoverable(fmt.Errorf("%s is still being unmounted", target))
	}
	existing, err := c.kernel.mountAt(target)
	if err != nil {
		return err
	}
	if existing != nil {
		return checkIsNFS(existing)
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeouts.mount)
	defer cancel()
	peer, err := c.findServer(ctx, req)
	if err != nil {
		return err
	}
	m, err := c.open(ctx, v.ID, req, peer)
	if err != nil {
		return err
	}
	defer m.close()
	err = m.attach(target)
	if errors.Is(err, unix.EINVAL) {
		// NFSv4 can also export a single file, which cannot be mounted on a directory.
		return errors.New("the export is not a directory")
	}
	if err != nil {
		return fmt.Errorf("mount point %s: %w", target, err)
	}
	return nil
}

func checkIsNFS(m *mountinfo.Info) error {
	if m.FSType != "nfs" && m.FSType != "nfs4" {
		return fmt.Errorf("a file system of type %s is mounted at %s: unmount it", m.FSType, m.Mountpoint)
	}
	return nil
}

// open mounts the export without attaching it to a mount point. A mount that completes after the timeout therefore never
// becomes visible, and only needs to be closed.
func (c *client) open(ctx context.Context, id string, req *request, p *peer) (detachedMount, error) {
	stuck := plugins.Recoverable(fmt.Errorf("the server %s has not finished the mount in time: check the server and the disk of the export", req.server))
	release, err := c.mounting.Lock(ctx, id)
	if err != nil {
		return nil, stuck
	}
	type result struct {
		mount detachedMount
		err   error
	}
	done := make(chan result)
	go func() {
		defer release()
		m, err := c.negotiate(ctx, req, p)
		select {
		case done <- result{m, err}:
		case <-ctx.Done():
			if err == nil {
				m.close()
			}
		}
	}()
	select {
	case r := <-done:
		return r.mount, r.err
	case <-ctx.Done():
		return nil, stuck
	}
}

// negotiate tries to mount with each of the request's NFS versions in order. It returns the first error that is not about an
// unsupported version.
func (c *client) negotiate(ctx context.Context, req *request, p *peer) (detachedMount, error) {
	var refusal error
	for _, version := range req.versions {
		switch {
		case ctx.Err() != nil:
			return nil, plugins.Recoverable(ctx.Err())
		case version != version3 && (refusal != nil || p.onlyVersion3):
			continue
		case version == version3 && !c.offersVersion3(ctx, req, p):
			continue
		}
		m, err := c.kernel.mount(req.kernelOptions(version, p, c.kernel.hasStatd), req.attributes)
		switch {
		case err == nil:
			return m, nil
		case errors.Is(err, unix.EPROTONOSUPPORT):
		case errors.Is(err, unix.ENOENT), errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
			// NFSv3 may still find the export, because its paths are not relative to the NFSv4 root.
			if refusal == nil {
				refusal = err
			}
		case refusal != nil:
			return nil, explain(refusal, req, p)
		default:
			return nil, explain(err, req, p)
		}
	}
	if refusal != nil {
		return nil, explain(refusal, req, p)
	}
	return nil, fmt.Errorf("the server %s and this machine have no NFS version in common (tried: %s; version 3 needs the server's port %d): "+
		"enable one on the server, or change vers in the mount flags", req.server, strings.Join(req.versions, ", "), c.rpcbindPort)
}

// explain says what an error of the kernel means, and what to do about it.
func explain(err error, req *request, p *peer) error {
	us := "this machine"
	if p.local != (netip.Addr{}) {
		us += " (" + p.local.String() + ")"
	}
	var errno unix.Errno
	var option *optionError
	switch {
	case errors.As(err, &option), !errors.As(err, &errno):
		return err
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("the server has no such export, or hides it from %s: compare the path with `exportfs -v` on the server", us)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("the server denies %s access, or has no such export: check the path and its clients with `exportfs -v` on the server", us)
	}
	switch errno {
	case unix.ENOTDIR:
		return errors.New("the export is not a directory")
	case unix.EINVAL:
		return fmt.Errorf("the kernel refuses the mount flags (%w): compare them with nfs(5)", err)
	case unix.ESTALE:
		return plugins.Recoverable(errors.New("the export's directory was removed or replaced on the server: run `exportfs -r` there"))
	case unix.ETIMEDOUT, unix.ECONNREFUSED, unix.ECONNRESET, unix.EHOSTUNREACH, unix.ENETUNREACH, unix.EIO:
		return unreachable(req, err)
	}
	return plugins.Recoverable(err)
}

// resolveTarget returns the name of a mount point in the mount table, without touching the mount point itself.
func resolveTarget(target string) (string, error) {
	target, err := filepath.Abs(target)
	if err != nil {
		return "", err
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(target))
	return filepath.Join(parent, filepath.Base(target)), err
}
