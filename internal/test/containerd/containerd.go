// Package containerd runs the distribution's containerd for a test, with a socket and directories of its own. It must be in the
// network and mount namespaces of the agent or driver that uses it, so the test itself has to be apart from the machine.
package containerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	api "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Image is the name of the image in Runtime.Archive. It has BusyBox, and /data with a file that belongs to the user app.
const Image = "localhost/busybox:1"

// patience bounds the start of containerd, and each call to it.
const patience = time.Minute

// setup writes the image and containerd's configuration into the current directory. $1 is Steppe's binary.
//
// Debian has runsc without its shim for containerd, and runc's shim notices the end only of a container that is a process of the
// machine. So the handler runs a pod's pause under runc, and each other container in a gVisor sandbox of its own. This runsc
// cannot use its own network stack on newer kernels, which STEPPE_RUNSC_NETWORK=sandbox asks for.
// STEPPE_SYSTEMD_CGROUP=true has systemd manage the control groups of runc.
const setup = `
mkdir -p root/bin root/etc root/data root/tmp cni net.d
cp "$(command -v busybox)" root/bin/busybox
for name in $(busybox --list); do [ -e "root/bin/$name" ] || ln -s busybox "root/bin/$name"; done
printf 'root:x:0:0::/:/bin/sh\napp:x:1234:1235::/data:/bin/sh\n' >root/etc/passwd
echo seeded >root/data/seed
chown -R 1234:1235 root/data
tar -C root --numeric-owner -cf layer.tar .
printf '{"architecture": "%s", "os": "linux", "config": {"Cmd": ["sleep", "1000000"], "Env": ["PATH=/bin"]},
  "rootfs": {"type": "layers", "diff_ids": ["sha256:%s"]}}' "$(dpkg --print-architecture)" "$(sha256sum <layer.tar | cut -c-64)" >config.json
echo '[{"Config": "config.json", "RepoTags": ["` + Image + `"], "Layers": ["layer.tar"]}]' >manifest.json
tar -cf image.tar config.json manifest.json layer.tar

ln -s "$1" cni/steppe
ln -s /usr/lib/cni/loopback cni/loopback
echo '{"cniVersion": "1.0.0", "name": "steppe", "plugins": [{"type": "steppe"}]}' >net.d/00-steppe.conflist
cat >runsc <<END
#!/bin/sh
for word; do
  bundle="$PWD/run/io.containerd.runtime.v2.task/k8s.io/\$word/config.json"
  [ -f "\$bundle" ] || continue
  grep -q 'container-type":"sandbox"' "\$bundle" && exec runc "\$@"
  sed -i 's/"io.kubernetes.cri.container-type"/"container-type"/' "\$bundle"
done
case " \$* " in *" kill --all "*) runsc "\$@" || true; exit ;; esac # the shim knows only runc's words for a container that has ended
exec runsc --network=${STEPPE_RUNSC_NETWORK:-host} "\$@"
END
chmod +x runsc
cat >config.toml <<END
version = 2
root = "$PWD/lib"
state = "$PWD/run"
disabled_plugins = ["io.containerd.internal.v1.opt"]
grpc.address = "$PWD/sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "` + Image + `"
restrict_oom_score_adj = true
netns_mounts_under_state_dir = true
cni = {bin_dir = "$PWD/cni", conf_dir = "$PWD/net.d"}
containerd.runtimes.runc = {runtime_type = "io.containerd.runc.v2", options = {Root = "$PWD/runc", SystemdCgroup = ${STEPPE_SYSTEMD_CGROUP:-false}}}
containerd.runtimes.runsc = {runtime_type = "io.containerd.runc.v2", options = {Root = "$PWD/runsc.d", BinaryName = "$PWD/runsc"}}
END
`

// Runtime is a containerd with the handlers runc and runsc.
type Runtime struct {
	api.RuntimeServiceClient
	// Socket is its address, and Archive the file of Image.
	Socket, Archive string

	t   testing.TB
	dir string
	cmd *exec.Cmd
}

