package objects

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/control"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// settingsWorld has the projects shop and blog, each with a service web, and a workload of Helm.
func settingsWorld(t *testing.T) (*world, rpc.Caller) {
	w := newWorld(t)
	srv := rpc.NewServer(rpc.Config{Logger: slog.New(slog.DiscardHandler)})
	(&settings.Handlers{Store: w.Store, ReadIndex: w.ReadIndex, Secrets: w.cfg.Secrets, Write: w.Write, Caller: srv.Caller()}).Register(srv)
	rpc.Handle(srv, msg.ImageInspect, func(_ context.Context, r *msg.ImageInspectRequest) (*msg.ImagesResponse, error) {
		if r.Ref == "postgres:99" {
			return nil, model.Errorf(model.CodeNotFound, "no such tag")
		}
		return &msg.ImagesResponse{}, nil
	})
	chart := put("Deployment", "chart", "chart")
	chart.Object.Manifest = []byte(`{"kind":"Deployment","metadata":{"name":"chart","annotations":{"meta.helm.sh/release-name":"x"}}}`)
	r := &msg.ObjectsWriteRequest{Put: []msg.ObjectPut{chart}, Jobs: []msg.JobRegisterRequest{job("chart")}}
	for _, name := range []string{"shop", "blog"} {
		web := job(name + "-web")
		web.Job.Meta = map[string]string{model.MetaSet: name, model.MetaServices: "web"}
		task := web.Job.TaskGroups[0].Tasks[0]
		task.Name, task.Driver, task.Config = "web", "docker", map[string]any{"image": name}
		task.Services = []*model.Service{{Name: name, PortLabel: "80", Routes: []*model.Route{{Hosts: []string{name + ".test"}, Weight: 100}}}}
		r.Jobs = append(r.Jobs, web)
	}
	w.write(r)
	return w, srv.Caller()
}

