package whatif_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

// small is a cluster of equal nodes with room for four instances of web each.
func small(t *testing.T, nodes int) (*cluster, []*model.Node) {
	c := start(t, 1, 1)
	var list []*model.Node
	for i := range nodes {
		n := machine(i)
		n.NodeResources.Memory.MemoryMB = 1000
		n.Datacenter = []string{"dc1", "dc2"}[i%2]
		n.ComputedClass = ""
		c.register(n)
		list = append(list, n)
	}
	return c, list
}

func (c *cluster) mustAsk(q *insight.Question) *insight.Answer {
	c.t.Helper()
	a, err := c.ask(q)
	if err != nil {
		c.t.Fatal(err)
	}
	return a
}

func fates(a *insight.Answer) map[string]int {
	n := map[string]int{}
	for _, f := range a.Allocs {
		n[f.What]++
	}
	return n
}

// A node is lost: what it ran moves, after its lease.
func TestLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := small(t, 4)
		defer c.stop()
		c.run(service("web", 8, 250))
		time.Sleep(time.Minute)
		on := 0
		for a := range c.Store.Snapshot().AllocsByNode(nodes[0].ID) {
			if !a.Terminal() {
				on++
			}
		}
		a := c.mustAsk(&insight.Question{Lose: []*insight.Selection{{Node: nodes[0].Name}}})
		if n := fates(a); n[insight.FateMoves] != on || len(n) > 1 || a.Stays != 8-on || a.Brake.Engages || a.Brake.Vanished != 1 || a.Brake.Nodes != 4 {
			t.Errorf("of %d: %v, %d stay, brake %+v", on, n, a.Stays, a.Brake)
		}
		for _, f := range a.Allocs {
			if f.NodeID != nodes[0].ID || f.ToID == f.NodeID || f.After < time.Second || f.After > 30*time.Second || !strings.Contains(f.Reason, "lost") {
				t.Errorf("%+v", f)
			}
		}
		if a.Before[0].Nodes+a.Before[1].Nodes != 4 || a.After[0].Nodes+a.After[1].Nodes != 3 {
			t.Errorf("full: %+v, then %+v", a.Before[0], a.After[0])
		}
	})
}

// A node's name may be how another's id begins.
func TestNodeByItsName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := small(t, 2)
		defer c.stop()
		n := machine(2)
		n.Name = nodes[0].ID[:2]
		c.register(n)
		a := c.mustAsk(&insight.Question{Lose: []*insight.Selection{{Node: n.Name}}})
		if len(a.Lost) != 1 || a.Lost[0].ID != n.ID {
			t.Errorf("lost %+v", a.Lost)
		}
	})
}

// Too many at once: the brake holds them, gives up six a minute, and what has no room
// waits, with what would help.
func TestBrake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := small(t, 8)
		defer c.stop()
		c.run(service("web", 24, 250))
		time.Sleep(time.Minute)
		a := c.mustAsk(&insight.Question{Lose: []*insight.Selection{{Datacenter: "dc1"}}})
		if !a.Brake.Engages || a.Brake.Vanished != 4 || a.Brake.Lasts < 40*time.Second || a.Brake.Lasts > time.Minute || a.Lasts < a.Brake.Lasts {
			t.Errorf("brake %+v, %s in all", a.Brake, a.Lasts)
		}
		if !slices.ContainsFunc(a.MadeOf, func(s string) bool { return strings.Contains(s, "gives up 6 a minute") }) {
			t.Errorf("made of %q", a.MadeOf)
		}
		g := a.Groups[0]
		if g.Pending != 8 || g.After != 16 || len(g.Remedies) == 0 || g.Why.DimensionExhausted["memory"] != 4 {
			t.Errorf("%+v", g)
		}
	})
}

// Added nodes, and a job that is scaled, in one question.
func TestGrowth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := small(t, 2)
		defer c.stop()
		c.run(service("web", 8, 250))
		time.Sleep(time.Minute)
		more := &insight.Scaling{JobID: "web", Count: 6, Relative: true}
		full := c.mustAsk(&insight.Question{Scale: []*insight.Scaling{more}})
		if g := full.Groups[0]; g.Pending != 6 || g.Start != 0 || g.Count != 14 {
			t.Errorf("without nodes: %+v", g)
		}
		a := c.mustAsk(&insight.Question{Scale: []*insight.Scaling{more}, Add: []*insight.Addition{{Count: 2, Like: insight.Selection{Node: nodes[1].ID[:8]}}}})
		if g := a.Groups[0]; g.Pending != 0 || g.Start != 6 || len(a.Added) != 2 || a.Stays != 8 {
			t.Errorf("with nodes: %+v", g)
		}
	})
}

