//go:build linux

package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"github.com/hashicorp/go-plugin/runner"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/steppe-project/steppe/plugins/serve"
)

const (
	// connBufferBytes is the size of gRPC's buffers for the connection to a plugin.
	connBufferBytes = 8 << 10
	// attachPing is how long a process has to answer the first ping after a reattachment.
	attachPing = 5 * time.Second
	// connectTimeout bounds one attempt to connect; the socket is on this machine.
	connectTimeout = 3 * time.Second
)

// connectParams use a short backoff, because a local plugin is reachable again either immediately or never.
var connectParams = grpc.ConnectParams{
	Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second},
	MinConnectTimeout: connectTimeout,
}

// Process is a running plugin process and the connection to it.
type Process struct {
	client   *plugin.Client
	conn     *grpc.ClientConn
	kill     func(context.Context) error
	release  func()
	done     <-chan struct{}
	reattach Reattach
}

// Launch starts a process and waits for its handshake. If the process exits first, the error includes its last
// output.
func Launch(ctx context.Context, o Options) (*Process, error) {
	lines := &lineLog{log: o.log()}
	c := &child{ctx: ctx, detach: o.Detach, join: o.Join, lines: lines, done: make(chan struct{})}
	if err := os.MkdirAll(o.socketDir(), 0o700); o.socketDir() != "" && err != nil {
		return nil, fmt.Errorf("plugin %s: folder for its socket: %w", o.Name, err)
	}
	var dir string
	config := clientConfig(&o, lines)
	config.UnixSocketConfig = &plugin.UnixSocketConfig{TempDir: o.socketDir()}
	config.RunnerFunc = func(_ hclog.Logger, cmd *exec.Cmd, sockets string) (runner.Runner, error) {
		// Take only the environment and the socket directory from go-plugin's cmd.
		dir = sockets
		c.cmd = exec.Command(o.Path, o.Args...)
		c.cmd.Env = append(o.environ(), cmd.Env...)
		return c, nil
	}
	client := plugin.NewClient(config)
	// The client takes no context, so kill the process when ctx ends.
	stop := context.AfterFunc(ctx, func() { _ = c.Kill(ctx) })
	defer stop()
	p, err := connect(client)
	if err == nil {
		p.kill = c.Kill
		p.release = c.release
		p.done = c.done
		err = p.identify(c.process.Load().Pid, dir)
	}
	if err != nil {
		client.Kill()
		if c.process.Load() != nil {
			<-c.done
		}
		removeSockets("", "", dir)
		if c.signal != 0 {
			err = fmt.Errorf("its process got signal %d (%v) while it started; see the kernel's log if nobody sent that", c.signal, c.signal)
		}
		return nil, startError(ctx, &o, lines, err)
	}
	return p, nil
}

// startError returns the error of a failed start, with the process's last output.
func startError(ctx context.Context, o *Options, lines *lineLog, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("plugin %s: %w", o.Name, ctx.Err())
	}
	if last := lines.last(); last != "" {
		return fmt.Errorf("plugin %s: %w\nIts last output:\n%s", o.Name, err, last)
	}
	return fmt.Errorf("plugin %s: %w", o.Name, err)
}

// Attach connects to a process that an earlier host started. It returns ErrGone if the process is no longer
// running, or did not answer and was killed. Its sockets are then removed.
func Attach(ctx context.Context, o Options, r Reattach) (*Process, error) {
	lines := &lineLog{log: o.log()}
	addr, err := parseAddr(r.Network, r.Addr)
	if err != nil {
		return nil, fmt.Errorf("plugin %s: %w", o.Name, err)
	}
	a, err := attach(&r, lines)
	if err != nil {
		removeSockets(r.Network, r.Addr, r.SocketDir)
		return nil, fmt.Errorf("plugin %s: %w", o.Name, err)
	}
	config := clientConfig(&o, lines)
	config.Reattach = &plugin.ReattachConfig{
		Protocol: plugin.ProtocolGRPC, ProtocolVersion: serve.ProtocolVersion, Addr: addr, Pid: r.PID,
		ReattachFunc: func() (runner.AttachedRunner, error) { return a, nil },
	}
	p, err := connect(plugin.NewClient(config))
	if err == nil {
		p.kill = a.Kill
		p.release = a.release
		p.done = a.done
		p.reattach = r
		err = p.firstPing(ctx)
	}
	if err == nil {
		return p, nil
	}
	if ctx.Err() != nil {
		return nil, errors.Join(ctx.Err(), p.Release())
	}
	err = errors.Join(fmt.Errorf("%w: process %d did not answer and was killed: %w", ErrGone, r.PID, err), a.Kill(ctx))
	<-a.done
	removeSockets(r.Network, r.Addr, r.SocketDir)
	return nil, fmt.Errorf("plugin %s: %w", o.Name, err)
}

