package rules_test

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rules"
)

func disconnectJob(change func(g *model.TaskGroup)) *model.Job {
	j := model.NewJob(model.JobTypeService)
	j.ID, j.Name = "web", "web"
	g := model.NewTaskGroup(j)
	g.Name = "g"
	task := model.NewTask(g)
	task.Name = "t"
	task.Driver = "raw_exec"
	task.Config = map[string]any{"command": "/bin/true"}
	g.Tasks = append(g.Tasks, task)
	j.TaskGroups = append(j.TaskGroups, g)
	change(g)
	j.Canonicalize()
	return j
}

func block(change func(d *model.DisconnectStrategy)) func(g *model.TaskGroup) {
	return func(g *model.TaskGroup) {
		g.Disconnect = model.NewDisconnectStrategy()
		change(g.Disconnect)
	}
}

// TestPolicy: the disconnect block and the deprecated attributes give the same policy.
func TestPolicy(t *testing.T) {
	const d = time.Minute
	for name, c := range map[string]struct {
		change func(g *model.TaskGroup)
		want   model.DisconnectPolicy
		keeps  bool
	}{
		"nothing": {func(*model.TaskGroup) {}, model.DisconnectPolicy{Replace: true, Reconcile: "best_score"}, false},
		"fence": {block(func(b *model.DisconnectStrategy) { b.StopOnClientAfter = d }),
			model.DisconnectPolicy{Replace: true, Reconcile: "best_score"}, false},
		"new": {block(func(b *model.DisconnectStrategy) { b.LostAfter = d }),
			model.DisconnectPolicy{LostAfter: d, Replace: true, Reconcile: "best_score"}, true},
		"old": {func(g *model.TaskGroup) { g.MaxClientDisconnect = d },
			model.DisconnectPolicy{LostAfter: d, Replace: true, Reconcile: "best_score"}, true},
		"waits":      {block(func(b *model.DisconnectStrategy) { b.Replace = false }), model.DisconnectPolicy{Reconcile: "best_score"}, true},
		"waits, old": {func(g *model.TaskGroup) { g.PreventRescheduleOnLost = true }, model.DisconnectPolicy{Reconcile: "best_score"}, true},
		"choice": {block(func(b *model.DisconnectStrategy) { b.Reconcile = "keep_original" }),
			model.DisconnectPolicy{Replace: true, Reconcile: "keep_original"}, false},
	} {
		j := disconnectJob(c.change)
		if got := j.TaskGroups[0].DisconnectPolicy(); got != c.want || got.Keeps() != c.keeps {
			t.Errorf("%s: %+v keeps %v", name, got, got.Keeps())
		}
		if problems := rules.Problems(j); len(problems) > 0 {
			t.Errorf("%s: %v", name, problems)
		}
	}
}

func TestUntil(t *testing.T) {
	now := time.Unix(1000, 0)
	for want, g := range map[string]*model.TaskGroup{
		"in 45s":                       {MaxClientDisconnect: time.Minute},
		"in 0s":                        {MaxClientDisconnect: time.Second},
		"never: it waits for its node": {PreventRescheduleOnLost: true},
	} {
		if got := g.LostInText(now.Add(-15*time.Second).UnixNano(), now); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestDisconnectProblems(t *testing.T) {
	for want, change := range map[string]func(g *model.TaskGroup){
		`job.group["g"].disconnect.reconcile: "best" is not a valid value`: block(func(b *model.DisconnectStrategy) { b.Reconcile = "best" }),
		`job.group["g"].disconnect.lost_after: must not be negative`:       block(func(b *model.DisconnectStrategy) { b.LostAfter = -1 }),
		`job.group["g"].max_client_disconnect: must not be negative`:       func(g *model.TaskGroup) { g.MaxClientDisconnect = -1 },
		`job.group["g"].disconnect.lost_after: must not be longer`:         block(func(b *model.DisconnectStrategy) { b.LostAfter = 1000 * time.Hour }),
		`job.group["g"].disconnect.lost_after: stop_on_client_after has`: block(func(b *model.DisconnectStrategy) {
			b.LostAfter, b.StopOnClientAfter = time.Minute, time.Minute
		}),
		`job.group["g"].max_client_disconnect: stop_on_client_after has`: func(g *model.TaskGroup) {
			g.MaxClientDisconnect, g.StopAfterClientDisconnect = time.Minute, time.Minute
		},
		`job.group["g"].max_client_disconnect: disconnect has lost_after`: func(g *model.TaskGroup) {
			block(func(b *model.DisconnectStrategy) { b.LostAfter = time.Minute })(g)
			g.MaxClientDisconnect = time.Minute
		},
		`job.group["g"].prevent_reschedule_on_lost: it says the opposite`: func(g *model.TaskGroup) {
			block(func(*model.DisconnectStrategy) {})(g)
			g.PreventRescheduleOnLost = true
		},
		`job.group["g"].disconnect.lost_after: an ordinal of a stateful group`: func(g *model.TaskGroup) {
			g.Stateful = &model.StatefulConfig{}
			block(func(b *model.DisconnectStrategy) { b.LostAfter = time.Minute })(g)
		},
		`job.group["g"].disconnect.lost_after: a gang runs whole`: func(g *model.TaskGroup) {
			g.Gang = &model.GangConfig{}
			block(func(b *model.DisconnectStrategy) { b.LostAfter = time.Minute })(g)
		},
		`job.group["g"].disconnect.replace: what is lost of a gang is always`: func(g *model.TaskGroup) {
			g.Gang = &model.GangConfig{}
			block(func(b *model.DisconnectStrategy) { b.Replace = false })(g)
		},
		`job.group["g"].prevent_reschedule_on_lost: what is lost of a stateful group is always`: func(g *model.TaskGroup) {
			g.Stateful = &model.StatefulConfig{}
			g.PreventRescheduleOnLost = true
			g.StopAfterClientDisconnect = time.Minute
		},
	} {
		found := ""
		for _, p := range rules.Problems(disconnectJob(change)) {
			found += p.Path + ": " + p.Message + "\n"
		}
		if !strings.Contains(found, want) {
			t.Errorf("want %s, have %s", want, found)
		}
	}
}

// TestStands: an allocation that was preempted after the plan was made does not become unknown.
func TestStands(t *testing.T) {
	s := &model.PlanStop{ClientStatus: model.ClientUnknown}
	gone, back := &model.Node{Status: model.NodeStatusDown}, &model.Node{Status: model.NodeStatusReady}
	wanted, evicted := &model.Allocation{DesiredStatus: model.DesiredRun}, &model.Allocation{DesiredStatus: model.DesiredEvict}
	if !s.StillHolds(wanted, gone) || s.StillHolds(evicted, gone) || s.StillHolds(wanted, back) || s.StillHolds(wanted, nil) {
		t.Error("unknown is what is wanted and whose node is down, and nothing else")
	}
	if !(&model.PlanStop{ClientStatus: model.ClientLost}).StillHolds(evicted, gone) {
		t.Error("what was told to give way is lost with its node")
	}
}
