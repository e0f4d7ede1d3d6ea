// Package kubelet lets device plugins that were written for Kubernetes register with a node, and calls them.
//
// Invariants:
//   - Only root can register, because a plugin's answers become mounts of tasks.
//   - The directory of a running kubelet is left alone.
//
// Example:
//
//	err := kubelet.Serve(ctx, kubelet.DefaultDir, func(p *kubelet.Plugin) { go p.Watch(ctx, offer) })
package kubelet

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	protocol "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"github.com/steppe-project/steppe/model/devicename"
)

const (
	// Name is the label of the plugin block. It is also the model of every device, because the protocol names none.
	Name = "kubelet"
	// DefaultDir is where plugins look for the kubelet.
	DefaultDir = protocol.DevicePluginPath
	socketName = "kubelet.sock"
	// maxResource is the longest name that Kubernetes gives a resource: a domain, a slash and a label.
	maxResource = 253 + 1 + 63
)

// Dir returns the directory that the configuration of the plugin block names.
func Dir(config map[string]any) (string, error) {
	value, set := config["dir"]
	if !set {
		return DefaultDir, nil
	}
	dir, _ := value.(string)
	if !filepath.IsAbs(dir) {
		return "", fmt.Errorf(`plugin "kubelet": dir must be an absolute path, such as %q, but is %v`, DefaultDir, value)
	}
	return dir, nil
}

// Serve calls registered for each registration until ctx ends. registered must not block.
func Serve(ctx context.Context, dir string, registered func(*Plugin)) error {
	l, err := listen(dir)
	if err != nil {
		return err
	}
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	defer server.Stop()
	protocol.RegisterRegistrationServer(server, &registry{dir: dir, registered: registered})
	defer context.AfterFunc(ctx, server.Stop)()
	err = server.Serve(l)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// listen first removes the sockets of all plugins, which is their signal to register again.
func listen(dir string) (net.Listener, error) {
	path := filepath.Join(dir, socketName)
	if conn, err := net.Dial("unix", path); err == nil {
		_ = conn.Close() // nothing was sent
		return nil, fmt.Errorf("a kubelet or another agent already serves %s: stop it, and restart this agent", path)
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if e.Type() != fs.ModeSocket {
			continue
		}
		if err := os.Remove(filepath.Join(dir, e.Name())); err != nil && !os.IsNotExist(err) {
			return nil, err
		}
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, 0o600); err != nil {
		_ = l.Close() // the first error is the one to report
		return nil, err
	}
	return l, nil
}

type registry struct {
	protocol.UnimplementedRegistrationServer
	dir        string
	registered func(*Plugin)
}

// Register implements protocol.RegistrationServer.
func (r *registry) Register(_ context.Context, req *protocol.RegisterRequest) (*protocol.Empty, error) {
	switch {
	case req.Version != protocol.Version:
		return nil, status.Errorf(codes.InvalidArgument, "version %.20q of the protocol is not supported, only %s", req.Version, protocol.Version)
	case !devicename.Extended(req.ResourceName) || len(req.ResourceName) > maxResource:
		return nil, status.Errorf(codes.InvalidArgument, "%.80q is not the name of an extended resource, such as example.com/radio", req.ResourceName)
	case !filepath.IsLocal(req.Endpoint):
		return nil, status.Errorf(codes.InvalidArgument, "the endpoint %.80q is not a file in %s", req.Endpoint, r.dir)
	}
	r.registered(&Plugin{Resource: req.ResourceName, socket: filepath.Join(r.dir, req.Endpoint)})
	return &protocol.Empty{}, nil
}