// What waited before does not begin to wait, also when it is just tried again.
func TestTriedAgain(t *testing.T) {
	l := newLarge(t, 2, 1, 4)
	view := fleet.New(l.Store)
	defer view.Close()
	l.place(t, view, service("huge", 5, 1<<20))
	for e := range l.Store.Snapshot().EvalsByJob(model.DefaultNamespace, "huge") {
		if e.Status == model.EvalBlocked {
			again := *e
			again.Status = model.EvalPending
			l.Must(&fsm.UpsertEvals{Evals: []*model.Evaluation{&again}})
		}
	}
	out, err := msg.WhatIf.Call(t.Context(), l.call,
		&msg.WhatIfRequest{Question: &insight.Question{Add: []*insight.Addition{{Count: 1, Like: insight.Selection{Node: "n1"}}}}})
	if err != nil || len(out.Answer.Groups) > 0 {
		t.Fatalf("%v, %+v", err, out.Answer.Groups)
	}
}

// A drain takes a few of a group at a time, and stops what has no place at its
// deadline.
func TestDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := small(t, 3)
		defer c.stop()
		c.run(service("web", 8, 250))
		time.Sleep(time.Minute)
		q := &insight.Question{Drain: []*insight.Draining{{Selection: insight.Selection{Node: nodes[0].ID}, Deadline: time.Hour}}}
		a := c.mustAsk(q)
		n := fates(a)
		if n[insight.FatePending] != 0 || n[insight.FateMoves] == 0 || a.Lasts < 10*time.Second || a.Lasts > 10*time.Minute || a.Unended != "" {
			t.Errorf("%v in %s: %s", n, a.Lasts, a.Unended)
		}
		c.run(service("more", 4, 250))
		time.Sleep(time.Minute)
		stuck := c.mustAsk(q)
		if n := fates(stuck); n[insight.FatePending] == 0 || stuck.Lasts < time.Hour || stuck.Lasts > time.Hour+time.Minute {
			t.Errorf("without room: %v in %s", n, stuck.Lasts)
		}
		q.Horizon = time.Minute
		if early := c.mustAsk(q); !strings.Contains(early.Unended, "still being drained") {
			t.Errorf("not looked so far: %q", early.Unended)
		}
	})
}

func TestRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := small(t, 2)
		defer c.stop()
		c.run(service("web", 1, 250))
		two := service("two", 1, 100)
		g := *two.TaskGroups[0]
		g.Name = "h"
		two.TaskGroups = append(two.TaskGroups, &g)
		c.run(two)
		time.Sleep(time.Minute)
		bad := service("bad", 1, 100)
		bad.TaskGroups[0].Tasks[0].Driver = ""
		for want, q := range map[string]*insight.Question{
			"nothing is to happen":                    {},
			"no node \"n9\"":                          {Lose: []*insight.Selection{{Node: "n9"}}},
			"a selection of nodes is empty":           {Lose: []*insight.Selection{{}}},
			"no node is selected by datacenter \"x\"": {Drain: []*insight.Draining{{Selection: insight.Selection{Datacenter: "x"}}}},
			"a constraint on the node alone":          {Lose: []*insight.Selection{{Rules: []*model.Constraint{{Operand: "distinct_hosts"}}}}},
			"regexp": {Lose: []*insight.Selection{{Rules: []*model.Constraint{{LTarget: "${meta.a}",
				Operand: "regexp", RTarget: "("}}}}},
			"an addition needs a count":       {Add: []*insight.Addition{{Like: insight.Selection{Node: nodes[0].ID}}}},
			"job \"none\" not found":          {Scale: []*insight.Scaling{{JobID: "none", Count: 1}}},
			"several groups, name one: g, h":  {Scale: []*insight.Scaling{{JobID: "two", Count: 1}}},
			"no group \"x\"; it has: g":       {Scale: []*insight.Scaling{{JobID: "web", Group: "x", Count: 1}}},
			"count can't be negative":         {Scale: []*insight.Scaling{{JobID: "web", Count: -5, Relative: true}}},
			"job \"gone\" not found":          {Stop: []*model.NamespacedID{{ID: "gone"}}},
			"is to be stopped, and to be run": {Stop: []*model.NamespacedID{{ID: "web"}}, Scale: []*insight.Scaling{{JobID: "web", Count: 1}}},
			"and to be run or scaled as well": {Stop: []*model.NamespacedID{{ID: "web"}}, Jobs: []*model.Job{service("web", 1, 100)}},
			"driver":                          {Jobs: []*model.Job{bad}},
			"missing job to run":              {Jobs: []*model.Job{nil}},
			"300000 instances together":       {Jobs: []*model.Job{service("a", 100_000, 1), service("b", 100_000, 1), service("c", 100_000, 1)}},
			"too many for a forecast": {
				Scale: []*insight.Scaling{{JobID: "web", Count: 51_000}},
				Add:   []*insight.Addition{{Count: 13_000, Like: insight.Selection{Node: nodes[0].ID}}},
			},
			"the horizon is": {Horizon: -1, Lose: []*insight.Selection{{Node: nodes[0].ID}}},
		} {
			if _, err := c.ask(q); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", want, err)
			}
		}
	})
}

