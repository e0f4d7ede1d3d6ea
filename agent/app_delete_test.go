package agent

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// runApp registers a job of the namespace shop that mounts volumes, and stores those on a node that is down.
func (f front) runApp(id string, volumes ...string) {
	job := model.NewJob(model.JobTypeService)
	job.Namespace, job.ID = "shop", id
	g := model.NewTaskGroup(job)
	task := model.NewTask(g)
	g.Name, g.Tasks, job.TaskGroups = id, []*model.Task{task}, []*model.TaskGroup{g}
	mounts := seq.Map(volumes, func(name string) any { return name + ":/" + name })
	task.Name, task.Driver, task.Config = id, "docker", map[string]any{"image": "nginx", "volumes": mounts}
	seq.Put(&job.Meta, apps.MetaSharesVolumes, "true")
	bodies := []fsm.Body{&fsm.RegisterNode{Node: &model.Node{ID: "n", SecretID: "s", Status: model.NodeStatusDown}}}
	for _, name := range volumes {
		if f.srv.store.Snapshot().Volume(name) == nil {
			v := model.HostVolume{ID: name, Namespace: "shop", Name: name, NodeID: "n", PluginID: model.VolumePlugin, State: model.VolumeReady}
			bodies = append(bodies, &fsm.PutVolume{Volume: v})
		}
	}
	for _, body := range bodies {
		must(0, must(f.srv.host.Propose(f.t.Context(), must(fsm.NewCommand(body))))[0].Err)
	}
	f.want(200, rootSecret, "PUT /v1/jobs", `{"Job":`+string(must(json.Marshal(job)))+"}")
}

func (f front) deleteApp(secret, name string) {
	f.t.Helper()
	id, token := "", fmt.Sprint(f.srv.store.Snapshot().Index())
	for range 2 { // a retry finds the first attempt
		id = answer[apps.RemovalPlan](f.guarded, secret, "PUT /v1/app/"+name+"/delete?namespace=shop&idempotency_token="+token, "").Operation.ID
	}
	changes := f.srv.store.Watch(state.TopicTable(state.TableOperations))
	defer changes.Close()
	for f.srv.store.Snapshot().Operation(id).Status.Active() {
		select {
		case <-changes.C():
		case <-time.After(time.Minute):
			f.t.Fatalf("the deletion does not end: %+v", f.srv.store.Snapshot().Operation(id))
		}
	}
}

func TestDeletedAppComesBackWholeOrNotAtAll(t *testing.T) {
	f := startFront(t)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"shop"}`)
	team := f.token("team", `namespace "shop" { capabilities = ["submit-job", "read-job", "host-volume-write"] }
		host_volume "*" { policy = "write" }`).SecretID
	deployer := f.token("deployer", `namespace "shop" { capabilities = ["submit-job", "read-job"] }`).SecretID
	stranger := f.token("stranger", `namespace "default" { policy = "write" }`).SecretID
	f.runApp("web", "uploads", "common")
	f.runApp("admin", "common")
	f.want(200, team, "PUT /v1/app/web/settings?namespace=shop", `{"AddCron":{"Schedule":"@yearly","Command":["true"],"Timeout":60000000000}}`)

	const remove, undo = "PUT /v1/app/web/delete?namespace=shop", "PUT /v1/trash/app/web?namespace=shop"
	for _, call := range []string{
		remove, undo, "PUT /v1/app/web/restore?namespace=shop", "GET /v1/app/web/cron?namespace=shop", "GET /v1/images/blob?namespace=shop",
	} {
		f.want(403, stranger, call, "")
	}
	says(t, f.want(403, deployer, remove, ""), "-keep-data")
	says(t, f.want(200, deployer, remove, `{"KeepData":true,"DryRun":true}`), "also used by admin")
	says(t, f.want(409, team, remove, `{"Expect":["web"]}`), "has changed since")
	f.wantTrash(team)

	f.deleteApp(team, "web")
	whole := []string{"app web", "job web", "job web-cron-1", "volume uploads"}
	f.wantTrash(team, whole...)
	f.want(403, deployer, undo, "")
	f.want(403, deployer, "DELETE /v1/trash/app/web?namespace=shop", "")
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"shop","Capabilities":{"DisabledTaskDrivers":["docker"]}}`)
	says(t, f.want(400, team, undo, ""), "nothing is back")
	f.wantTrash(team, whole...)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"shop"}`)
	f.want(200, team, undo, "")
	f.wantTrash(team)
	crons := answer[[]apps.CronStatus](f.guarded, team, "GET /v1/app/web/cron?namespace=shop", "")
	if len(crons) != 1 || len(crons[0].Next) != 3 || crons[0].Timeout != time.Minute {
		t.Errorf("cron jobs = %+v, want one with its next runs and its time limit", crons)
	}

	f.deleteApp(team, "web")
	f.runApp("web", "common")
	says(t, f.want(409, team, undo, ""), "a new app")
	f.want(200, team, "DELETE /v1/trash/app/web?namespace=shop", "")
	f.wantTrash(team)
}
