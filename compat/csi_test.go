package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/hashicorp/nomad/api"
)

// runCSIPlugin runs the project's test plugin as a job until the test ends.
func runCSIPlugin(t *testing.T, c *api.Client, id string) {
	t.Helper()
	dir := t.TempDir()
	program := filepath.Join(dir, "csiplugin")
	build := exec.Command("go", "build", "-buildvcs=false", "-o", program, "./internal/test/csiplugin")
	build.Dir = ".."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	job := quick(id)
	task := job.TaskGroups[0].Tasks[0]
	task.User = "root"
	task.Config = map[string]any{"command": program, "args": []string{"-root", dir, "-secret", "key=YQ=="}}
	task.CSIPluginConfig = &api.TaskCSIPluginConfig{ID: id, Type: api.CSIPluginTypeMonolith}
	applied(t, "the plugin's job", func() error { _, _, err := c.Jobs().Register(job, nil); return err })
	t.Cleanup(func() { _, _, _ = c.Jobs().Deregister(id, true, nil) })
	until(t, "a healthy plugin", func() (bool, error) {
		p, _, err := c.CSIPlugins().Info(id, nil)
		return err == nil && p.ControllersHealthy == 1 && p.NodesHealthy == 1, err
	})
}

func TestCSIVolumes(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("a CSI plugin needs root")
	}
	c := client(t)
	runCSIPlugin(t, c, "strict")
	volumes, secrets := c.CSIVolumes(), api.CSISecrets{"key": "YQ=="}
	v := &api.CSIVolume{
		ID: "pg[0]", Name: "pg", PluginID: "strict", RequestedCapacityMin: 1 << 20, Secrets: secrets,
		RequestedCapabilities: []*api.CSIVolumeCapability{{AccessMode: api.CSIVolumeAccessModeSingleNodeWriter,
			AttachmentMode: api.CSIVolumeAttachmentModeFilesystem}},
	}
	made, _, err := volumes.Create(v, nil)
	if err != nil || len(made) != 1 || made[0].ExternalID == "" {
		t.Fatalf("create: %+v, %v", made, err)
	}
	got, _, err := volumes.Info(v.ID, nil)
	if err != nil || got.Capacity != 1<<20 || !got.Schedulable || got.NodesHealthy != 1 || len(got.Secrets) > 0 {
		t.Errorf("info: %+v, %v", got, err)
	}
	if list, _, err := volumes.List(nil); err != nil || len(list) != 1 || list[0].PluginID != "strict" {
		t.Errorf("list: %+v, %v", list, err)
	}
	external, _, err := volumes.ListExternal("strict", &api.QueryOptions{})
	if err != nil || len(external.Volumes) != 1 || external.Volumes[0].ExternalID != made[0].ExternalID {
		t.Errorf("external list: %+v, %v", external, err)
	}
	checkSnapshots(t, volumes, &api.CSISnapshot{SourceVolumeID: v.ID, PluginID: "strict", Name: "first", Secrets: secrets})

	if err := volumes.Deregister(v.ID, false, nil); err != nil {
		t.Errorf("deregister: %v", err)
	}
	v.ExternalID = made[0].ExternalID
	if _, err := volumes.Register(v, nil); err != nil {
		t.Errorf("register: %v", err)
	}
	if err := volumes.DeleteOpts(&api.CSIVolumeDeleteRequest{ExternalVolumeID: v.ID, Secrets: secrets}, nil); err != nil {
		t.Errorf("delete: %v", err)
	}
	if _, _, err := volumes.Info(v.ID, nil); err == nil {
		t.Error("the volume is still there")
	}
}

func checkSnapshots(t *testing.T, volumes *api.CSIVolumes, snapshot *api.CSISnapshot) {
	t.Helper()
	made, _, err := volumes.CreateSnapshot(snapshot, nil)
	if err != nil || len(made.Snapshots) != 1 || len(made.Snapshots[0].Secrets) > 0 {
		t.Fatalf("snapshot: %+v, %v", made, err)
	}
	snapshot.ID = made.Snapshots[0].ID
	list, _, err := volumes.ListSnapshotsOpts(&api.CSISnapshotListRequest{PluginID: snapshot.PluginID, Secrets: snapshot.Secrets})
	if err != nil || len(list.Snapshots) != 1 || list.Snapshots[0].ID != snapshot.ID {
		t.Errorf("snapshots: %+v, %v", list, err)
	}
	if err := volumes.DeleteSnapshot(snapshot, nil); err != nil {
		t.Errorf("deleting the snapshot: %v", err)
	}
}
