package cri

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/validate"
	"github.com/opencontainers/runc/libcontainer/configs"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	api "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/entry"
)

// fake is a runtime that answers as CRI-O does: without containerd's own calls and configuration.
type fake struct {
	api.UnimplementedRuntimeServiceServer
	noNetwork bool
	info      map[string]string
	// onStatus gives the container's status for the nth call.
	onStatus func(n int) (*api.ContainerStatus, error)
	onReopen func()

	mu    sync.Mutex
	calls int
}

func (f *fake) serve(t *testing.T) *runtime {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	check(t, err)
	server := grpc.NewServer()
	api.RegisterRuntimeServiceServer(server, f)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	r, err := connect(socket)
	check(t, err)
	t.Cleanup(func() { r.conn.Close() })
	return r
}

func (f *fake) Version(context.Context, *api.VersionRequest) (*api.VersionResponse, error) {
	return &api.VersionResponse{RuntimeName: "cri-o", RuntimeVersion: "1.33"}, nil
}

func (f *fake) Status(context.Context, *api.StatusRequest) (*api.StatusResponse, error) {
	return &api.StatusResponse{
		Status:          &api.RuntimeStatus{Conditions: []*api.RuntimeCondition{{Type: api.NetworkReady, Status: !f.noNetwork}}},
		Info:            f.info,
		RuntimeHandlers: []*api.RuntimeHandler{{Name: ""}, {Name: "kata"}, {Name: "crun"}},
	}, nil
}

func (f *fake) RuntimeConfig(context.Context, *api.RuntimeConfigRequest) (*api.RuntimeConfigResponse, error) {
	return &api.RuntimeConfigResponse{Linux: &api.LinuxRuntimeConfiguration{CgroupDriver: api.CgroupDriver_SYSTEMD}}, nil
}

func (f *fake) ContainerStatus(context.Context, *api.ContainerStatusRequest) (*api.ContainerStatusResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls++
	s, err := f.onStatus(f.calls)
	return &api.ContainerStatusResponse{Status: s}, err
}

func (f *fake) ReopenContainerLog(context.Context, *api.ReopenContainerLogRequest) (*api.ReopenContainerLogResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.onReopen()
	return &api.ReopenContainerLogResponse{}, nil
}

var running = &api.ContainerStatus{State: api.ContainerState_CONTAINER_RUNNING}

func TestWhatARuntimeOffers(t *testing.T) {
	facts, err := (&fake{}).serve(t).describe(t.Context())
	check(t, err)
	if !facts.systemd || !slices.Equal((&Driver{}).offered(facts), []string{"crun", "kata"}) {
		t.Errorf("%+v", facts)
	}
	if got := (&Driver{allowed: []string{"kata", "runsc"}}).offered(facts); !slices.Equal(got, []string{"kata"}) {
		t.Errorf("an agent that allows kata and runsc offers %q", got)
	}
	if _, err := (&fake{noNetwork: true}).serve(t).describe(t.Context()); err == nil || !strings.Contains(err.Error(), "of the type steppe") {
		t.Errorf("a runtime without a network: %v", err)
	}
}

