package container

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/idrange"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// lacksUserNamespaces tells without the driver's trial why the machine cannot run these tests, or returns "".
func lacksUserNamespaces(t *testing.T) string {
	var major, minor int
	release, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	if _, err := fmt.Sscanf(string(release), "%d.%d", &major, &minor); err != nil || major*100+minor < 519 {
		return "needs Linux 5.19"
	}
	if limit, _ := os.ReadFile("/proc/sys/user/max_user_namespaces"); len(limit) == 0 || limit[0] == '0' {
		return "user namespaces are turned off"
	}
	if ids, _ := os.ReadFile("/proc/self/uid_map"); !strings.Contains(string(ids), "4294967295") {
		return "needs all IDs of the machine"
	}
	var fs unix.Statfs_t
	mapped := []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC}
	if err := unix.Statfs(t.TempDir(), &fs); err != nil || !slices.Contains(mapped, uint32(fs.Type)) {
		return "needs a file system with idmapped mounts"
	}
	return ""
}

// mappedTask returns a task in a user namespace, with a network like the agent's.
func mappedTask(t *testing.T, d *Driver, script string, more ...any) *plugins.TaskConfig {
	t.Helper()
	if f := d.fingerprint(); !*f.Attributes[footprint.UsersAttribute(Name)].Bool {
		if why := lacksUserNamespaces(t); why != "" {
			tier.Excuse(t, why)
		}
		t.Fatalf("this machine can have user namespaces, and the driver says: %s", f.Description)
	}
	c := task(t, d, sh(script, append(more, "userns", true)...))
	path := filepath.Join(t.TempDir(), "net")
	if err := netns.OnThread(func() error { return netns.New(path) }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { netns.Remove(path) })
	c.NetworkIsolation = &plugins.NetworkIsolation{Mode: plugins.NetGroup, Path: path}
	return c
}

func rootOf(t *testing.T, namespace string) int {
	t.Helper()
	root, err := idrange.Claim(namespace)
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func wantOwner(t *testing.T, path string, uid int) {
	t.Helper()
	var st syscall.Stat_t
	if err := syscall.Stat(path, &st); err != nil || int(st.Uid) != uid {
		t.Errorf("%s belongs to %d, want %d (%v)", path, st.Uid, uid, err)
	}
}

func TestUserNamespace(t *testing.T) {
	d := newDriver(t, nil)
	c := mappedTask(t, d, `read inner outer count </proc/self/uid_map; echo $(id -u) $outer
		stat -c %u / /bin/sh /data /dev/null /etc/hosts /local /mem; touch /new /data/new /local/new /alloc/new; cat /data/sub/file >/dev/stdout
		cd /proc/sys/net; cat core/somaxconn ipv4/ip_unprivileged_port_start; grep -c ' /sys sysfs ro' /proc/mounts`,
		"sysctl", map[string]string{"net.core.somaxconn": "77"}, "tmpfs", []string{"/mem:uid=5"})
	c.Namespace = "a"
	volume := filepath.Join(t.TempDir(), "volume")
	if err := os.Mkdir(volume, 0o755); err != nil {
		t.Fatal(err)
	}
	c.Mounts = []*plugins.Mount{{TaskPath: "/data", HostPath: volume, Seed: true}}
	want(t, d, c, fmt.Sprint("0 ", rootOf(t, "a")), "0", "0", "1234", "0", "0", "0", "5", "of the image", "77", "0", "1")
	for path, uid := range map[string]int{volume: 1234, volume + "/new": 0, c.AllocDir + "/web/local/new": 0, c.AllocDir + "/alloc/new": 0} {
		wantOwner(t, path, uid)
	}
	if rootOf(t, "a") == rootOf(t, "b") {
		t.Error("two namespaces have the same range")
	}
	want(t, d, task(t, d, sh("grep -c 65536 /proc/self/uid_map; ls /sys/class/net", "userns_mode", "auto", "network_mode", "none")), "1", "lo")
}

func TestUserNamespaceOfAGroup(t *testing.T) {
	d := newDriver(t, func(c *image.Config) { c.User = "app" })
	scratch := []map[string]any{{"name": "s", "destination": "/s", "memory": "1m"}}
	shared := []any{"ipc_mode", "group", "scratch", scratch, "fs_group", 78}
	first := mappedTask(t, d, "cat /secrets/key; touch /s/f /dev/shm/f; echo ready >/proc/1/fd/1; exec sleep 1000", append(shared, "init", true)...)
	secrets := filepath.Join(tasks.TaskDir(first), "secrets")
	if err := mountMemory(secrets, 1<<20, 0, "700"); err != nil {
		t.Fatal(err)
	}
	unmount := func() {
		ipc := filepath.Join(first.AllocDir, tasks.GroupIPC)
		for _, path := range []string{secrets, ipc + "/namespace", ipc + "/shm", ipc + "/scratch-s"} {
			syscall.Unmount(path, syscall.MNT_DETACH)
		}
	}
	defer unmount()
	key := filepath.Join(tasks.TaskDir(first), tasks.NestedSecrets, "key")
	os.Mkdir(filepath.Dir(key), 0o755)
	os.WriteFile(key, []byte("secret\n"), 0o600)
	start(t, d, first)
	eventually(t, "ready", func() bool { return output(first) == "secret\nready\n" })
	wantOwner(t, key, rootOf(t, "default")+1234)

	var out strings.Builder
	asRoot := &plugins.ExecOptions{User: "root", Stdout: &out, Command: []string{"sh", "-c", "stat -c %u /secrets/key /proc/1 >/dev/stdout"}}
	if _, err := d.ExecTaskStreaming(t.Context(), first.ID, asRoot); err != nil || out.String() != "1234\n1234\n" {
		t.Errorf("exec: %q, %v", out.String(), err)
	}

	second := mappedTask(t, d, "stat -c %u:%g /s/f /dev/shm/f; cat /proc/1/comm /proc/1/root/secrets/key", append(shared, "pid_mode", "task:web")...)
	if err := os.Rename(tasks.TaskDir(second), filepath.Join(first.AllocDir, "side")); err != nil {
		t.Fatal(err)
	}
	second.Name, second.AllocDir = "side", first.AllocDir
	want(t, d, second, "1234:78", "1234:1235", "steppe-init", "secret")
}

func TestUserNamespaceRefusals(t *testing.T) {
	d := newDriver(t, nil)
	onHost := mappedTask(t, d, "true")
	onHost.NetworkIsolation = nil
	high := mappedTask(t, d, "true")
	high.User = "70000"
	for text, c := range map[string]*plugins.TaskConfig{
		"cannot have the node's network": onHost,
		"only the IDs up to 65535":       high,
		"cannot have privileged":         mappedTask(t, d, "true", "privileged", true),
		"contradicts userns_mode":        mappedTask(t, d, "true", "userns_mode", "host"),
		"has no idmapped mounts":         mappedTask(t, d, "true", "volumes", []string{"/proc/sys:/writable"}),
	} {
		if _, _, err := d.StartTask(t.Context(), c); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("want %q, got %v", text, err)
		}
	}
}

// userStore has one image, with a USER.
type userStore struct {
	store
	user string
}

func (s userStore) Find(string) (*image.Image, error) {
	return &image.Image{Config: image.Config{User: s.user}}, nil
}

func TestImageUserMustFitTheUserNamespace(t *testing.T) {
	for user, fits := range map[string]bool{"": true, "app": true, "65535:0": true, "100000": false, "app:65536": false} {
		if err := checkImageUser(userStore{user: user}, ""); (err == nil) != fits {
			t.Errorf("USER %s: %v", user, err)
		}
	}
}
