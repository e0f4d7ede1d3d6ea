package rules

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestCSIVolumeBlocks(t *testing.T) {
	type request = model.VolumeRequest
	for _, c := range []struct {
		request
		canary int
		want   string
	}{
		{request: request{AccessMode: model.AccessMultiNodeMultiWriter, MountOptions: &model.CSIMountOptions{FSType: "ext4"}}, canary: 1},
		{request: request{AccessMode: model.AccessWriter, ReadOnly: true}, canary: 1},
		{request: request{Create: true, NFS: "nas:/media"}, canary: 1},
		{request: request{Create: true, PluginID: "disks", SizeMB: 100, PerAlloc: true}},
		{request: request{AccessMode: model.AccessWriter}, canary: 1, want: "a canary would use"},
		{request: request{Create: true, PluginID: "disks"}, canary: 1, want: "a canary would use"},
		{request: request{AccessMode: "ReadWriteMany"}, want: "not a valid value"},
		{request: request{Sticky: true}, want: "belongs to no node"},
		{request: request{NFS: "nas:/media"}, want: "write create = true"},
		{request: request{Create: true}, want: "needs storage"},
		{request: request{Create: true, NFS: "nas"}, want: "not an NFS share"},
		{request: request{Create: true, NFS: "nas:/media", PerAlloc: true}, want: "one existing directory"},
		{request: request{Create: true, PluginID: "disks", SizeMB: -1}, want: "not the size"},
	} {
		c.Name, c.Type, c.Source = "data", model.VolumeTypeCSI, "data"
		check := &checker{job: &model.Job{}}
		check.volume(model.JobPath, &model.TaskGroup{Update: &model.UpdateStrategy{Canary: c.canary}}, &c.request)
		if got := fmt.Sprintf("%#v", check.problems); (len(check.problems) == 0) != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s, want %q", c.request, got, c.want)
		}
	}
}

func TestCSIPluginBlocks(t *testing.T) {
	for conf, problems := range map[model.TaskCSIPluginConfig]int{
		{ID: "org.democratic-csi.nfs", Type: model.CSIMonolith, MountDir: "/csi"}: 0,
		{ID: "a/b", Type: "storage", MountDir: "/", HealthTimeout: -1}:            4,
		{ID: model.NFSPlugin, Type: model.CSINode}:                                1,
	} {
		check := &checker{}
		check.csiPlugin(model.JobPath, &conf)
		if len(check.problems) != problems {
			t.Errorf("%+v: %v", conf, check.problems)
		}
	}
}
