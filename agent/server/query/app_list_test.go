package query

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/apps/overview"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
)

const previewNamespace = "preview-fix--shop"

func appJob(namespace, id string, meta map[string]string) *model.Job {
	task := &model.Task{Name: id, Resources: &model.Resources{}, Config: map[string]any{"image": "localhost/shop@sha256:" + strings.Repeat("a", 64)}}
	return &model.Job{
		Namespace: namespace, ID: id, Meta: meta, Type: model.JobTypeService, Status: model.JobStatusRunning,
		TaskGroups: []*model.TaskGroup{{Name: id, Count: 1, Tasks: []*model.Task{task}}},
	}
}

// manyApps has the app shop with every kind of part, and apps that have only one.
func manyApps() *state.Snapshot {
	const ns = model.DefaultNamespace
	txn := state.New().Begin(10)
	database := map[string]string{apps.MetaDatabase: "postgres"}
	for _, namespace := range []string{ns, previewNamespace} {
		web := appJob(namespace, "shop", map[string]string{model.MetaSet: "shop", apps.MetaProcess: "web"})
		web.Settings = []*model.Setting{{Database: "shop-db"}}
		txn.Put(web)
		txn.Put(appJob(namespace, "shop-worker", map[string]string{model.MetaSet: "shop", apps.MetaProcess: "worker"}))
		txn.Put(appJob(namespace, "shop-db", database))
	}
	command, launch := appJob(ns, "shop-release", map[string]string{apps.MetaApp: "shop"}), appJob(ns, "gone/periodic-1", nil)
	command.ActsFor, launch.ParentID = &model.ActsFor{Job: "shop"}, "gone"
	for _, row := range []any{
		command, launch, appJob(ns, "build-1", nil), appJob(ns, "git-shop-1", nil), appJob(ns, "build-tools", nil), appJob(ns, "spare", database),
		appJob("team", "wiki", nil),
		&builds.Build{Namespace: ns, ID: "1", Name: "localhost/first:built", Status: builds.Running},
		&tenancy.Namespace{Name: previewNamespace, Meta: map[string]string{repos.MetaPreview: "default/shop"}},
		&repos.Source{Namespace: ns, App: "shop", Previews: []repos.Branch{{Name: "fix", Namespace: previewNamespace, Job: "git-shop-1"}}},
		&repos.Source{Namespace: ns, App: "first"},
		&apps.Definition{Namespace: ns, Name: "empty"},
		&apps.Record{Release: apps.Release{Namespace: ns, App: "broken", Number: 1, Status: apps.Failed, Failure: "exit code 1"}},
		&apps.Record{Release: apps.Release{Namespace: ns, App: "deleted", Number: 1, Status: apps.Live}, Deleted: 5},
	} {
		txn.Put(row)
	}
	return &txn.Snapshot
}

func TestOneRowForEachApp(t *testing.T) {
	reader := func(namespace string) *acl.Principal {
		return &acl.Principal{Kind: acl.KindToken, Rules: acl.Rules{{Resource: acl.Namespace, Name: namespace, Capabilities: []acl.Capability{acl.ReadJob}}}}
	}
	snap := manyApps()
	for _, c := range []struct{ reads, namespace, prefix, want string }{
		{"*", "", "", "broken failed, build-tools running, empty not deployed, first building, shop running, spare running, wiki running"},
		{"*", "default", "s", "shop running, spare running"},
		{"*", previewNamespace, "", "shop running"},
		{previewNamespace, "", "", "shop running"},
		{"team", "", "", "wiki running"},
		{"team", "default", "", ""},
	} {
		list := new(Queries).listApps(rpc.WithPrincipal(t.Context(), reader(c.reads)), snap, c.namespace, c.prefix)
		rows := seq.Map(list, func(s *overview.Summary) string { return s.Name + " " + s.Standing.Word })
		slices.Sort(rows)
		if got := strings.Join(rows, ", "); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestStatusOfApp(t *testing.T) {
	snap := manyApps()
	for name, want := range map[string]string{
		"shop":        "shop [web worker] [shop-db] running",
		"shop-worker": "shop [web worker] [shop-db] running",
		"shop-db":     "shop-db [shop-db] [] running",
		"broken":      "broken [] [] failed: v1 failed: exit code 1",
		"first":       "first [] [] building",
		"empty":       "empty [] [] not deployed",
		"build-1":     `namespace "default" has no app "build-1": see steppe app list`,
		"wiki":        `namespace "default" has no app "wiki": see steppe app list`,
	} {
		s, err := (&Queries{}).statusOfApp(snap, model.DefaultNamespace, name)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s %s %s %s", s.Name, seq.Map(s.Processes, func(p overview.Process) string { return p.Name }), s.Databases, s.Standing)
		}
		if got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestGoodRolloutIsNoTrouble(t *testing.T) {
	for want, c := range map[string]struct {
		automatic bool
		placedAt  uint64
	}{standing.Releasing: {true, 5}, standing.Canary: {false, 5}, standing.Degraded: {true, 4}} {
		txn, job := state.New().Begin(10), appJob(model.DefaultNamespace, "web", nil)
		txn.Put(job)
		txn.Put(&model.Deployment{
			ID: "d", Namespace: job.Namespace, JobID: job.ID, Status: model.DeploymentRunning, CreateIndex: 5,
			TaskGroups: map[string]*model.DeploymentState{"web": {DesiredCanaries: 1, AutoPromote: c.automatic}},
		})
		txn.Put(&model.Allocation{
			ID: "a", Name: model.AllocName("web", "web", 0), Namespace: job.Namespace, JobID: job.ID, Job: job, TaskGroup: "web", CreateIndex: c.placedAt,
			DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning,
			Services: []*model.AllocService{{Checks: []*model.CheckState{{Status: model.CheckCritical}}}},
		})
		if got := standing.OfProcess(processRow(&txn.Snapshot, job)); got.Word != want {
			t.Errorf("%+v: got %s, want %s", c, got, want)
		}
	}
}

func TestCrashLoop(t *testing.T) {
	task := &model.TaskState{State: model.TaskRunning, Restarts: 3}
	for _, at := range []int64{10, 20, 30} {
		task.Events = append(task.Events, &model.TaskEvent{Type: model.EventTerminated, ExitCode: 3, Time: at}, &model.TaskEvent{Type: model.EventStarted})
	}
	allocs := []*model.AllocListStub{{ClientStatus: model.ClientRunning, DesiredStatus: model.DesiredRun, TaskStates: map[string]*model.TaskState{"t": task}}}
	for later, want := range map[time.Duration]string{time.Minute: "exit code 3", 6 * time.Minute: ""} {
		if got := crashLoop(allocs, time.Unix(0, 0).Add(later)); got != want {
			t.Errorf("%v later: got %q, want %q", later, got, want)
		}
	}
}

func BenchmarkListApps(b *testing.B) {
	for _, count := range []int{1000, 10000} {
		txn := state.New().Begin(10)
		for i := range count {
			job := appJob(model.DefaultNamespace, fmt.Sprint("app-", i), nil)
			txn.Put(job)
			txn.Put(&apps.Record{Release: apps.Release{Namespace: job.Namespace, App: job.ID, Number: 1, Status: apps.Live}, Bytes: 1})
		}
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			for b.Loop() {
				new(Queries).listApps(rpc.WithPrincipal(b.Context(), &acl.Principal{Management: true}), &txn.Snapshot, "", "")
			}
		})
	}
}