// A loss breaks a disruption budget, and the answer says so; a drain does not.
func TestBudgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := small(t, 3)
		defer c.stop()
		job := service("web", 6, 250)
		job.TaskGroups[0].DisruptionBudget = &model.Budget{MaxUnavailable: "1"}
		c.run(job)
		time.Sleep(6 * time.Minute) // nobody there says that instances are healthy: time does
		if n := len(slices.Collect(c.Store.Snapshot().AllocsByNode(nodes[0].ID))); n < 2 {
			t.Fatalf("%d instances on the node", n)
		}
		a := c.mustAsk(&insight.Question{Lose: []*insight.Selection{{Node: nodes[0].ID}}})
		if len(a.Warnings) != 1 || !strings.Contains(a.Warnings[0], `the disruption_budget of group "g" of job "web" is broken: `) {
			t.Errorf("warnings of a loss: %q", a.Warnings)
		}
		a = c.mustAsk(&insight.Question{Drain: []*insight.Draining{{Selection: insight.Selection{Node: nodes[0].ID}, Deadline: time.Hour}}})
		if n := fates(a); len(a.Warnings) > 0 || n[insight.FateMoves] < 2 || a.Lasts > 30*time.Minute {
			t.Errorf("a drain: %v in %s, warnings %q", n, a.Lasts, a.Warnings)
		}
	})
}

// An update that fits nowhere fails in the end: nothing waits then, and the answer says why.
func TestUpdateFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := small(t, 2)
		defer c.stop()
		c.run(service("web", 4, 250))
		time.Sleep(time.Minute)
		huge := service("web", 4, 1<<20)
		a := c.mustAsk(&insight.Question{Jobs: []*model.Job{huge}})
		if len(a.Groups) != 1 || a.Groups[0].Pending == 0 || a.Groups[0].Why == nil || a.Stays != 4 {
			t.Errorf("%+v, %d stay", a.Groups, a.Stays)
		}
		if !slices.ContainsFunc(a.Warnings, func(w string) bool {
			return strings.Contains(w, `the deployment of version 1 of job "web" fails after `)
		}) {
			t.Errorf("warnings %q", a.Warnings)
		}
	})
}

// What waited before an update that cannot go on waits after it, too, and that the update fails
// is said.
func TestUpdateOfWhatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := small(t, 2)
		defer c.stop()
		web := func(count int, version string) *model.Job {
			j := service("web", count, 900)
			j.TaskGroups[0].Tasks[0].Env = map[string]string{"V": version}
			return j
		}
		c.run(web(2, "1"))
		time.Sleep(time.Minute)
		c.run(web(3, "1"))
		time.Sleep(time.Second)
		for version, warned := range map[string]bool{"1": false, "2": true} {
			a := c.mustAsk(&insight.Question{Jobs: []*model.Job{web(3, version)}})
			for _, g := range a.Groups {
				if g.Pending != 1 || g.Waited != 1 || g.After != 2 {
					t.Errorf("version %s: %+v", version, g)
				}
			}
			if got := slices.ContainsFunc(a.Warnings, func(w string) bool {
				return strings.Contains(w, "fails after")
			}); got != warned || len(a.Groups) == 0 && warned {
				t.Errorf("version %s: warnings %q, groups %d", version, a.Warnings, len(a.Groups))
			}
		}
	})
}
