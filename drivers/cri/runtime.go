package cri

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
	api "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// callTimeout bounds a call to the runtime that only reads or signals.
	callTimeout = 10 * time.Second
	// maxMessage is the kubelet's limit on an answer.
	maxMessage = 16 << 20
)

// runtime is a connection to containerd or CRI-O. It reconnects by itself.
type runtime struct {
	api.RuntimeServiceClient
	api.ImageServiceClient
	socket string
	conn   *grpc.ClientConn
}

func connect(socket string) (*runtime, error) {
	retry := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 2, MaxDelay: time.Second}
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: callTimeout}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage)))
	if err != nil {
		return nil, err
	}
	return &runtime{api.NewRuntimeServiceClient(conn), api.NewImageServiceClient(conn), socket, conn}, nil
}

// failed words the error of a call, which may succeed when it is tried again. It returns nil for nil.
func failed(what string, err error) error {
	if err == nil {
		return nil
	}
	return plugins.Recoverable(fmt.Errorf("the runtime cannot %s: %s", what, status.Convert(err).Message()))
}

// unlessGone drops the error about a pod or container that does not exist.
func unlessGone(err error) error {
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}

// facts describe a runtime.
type facts struct {
	name, version string
	handlers      []string // nil if it does not list them
	systemd       bool     // systemd manages its control groups
}

// describe returns what a runtime is and can do, or why it cannot start pods.
func (r *runtime) describe(ctx context.Context) (*facts, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	version, err := r.Version(ctx, &api.VersionRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil, fmt.Errorf(`%s does not serve CRI v1: use containerd 1.6 or newer, without "cri" in its disabled_plugins`, r.socket)
	}
	if err != nil {
		return nil, failed("be reached at "+r.socket, err)
	}
	state, err := r.Status(ctx, &api.StatusRequest{Verbose: true})
	if err != nil {
		return nil, failed("report its status", err)
	}
	for _, c := range state.GetStatus().GetConditions() {
		switch {
		case c.Status:
		case c.Type == api.NetworkReady:
			return nil, fmt.Errorf("%s has no CNI network (%s): give it one of the type steppe, as the manual's page on the cri driver shows",
				version.RuntimeName, c.Message)
		case c.Type == api.RuntimeReady:
			return nil, fmt.Errorf("%s is not ready: %s", version.RuntimeName, c.Message)
		}
	}
	// Before version 2, containerd tells its handlers and their cgroup driver only as a part of its configuration.
	var config struct {
		Containerd struct {
			Runtimes map[string]struct {
				Options    struct{ SystemdCgroup bool }
				CNIConfDir string
			}
		}
	}
	_ = json.Unmarshal([]byte(state.Info["config"]), &config) // other runtimes have other formats
	f := &facts{name: version.RuntimeName, version: version.RuntimeVersion}
	for name, h := range config.Containerd.Runtimes {
		f.handlers = append(f.handlers, name)
		f.systemd = f.systemd || h.Options.SystemdCgroup
	}
	f.handlers = append(f.handlers, seq.Map(state.RuntimeHandlers, (*api.RuntimeHandler).GetName)...)
	slices.Sort(f.handlers)
	f.handlers = slices.DeleteFunc(slices.Compact(f.handlers), func(name string) bool { return name == "" })
	if other := otherNetwork(state); other != "" { // only handlers with networks of their own are left
		f.handlers = slices.DeleteFunc(f.handlers, func(name string) bool { return config.Containerd.Runtimes[name].CNIConfDir == "" })
		if len(f.handlers) == 0 {
			return nil, fmt.Errorf("%s puts pods into the CNI network %q: give it one of the type steppe whose file's name sorts first, "+
				"as the manual's page on the cri driver shows", version.RuntimeName, other)
		}
	}
	if told, err := r.RuntimeConfig(ctx, &api.RuntimeConfigRequest{}); err == nil && told.Linux != nil {
		f.systemd = told.Linux.CgroupDriver == api.CgroupDriver_SYSTEMD
	}
	return f, nil
}

// otherNetwork returns the name of containerd's default CNI network if that is not Steppe's. Other runtimes do not tell.
func otherNetwork(state *api.StatusResponse) string {
	type plugin struct{ Network struct{ Type string } }
	var cni struct {
		Networks []struct {
			IFName string
			Config struct {
				Name    string
				Plugins []plugin
			}
		}
	}
	_ = json.Unmarshal([]byte(state.Info["cniconfig"]), &cni) // without it, a wrong network shows when a pod starts
	for _, n := range cni.Networks {
		if n.IFName == "eth0" && !slices.ContainsFunc(n.Config.Plugins, func(p plugin) bool { return p.Network.Type == "steppe" }) {
			return n.Config.Name
		}
	}
	return ""
}

// errNoSignals is the error for a container that signal has no way to reach.
var errNoSignals = errors.New("this runtime cannot send a signal into its sandbox: restart the task instead")

// signal sends a signal to a container's first process. CRI has no call for that. containerd has one of its own on the same
// socket, which reaches into any sandbox. With other runtimes, the process must be one of this machine.
func (r *runtime) signal(ctx context.Context, id string, sig syscall.Signal) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	const idField, signalField = 1, 3 // of containerd's KillRequest, whose module is too large to link for it
	fields := protowire.AppendString(protowire.AppendTag(nil, idField, protowire.BytesType), id)
	fields = protowire.AppendVarint(protowire.AppendTag(fields, signalField, protowire.VarintType), uint64(sig))
	request := &emptypb.Empty{}
	request.ProtoReflect().SetUnknown(fields)
	ofPods := metadata.AppendToOutgoingContext(ctx, "containerd-namespace", "k8s.io")
	err := r.conn.Invoke(ofPods, "/containerd.services.tasks.v1.Tasks/Kill", request, &emptypb.Empty{})
	if status.Code(err) != codes.Unimplemented {
		return failed("signal the task", unlessGone(err))
	}
	state, err := r.ContainerStatus(ctx, &api.ContainerStatusRequest{ContainerId: id, Verbose: true})
	if err != nil || state.GetStatus().GetState() != api.ContainerState_CONTAINER_RUNNING {
		return failed("find the task", unlessGone(err))
	}
	var info struct{ Pid int }
	_ = json.Unmarshal([]byte(state.Info["info"]), &info) // without it, no process matches below
	groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", info.Pid))
	if !strings.Contains(string(groups), id) {
		return errNoSignals
	}
	return syscall.Kill(info.Pid, sig)
}

// stop ends a container: with its image's stop signal, and after the timeout by force.
func (r *runtime) stop(ctx context.Context, id string, timeout time.Duration) error {
	_, err := r.StopContainer(ctx, &api.StopContainerRequest{ContainerId: id, Timeout: seconds(timeout)})
	return failed("stop the task", unlessGone(err))
}

// seconds rounds a time up to CRI's unit.
func seconds(d time.Duration) int64 { return int64((max(0, d) + time.Second - 1) / time.Second) }
