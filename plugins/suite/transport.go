package suite

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"os"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
	"github.com/steppe-project/steppe/plugins/proxy"
	"github.com/steppe-project/steppe/plugins/serve"
)

// Main is a TestMain for a package that runs the suite over every transport: it
// serves the driver when this test binary was started as a plugin, else it runs
// the tests.
func Main(m *testing.M, newDriver func() plugins.Driver) {
	if serve.Launched() {
		serve.Driver(newDriver())
		return
	}
	os.Exit(m.Run())
}

// All runs the suite over every transport: in process, through the proxy, and
// as a subprocess, for which the package needs Main.
func All(t *testing.T, newDriver func() plugins.Driver, opts Options) {
	t.Run("inprocess", func(t *testing.T) { Driver(t, InProcess(newDriver), opts) })
	t.Run("proxy", func(t *testing.T) { Driver(t, Proxied(newDriver), opts) })
	t.Run("subprocess", func(t *testing.T) { Driver(t, Subprocess(host.Options{}), opts) })
}

// InProcess calls the driver directly.
func InProcess(newDriver func() plugins.Driver) Maker {
	return func(*testing.T) plugins.Driver { return newDriver() }
}

// Subprocess runs the driver as a subprocess. By default it re-executes the test binary, whose TestMain must call Main.
func Subprocess(o host.Options) Maker {
	o.Path = cmp.Or(o.Path, host.Self)
	return func(t *testing.T) plugins.Driver {
		p := launch(t, o)
		return &processDriver{Driver: proxy.NewDriver(p.Conn()), process: p}
	}
}

// launch starts a plugin's process and stops it when the test ends.
func launch(t *testing.T, o host.Options) *host.Process {
	t.Helper()
	o.Name = cmp.Or(o.Name, t.Name())
	if o.Log == nil {
		o.Log = slog.New(slog.NewTextHandler(t.Output(), nil))
	}
	p, err := host.Launch(deadline(t), o)
	must(t, err)
	t.Cleanup(func() {
		shouldSucceed(t, "stopping the plugin's process", p.Stop(context.Background()))
	})
	return p
}

// processDriver is a driver whose process can be killed.
type processDriver struct {
	*proxy.Driver
	process *host.Process
}

// Crash kills the plugin's process.
func (d *processDriver) Crash() { crash(d.process) }

func crash(p *host.Process) {
	// Ignore the error, since the process may already have exited. The wait below confirms the exit.
	_ = syscall.Kill(p.PID(), syscall.SIGKILL)
	<-p.Done()
}

// bufferBytes is the capacity of the in-memory connection.
const bufferBytes = 1 << 20

// Proxied calls the driver through the real gRPC client and server, over an in-memory connection.
func Proxied(newDriver func() plugins.Driver) Maker {
	return func(t *testing.T) plugins.Driver {
		return proxy.NewDriver(connect(t, func(s *grpc.Server) { serve.RegisterDriver(s, newDriver()) }))
	}
}

// connect serves the services that register adds and returns a connection to them. Both end with the test.
func connect(t *testing.T, register func(*grpc.Server)) *grpc.ClientConn {
	t.Helper()
	listener := bufconn.Listen(bufferBytes)
	server := grpc.NewServer(grpc.MaxRecvMsgSize(serve.MaxMessageBytes))
	register(server)
	done := make(chan error, 1)
	go func() { done <- server.Serve(listener) }()
	conn, err := grpc.NewClient("passthrough:memory", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	must(t, err)
	t.Cleanup(func() {
		shouldSucceed(t, "closing the connection", conn.Close())
		server.Stop()
		shouldSucceed(t, "server", <-done)
	})
	return conn
}
