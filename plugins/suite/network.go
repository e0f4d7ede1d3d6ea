package suite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
	"github.com/steppe-project/steppe/plugins/proxy"
	"github.com/steppe-project/steppe/plugins/serve"
)

// NetworkOptions describe a network plugin to the suite.
type NetworkOptions struct {
	// PluginConfig is the agent's config block for the plugin.
	PluginConfig map[string]any
	// Skip maps the names of cases to the reason why they do not apply.
	Skip map[string]string
	// Direct says that the plugin's networks publish no ports: see plugins.NetworkStatus.
	Direct bool
}

// NewNetwork creates a network plugin that keeps its state in dir. If the plugin has a Close method, that must
// have the same effect as the death of its process.
type NewNetwork func(dir string) plugins.Network

// NetworkMaker creates a network plugin that is ready for SetConfig, and registers its cleanup with t. The plugin may have a
// Crash() method, which kills its process abruptly.
type NetworkMaker func(t *testing.T, dir string) plugins.Network

const (
	// ownNetworkEnv marks a test process that runs in namespaces of its own.
	ownNetworkEnv = "STEPPE_SUITE_OWN_NETWORK"
	// networkDirEnv tells a plugin's process the folder of its state.
	networkDirEnv = "STEPPE_SUITE_NETWORK_DIR"
)

// NetworkMain is the TestMain for a package that runs the network suite. If the test binary was started as a
// plugin, it serves the plugin. Otherwise it runs the tests. As root, it runs them in new network and mount
// namespaces, so that no packet or rule affects the machine.
func NetworkMain(m *testing.M, newNetwork NewNetwork) {
	switch {
	case serve.Launched():
		serve.Network(newNetwork(os.Getenv(networkDirEnv)))
		return
	case os.Geteuid() != 0:
		os.Exit(m.Run())
	case os.Getenv(ownNetworkEnv) != "":
		// With shared propagation, the tests' mounts would appear on the host.
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			fmt.Fprintln(os.Stderr, "keeping mounts to this process:", err)
			os.Exit(1)
		}
		if err := raiseLoopback(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(m.Run())
	}
	cmd := exec.Command(host.Self, os.Args[1:]...)
	cmd.Env = append(os.Environ(), ownNetworkEnv+"=1")
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS, Pdeathsig: unix.SIGKILL}
	if err := cmd.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "tests in a network of their own:", err)
		os.Exit(1)
	}
}

// OwnNetwork skips the test unless it runs in its own network namespace.
func OwnNetwork(t testing.TB) {
	t.Helper()
	if os.Getenv(ownNetworkEnv) == "" {
		t.Skip("it needs root, for a network namespace of its own")
	}
}

// raiseLoopback is "ip link set lo up" in the calling thread's network namespace.
func raiseLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	r, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	r.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, r); err != nil {
		return fmt.Errorf("raising the loopback: %w", err)
	}
	return nil
}

// Within runs f in the network namespace at path. Sockets that f opens stay in that namespace.
func Within(path string, f func() error) error {
	return netns.OnThread(func() error {
		if err := netns.Enter(path); err != nil {
			return err
		}
		return f()
	})
}

type networkCase struct {
	name string
	run  func(t *testing.T, e *networkEnv)
}

// networkCases holds the network suite's test cases by name.
var networkCases = []networkCase{
	{"info", caseNetworkInfo},
	{"fingerprint", caseNetworkFingerprint},
	{"attach", caseAttach},
	{"attach-twice", caseAttachTwice},
	{"attach-many", caseAttachMany},
	{"attach-refused", caseAttachRefused},
	{"port-taken", casePortTaken},
	{"port-held", casePortHeld},
	{"isolated", caseIsolated},
	{"detach", caseDetach},
	{"services", caseServices},
	{"upstreams", caseUpstreams},
	{"chosen-port", caseChosenPort},
	{"crash", caseNetworkCrash},
}

// Network runs the suite against the plugins that mk makes.
func Network(t *testing.T, mk NetworkMaker, opts NetworkOptions) {
	OwnNetwork(t)
	e := &networkEnv{t: t, mk: mk, opts: opts, dir: t.TempDir()}
	e.network = e.make()
	cases := networkCases
	if opts.Direct {
		cases = directCases
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			if why, ok := opts.Skip[c.name]; ok {
				doesNotApply(t, why)
			}
			c.run(t, e)
		})
	}
	if left, err := e.network.Attached(deadline(t)); err != nil || len(left) > 0 {
		t.Errorf("networks that stay: %q, %v", left, err)
	}
}

