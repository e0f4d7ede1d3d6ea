package tenantspec

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestCSIVolumeInEveryForm(t *testing.T) {
	want := &model.CSIVolume{
		ID: "pg[0]", Name: "pg[0]", PluginID: "ceph", RequestedCapacityMin: 1 << 30, RequestedCapacityMax: 2e9,
		RequestedCapabilities: []*model.CSIVolumeCapability{{AccessMode: model.AccessWriter, AttachmentMode: model.AttachFileSystem}},
		MountOptions:          &model.CSIMountOptions{FSType: "ext4", MountFlags: []string{"noatime"}},
		Secrets:               map[string]string{"key": "s"},
		Parameters:            map[string]string{"a.io/b": "${pv.name}", "replicas": "3"},
		RequestedTopologies:   &model.CSITopologyRequest{Required: []*model.CSITopology{{Segments: map[string]string{"rack": "1"}}}},
	}
	for form, src := range map[string]string{
		"blocks": `id = "pg[0]"
name = "pg[0]"
type = "csi"
plugin_id = "ceph"
capacity_min = "1GiB"
capacity_max = "2G"
capability { access_mode = "single-node-writer" attachment_mode = "file-system" }
mount_options { fs_type = "ext4", mount_flags = ["noatime"] }
secrets { key = "s" }
parameters { "a.io/b" = "${pv.name}" replicas = 3 }
topology_request { required { topology { segments { rack = "1" } } } }`,
		"maps, and the modes of old files": "\ufeffname = \"pg[0]\"\r\n" + `type = "csi"
plugin_id = "ceph"
capacity_min = 1073741824
capacity_max = "2 GB"
access_mode = "single-node-writer"
mount_options = { fs_type : "ext4", mount_flags : "noatime" }
secrets = { key = "s" }
parameters = { "a.io/b" = "$${pv.name}", replicas = 3 }
topology_request = { required = { topology = [{ segments = { rack = 1 } }] } }`,
		"JSON": `{"ID": "pg[0]", "Name": "pg[0]", "Type": "csi", "PluginID": "ceph", "capacity_min": "1GiB", "capacity_max": "2G", "context": null,
"capability": [{"access_mode": "single-node-writer"}], "mount_options": [{"fs_type": "ext4", "mount_flags": ["noatime"]}],
"secrets": [{"key": "s"}], "parameters": {"a.io/b": "${pv.name}", "replicas": 3},
"topology_request": [{"required": [{"topology": [{"segments": {"rack": "1"}}]}]}]}`,
	} {
		got, err := CSIVolume("v", []byte(src))
		if err != nil || !reflect.DeepEqual(got, want) || !IsCSIVolume("v", []byte(src)) {
			text, _ := json.Marshal(got)
			t.Errorf("%s: %s, %v", form, text, err)
		}
	}
}

func TestNFSVolumeFile(t *testing.T) {
	v, err := CSIVolume("v", []byte("type = \"csi\"\nid = \"media\"\nnfs = \"nas:/media\"\n"))
	if err != nil || v.PluginID != model.NFSPlugin || v.ExternalID != "nas:/media" {
		t.Errorf("%+v, %v", v, err)
	}
	if IsCSIVolume("v", []byte("# type = \"csi\"\nname = \"data\"\n")) {
		t.Error("a comment made a host volume a CSI volume")
	}
}

func TestFaultyCSIVolumes(t *testing.T) {
	for rest, want := range map[string]string{
		`capacity = "1G"`:                       `v:4: "capacity" is not a setting here; these are: access_mode,`,
		`capacity_min =`:                        "v:4: a value is missing",
		`id = "b"`:                              "v:4: id is set twice",
		`capacity_min = "1,5G"`:                 `v:4: capacity_min = "1,5G" is not a size`,
		`capacity_min = "-1"`:                   "is not a size",
		`namespace = ["a", "b"]`:                "v:4: namespace must be one text",
		`secrets = "hunter2"`:                   "v:4: secrets must be a block",
		`secrets { key = ["hunter2"] }`:         "v:4: key must be one text",
		`secrets { key = hunter2 }`:             "v:4: Variables not allowed",
		`secrets { a = "hunter2" a = "other" }`: "v:4: secrets has a twice",
		`capability { mode = "x" }`:             `v:4: "mode" is not a setting here`,
		`capability "x" {}`:                     "v:4: capability takes no label",
		`nfs = "nas:/x"`:                        "nfs takes the place of plugin_id",
		`parameters {`:                          "v:4: Unclosed",
		"a = " + strings.Repeat("[", 100_000):   "nests deeper",
	} {
		src := []byte("type = \"csi\"\nid = \"a\"\nplugin_id = \"p\"\n" + rest + "\n")
		_, err := CSIVolume("v", src)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") || !IsCSIVolume("v", src) {
			t.Errorf("%.40s: got %v, want %s", rest, err, want)
		}
	}
}