func TestRuntimeWithAnotherNetwork(t *testing.T) {
	const network = `{"Networks": [{"IFName": "lo", "Config": {"Name": "cni-loopback", "Plugins": [{"Network": {"type": "loopback"}}]}},
		{"IFName": "eth0", "Config": {"Name": "first", "Plugins": [{"Network": {"type": %q}}]}}]}`
	for _, c := range []struct{ plugin, ownDir, want string }{
		{"steppe", "", "[crun kata]"}, {"bridge", "", `the CNI network "first"`}, {"bridge", "/etc/steppe-cni", "[kata]"},
	} {
		config := fmt.Sprintf(`{"containerd": {"runtimes": {"kata": {"cniConfDir": %q}}}}`, c.ownDir)
		f, err := (&fake{info: map[string]string{"cniconfig": fmt.Sprintf(network, c.plugin), "config": config}}).serve(t).describe(t.Context())
		if got := fmt.Sprint(f, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestRuntimeWithoutPodsNeedNotAnswer(t *testing.T) {
	dir := t.TempDir()
	for _, socket := range []string{"mistyped", "corrected"} {
		check(t, Join(t.Context(), dir, map[string]any{"data_dir": dir, Name: map[string]any{"socket": filepath.Join(dir, socket)}}))
	}
	if u, err := readUsed(dir); err != nil || filepath.Base(u.Socket) != "corrected" {
		t.Errorf("the agent remembers %+v: %v", u, err)
	}
	check(t, Leave(t.Context(), dir))
}

func TestNoSignalGoesToAnUnknownProcess(t *testing.T) {
	r := (&fake{onStatus: func(int) (*api.ContainerStatus, error) { return running, nil }}).serve(t)
	if err := r.signal(t.Context(), "0123abcd", syscall.Signal(0)); !errors.Is(err, errNoSignals) {
		t.Errorf("a container without a process on this machine: %v", err)
	}
}

// The follower gets every line in order, over a new log and a runtime that is away, and exits as the container did.
func TestFollow(t *testing.T) {
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, idFile), []byte("id"), 0o600))
	var log *os.File
	reopen := func() { log, _ = os.Create(filepath.Join(dir, logFile)) }
	reopen()
	long := strings.Repeat("x", maxLogBytes)
	r := (&fake{onReopen: reopen, onStatus: func(n int) (*api.ContainerStatus, error) {
		switch n {
		case 1:
			fmt.Fprint(log, "T stdout F one  two\nT stderr F\x20\nT stdout P "+long+"\nT std")
		case 2:
			fmt.Fprint(log, "out F !\n")
			return nil, status.Error(codes.Unavailable, "restarting")
		case 5:
			fmt.Fprint(log, "T stderr P last\n")
			return &api.ContainerStatus{State: api.ContainerState_CONTAINER_EXITED, ExitCode: 137, Reason: reasonOOM}, nil
		}
		return running, nil
	}}).serve(t)
	var stdout, stderr bytes.Buffer
	code, err := follow(r.socket, dir, &stdout, &stderr)
	check(t, err)
	if stdout.String() != "one  two\n"+long+"!\n" || stderr.String() != "\nlast" {
		t.Errorf("stdout has %d bytes, and stderr is %q", stdout.Len(), stderr.String())
	}
	if reason, _ := os.ReadFile(filepath.Join(dir, exitFile)); code != 137 || string(reason) != reasonOOM {
		t.Errorf("code %d, reason %q", code, reason)
	}
	if info, err := os.Stat(filepath.Join(dir, logFile)); err != nil || info.Size() > 100 {
		t.Errorf("the full log has not been replaced: %v", err)
	}
}

func TestRegistryServesOneImageToOneClient(t *testing.T) {
	layer := t.TempDir()
	check(t, os.WriteFile(filepath.Join(layer, "file"), []byte("private"), 0o644))
	r, err := newRegistry(t.Context(), &image.Image{Layers: []string{layer}}, "owner")
	check(t, err)
	server := httptest.NewServer(r)
	defer server.Close()
	ref, err := name.ParseReference(server.Listener.Addr().String() + "/steppe/owner:tag")
	check(t, err)
	img, err := remote.Image(ref, remote.WithAuth(&authn.Basic{Username: "steppe", Password: r.password}))
	check(t, err)
	check(t, validate.Image(img, validate.Fast))
	layers, err := img.Layers()
	check(t, err)
	blob, err := layers[0].Compressed() // verifies the digest
	check(t, err)
	if content, err := io.ReadAll(blob); err != nil || !bytes.Contains(content, []byte("private")) {
		t.Errorf("the layer has %d bytes: %v", len(content), err)
	}
	for digest := range r.blobs {
		answer, err := server.Client().Get(server.URL + "/v2/steppe/owner/blobs/" + digest)
		check(t, err)
		answer.Body.Close()
		if answer.StatusCode != http.StatusUnauthorized {
			t.Errorf("without the password: %s", answer.Status)
		}
	}
}

func TestWhatAPodCannotHaveIsRefused(t *testing.T) {
	network := configs.Namespace{Type: configs.NEWNET, Path: "/net"}
	for want, cfg := range map[string]*configs.Config{
		"<nil>":    {Namespaces: configs.Namespaces{network}},
		"hooks":    {Namespaces: configs.Namespaces{network}, Hooks: configs.Hooks{configs.CreateContainer: nil}},
		"hostname": {Hostname: "not this machine"},
	} {
		if err := refuse(&container.Foreign{Spec: &entry.Spec{Config: cfg}}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	mapped := &entry.Spec{Config: &configs.Config{Namespaces: configs.Namespaces{network}}, Users: &entry.Users{}}
	if err := refuse(&container.Foreign{Spec: mapped}); !strings.Contains(fmt.Sprint(err), "user namespace") {
		t.Errorf("a user namespace: %v", err)
	}
}
