package nfs

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
)

// These tests replace the kernel. internal/test/vm/nfs.sh uses a real one with a real server.

// fakeServer answers every RPC call, unless it is silent.
type fakeServer struct {
	net.Listener
	silent atomic.Bool
}

func newServer(t *testing.T) *fakeServer {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &fakeServer{Listener: l}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer conn.Close()
				if !s.silent.Load() {
					conn.Write(make([]byte, 28))
				}
				io.Copy(io.Discard, conn)
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		wg.Wait()
	})
	return s
}

func (s *fakeServer) port() int { return s.Addr().(*net.TCPAddr).Port }

type fakeKernel struct {
	server   *fakeServer
	refusals map[string]error // by version
	// hang blocks mounts of /hangs and all flushes until it is closed.
	hang   chan struct{}
	closed chan struct{}
	shared bool
	busy   bool

	mu     sync.Mutex
	calls  []string
	mounts map[string]*mountinfo.Info
}

type fakeMount struct {
	kernel     *fakeKernel
	attributes int
}

func (k *fakeKernel) record(call string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.calls = append(k.calls, call)
}

// takeCalls returns the calls since it was last called.
func (k *fakeKernel) takeCalls() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	calls := strings.Join(slices.Compact(k.calls), " ")
	k.calls = nil
	return calls
}

func (k *fakeKernel) mount(options []option, attributes int) (detachedMount, error) {
	source, version := options[0].value, options[1].value
	k.record(version)
	if strings.HasSuffix(source, "/hangs") {
		k.record("hangs")
		<-k.hang
	}
	return &fakeMount{k, attributes}, k.refusals[version]
}

func (m *fakeMount) attach(target string) error {
	info := &mountinfo.Info{Mountpoint: target, FSType: "nfs4", Options: "rw",
		VFSOptions: fmt.Sprintf("proto=tcp,port=%d,addr=127.0.0.1", m.kernel.server.port())}
	if m.attributes&unix.MOUNT_ATTR_RDONLY != 0 {
		info.Options = "ro"
	}
	m.kernel.mu.Lock()
	defer m.kernel.mu.Unlock()
	m.kernel.mounts[target] = info
	return nil
}

func (m *fakeMount) close() { m.kernel.closed <- struct{}{} }

func (k *fakeKernel) flush(string) error {
	k.record("flush")
	<-k.hang
	return nil
}

func (k *fakeKernel) unmount(target string, flags int) error {
	k.record(map[int]string{0: "unmount", unix.MNT_FORCE: "force", unix.MNT_DETACH: "detach"}[flags])
	if k.busy && flags != unix.MNT_DETACH {
		return unix.EBUSY
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.mounts, target)
	return nil
}

func (k *fakeKernel) mountAt(target string) (*mountinfo.Info, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.mounts[target], nil
}

func (k *fakeKernel) isShared(*mountinfo.Info) (bool, error) { return k.shared, nil }
func (k *fakeKernel) hasStatd() bool                         { return false }

func newClient(t *testing.T) (*client, *fakeKernel) {
	k := &fakeKernel{server: newServer(t), hang: make(chan struct{}), closed: make(chan struct{}, 10), mounts: map[string]*mountinfo.Info{}}
	c := New().(*client)
	c.kernel = k
	c.rpcbindPort = uint16(k.server.port())
	c.timeouts.busy = 20 * time.Millisecond
	return c, k
}

func (k *fakeKernel) volume(export string, flags ...string) *plugins.SharedVolume {
	return &plugins.SharedVolume{ID: "127.0.0.1:" + export, MountFlags: append(flags, fmt.Sprint("port=", k.server.port()))}
}

// wantError checks that err contains text, or is nil if text is empty.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want %q", err, text)
	}
}

