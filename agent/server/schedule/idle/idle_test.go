package idle

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const idleTime = 10 * time.Minute

// rig is a leader with the job web, whose nodes report with a delay of 9 seconds.
type rig struct {
	*Handlers
	t           *testing.T
	log         *memlog.Log
	lastRequest time.Time
	silent      bool
}

func routedJob(id string, route *model.Route) *model.Job {
	job := model.NewJob(model.JobTypeService)
	job.ID = id
	route.Hosts = []string{id}
	job.TaskGroups = []*model.TaskGroup{{Name: "g", Count: 2, Services: []*model.Service{{Name: id, PortLabel: "80", Routes: []*model.Route{route}}}}}
	job.Canonicalize()
	return job
}

func webJob() *model.Job { return routedJob("web", &model.Route{Idle: idleTime}) }

func withRig(t *testing.T, name string, test func(*rig)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := &rig{t: t, log: memlog.New()}
			r.log.Must(&fsm.RegisterNode{Node: &model.Node{ID: "n", SecretID: "secret"}})
			r.log.Must(&fsm.RegisterJob{Job: webJob()})
			r.Handlers = New(Config{Store: r.log.Store, Proposer: r.log, Now: time.Now, Quiet: func(_, _, _ string) (time.Time, time.Time, bool) {
				return r.lastRequest, time.Now().Add(-9 * time.Second), !r.silent
			}})
			test(r)
		})
	})
}

// after lets the leader work for a time, and then checks whether the group is idle.
func (r *rig) after(d time.Duration, idle bool) {
	r.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(interval) {
		if err := r.look(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
	}
	if got := r.log.Store.Snapshot().Idle("default", "web", "g"); got != idle {
		r.t.Fatalf("idle is %t after %v", got, d)
	}
}

// stopsInTime checks that the group runs for the whole idle time from now on, and not much longer.
func (r *rig) stopsInTime() {
	r.t.Helper()
	r.after(idleTime, false)
	r.after(15*time.Second, true)
}

func (r *rig) request(secret string) error {
	groups := []routing.Group{{Namespace: "default", JobID: "web", Name: "g"}, {Name: "unknown"}}
	_, err := r.wake(r.t.Context(), &msg.IngressWakeRequest{NodeProof: msg.NodeProof{NodeID: "n", SecretID: secret}, Groups: groups})
	return err
}

func TestNoGroupStopsEarly(t *testing.T) {
	for name, disturb := range map[string]func(*rig){
		"a reported request":   func(r *rig) { r.lastRequest = time.Now() },
		"an announced request": func(r *rig) { _ = r.request("secret") },
		"a new leader":         func(r *rig) { r.LeaderTask() },
		"a frozen leader":      func(*rig) { time.Sleep(time.Hour) },
		"a silent node": func(r *rig) {
			r.silent = true
			r.after(time.Hour, false)
			r.silent = false
		},
	} {
		withRig(t, name, func(r *rig) {
			r.after(idleTime, false)
			disturb(r)
			r.stopsInTime()
		})
	}
}

func TestRequestStartsTheGroupOnce(t *testing.T) {
	withRig(t, "round trip", func(r *rig) {
		r.stopsInTime()
		if err := r.request("wrong"); model.CodeOf(err) != model.CodeDenied {
			r.t.Errorf("with a wrong secret: %v", err)
		}
		r.after(time.Hour, true)
		entries := len(r.log.Entries())
		for range 3 {
			if err := r.request("secret"); err != nil {
				r.t.Fatal(err)
			}
		}
		if written := len(r.log.Entries()) - entries; written != 1 {
			r.t.Errorf("%d entries were written", written)
		}
		r.stopsInTime()
	})
}

func TestNeededGroupsRun(t *testing.T) {
	dependent := routedJob("other", &model.Route{})
	dependent.DependsOn = []*model.Dependency{{Name: "web", Job: "web"}}
	for name, job := range map[string]*model.Job{
		"a dependency":           dependent,
		"forward authentication": routedJob("other", &model.Route{ForwardAuth: &model.RouteForwardAuth{URL: "http://web/check"}}),
	} {
		withRig(t, name, func(r *rig) {
			r.stopsInTime()
			r.log.Must(&fsm.RegisterJob{Job: job})
			r.after(interval, false)
			r.after(time.Hour, false)
			r.log.Must(&fsm.DeregisterJob{Namespace: "default", ID: "other"})
			r.stopsInTime()
		})
	}
	withRig(t, "a schedule", func(r *rig) { // the test's clock begins at midnight
		job := webJob()
		job.TaskGroups[0].Scaling = &model.ScalingPolicy{Enabled: true, Min: 1, Max: 5,
			Schedules: []*model.ScalingSchedule{{From: "01:00", To: "02:00", Min: 2}}}
		r.log.Must(&fsm.RegisterJob{Job: job})
		r.after(time.Hour, true)
		r.after(interval, false)
		r.after(time.Hour-interval, false)
		r.stopsInTime()
	})
}

func TestDeploymentsKeepAGroupRunning(t *testing.T) {
	for status, want := range map[string]bool{model.DeploymentRunning: true, model.DeploymentPaused: true,
		model.DeploymentFailed: true, model.DeploymentSuccessful: false} {
		job := webJob()
		job.Version = 1
		store := state.New()
		txn := store.Begin(1)
		txn.Put(job)
		txn.Put(&model.Deployment{ID: "d", Namespace: "default", JobID: "web", JobVersion: 1,
			Status: status, TaskGroups: map[string]*model.DeploymentState{"g": {}}})
		txn.Put(&model.Allocation{ID: "old", Namespace: "default", JobID: "web", TaskGroup: "g",
			DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning})
		txn.Publish()
		if got := deploying(store.Snapshot(), job, "g"); got != want || deploying(store.Snapshot(), job, "other") {
			t.Errorf("%s: %t", status, got)
		}
	}
}