// Start starts a containerd whose CNI program is the binary steppe. It is removed with its pods when the test ends.
func Start(t testing.TB, steppe string) *Runtime {
	t.Helper()
	dir, err := os.MkdirTemp("", "ctd") // short, for the sockets
	if err != nil {
		t.Fatal(err)
	}
	r := &Runtime{t: t, dir: dir, Socket: filepath.Join(dir, "sock"), Archive: filepath.Join(dir, "image.tar")}
	conn, err := grpc.NewClient("unix://"+r.Socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	r.RuntimeServiceClient = api.NewRuntimeServiceClient(conn)
	t.Cleanup(func() {
		r.remove()
		conn.Close()
	})
	r.run("sh", "-ec", setup, "sh", steppe)
	r.Resume()
	r.run("ctr", "--address", r.Socket, "--namespace", "k8s.io", "images", "import", r.Archive)
	return r
}

func (r *Runtime) run(command ...string) {
	r.t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir = r.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Fatalf("%s: %v\n%s", command[0], err, out)
	}
}

// Kill kills containerd. Its containers keep running.
func (r *Runtime) Kill() {
	_ = r.cmd.Process.Kill() // it may have ended
	_ = r.cmd.Wait()
	r.cmd = nil
}

// Resume starts containerd, and waits until it serves.
func (r *Runtime) Resume() {
	r.t.Helper()
	log, err := os.OpenFile(filepath.Join(r.dir, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		r.t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command("containerd", "--config", filepath.Join(r.dir, "config.toml"))
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		r.t.Fatalf("%v: install the packages containerd and runsc", err)
	}
	r.cmd = cmd
	for end := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		if _, err = r.Pods(); err == nil {
			return
		}
		if time.Now().After(end) {
			r.t.Fatalf("containerd does not serve: %v", err)
		}
	}
}

// Pods lists the pods of all users.
func (r *Runtime) Pods() ([]*api.PodSandbox, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	list, err := r.ListPodSandbox(ctx, &api.ListPodSandboxRequest{})
	return list.GetItems(), err
}

// Images returns the names of the runtime's images.
func (r *Runtime) Images() string {
	r.t.Helper()
	out, err := exec.Command("ctr", "--address", r.Socket, "--namespace", "k8s.io", "images", "list", "--quiet").Output()
	if err != nil {
		r.t.Fatal(err)
	}
	return string(out)
}

// Left returns an error that names the pods, mounts and shims that the runtime has.
func (r *Runtime) Left() error {
	pods, err := r.Pods()
	for _, p := range pods {
		err = errors.Join(err, fmt.Errorf("pod %s is left", p.Metadata.Name))
	}
	mounts, listing := mountinfo.GetMounts(mountinfo.PrefixFilter(r.dir))
	for _, m := range mounts {
		err = errors.Join(err, fmt.Errorf("the mount %s is left", m.Mountpoint))
	}
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		if args, _ := os.ReadFile(file); strings.Contains(string(args), r.Socket) && strings.Contains(string(args), "containerd-shim") {
			err = errors.Join(err, fmt.Errorf("the process %q is left", args))
		}
	}
	return errors.Join(err, listing)
}

func (r *Runtime) remove() {
	if r.t.Failed() {
		log, _ := os.ReadFile(filepath.Join(r.dir, "log"))
		r.t.Logf("the end of containerd's log:\n%s", log[max(0, len(log)-4000):])
	}
	if _, err := os.Stat(r.Socket); r.cmd == nil && err == nil {
		r.Resume()
	}
	if r.cmd != nil {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		pods, err := r.Pods()
		for _, p := range pods {
			_, stop := r.StopPodSandbox(ctx, &api.StopPodSandboxRequest{PodSandboxId: p.Id})
			_, removal := r.RemovePodSandbox(ctx, &api.RemovePodSandboxRequest{PodSandboxId: p.Id})
			err = errors.Join(err, stop, removal)
		}
		if err != nil {
			r.t.Errorf("containerd's pods are not removed: %v", err)
		}
		r.Kill()
	}
	mounts, _ := mountinfo.GetMounts(mountinfo.PrefixFilter(r.dir))
	for _, m := range mounts {
		_ = syscall.Unmount(m.Mountpoint, syscall.MNT_DETACH) // RemoveAll reports one that stays
	}
	if err := os.RemoveAll(r.dir); err != nil {
		r.t.Error(err)
	}
}