// firstPing pings the process with a timeout, since it may be hung.
func (p *Process) firstPing(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attachPing)
	defer cancel()
	return p.Ping(ctx)
}

// clientConfig returns the go-plugin settings that Launch and Attach share. go-plugin's own log is discarded,
// since anything important also comes back as an error.
func clientConfig(o *Options, lines *lineLog) *plugin.ClientConfig {
	handshake := serve.Handshake()
	return &plugin.ClientConfig{
		HandshakeConfig:  handshake,
		Plugins:          plugin.PluginSet{},
		AllowedProtocols: []plugin.Protocol{plugin.ProtocolGRPC},
		Logger:           hclog.NewNullLogger(),
		StartTimeout:     o.startTimeout(),
		SkipHostEnv:      true,
		SyncStdout:       &lineLog{log: lines.log},
		SyncStderr:       lines,
		GRPCDialOptions: []grpc.DialOption{
			grpc.WithConnectParams(connectParams),
			grpc.WithReadBufferSize(connBufferBytes),
			grpc.WithWriteBufferSize(connBufferBytes),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(serve.MaxMessageBytes), grpc.MaxCallSendMsgSize(serve.MaxMessageBytes)),
		},
	}
}

// connect starts a go-plugin client and obtains its gRPC connection.
func connect(client *plugin.Client) (*Process, error) {
	protocol, err := client.Client()
	if err != nil {
		return nil, err
	}
	rpc, ok := protocol.(*plugin.GRPCClient)
	if !ok {
		return nil, errors.New("the plugin does not speak gRPC")
	}
	return &Process{client: client, conn: rpc.Conn}, nil
}

// identify records the data that is needed to reattach to the process later.
func (p *Process) identify(pid int, dir string) error {
	ticks, err := startTicks(pid)
	if err != nil {
		return err
	}
	addr := p.client.ReattachConfig().Addr
	p.reattach = Reattach{Network: addr.Network(), Addr: addr.String(), PID: pid, StartTicks: ticks, SocketDir: dir}
	return nil
}

func parseAddr(network, addr string) (net.Addr, error) {
	switch network {
	case "unix":
		return net.ResolveUnixAddr(network, addr)
	case "tcp":
		return net.ResolveTCPAddr(network, addr)
	}
	return nil, fmt.Errorf("unknown network %q", network)
}

// Conn returns the connection to the plugin, for proxy.NewDriver. It is closed when the process ends.
func (p *Process) Conn() *grpc.ClientConn { return p.conn }

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// PID returns the process ID.
func (p *Process) PID() int { return p.reattach.PID }

// Reattach returns the data with which this or another host can reconnect to the process.
func (p *Process) Reattach() Reattach { return p.reattach }

// Ping checks that the plugin responds, using its gRPC health service.
func (p *Process) Ping(ctx context.Context) error {
	r, err := grpc_health_v1.NewHealthClient(p.conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: plugin.GRPCServiceName})
	if err != nil {
		return err
	}
	if r.Status != grpc_health_v1.HealthCheckResponse_SERVING {
		return fmt.Errorf("it says that it is %s", r.Status)
	}
	return nil
}

// Stop asks the process to end, kills it after two seconds or at the end of
// ctx, waits for its end and removes its socket.
func (p *Process) Stop(ctx context.Context) error {
	asked := make(chan struct{})
	go func() {
		defer close(asked)
		p.client.Kill()
	}()
	select {
	case <-p.done:
	case <-time.After(stopGrace):
	case <-ctx.Done():
	}
	err := p.kill(ctx)
	<-p.done
	<-asked
	removeSockets(p.reattach.Network, p.reattach.Addr, p.reattach.SocketDir)
	return err
}

// Release closes the connection and stops reading the log. The process keeps running.
func (p *Process) Release() error {
	if p == nil {
		return nil
	}
	p.release()
	if err := p.conn.Close(); status.Code(err) != codes.Canceled {
		return err
	}
	return nil // the connection was already closed
}

// removeSockets removes the Unix socket of a process that has exited, and the directory that Launch created for
// it.
func removeSockets(network, addr, dir string) {
	if network == "unix" && filepath.IsAbs(addr) {
		if info, err := os.Lstat(addr); err == nil && info.Mode()&os.ModeSocket != 0 {
			_ = os.Remove(addr)
		}
	}
	if dir != "" && strings.HasPrefix(filepath.Base(dir), "plugin") {
		_ = os.RemoveAll(dir)
	}
}
