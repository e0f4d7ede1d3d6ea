// Package csi is a client of a CSI plugin's unix socket. It translates between the types of package model and the
// calls of the Container Storage Interface.
//
// Contract and invariants:
//
//   - Describe comes first. The other calls use the capabilities that it has found, and refuse what the plugin
//     cannot do.
//   - Every call has a deadline, and may be repeated. The caller makes one call at a time for a volume.
//   - Errors are *model.Error. CodeUnavailable means that the outcome is unknown, and that the same call may succeed
//     later. No error holds a secret or the value of a mount flag.
//
// Example:
//
//	c, err := csi.Dial("/var/lib/steppe/csi/run/1f2e3d4c/s/csi.sock")
//	info, err := c.Describe(ctx, model.CSIMonolith)
//	err = c.Publish(ctx, &csi.Mount{VolumeID: "vol-1", AccessMode: model.AccessWriter, Target: target})
package csi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/steppe-project/steppe/model"
)

const (
	// QuickTimeout bounds the calls in which a plugin only describes itself.
	QuickTimeout = 10 * time.Second
	// CallTimeout bounds the calls that work on storage.
	CallTimeout = 2 * time.Minute
)

// Client calls one plugin. It may be used concurrently, and connects again when the plugin has restarted.
type Client struct {
	conn       *grpc.ClientConn
	identity   spec.IdentityClient
	controller spec.ControllerClient
	node       spec.NodeClient
	caps       atomic.Pointer[capabilities]
}

// capabilities holds what the plugin's services can do.
type capabilities struct {
	topology   bool
	controller map[spec.ControllerServiceCapability_RPC_Type]bool
	node       map[spec.NodeServiceCapability_RPC_Type]bool
}

// Dial returns a client of a socket, which need not exist yet.
func Dial(socket string) (*Client, error) {
	retry := backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1.6, MaxDelay: time.Second}
	conn, err := grpc.NewClient("passthrough:///localhost",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return connect(ctx, socket) }),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: QuickTimeout}),
	)
	if err != nil {
		return nil, err
	}
	c := &Client{conn: conn, identity: spec.NewIdentityClient(conn), controller: spec.NewControllerClient(conn), node: spec.NewNodeClient(conn)}
	c.caps.Store(&capabilities{})
	return c, nil
}

// connect dials the socket through a file descriptor, because a socket address holds only 107 bytes. It does not follow
// symlinks, since a plugin in a container could point one at another socket of the machine.
func connect(ctx context.Context, socket string) (net.Conn, error) {
	fd, err := unix.Open(socket, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, errNoListener
	}
	defer unix.Close(fd)
	conn, err := new(net.Dialer).DialContext(ctx, "unix", fmt.Sprint("/proc/self/fd/", fd))
	if errors.Is(err, unix.ECONNREFUSED) {
		return nil, errNoListener
	}
	return conn, err
}

// Close ends the connection, and the calls that are under way.
func (c *Client) Close() error { return c.conn.Close() }

// call makes one call with a deadline. hide lists the texts that must not appear in its error.
func call[Req, Resp any](
	ctx context.Context, name string, timeout time.Duration, method func(context.Context, *Req, ...grpc.CallOption) (*Resp, error), req *Req, hide []string,
) (*Resp, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := method(ctx, req)
	if err != nil {
		return nil, explain(name, err, hide)
	}
	return resp, nil
}

// Probe returns nil if the plugin is ready for calls.
func (c *Client) Probe(ctx context.Context) error {
	resp, err := call(ctx, "Probe", QuickTimeout, c.identity.Probe, &spec.ProbeRequest{}, nil)
	if err != nil {
		return err
	}
	if ready := resp.GetReady(); ready != nil && !ready.GetValue() { // a plugin that omits the field counts as ready
		return model.Errorf(model.CodeUnavailable, "Probe: the plugin is not ready yet")
	}
	return nil
}

// Describe asks a plugin of the given type (model.CSINode and so on) what it is and what it can do.
func (c *Client) Describe(ctx context.Context, kind string) (*model.CSIInfo, error) {
	name, err := call(ctx, "GetPluginInfo", QuickTimeout, c.identity.GetPluginInfo, &spec.GetPluginInfoRequest{}, nil)
	if err != nil {
		return nil, err
	}
	services, err := call(ctx, "GetPluginCapabilities", QuickTimeout, c.identity.GetPluginCapabilities, &spec.GetPluginCapabilitiesRequest{}, nil)
	if err != nil {
		return nil, err
	}
	info := &model.CSIInfo{Provider: name.GetName(), ProviderVersion: name.GetVendorVersion()}
	for _, each := range services.GetCapabilities() {
		switch each.GetService().GetType() {
		case spec.PluginCapability_Service_CONTROLLER_SERVICE:
			info.RequiresControllerPlugin = true
		case spec.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS:
			info.RequiresTopologies = true
		}
	}
	if kind == model.CSIController && !info.RequiresControllerPlugin {
		return nil, model.Errorf(model.CodeInvalid, `the plugin has no controller service: set type = "node" in its csi_plugin block`)
	}
	caps := &capabilities{topology: info.RequiresTopologies}
	if kind != model.CSINode && info.RequiresControllerPlugin {
		if info.ControllerInfo, err = c.describeController(ctx, caps); err != nil {
			return nil, err
		}
	}
	if kind != model.CSIController {
		if info.NodeInfo, err = c.describeNode(ctx, caps); err != nil {
			return nil, err
		}
	}
	c.caps.Store(caps)
	return info, nil
}

// capability builds the CSI VolumeCapability for one use of a volume. countsWriters says whether the plugin supports the access
// modes SINGLE_NODE_SINGLE_WRITER and SINGLE_NODE_MULTI_WRITER.
func capability(mode string, block bool, options *model.CSIMountOptions, countsWriters bool) *spec.VolumeCapability {
	out := &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: accessMode(mode, countsWriters)}}
	if block {
		out.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
		return out
	}
	mount := &spec.VolumeCapability_MountVolume{}
	if options != nil {
		mount.FsType = options.FSType
		mount.MountFlags = options.MountFlags
	}
	out.AccessType = &spec.VolumeCapability_Mount{Mount: mount}
	return out
}

func accessMode(mode string, countsWriters bool) spec.VolumeCapability_AccessMode_Mode {
	switch {
	case mode == model.AccessReader:
		return spec.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY
	case mode == model.AccessMultiNodeReader:
		return spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
	case mode == model.AccessMultiNodeSingleWriter:
		return spec.VolumeCapability_AccessMode_MULTI_NODE_SINGLE_WRITER
	case mode == model.AccessMultiNodeMultiWriter:
		return spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	case mode == model.AccessSingleWriter && countsWriters:
		return spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	case mode == model.AccessMultiWriter && countsWriters:
		return spec.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER
	}
	return spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER
}