func TestOptions(t *testing.T) {
	const always = unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV
	for _, c := range []struct {
		flags, versions, options, err string
		attributes                    int
	}{
		{flags: "", versions: "4.2 4.1 4.0 3", options: "[{nolock }]"},
		{flags: "vers=3,lock", versions: "3", options: "[{lock }]"},
		{flags: "nfsvers=4, hard,timeo=50", versions: "4.2 4.1 4.0", options: "[{hard } {timeo 50}]"},
		{flags: "vers=4,minorversion=1,addr=::1", versions: "4.1", options: "[]"},
		{flags: "v4.2,defaults,_netdev,bg,retry=5,x-systemd.automount", versions: "4.2", options: "[]"},
		{flags: "v4.1,ro,strictatime,noatime,noexec,exec", versions: "4.1", options: "[]", attributes: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOATIME},
		{flags: "vers=2", err: `version "2"`},
		{flags: "suid", err: "remove the mount flag suid"},
		{flags: "mounthost=other", err: "remove the mount flag mounthost"},
		{flags: "addr=192.0.2.1", err: "another server"},
	} {
		t.Run(c.flags, func(t *testing.T) {
			r, err := newRequest("::1", "/data", &plugins.SharedVolume{MountFlags: []string{c.flags}})
			wantError(t, err, c.err)
			if err != nil {
				return
			}
			all := r.kernelOptions(r.versions[len(r.versions)-1], &peer{}, func() bool { return false })
			if all[0].value != "[::1]:/data" || strings.Join(r.versions, " ") != c.versions ||
				fmt.Sprint(all[3:]) != c.options || r.attributes != always|c.attributes {
				t.Errorf("versions %v, options %v, attributes %#x", r.versions, all, r.attributes)
			}
		})
	}
	r, err := newRequest("nas", "/data", &plugins.SharedVolume{ReadOnly: true, MountFlags: []string{"rw"}})
	if err != nil || r.attributes&unix.MOUNT_ATTR_RDONLY == 0 {
		t.Errorf("the flag rw makes a read-only volume writable: %+v, %v", r, err)
	}
}

func TestVersions(t *testing.T) {
	old := unix.EPROTONOSUPPORT
	for name, c := range map[string]struct {
		refusals   map[string]error
		calls, err string
	}{
		"newest":    {calls: "4.2"},
		"older":     {refusals: map[string]error{"4.2": old, "4.1": old}, calls: "4.2 4.1 4.0"},
		"path of 3": {refusals: map[string]error{"4.2": unix.ENOENT}, calls: "4.2 3"},
		"no export": {refusals: map[string]error{"4.2": unix.ENOENT, "3": unix.EACCES}, calls: "4.2 3",
			err: "has no such export, or hides it from this machine (127.0.0.1)"},
		"denied":        {refusals: map[string]error{"4.2": unix.EPERM, "3": old}, calls: "4.2 3", err: "denies this machine"},
		"none":          {refusals: map[string]error{"4.2": old, "4.1": old, "4.0": old, "3": old}, calls: "4.2 4.1 4.0 3", err: "no NFS version in common"},
		"unknown flag":  {refusals: map[string]error{"4.2": &optionError{"hrad", unix.EINVAL}}, calls: "4.2", err: "the mount flag hrad"},
		"server leaves": {refusals: map[string]error{"4.2": unix.ETIMEDOUT}, calls: "4.2", err: "is unreachable"},
	} {
		t.Run(name, func(t *testing.T) {
			client, k := newClient(t)
			k.refusals = c.refusals
			wantError(t, client.MountVolume(t.Context(), k.volume("/data"), "/target"), c.err)
			if calls := k.takeCalls(); calls != c.calls {
				t.Errorf("tried %s, want %s", calls, c.calls)
			}
		})
	}
}

func TestKernelIsNotSentToASilentServer(t *testing.T) {
	c, k := newClient(t)
	c.timeouts.ping = 50 * time.Millisecond
	k.server.silent.Store(true)
	err := c.MountVolume(t.Context(), k.volume("/data"), "/target")
	wantError(t, err, "is unreachable (it does not answer)")
	if calls := k.takeCalls(); calls != "" || !plugins.IsRecoverable(err) {
		t.Errorf("calls %q, recoverable %v", calls, plugins.IsRecoverable(err))
	}
}

