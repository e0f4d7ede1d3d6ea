package objects

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// databaseWorld has a registry in which every tag has one digest, and nodes that have an earlier one.
type databaseWorld struct {
	*world
	handlers *settings.Handlers
}

var earlierDigest, presentDigest = "sha256:" + strings.Repeat("1", 64), "sha256:" + strings.Repeat("2", 64)

func newDatabaseWorld(t *testing.T) databaseWorld {
	w := newWorld(t)
	srv := rpc.NewServer(rpc.Config{Logger: slog.New(slog.DiscardHandler)})
	h := &settings.Handlers{Store: w.Store, Region: "global", ReadIndex: w.ReadIndex, Secrets: w.cfg.Secrets, Write: w.Write, Caller: srv.Caller()}
	h.Register(srv)
	rpc.Handle(srv, msg.ImageInspect, func(_ context.Context, r *msg.ImageInspectRequest) (*msg.ImagesResponse, error) {
		return &msg.ImagesResponse{Images: []*msg.Image{{Digest: map[bool]string{false: earlierDigest, true: presentDigest}[r.Fresh]}}}, nil
	})
	return databaseWorld{w, h}
}

func (w databaseWorld) create(t *testing.T, d apps.NewDatabase) apps.Database {
	t.Helper()
	out, err := msg.DatabaseCreate.Call(w.ctx, w.handlers.Caller, &msg.DatabaseRequest{Database: d})
	if err != nil {
		t.Fatal(err)
	}
	return out.Result.Database
}

// createOlder makes a PostgreSQL database as 0.3 left it, whose apps log in as the superuser, and returns its URL.
func (w databaseWorld) createOlder(t *testing.T, name string) string {
	t.Helper()
	w.Must(&fsm.RegisterNode{Node: &model.Node{ID: "n", Name: "n", NodePool: "default", Status: model.NodeStatusReady}})
	w.Must(&fsm.PutVolume{Volume: model.HostVolume{ID: "v", Namespace: "default", Name: name + "-data", NodeID: "n"}})
	stored := &msg.VariableRequest{Path: "nomad/jobs/" + name, Items: items{"format": "postgres 17", "password": "hunter2"}}
	must(t)(msg.VariablePut.Call(w.ctx, w.call, stored))
	url := w.create(t, apps.NewDatabase{Engine: "postgres", Version: "17", Name: name}).URL
	job := w.unit(name).Job.Copy()
	task := apps.Units(job)[0].Task
	delete(job.Meta, apps.MetaTuned)
	task.Config, task.Templates, task.PostStart = map[string]any{"image": "postgres:17"}, task.Templates[:1], nil
	w.Must(&fsm.RegisterJob{Job: job})
	return url
}

func (w databaseWorld) unit(name string) apps.Unit {
	return apps.Units(w.Store.Snapshot().Job("default", name))[0]
}

func TestImageOfADatabaseChangesOnlyByCommand(t *testing.T) {
	const image = "pgvector/pgvector:0.8.1-pg16"
	w := newDatabaseWorld(t)
	if got := w.create(t, apps.NewDatabase{Engine: "postgres", Name: "pg", Image: image}); got.Version != "16" {
		t.Errorf("got the version %s, want 16", got.Version)
	}
	if got := w.unit("pg").Image(); got != image+"@"+earlierDigest {
		t.Errorf("got the image %s, want it with its digest", got)
	}
	must(t)(msg.AppChange.Call(w.ctx, w.handlers.Caller, &msg.AppChangeRequest{Name: "pg", Change: apps.Change{Image: image}}))
	if got := w.unit("pg").Image(); got != image+"@"+presentDigest {
		t.Errorf("after set -image, got %s, want the registry's digest", got)
	}
}

func TestPostgresStaysWithItsCLibrary(t *testing.T) {
	w := newDatabaseWorld(t)
	w.create(t, apps.NewDatabase{Engine: "postgres", Name: "pg"})
	_, err := msg.AppChange.Call(w.ctx, w.handlers.Caller, &msg.AppChangeRequest{Name: "pg", Change: apps.Change{Image: "postgres:17-alpine"}})
	if err == nil || !strings.Contains(err.Error(), "steppe db upgrade -image postgres:17-alpine pg") {
		t.Errorf("got %v, want a refusal with the way to copy the data", err)
	}
}

