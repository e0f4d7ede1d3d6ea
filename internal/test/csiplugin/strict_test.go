package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
)

// story calls the plugins of two nodes about one single-writer volume.
type story struct {
	t       *testing.T
	root    string
	nodes   map[string]*plugin
	volume  string
	context map[string]map[string]string // by node
	secrets map[string]string
}

var writer = &csi.VolumeCapability{
	AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{}},
	AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
}

func call[Request, Reply any](p *plugin, name string, method func(context.Context, Request) (Reply, error), r Request) (Reply, error) {
	reply, err := p.intercept(context.Background(), r, &grpc.UnaryServerInfo{FullMethod: name},
		func(ctx context.Context, _ any) (any, error) { return method(ctx, r) })
	typed, _ := reply.(Reply)
	return typed, err
}

func newStory(t *testing.T) *story {
	s := &story{t: t, root: t.TempDir(), nodes: map[string]*plugin{}, context: map[string]map[string]string{}, secrets: map[string]string{"key": "right"}}
	for _, name := range []string{"a", "b"} {
		s.nodes[name] = &plugin{root: s.root, node: name, secret: "key=right", attaches: true, stages: true}
		if err := s.nodes[name].prepare(); err != nil {
			t.Fatal(err)
		}
	}
	p := s.nodes["a"]
	reply, err := call(p, "CreateVolume", p.CreateVolume,
		&csi.CreateVolumeRequest{Name: "data", VolumeCapabilities: []*csi.VolumeCapability{writer}, Secrets: s.secrets})
	if err != nil {
		t.Fatal(err)
	}
	s.volume = reply.Volume.VolumeId
	return s
}

// do takes a step such as "stage:a".
func (s *story) do(step string) (err error) {
	verb, name, _ := strings.Cut(step, ":")
	p := s.nodes[name]
	staging, target := filepath.Join(s.root, "staging-"+name), filepath.Join(s.root, verb+"-"+name)
	s.t.Cleanup(func() { _, _ = unbind(target), unbind(staging) })
	switch verb {
	case "attach":
		var reply *csi.ControllerPublishVolumeResponse
		reply, err = call(p, "ControllerPublishVolume", p.ControllerPublishVolume,
			&csi.ControllerPublishVolumeRequest{VolumeId: s.volume, NodeId: name, VolumeCapability: writer, Secrets: s.secrets})
		if s.context[name] == nil {
			s.context[name] = reply.GetPublishContext()
		}
	case "detach":
		_, err = call(p, "ControllerUnpublishVolume", p.ControllerUnpublishVolume,
			&csi.ControllerUnpublishVolumeRequest{VolumeId: s.volume, NodeId: name, Secrets: s.secrets})
	case "stage":
		_ = os.Mkdir(staging, 0o755)
		_, err = call(p, "NodeStageVolume", p.NodeStageVolume,
			&csi.NodeStageVolumeRequest{VolumeId: s.volume, StagingTargetPath: staging,
				VolumeCapability: writer, PublishContext: s.context[name], Secrets: s.secrets})
	case "unstage":
		_, err = call(p, "NodeUnstageVolume", p.NodeUnstageVolume, &csi.NodeUnstageVolumeRequest{VolumeId: s.volume, StagingTargetPath: staging})
	case "publish", "publish2":
		_, err = call(p, "NodePublishVolume", p.NodePublishVolume, &csi.NodePublishVolumeRequest{
			VolumeId: s.volume, StagingTargetPath: staging, TargetPath: target, VolumeCapability: writer, PublishContext: s.context[name], Secrets: s.secrets,
		})
	case "delete":
		_, err = call(p, "DeleteVolume", p.DeleteVolume, &csi.DeleteVolumeRequest{VolumeId: s.volume, Secrets: s.secrets})
	case "down":
		err = os.WriteFile(filepath.Join(s.root, "down", name), nil, 0o644)
	case "forget-secrets":
		s.secrets = nil
	}
	return err
}

// TestViolations guards the tests that rely on an empty list of violations: only the last step of each case is one.
func TestViolations(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
	for steps, want := range map[string]string{
		"stage:a":                               "not attached to this node",
		"attach:a publish:a":                    "not staged",
		"attach:a attach:b":                     "still attached to a",
		"attach:a stage:a publish:a publish2:a": "still published on a",
		"attach:a stage:a publish:a unstage:a":  "still published",
		"attach:a stage:a detach:a":             "a is not down",
		"attach:a delete:a":                     "still attached",
		"attach:a detach:a attach:a stage:a":    "the publish context is",
		"forget-secrets attach:a":               `the secret "key"`,
		"attach:a stage:a publish:a down:a detach:a attach:b stage:b publish:b stage:a": "not attached to this node",
	} {
		t.Run(steps, func(t *testing.T) {
			s := newStory(t)
			var err error
			for step := range strings.FieldsSeq(steps) {
				if err != nil {
					t.Fatalf("before %s: %v", step, err)
				}
				err = s.do(step)
			}
			recorded, _ := os.ReadFile(filepath.Join(s.root, "violations"))
			if err == nil || strings.Count(string(recorded), "\n") != 1 || !strings.Contains(string(recorded), want) {
				t.Errorf("the call gives %v, and the violations are %q, want %q", err, recorded, want)
			}
		})
	}
}
