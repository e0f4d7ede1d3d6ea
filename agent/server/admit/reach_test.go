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
		if err := checkReach(rpc.WithPrincipal(t.Context(), who), job); (err == nil) != may {
			t.Errorf("%+v: %v", v, err)
		}
	}
}
