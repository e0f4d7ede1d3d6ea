// Command csiplugin is a strict CSI plugin for tests. It refuses and records every call that breaks the
// specification's order or gives a volume a second writer. It needs no cgo.
//
// It listens on CSI_ENDPOINT. Its storage system is a directory that all machines of a test share: a volume is a
// bind mount of a subdirectory, or a loop device. Only block volumes are limited to their capacity.
//
//	-root DIR          the shared directory (required)
//	-mode MODE         controller, node or monolith (default)
//	-node ID           the node's id, by default the host name
//	-zone ZONE         turns topology on, with the key "zone"; a controller needs some value too
//	-secret KEY=VALUE  must be in every call that can carry secrets
//	-max-volumes N     how many volumes a node can attach
//	-attach=false      has no ControllerPublishVolume
//	-stage=false       has no NodeStageVolume
//
// A volume's parameters become its volume context, which later calls must pass back. Tests read these files in the directory:
//
//	violations         one line for each; a test fails unless it is missing
//	calls              one line for each call about a volume: time, node, call, volume, status code
//	state.json         volumes with their attachments and mounts, snapshots and nodes (see type state)
//	volumes/ID/data    the files of a volume
//
// Tests write these:
//
//	down/NODE          the node is down, so its volumes may be detached while mounted. That is logged in calls as
//	                   "Fenced". The node's mounts stay usable, but its publish context is void
//	faults/CALL        a fault for a call, such as faults/NodeStageVolume
//	faults/CALL@NODE   the same for one node
//
// A fault is one word. With "hang" the call is logged as "Hangs", and waits until the file is gone. With "fail" it is
// refused, and with "fail-after" it reports an error after it has done its work. "crash" and "crash-after" end the
// process at the same moments, and remove the file.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// zoneKey is the only key of a topology.
const zoneKey = "zone"

type plugin struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer

	root, mode, node, zone, secret string
	maxVolumes                     int64
	attaches, stages               bool
}

func main() {
	p := new(plugin)
	hostname, _ := os.Hostname()
	flag.StringVar(&p.root, "root", "", "the shared directory")
	flag.StringVar(&p.mode, "mode", "monolith", "controller, node or monolith")
	flag.StringVar(&p.node, "node", hostname, "the node's id")
	flag.StringVar(&p.zone, "zone", "", "the node's zone")
	flag.StringVar(&p.secret, "secret", "", "KEY=VALUE that calls must have among their secrets")
	flag.Int64Var(&p.maxVolumes, "max-volumes", 0, "how many volumes a node can attach")
	flag.BoolVar(&p.attaches, "attach", true, "require ControllerPublishVolume")
	flag.BoolVar(&p.stages, "stage", true, "require NodeStageVolume")
	flag.Parse()
	if err := p.serve(os.Getenv("CSI_ENDPOINT")); err != nil {
		log.Fatal(err)
	}
}

func (p *plugin) serve(endpoint string) error {
	socket := strings.TrimPrefix(strings.TrimPrefix(endpoint, "unix:"), "//")
	if socket == "" || p.root == "" || !slices.Contains([]string{"controller", "node", "monolith"}, p.mode) {
		return errors.New("set CSI_ENDPOINT and -root; -mode is controller, node or monolith")
	}
	if err := p.prepare(); err != nil {
		return err
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(p.intercept))
	csi.RegisterIdentityServer(server, p)
	if p.mode != "node" {
		csi.RegisterControllerServer(server, p)
	}
	if p.mode != "controller" {
		csi.RegisterNodeServer(server, p)
	}
	_ = os.Remove(socket) // a killed process may have left the socket behind
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	context.AfterFunc(ctx, server.Stop)
	return server.Serve(listener)
}

// prepare makes the shared directory's folders, and registers the node.
func (p *plugin) prepare() error {
	for _, dir := range []string{"volumes", "snapshots", "faults", "down"} {
		if err := os.MkdirAll(filepath.Join(p.root, dir), 0o755); err != nil {
			return fmt.Errorf("-root: %w", err)
		}
	}
	s, err := p.lock(context.Background())
	if err != nil {
		return err
	}
	defer s.unlock()
	if p.mode != "controller" {
		s.Nodes[p.node] = &node{Zone: p.zone, MaxVolumes: p.maxVolumes}
	}
	return s.save()
}

func (*plugin) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: "strict.steppe.test", VendorVersion: "1.0.0"}, nil
}

func (p *plugin) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	services := []csi.PluginCapability_Service_Type{csi.PluginCapability_Service_CONTROLLER_SERVICE}
	if p.zone != "" {
		services = append(services, csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS)
	}
	online := &csi.PluginCapability_VolumeExpansion{Type: csi.PluginCapability_VolumeExpansion_ONLINE}
	all := []*csi.PluginCapability{{Type: &csi.PluginCapability_VolumeExpansion_{VolumeExpansion: online}}}
	for _, t := range services {
		all = append(all, &csi.PluginCapability{Type: &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: t}}})
	}
	return &csi.GetPluginCapabilitiesResponse{Capabilities: all}, nil
}

func (*plugin) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{Ready: wrapperspb.Bool(true)}, nil
}