func TestDatabaseGetsTheSizeThatAQuotaDemands(t *testing.T) {
	w := newDatabaseWorld(t)
	limit := &tenancy.Resources{VolumeSizeMB: 4000, MemoryMaxMB: 512}
	w.Must(&fsm.UpsertQuota{Quota: &tenancy.Quota{Name: "small", Limits: []*tenancy.Limit{{Region: "global", RegionLimit: limit}}}})
	w.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Quota: "small"}})
	w.create(t, apps.NewDatabase{Engine: "postgres", Name: "pg"})
	if got := w.unit("pg").Group.Volumes["data"].SizeMB; got != 2000 {
		t.Errorf("got %d MB, want half of the quota", got)
	}
}

func TestOlderDatabaseKeepsItsLogin(t *testing.T) {
	w := newDatabaseWorld(t)
	url := w.createOlder(t, "pg")
	warnings := strings.Join(settings.DatabaseView(w.Store.Snapshot(), w.cfg.Secrets, w.unit("pg").Job).Warnings, "\n")
	if !strings.Contains(warnings, "steppe job restart pg") || !strings.Contains(warnings, "superuser") {
		t.Errorf("got the warnings %q, want what it lacks", warnings)
	}

	// It is stopped, so the leader renews it.
	w.Must(&fsm.DeregisterJob{Namespace: "default", ID: "pg"})
	changes := w.Store.Watch(state.TopicJob("default", "pg"))
	defer changes.Close()
	ctx, cancel := context.WithCancel(w.ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		loop.RunTasks(ctx, w.Store, slog.New(slog.DiscardHandler), w.handlers.RenewalTask())
	}()
	select {
	case <-changes.C():
	case <-time.After(time.Minute):
	}
	cancel()
	<-ended
	u := w.unit("pg")
	if user, _ := apps.LoginOf(u.Job); u.Task.Config["init"] != true || u.Task.PostStart == nil || user != "postgres" {
		t.Errorf("got the config %v and the user %s, want an init, a hook and the superuser", u.Task.Config, user)
	}
	if !u.Job.Stop {
		t.Error("the renewal has started it")
	}

	w.Must(&fsm.DeregisterJob{Namespace: "default", ID: "pg", Purge: true})
	if got := w.create(t, apps.NewDatabase{Engine: "postgres", Name: "pg"}).URL; got != url {
		t.Errorf("the database that takes over its data has the URL %s, want %s", got, url)
	}
}

func TestCopyOfADatabaseHasItsLoginAndOtherPasswords(t *testing.T) {
	w := newDatabaseWorld(t)
	w.createOlder(t, "old")
	w.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "preview"}})
	w.create(t, apps.NewDatabase{Engine: "postgres", Name: "new"})
	items := func(namespace, name string) map[string]string {
		v, err := w.cfg.Secrets.Open(w.ctx, w.Store.Snapshot().Variable(namespace, "nomad/jobs/"+name))
		if err != nil {
			t.Fatal(err)
		}
		return v.Items
	}
	for name, want := range map[string]string{"old": "postgres", "new": "app"} {
		must(t)(nil, w.handlers.CopyDatabase(w.ctx, w.unit(name).Job, "preview", name, func(_, _ string) error { return nil }))
		job := w.Store.Snapshot().Job("preview", name+"-db")
		if user, _ := apps.LoginOf(job); user != want || apps.Units(job)[0].Task.PostStart == nil {
			t.Errorf("the copy of %s has the user %s, want %s and a hook that sets its password", name, user, want)
		}
		for item, value := range items("default", name) {
			if own := items("preview", name+"-db")[item]; own == "" || item != "format" && own == value {
				t.Errorf("the copy of %s has no %s of its own", name, item)
			}
		}
	}
}

func TestForkIsCheckedWithTheSizeOfItsDatabase(t *testing.T) {
	w := newDatabaseWorld(t)
	w.create(t, apps.NewDatabase{Engine: "postgres", Name: "pg", SizeMB: 600})
	x := w.Store.Begin(w.Store.Snapshot().Index())
	x.Put(&model.HostVolume{ID: "v", Namespace: "default", Name: "pg-data", NodeID: "n", State: model.VolumeReady, SizeMB: 600})
	x.Put(&tenancy.Namespace{Name: "fork-1--shop"})
	x.Publish()
	size := 0
	w.handlers.Write = func(ctx context.Context, r *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
		size = r.Jobs[0].Job.TaskGroups[0].Volumes["data"].SizeMB
		return w.Write(ctx, r)
	}
	f := &repos.Fork{Parent: "default", App: "shop", Namespace: "fork-1--shop"}
	if err := w.handlers.CheckFork(w.ctx, f, &settings.Code{}, []*model.Job{w.unit("pg").Job}); err != nil || size != 600 {
		t.Errorf("checked %d MB: %v", size, err)
	}
}
