package backups

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

func TestStatusNamesUnsavedData(t *testing.T) {
	const outside = "these tablespaces lie outside the volume, and are NOT BACKED UP: archive"
	w := newWorld(t, "first")
	row := backup.Volume{ID: "v", Namespace: "default", Name: "pg-data", Warnings: []string{"the socket NOT BACKED UP was left out", outside}}
	has(t, w.view(w.Store.Snapshot(), row).Unsaved, outside)
	w.put(&backup.Config{})
	w.put(&model.HostVolume{ID: "v", Namespace: "default", Name: "pg-data", PluginID: model.VolumePlugin})
	w.put(&model.Job{Namespace: "default", ID: "pg", Meta: map[string]string{apps.MetaDatabase: "postgres"},
		TaskGroups: []*model.TaskGroup{{Tasks: []*model.Task{{}}}}})
	w.put(&backup.Log{ID: "log", Namespace: "default", Name: "pg", Source: &backup.LogSource{}, Problem: "it stalls"})
	has(t, w.view(w.Store.Snapshot(), row).Unsaved, "it stalls")
	w.put(&backup.Log{ID: "log", Namespace: "default", Name: "pg", Source: &backup.LogSource{}, Through: 1})
	has(t, w.view(w.Store.Snapshot(), row).Unsaved, "its log has not been shipped since 1970")

	w.put(&backup.Log{ID: "earlier", Namespace: "default", Name: "pg"})
	w.put(&backup.Volume{ID: "v", Namespace: "default", Name: "pg-data", Points: []backup.Point{{At: 1, Base: &backup.LogBase{LogID: "earlier"}}}})
	w.put(&backup.Log{ID: "log", Namespace: "default", Name: "pg", Source: &backup.LogSource{}, Began: w.clock.Load()})
	has(t, strings.Join(w.view(w.Store.Snapshot(), row).Warnings, "\n"), "only after the next backup")
}
