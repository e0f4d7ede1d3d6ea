package suite

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/proxy"
	"github.com/steppe-project/steppe/plugins/serve"
	"google.golang.org/grpc"
)

// Storage checks a storage plugin that is already configured, in process and over the wire. The cases for a
// plugins.VolumeMounter need root.
func Storage(t *testing.T, p plugins.Storage) {
	var has plugins.StorageCapabilities
	_, has.Mount = p.(plugins.VolumeMounter)
	_, has.Attach = p.(plugins.VolumeAttacher)
	if has.Attach && !has.Mount {
		t.Fatal("VolumeAttacher without VolumeMounter")
	}
	run := func(t *testing.T, p plugins.Storage) {
		checkInfo(t, p, plugins.TypeStorage, plugins.StorageVersion)
		if has.Mount {
			sharedCases(t, p, has.Attach)
		} else {
			directoryCases(t, p)
		}
	}
	t.Run("in process", func(t *testing.T) { run(t, p) })
	t.Run("proxied", func(t *testing.T) {
		client := proxy.NewStorage(connect(t, func(s *grpc.Server) { serve.RegisterStorage(s, p) }))
		if got, err := client.Capabilities(deadline(t)); err != nil || got != has {
			t.Errorf("Capabilities: %+v, %v, want %+v", got, err, has)
		}
		run(t, client)
	})
}

func directoryCases(t *testing.T, p plugins.Storage) {
	ctx := t.Context()
	file := func(id string) string {
		dir, err := p.CreateVolume(ctx, id, nil)
		mustSucceed(t, "CreateVolume", err)
		return filepath.Join(dir, "f")
	}
	for _, id := range []string{"kept", "deleted"} {
		must(t, os.WriteFile(file(id), []byte(id), 0o600))
	}
	for range 2 {
		shouldSucceed(t, "DeleteVolume", p.DeleteVolume(ctx, "deleted"))
	}
	if p.DeleteVolume(ctx, "") == nil {
		t.Error("an empty id is accepted")
	}
	if _, err := os.Stat(file("deleted")); err == nil {
		t.Error("a deleted volume comes back with its data")
	}
	if data, err := os.ReadFile(file("kept")); string(data) != "kept" {
		t.Errorf("a volume that is created again has %q: %v", data, err)
	}
}
