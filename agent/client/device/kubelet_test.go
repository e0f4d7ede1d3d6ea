package device

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	protocol "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"github.com/steppe-project/steppe/model"
)

// radios is a plugin for the kubelet.
type radios struct {
	protocol.UnimplementedDevicePluginServer
	*grpc.Server
	resets atomic.Int32
}

func (*radios) GetDevicePluginOptions(context.Context, *protocol.Empty) (*protocol.DevicePluginOptions, error) {
	return &protocol.DevicePluginOptions{PreStartRequired: true}, nil
}

func (*radios) ListAndWatch(_ *protocol.Empty, stream protocol.DevicePlugin_ListAndWatchServer) error {
	err := stream.Send(&protocol.ListAndWatchResponse{Devices: []*protocol.Device{{ID: "a", Health: protocol.Healthy}, {ID: "b", Health: protocol.Unhealthy}}})
	<-stream.Context().Done()
	return err
}

func (*radios) Allocate(_ context.Context, r *protocol.AllocateRequest) (*protocol.AllocateResponse, error) {
	return &protocol.AllocateResponse{ContainerResponses: []*protocol.ContainerAllocateResponse{{
		Envs:        map[string]string{"RADIO": r.ContainerRequests[0].DevicesIds[0]},
		Devices:     []*protocol.DeviceSpec{{HostPath: "/dev/null", ContainerPath: "/dev/radio", Permissions: "rw"}},
		Mounts:      []*protocol.Mount{{HostPath: "/opt/radio", ContainerPath: "/radio", ReadOnly: true}},
		Annotations: map[string]string{"cdi.k8s.io/radio": "nvidia.com/gpu=GPU-a"},
	}}}, nil
}

func (p *radios) PreStartContainer(context.Context, *protocol.PreStartContainerRequest) (*protocol.PreStartContainerResponse, error) {
	p.resets.Add(1)
	return &protocol.PreStartContainerResponse{}, nil
}

var radioA = []*model.AllocatedDeviceResource{{Vendor: "example.org", Type: "radio", Name: "kubelet", DeviceIDs: []string{"a"}}}

type kubeletNode struct {
	*Set
	t    *testing.T
	stop func()
}

// socketDir is short enough for the paths of sockets.
func socketDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "dp")
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "nvidia.yaml"), []byte(cdiFile), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func startKubelet(t *testing.T, dir string, patience time.Duration) *kubeletNode {
	n := &kubeletNode{t: t, Set: New(Config{
		CDIDirs: []string{dir}, KubeletDir: dir, File: filepath.Join(dir, "saved"), Patience: patience,
		Changed: func() {}, Logger: slog.New(slog.DiscardHandler),
	})}
	n.stop = run(t, n.Set)
	return n
}

func (n *kubeletNode) register(r *protocol.RegisterRequest) error {
	conn, err := grpc.NewClient("unix://"+filepath.Join(n.cfg.KubeletDir, "kubelet.sock"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = protocol.NewRegistrationClient(conn).Register(n.t.Context(), r, grpc.WaitForReady(true))
	return err
}

// plug starts a plugin. Like some real ones, it registers before it listens.
func (n *kubeletNode) plug(socket string) *radios {
	if err := n.register(&protocol.RegisterRequest{Version: protocol.Version, Endpoint: socket, ResourceName: "example.org/radio"}); err != nil {
		n.t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(n.cfg.KubeletDir, socket))
	if err != nil {
		n.t.Fatal(err)
	}
	p := &radios{Server: grpc.NewServer()}
	protocol.RegisterDevicePluginServer(p.Server, p)
	go p.Serve(l)
	n.t.Cleanup(p.Stop)
	return p
}

// shows waits until the devices and problems, as one text, have or lack a part.
func (n *kubeletNode) shows(part string, want bool) {
	n.t.Helper()
	for deadline := time.After(time.Minute); ; {
		_, changed := n.Trouble(nil)
		groups, lines := n.Fingerprint()
		for _, g := range groups {
			for _, d := range g.Instances {
				lines = append(lines, label(g.Vendor, g.Type, g.Name)+" "+d.ID+map[bool]string{true: " works", false: " fails"}[d.Healthy])
			}
		}
		if strings.Contains(strings.Join(lines, "\n"), part) == want {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			n.t.Fatalf("got %q, want %q to be there: %t", lines, part, want)
		}
	}
}

func TestKubeletPlugin(t *testing.T) {
	t.Parallel()
	dir := socketDir(t)
	n := startKubelet(t, dir, 0)
	p := n.plug("one.sock")
	n.shows("example.org/radio/kubelet a works\nexample.org/radio/kubelet b fails", true)
	r, err := n.Reserve(t.Context(), radioA, true)
	if err != nil || r.Env["RADIO"] != "a" || r.Devices[0].TaskPath != "/dev/radio" || !r.Mounts[0].ReadOnly ||
		!strings.Contains(string(r.Edits), "/dev/card") {
		t.Fatalf("reservation = %+v, %v, want the variable, the device, the mount and the CDI device", r, err)
	}

	t.Log("a second agent leaves the directory alone")
	startKubelet(t, dir, 0).shows("already serves", true)

	t.Log("after a restart, the agent waits for the plugin, and resets no device in use")
	n.stop()
	n = startKubelet(t, dir, 0)
	n.shows("radio/kubelet a fails", true)
	if err := n.ReserveAgain(t.Context(), radioA); err != nil || p.resets.Load() != 1 {
		t.Errorf("got %v and %d resets, want one", err, p.resets.Load())
	}
	reserved := make(chan error)
	go func() {
		_, err := n.Reserve(t.Context(), radioA, true)
		reserved <- err
	}()
	p = n.plug("two.sock")
	if err := <-reserved; err != nil {
		t.Errorf("a task that waited for the plugin: %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, "one.sock")); err == nil {
		t.Error("the old socket is still there, so its plugin would not register again")
	}

	p.Stop()
	n.shows("stopped listing its devices", true)
	n.shows("radio/kubelet a fails", true)
	n.plug("three.sock")
	n.shows("radio/kubelet a works", true)
}

func TestKubeletPluginThatIsGone(t *testing.T) {
	t.Parallel()
	dir := socketDir(t)
	n := startKubelet(t, dir, 0)
	n.plug("one.sock")
	n.shows("radio/kubelet a works", true)
	n.stop()

	n = startKubelet(t, dir, 100*time.Millisecond)
	release := n.Hold("task", radioA, true)
	if _, err := n.Reserve(t.Context(), radioA, true); err == nil || !strings.Contains(err.Error(), "does not run") {
		t.Errorf("got %v, want a plugin that does not run", err)
	}
	n.shows("has not registered", true)
	n.mu.Lock()
	n.plugins[0].absentSince = time.Time{}
	if n.plugins[0].forgettable() {
		t.Error("a device that a task has would be forgotten")
	}
	n.mu.Unlock()
	release()
	n.shows("radio", false)
}

func TestBadRegistrations(t *testing.T) {
	t.Parallel()
	n := startKubelet(t, socketDir(t), 0)
	for want, r := range map[string]*protocol.RegisterRequest{
		"only v1beta1":      {Version: "v1alpha", Endpoint: "a.sock", ResourceName: "example.org/radio"},
		"extended resource": {Version: protocol.Version, Endpoint: "a.sock", ResourceName: "cpu"},
		"is not a file in":  {Version: protocol.Version, Endpoint: "../a.sock", ResourceName: "example.org/radio"},
	} {
		if err := n.register(r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