func TestBadSettingsChangeNothing(t *testing.T) {
	w, call := settingsWorld(t)
	create := func(ctx context.Context, d apps.NewDatabase) error {
		_, err := msg.DatabaseCreate.Call(ctx, call, &msg.DatabaseRequest{Database: d})
		return err
	}
	change := func(ctx context.Context, name string, c apps.Change) error {
		_, err := msg.AppChange.Call(ctx, call, &msg.AppChangeRequest{Name: name, Change: c})
		return err
	}
	must(t)(nil, create(w.ctx, apps.NewDatabase{Engine: "postgres", Name: "pg"}))
	env, before := map[string]string{"A": "1"}, w.index()
	submit := []acl.Capability{acl.SubmitJob, acl.ReadJob}
	_, stolen := msg.DatabaseAttach.Call(w.as(submit, acl.Write), call,
		&msg.DatabaseRequest{Database: apps.NewDatabase{Name: "pg", Attachment: apps.Attachment{For: "shop"}}})
	for want, err := range map[string]error{
		"blog/web, shop/web":         change(w.ctx, "web", apps.Change{Env: env}),
		"no service \"db\"":          change(w.ctx, "shop/db", apps.Change{Env: env}),
		"Helm owns":                  change(w.ctx, "chart", apps.Change{Env: env}),
		"taken by the app":           change(w.ctx, "shop", apps.Change{Env: env, AddDomains: []string{"Blog.test."}}),
		"not the name of a var":      change(w.ctx, "shop", apps.Change{Env: map[string]string{"A B": ""}}),
		"has no variable":            change(w.ctx, "shop", apps.Change{UnsetEnv: []string{"A"}}),
		"memory":                     change(w.ctx, "shop", apps.Change{Secrets: env, MemoryMB: -1}),
		"cron":                       change(w.ctx, "shop", apps.Change{AddCron: &apps.Cron{Schedule: "daily", Command: []string{"x"}}}),
		"variables:write":            change(w.as(submit), "shop", apps.Change{Secrets: env}),
		"no such tag":                create(w.ctx, apps.NewDatabase{Engine: "postgres", Version: "99", Name: "new"}),
		"variables:read":             stolen,
		"data of postgres 17":        change(w.ctx, "pg", apps.Change{Image: "postgres:18"}),
		"another PGDATA":             change(w.ctx, "pg", apps.Change{UnsetEnv: []string{"PGDATA"}}),
		"has no count":               change(w.ctx, "pg", apps.Change{Count: new(2)}),
		"not a version":              create(w.ctx, apps.NewDatabase{Engine: "valkey", Name: "x", Version: "latest"}),
		"already uses the name":      create(w.ctx, apps.NewDatabase{Engine: "valkey", Name: "shop"}),
		"no app, job or service":     create(w.ctx, apps.NewDatabase{Engine: "mariadb", Attachment: apps.Attachment{For: "nobody"}}),
		string(acl.HostVolumeCreate): create(w.as(submit, acl.Write), apps.NewDatabase{Engine: "mariadb", Name: "x"}),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	if w.index() != before {
		t.Error("a refused change has written something")
	}
	must(t)(nil, change(w.ctx, "blog", apps.Change{Image: "newer", ReleaseCommand: "migrate"}))
	if err := change(w.ctx, "blog", apps.Change{Env: env}); err == nil || !strings.Contains(err.Error(), "one release at a time") {
		t.Errorf("got %v, want a second release to be refused", err)
	}
}

func TestRetriedSettingReturnsItsRelease(t *testing.T) {
	w, call := settingsWorld(t)
	r := &msg.DatabaseRequest{WriteOptions: msg.WriteOptions{RequestID: "once"}}
	r.Database.Engine, r.Database.For = "valkey", "shop"
	var numbers []int
	for range 2 {
		out, err := msg.DatabaseCreate.Call(w.ctx, call, r)
		if err != nil || out.Result.Release == nil {
			t.Fatalf("got %+v, %v, want a release", out, err)
		}
		numbers = append(numbers, out.Result.Release.Number)
	}
	if numbers[0] != numbers[1] {
		t.Errorf("got the releases %v, want one", numbers)
	}
}

func TestCronActsOnlyForItsRunningApp(t *testing.T) {
	w, call := settingsWorld(t)
	cron := &apps.Cron{Schedule: "@hourly", Command: []string{"echo", "${x} $${y} %{z}"}}
	must(t)(msg.AppChange.Call(w.ctx, call, &msg.AppChangeRequest{Name: "shop", Change: apps.Change{AddCron: cron}}))
	snap := w.Store.Snapshot()
	own := snap.Job("default", "shop-web-cron-1")
	if got := apps.CommandOf(apps.FollowCron(own, snap.Job("default", "shop-web"))); !slices.Equal(got, cron.Command) {
		t.Errorf("got the command %q, want %q", got, cron.Command)
	}
	copied := own.Copy()
	copied.ID = "shop-web-cron-2"
	if _, err := msg.JobRegister.Call(w.ctx, w.call, &msg.JobRegisterRequest{Job: copied}); err == nil {
		t.Error("a submitted job acts for another")
	}
	copied.ActsFor = nil
	path := apps.Units(snap.Job("default", "shop-web"))[0].SecretsPath(false)
	for job, want := range map[*model.Job]bool{own.PeriodicChild("run"): true, copied: false, snap.Job("default", "blog-web"): false} {
		who := identity.Of(snap, &model.Allocation{Namespace: "default", JobID: job.ID, Job: job, TaskGroup: "g"}, "web")
		if who.MayVariable("default", path, acl.Read) != want {
			t.Errorf("job %s reads the app's secrets: got %t", job.ID, !want)
		}
	}
	updated := snap.Job("default", "shop-web").Copy()
	apps.Units(updated)[0].Task.Config["image"] = "newer"
	must(t)(msg.JobRegister.Call(w.ctx, w.call, &msg.JobRegisterRequest{Job: updated}))
	for _, want := range []string{"shop", "newer"} {
		launcher := control.NewLauncher()
		launcher.Reset(w.Store.Snapshot())
		if updates, _ := launcher.Step(w.Now(), w.Store.Snapshot()); len(updates) > 0 {
			must(t)(w.Propose(w.ctx, updates...))
		}
		if got := apps.Units(w.Store.Snapshot().Job("default", own.ID))[0].Image(); got != want {
			t.Errorf("got the image %s, want %s: the cron job follows a version once that is stable", got, want)
		}
		w.Must(&fsm.JobStability{Namespace: "default", ID: "shop-web", Version: 1, Stable: true})
	}
	for _, want := range []int{1, 0} {
		launcher := control.NewLauncher()
		launcher.Reset(w.Store.Snapshot())
		if launches, _ := launcher.Step(w.Now().Add(time.Hour), w.Store.Snapshot()); len(launches) != want {
			t.Errorf("got %d launches, want %d", len(launches), want)
		}
		must(t)(msg.JobDeregister.Call(w.ctx, w.call, &msg.JobDeregisterRequest{JobID: "shop-web"}))
	}
}

func TestNoRehearsalOfAChangedFile(t *testing.T) {
	w := newWorld(t)
	deploy := func(text string) *msg.ObjectsWriteRequest {
		web := job("web")
		web.EnforceIndex, web.Job.TaskGroups[0].Count = false, 0
		return &msg.ObjectsWriteRequest{
			Jobs: []msg.JobRegisterRequest{web}, Release: &apps.Intent{Namespace: "default", App: "web", Guarded: true},
			Variables: []msg.VariableRequest{{Path: "compose/web/files/web/migrate.sql", Items: map[string]string{"value": text}}},
		}
	}
	w.write(deploy("SELECT 1;"))
	must(t)(nil, w.ReleaseTask().Run(w.ctx))
	h := &settings.Handlers{Store: w.Store, ReadIndex: w.ReadIndex, Secrets: w.cfg.Secrets, Write: w.Write}
	must(t)(h.NextCode(w.ctx, deploy("SELECT 1;")))
	if _, err := h.NextCode(w.ctx, deploy("DROP TABLE orders;")); err == nil || !strings.Contains(err.Error(), "migrate.sql") {
		t.Errorf("got %v, want a refusal", err)
	}
}
