package agent

import (
	"compress/gzip"
	"encoding/json"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

func (g *guarded) setUpBackups(t *testing.T) (key string) {
	var out backup.SetupResult
	must(0, json.Unmarshal([]byte(g.want(200, rootSecret, "PUT /v1/backup/init", `{"Address":"`+filepath.Join(t.TempDir(), "backups")+`"}`)), &out))
	return out.Key
}

func TestBackupKeyIsSealed(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	key := g.setUpBackups(t)
	shown := g.want(200, rootSecret, "GET /v1/backup", "") + g.want(200, rootSecret, "PUT /v1/backup/settings", `{"Disabled":true}`)
	saved := g.save()
	g.searchDisk(key)
	if key == "" || strings.Contains(shown+string(must(io.ReadAll(must(gzip.NewReader(strings.NewReader(saved)))))), key) {
		t.Errorf("the key is %q, and an answer or the snapshot has it", key)
	}
	if startGuarded(t, withACL).restore(saved, "") == nil {
		t.Error("the snapshot was restored without the key that opens the key of its backups")
	}
}

func TestBackupsAreGuarded(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	g.setUpBackups(t)
	g.want(200, rootSecret, "PUT /v1/namespace/team", `{"Name":"team"}`)
	now := g.srv.store.Snapshot()
	deleted := func(name, namespace string, created uint64) backup.Volume {
		record := &model.HostVolume{ID: "id-" + name, Name: name, Namespace: namespace, PluginID: model.VolumePlugin, CreateIndex: created}
		return backup.Volume{ID: record.ID, Name: name, Namespace: namespace, Record: record, Points: []backup.Point{{ID: "p", At: 1, Damaged: true}}}
	}
	must(g.srv.host.Propose(t.Context(), must(fsm.NewCommand(&fsm.RecordBackups{ConfigIndex: now.BackupConfig().CreateIndex, Volumes: []backup.Volume{
		deleted("of-team", "team", now.Index()), deleted("of-default", "default", now.Index()), deleted("of-earlier-team", "team", 1),
	}}))))
	team := g.token("team", `namespace "team" { policy = "write" }`+"\n"+`operator { policy = "read" }`).SecretID
	for _, path := range []string{"/v1/backup/volumes?namespace=*", "/v1/backup"} {
		if list := g.want(200, team, "GET "+path, ""); !strings.Contains(list, "of-team") ||
			strings.Contains(list, "of-default") || strings.Contains(list, "of-earlier") {
			t.Errorf("%s shows the team %s", path, list)
		}
	}
	g.want(403, team, "PUT /v1/backup/restore?namespace=default", `{"Volume":"of-default","As":"mine"}`)
	g.want(403, team, "PUT /v1/backup/restore/job?namespace=default", `{"Job":"db"}`)
	g.want(403, team, "PUT /v1/backup/cancel", "")
	g.want(404, team, "PUT /v1/backup/restore?namespace=team", `{"Volume":"id-of-default","As":"mine"}`)
	g.want(404, team, "PUT /v1/backup/restore?namespace=team", `{"Volume":"of-earlier-team"}`)
	says(t, g.want(403, team, "PUT /v1/backup/restore?namespace=team", `{"Volume":"of-team","As":"mine"}`), "mount-readonly")
	says(t, g.want(403, team, "PUT /v1/backup/include?namespace=team", `{"Path":"/srv","NodeID":"n"}`), "host-volume-register")
}