func TestAbandonedMount(t *testing.T) {
	c, k := newClient(t)
	for calls := ""; !strings.Contains(calls, "hangs"); calls = k.takeCalls() {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		wantError(t, c.MountVolume(ctx, k.volume("/hangs"), "/late"), "127.0.0.1:/hangs: the server")
		cancel()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	wantError(t, c.MountVolume(ctx, k.volume("/hangs"), "/late"), "127.0.0.1:/hangs: the server")
	if calls := k.takeCalls(); calls != "" {
		t.Errorf("a retry enters the kernel beside the mount that hangs: %s", calls)
	}
	wantError(t, c.MountVolume(t.Context(), k.volume("/other"), "/other"), "")
	<-k.closed
	wantError(t, c.UnmountVolume(t.Context(), "127.0.0.1:/hangs", "/late"), "")

	close(k.hang)
	<-k.closed
	if m, _ := k.mountAt("/late"); m != nil {
		t.Error("the abandoned mount has appeared")
	}
	wantError(t, c.MountVolume(t.Context(), k.volume("/hangs"), "/late"), "")
}

func TestUnmount(t *testing.T) {
	for name, c := range map[string]struct {
		silent, hangs, shared, busy, readOnly bool
		calls, err                            string
	}{
		"plain":            {calls: "flush unmount"},
		"in use":           {busy: true, calls: "flush unmount", err: "a process still uses /target"},
		"silent":           {silent: true, calls: "force", err: "unmounted by force"},
		"silent, in use":   {silent: true, busy: true, calls: "force detach", err: "unmounted by force"},
		"silent, shared":   {silent: true, shared: true, calls: "detach", err: "unmounted by force"},
		"silent, readonly": {silent: true, readOnly: true, calls: "force"},
		"disk hangs":       {hangs: true, calls: "flush force", err: "unmounted by force"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client, k := newClient(t)
			v := k.volume("/data")
			v.ReadOnly = c.readOnly
			for range 2 {
				wantError(t, client.MountVolume(t.Context(), v, "/target"), "")
			}
			k.takeCalls()
			k.shared, k.busy = c.shared, c.busy
			if c.silent {
				k.server.silent.Store(true)
				client.timeouts.ping, client.timeouts.silence = 20*time.Millisecond, 50*time.Millisecond
			}
			if c.hangs {
				client.timeouts.flush = time.Second
				defer close(k.hang)
			} else {
				close(k.hang)
			}
			wantError(t, client.UnmountVolume(t.Context(), v.ID, "/target"), c.err)
			if calls := k.takeCalls(); calls != c.calls {
				t.Errorf("calls: %s, want %s", calls, c.calls)
			}
			k.busy = false
			wantError(t, client.UnmountVolume(t.Context(), v.ID, "/target"), "")
			if m, _ := k.mountAt("/target"); m != nil {
				t.Error("it is still mounted")
			}
		})
	}
}

func TestAbandonedUnmountGoesOn(t *testing.T) {
	c, k := newClient(t)
	v := k.volume("/data")
	wantError(t, c.MountVolume(t.Context(), v, "/target"), "")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for range 3 {
		wantError(t, c.UnmountVolume(ended, v.ID, "/target"), "still waiting for the server")
	}
	wantError(t, c.MountVolume(t.Context(), v, "/target"), "still being unmounted")
	close(k.hang)
	wantError(t, c.UnmountVolume(t.Context(), v.ID, "/target"), "")
	if want := []string{"4.2", "flush", "unmount"}; !slices.Equal(k.calls, want) {
		t.Errorf("calls: %v, want %v", k.calls, want)
	}
}

func TestProblem(t *testing.T) {
	for file, c := range map[string]struct{ content, want string }{
		"proc/filesystems":                        {"nodev\tnfs\n", ""},
		"./proc/filesystems":                      {"nodev\tnfsd\n", noNFS},
		"lib/modules/6.1/kernel/fs/nfs/nfs.ko.xz": {"", ""},
		"lib/modules/6.0/kernel/fs/nfs/nfs.ko":    {"", noNFS},
	} {
		root := t.TempDir()
		wantError(t, os.MkdirAll(filepath.Join(root, filepath.Dir(file)), 0o755), "")
		wantError(t, os.WriteFile(filepath.Join(root, file), []byte(c.content), 0o644), "")
		if got := problem(root, "6.1"); got != c.want {
			t.Errorf("with %s: %q, want %q", file, got, c.want)
		}
	}
}
