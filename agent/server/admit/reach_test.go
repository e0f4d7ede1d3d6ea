package admit

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

func TestMountsNeedTheirCapability(t *testing.T) {
	who := &acl.Principal{Rules: acl.Rules{{Resource: acl.HostVolume, Name: "data", Capabilities: []acl.Capability{acl.MountReadOnly}}}}
	for v, may := range map[*model.VolumeRequest]bool{{Source: "data", ReadOnly: true}: true, {Source: "data"}: false, {Source: "etc", ReadOnly: true}: false} {
		job := &model.Job{TaskGroups: []*model.TaskGroup{{Volumes: map[string]*model.VolumeRequest{"v": v}}}}
		if err := checkReach(rpc.WithPrincipal(t.Context(), who), nil, job); (err == nil) != may {
			t.Errorf("%+v: %v", v, err)
		}
	}
}

func TestCSIJobsNeedTheirCapabilities(t *testing.T) {
	mounts := &model.TaskGroup{Volumes: map[string]*model.VolumeRequest{"v": {Type: model.VolumeTypeCSI, Source: "data"}}}
	creates := &model.TaskGroup{Volumes: map[string]*model.VolumeRequest{"v": {Type: model.VolumeTypeCSI, Source: "data", Create: true}}}
	plugin := &model.TaskGroup{Tasks: []*model.Task{{CSIPluginConfig: &model.TaskCSIPluginConfig{ID: "disks"}}}}
	for g, needs := range map[*model.TaskGroup][]acl.Capability{
		mounts: {acl.CSIMountVolume}, creates: {acl.CSIMountVolume, acl.CSIWriteVolume}, plugin: {acl.CSIRegisterPlugin},
	} {
		for n := range len(needs) + 1 {
			who := &acl.Principal{Rules: acl.Rules{{Resource: acl.Namespace, Name: "team", Capabilities: needs[:n]}}}
			err := checkReach(rpc.WithPrincipal(t.Context(), who), nil, &model.Job{Namespace: "team", TaskGroups: []*model.TaskGroup{g}})
			if (err == nil) != (n == len(needs)) {
				t.Errorf("with %v of %v: %v", needs[:n], needs, err)
			}
		}
	}
}