// AllNetwork runs the suite over every transport: in process, through the proxy, and
// as a subprocess, for which the package needs NetworkMain.
func AllNetwork(t *testing.T, newNetwork NewNetwork, opts NetworkOptions) {
	t.Run("inprocess", func(t *testing.T) { Network(t, InProcessNetwork(newNetwork), opts) })
	t.Run("proxy", func(t *testing.T) { Network(t, ProxiedNetwork(newNetwork), opts) })
	t.Run("subprocess", func(t *testing.T) { Network(t, SubprocessNetwork, opts) })
}

// InProcessNetwork calls the plugin directly.
func InProcessNetwork(newNetwork NewNetwork) NetworkMaker {
	return func(t *testing.T, dir string) plugins.Network { return own(t, newNetwork(dir)) }
}

// ProxiedNetwork calls the plugin through the real gRPC client and server, over an in-memory connection.
func ProxiedNetwork(newNetwork NewNetwork) NetworkMaker {
	return func(t *testing.T, dir string) plugins.Network {
		impl := own(t, newNetwork(dir))
		conn := connect(t, func(s *grpc.Server) { serve.RegisterNetwork(s, impl) })
		return &ownNetwork{Network: proxy.NewNetwork(conn), closer: impl.closer}
	}
}

// SubprocessNetwork runs the plugin as a subprocess by re-executing the test binary, whose TestMain must call NetworkMain.
func SubprocessNetwork(t *testing.T, dir string) plugins.Network {
	p := launch(t, host.Options{Path: host.Self, Env: []string{networkDirEnv + "=" + dir}})
	return &processNetwork{Network: proxy.NewNetwork(p.Conn()), process: p}
}

// ownNetwork is an in-process plugin. Its crash is simulated by calling Close.
type ownNetwork struct {
	plugins.Network
	closer io.Closer
}

// own wraps n and closes it when the test ends.
func own(t *testing.T, n plugins.Network) *ownNetwork {
	closer, _ := n.(io.Closer)
	out := &ownNetwork{n, closer}
	t.Cleanup(out.Crash)
	return out
}

// SyncServices implements plugins.ServiceBalancer. Like the gRPC client, it returns errors.ErrUnsupported if the plugin is not a balancer.
func (n *ownNetwork) SyncServices(ctx context.Context, u *plugins.ServiceUpdate) error {
	if b, ok := n.Network.(plugins.ServiceBalancer); ok {
		return b.SyncServices(ctx, u)
	}
	return errors.ErrUnsupported
}

// Crash simulates the death of the plugin's process.
func (n *ownNetwork) Crash() {
	if n.closer != nil {
		_ = n.closer.Close() // a crashed process would not report an error either
	}
}

// processNetwork is a plugin whose process can be killed.
type processNetwork struct {
	*proxy.Network
	process *host.Process
}

// Crash kills the plugin's process.
func (n *processNetwork) Crash() { crash(n.process) }

// networkEnv is a network plugin under test.
type networkEnv struct {
	t       *testing.T // the suite's t, because plugins outlive the case that creates them
	mk      NetworkMaker
	opts    NetworkOptions
	dir     string
	network plugins.Network
	ports   atomic.Int32
}

// make makes a plugin and configures it as an agent does.
func (e *networkEnv) make() plugins.Network {
	t := e.t
	t.Helper()
	ctx := deadline(t)
	n := e.mk(t, e.dir)
	spec, err := n.ConfigSchema(ctx)
	mustSucceed(t, "ConfigSchema", err)
	encoded, err := host.DecodeConfig(spec, e.opts.PluginConfig, nil)
	mustSucceed(t, "plugin configuration", err)
	mustSucceed(t, "SetConfig", n.SetConfig(ctx, &plugins.Config{Msgpack: encoded, APIVersion: plugins.NetworkVersion}))
	return n
}

// firstPort is the base of the host ports that the suite publishes.
const firstPort = 20000

// port returns a host port that no other case uses.
func (e *networkEnv) port() int { return firstPort + int(e.ports.Add(1)) }

// attach creates a network and removes it when the test ends.
func (e *networkEnv) attach(t *testing.T, r *plugins.NetworkRequest) *plugins.NetworkStatus {
	t.Helper()
	s, err := e.network.Attach(deadline(t), r)
	mustSucceed(t, "Attach", err)
	t.Cleanup(func() {
		if err := e.network.Detach(deadline(t), r.ID); err != nil && !errors.Is(err, plugins.ErrUnavailable) {
			t.Errorf("Detach at the end: %v", err)
		}
	})
	return s
}
