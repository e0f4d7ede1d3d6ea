package csi

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/steppe-project/steppe/model"
)

// fake is a plugin that gives prepared answers, and keeps the last request of each call.
type fake struct {
	spec.UnimplementedIdentityServer
	spec.UnimplementedControllerServer
	spec.UnimplementedNodeServer

	mu       sync.Mutex
	answers  map[string]any // a message or an error, by the name of the call
	requests map[string]any
}

func (f *fake) intercept(ctx context.Context, req any, info *grpc.UnaryServerInfo, unimplemented grpc.UnaryHandler) (any, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, ok := ctx.Deadline(); !ok {
		return nil, errors.New("the call has no deadline")
	}
	name := filepath.Base(info.FullMethod)
	f.requests[name] = req
	switch answer := f.answers[name].(type) {
	case error:
		return nil, answer
	case proto.Message:
		return answer, nil
	}
	return unimplemented(ctx, req)
}

func (f *fake) answer(name string, answer any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.answers[name] = answer
}

func (f *fake) request(name string) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requests[name]
}

// serve starts a monolith with these capabilities, at a path that is too long for a socket's address.
func serve(t *testing.T, can ...spec.ControllerServiceCapability_RPC_Type) (*fake, *Client) {
	t.Helper()
	controller := &spec.ControllerGetCapabilitiesResponse{}
	for _, c := range can {
		rpc := &spec.ControllerServiceCapability_Rpc{Rpc: &spec.ControllerServiceCapability_RPC{Type: c}}
		controller.Capabilities = append(controller.Capabilities, &spec.ControllerServiceCapability{Type: rpc})
	}
	service := &spec.PluginCapability_Service_{Service: &spec.PluginCapability_Service{Type: spec.PluginCapability_Service_CONTROLLER_SERVICE}}
	f := &fake{requests: map[string]any{}, answers: map[string]any{
		"GetPluginInfo":             &spec.GetPluginInfoResponse{Name: "fake"},
		"GetPluginCapabilities":     &spec.GetPluginCapabilitiesResponse{Capabilities: []*spec.PluginCapability{{Type: service}}},
		"ControllerGetCapabilities": controller,
		"NodeGetCapabilities":       &spec.NodeGetCapabilitiesResponse{},
		"NodeGetInfo":               &spec.NodeGetInfoResponse{NodeId: "n1"},
	}}
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 30))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	open, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { open.Close() })
	l, err := net.Listen("unix", fmt.Sprintf("/proc/self/fd/%d/csi.sock", open.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	srv := grpc.NewServer(grpc.UnaryInterceptor(f.intercept))
	spec.RegisterIdentityServer(srv, f)
	spec.RegisterControllerServer(srv, f)
	spec.RegisterNodeServer(srv, f)
	go srv.Serve(l)
	t.Cleanup(srv.Stop)
	c, err := Dial(filepath.Join(dir, "csi.sock"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if _, err := c.Describe(t.Context(), model.CSIMonolith); err != nil {
		t.Fatal(err)
	}
	return f, c
}

func wantError(t *testing.T, err error, code model.Code, text string) {
	t.Helper()
	if model.CodeOf(err) != code || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("got %q (%s), want %q (%s)", err, model.CodeOf(err), text, code)
	}
}

func TestProbe(t *testing.T) {
	f, c := serve(t)
	f.answer("Probe", &spec.ProbeResponse{})
	if err := c.Probe(t.Context()); err != nil {
		t.Errorf("a plugin that says nothing is ready: %v", err)
	}
	f.answer("Probe", &spec.ProbeResponse{Ready: wrapperspb.Bool(false)})
	wantError(t, c.Probe(t.Context()), model.CodeUnavailable, "not ready")

	absent, err := Dial(filepath.Join(t.TempDir(), "csi.sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer absent.Close()
	wantError(t, absent.Probe(t.Context()), model.CodeUnavailable, "Probe: the plugin is not available: nothing listens on csi.sock")
}

func TestDescribeAsksOnlyTheServicesOfItsType(t *testing.T) {
	f, c := serve(t)
	f.answer("ControllerGetCapabilities", status.Error(codes.Unimplemented, ""))
	info, err := c.Describe(t.Context(), model.CSINode)
	if err != nil || !info.RequiresControllerPlugin || info.ControllerInfo != nil || info.NodeInfo.ID != "n1" {
		t.Errorf("got %+v, %v", info, err)
	}
	f.answer("GetPluginCapabilities", &spec.GetPluginCapabilitiesResponse{})
	_, err = c.Describe(t.Context(), model.CSIController)
	wantError(t, err, model.CodeInvalid, "no controller service")
}

func TestWritersAreCountedOnlyForPluginsThatCan(t *testing.T) {
	const attach = spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME
	for _, c := range []struct {
		mode  string
		extra spec.ControllerServiceCapability_RPC_Type
		want  string
	}{
		{model.AccessSingleWriter, attach, "SINGLE_NODE_WRITER false"},
		{model.AccessMultiWriter, attach, "SINGLE_NODE_WRITER false"},
		{model.AccessSingleWriter, spec.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER, "SINGLE_NODE_SINGLE_WRITER false"},
		{model.AccessMultiWriter, spec.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER, "SINGLE_NODE_MULTI_WRITER false"},
		{model.AccessMultiNodeReader, attach, "MULTI_NODE_READER_ONLY false"},
		{model.AccessMultiNodeReader, spec.ControllerServiceCapability_RPC_PUBLISH_READONLY, "MULTI_NODE_READER_ONLY true"},
	} {
		f, client := serve(t, attach, c.extra)
		f.answer("ControllerPublishVolume", &spec.ControllerPublishVolumeResponse{})
		if _, err := client.Attach(t.Context(), &model.CSIVolume{}, &model.CSIAttachment{AccessMode: c.mode}); err != nil {
			t.Fatal(err)
		}
		req := f.request("ControllerPublishVolume").(*spec.ControllerPublishVolumeRequest)
		if got := fmt.Sprint(req.VolumeCapability.AccessMode.Mode, " ", req.Readonly); got != c.want {
			t.Errorf("%s with %v: got %s, want %s", c.mode, c.extra, got, c.want)
		}
	}
}

func TestErrorsHideSecretsAndMountFlags(t *testing.T) {
	f, c := serve(t)
	f.answer("NodeStageVolume", status.Error(codes.Internal, "mount -o noatime,pass=swordfish failed\nfor key hunter2 (swordfish)"))
	err := c.Stage(t.Context(), &Mount{
		Secrets: map[string]string{"key": "hunter2"}, Options: &model.CSIMountOptions{MountFlags: []string{"noatime,pass=swordfish"}},
	})
	wantError(t, err, model.CodeInternal, "NodeStageVolume: the plugin failed: mount -o noatime,[hidden] failed for key [hidden] ([hidden])")
}

func TestNotFoundIsDoneExceptForDetach(t *testing.T) {
	f, c := serve(t, spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME, spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT)
	for _, name := range strings.Fields("DeleteVolume DeleteSnapshot NodeUnpublishVolume NodeUnstageVolume ControllerUnpublishVolume") {
		f.answer(name, status.Error(codes.NotFound, "no such thing"))
	}
	ctx := t.Context()
	v := &model.CSIVolume{}
	if err := errors.Join(c.Delete(ctx, v), c.DeleteSnapshot(ctx, &model.CSISnapshot{}), c.Unpublish(ctx, &Mount{}), c.Unstage(ctx, &Mount{})); err != nil {
		t.Error(err)
	}
	wantError(t, c.Detach(ctx, v, &model.CSIAttachment{ExternalNodeID: "n1"}), model.CodeNotFound, "no such thing")
	wantError(t, c.Detach(ctx, v, &model.CSIAttachment{}), model.CodeInvalid, "is not known")
}

func TestCreateRefusesWhatThePluginCannotDo(t *testing.T) {
	f, c := serve(t, spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME)
	_, err := c.Create(t.Context(), &model.CSIVolume{CloneID: "other"})
	wantError(t, err, model.CodeInvalid, "CLONE_VOLUME")
	_, err = c.Create(t.Context(), &model.CSIVolume{RequestedTopologies: &model.CSITopologyRequest{Required: []*model.CSITopology{{}}}})
	wantError(t, err, model.CodeInvalid, "topology_request")
	if req := f.request("CreateVolume"); req != nil {
		t.Errorf("the plugin was asked: %v", req)
	}
}

func TestValidateComparesWhatIsConfirmed(t *testing.T) {
	f, c := serve(t)
	v := &model.CSIVolume{RequestedCapabilities: []*model.CSIVolumeCapability{{AccessMode: model.AccessWriter, AttachmentMode: model.AttachBlockDevice}}}
	confirm := func(block bool) error {
		list := []*spec.VolumeCapability{capability(model.AccessWriter, block, nil, false)}
		f.answer("ValidateVolumeCapabilities",
			&spec.ValidateVolumeCapabilitiesResponse{Confirmed: &spec.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: list}})
		return c.Validate(t.Context(), v)
	}
	wantError(t, confirm(false), model.CodeInvalid, "does not confirm single-node-writer as block-device")
	if err := confirm(true); err != nil {
		t.Error(err)
	}
}

func TestVolumesAreListedByPage(t *testing.T) {
	f, c := serve(t, spec.ControllerServiceCapability_RPC_LIST_VOLUMES)
	f.answer("ListVolumes", &spec.ListVolumesResponse{NextToken: "3", Entries: []*spec.ListVolumesResponse_Entry{{Volume: &spec.Volume{VolumeId: "b"}}}})
	list, next, err := c.Volumes(t.Context(), Page{Size: 1, Token: "2"})
	if err != nil || next != "3" || len(list) != 1 || list[0].ExternalID != "b" {
		t.Errorf("got %v, %q, %v", list, next, err)
	}
	if req := f.request("ListVolumes").(*spec.ListVolumesRequest); req.MaxEntries != 1 || req.StartingToken != "2" {
		t.Errorf("asked for %v", req)
	}
}
