package kubelet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	protocol "k8s.io/kubelet/pkg/apis/deviceplugin/v1beta1"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/devicename"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// maxDevices bounds one resource, because every device is part of the node's row on the servers.
	maxDevices = 4096
	// cdiAnnotation begins the keys under which plugins named CDI devices before the protocol had a field for them.
	cdiAnnotation = "cdi.k8s.io/"
)

// Plugin is one registration.
type Plugin struct {
	// Resource is its name in Kubernetes, such as nvidia.com/gpu.
	Resource string
	socket   string
}

func (p *Plugin) dial() (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", p.socket)
		}))
}

// Watch reports the plugin's devices whenever they change, and returns the error that ended that.
func (p *Plugin) Watch(ctx context.Context, report func(*plugins.DeviceGroup)) error {
	conn, err := p.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	// Some plugins register before they listen.
	stream, err := protocol.NewDevicePluginClient(conn).ListAndWatch(ctx, &protocol.Empty{}, grpc.WaitForReady(true))
	if err != nil {
		return fmt.Errorf("listing its devices: %w", err)
	}
	for {
		list, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("it has stopped listing its devices: %w", err)
		}
		if len(list.Devices) > maxDevices {
			return fmt.Errorf("it lists %d devices, and the limit is %d", len(list.Devices), maxDevices)
		}
		g := &plugins.DeviceGroup{Name: Name, Attributes: map[string]plugins.Attribute{devicename.KindAttribute: {String: &p.Resource}}}
		g.Vendor, g.Type = devicename.Split(p.Resource)
		for _, d := range list.Devices {
			g.Devices = append(g.Devices, &plugins.DetectedDevice{ID: d.ID, Healthy: d.Health == protocol.Healthy})
		}
		report(g)
	}
}

// Allocate prepares devices for one start of a task. Beside the reservation, it returns the CDI devices that the task gets.
func (p *Plugin) Allocate(ctx context.Context, ids []string) (*plugins.Reservation, []string, error) {
	conn, err := p.dial()
	if err != nil {
		return nil, nil, err
	}
	defer conn.Close()
	client := protocol.NewDevicePluginClient(conn)
	options, err := client.GetDevicePluginOptions(ctx, &protocol.Empty{})
	if err != nil {
		return nil, nil, err
	}
	answer, err := client.Allocate(ctx, &protocol.AllocateRequest{ContainerRequests: []*protocol.ContainerAllocateRequest{{DevicesIds: ids}}})
	if err != nil {
		return nil, nil, err
	}
	if len(answer.ContainerResponses) == 0 {
		return nil, nil, errors.New("its answer to Allocate is empty")
	}
	if options.PreStartRequired {
		if _, err := client.PreStartContainer(ctx, &protocol.PreStartContainerRequest{DevicesIds: ids}); err != nil {
			return nil, nil, err
		}
	}
	return reservation(answer.ContainerResponses[0]), cdiNames(answer.ContainerResponses[0]), nil
}

func reservation(r *protocol.ContainerAllocateResponse) *plugins.Reservation {
	out := &plugins.Reservation{Env: r.Envs}
	for _, m := range r.Mounts {
		out.Mounts = append(out.Mounts, &plugins.Mount{HostPath: m.HostPath, TaskPath: m.ContainerPath, ReadOnly: m.ReadOnly})
	}
	for _, d := range r.Devices {
		out.Devices = append(out.Devices, &plugins.DeviceNode{HostPath: d.HostPath, TaskPath: d.ContainerPath, Permissions: d.Permissions})
	}
	return out
}

func cdiNames(r *protocol.ContainerAllocateResponse) []string {
	names := seq.Map(r.CdiDevices, (*protocol.CDIDevice).GetName)
	for _, key := range seq.SortedKeys(r.Annotations) {
		if strings.HasPrefix(key, cdiAnnotation) {
			names = append(names, strings.Split(r.Annotations[key], ",")...)
		}
	}
	return names
}
