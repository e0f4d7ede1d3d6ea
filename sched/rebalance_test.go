package sched_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/rebalance"
)

// search looks for better places in a world as it is.
func (w *world) search() *rebalance.Search {
	return rebalance.NewSearch(w, func(j *model.Job) sched.Env {
		return sched.Env{Now: w.now, Seed: w.seed, Config: w.config, Deployment: w.deployed[j.ID]}
	}, w.now)
}

// mayMove asks an allocation to move if there is a better node.
func (w *world) mayMove(id string) {
	yes := true
	w.changeAlloc(id, func(a *model.Allocation) {
		a.DesiredTransition = model.DesiredTransition{Migrate: &yes, Rebalance: &yes}
	})
}

func (w *world) allJobs() []*model.Job {
	var out []*model.Job
	for _, id := range slices.Sorted(maps.Keys(w.jobs)) {
		out = append(out, w.jobs[id])
	}
	return out
}

// moves lists what would move, until nothing is better.
func (s *scenario) moves() string {
	var out strings.Builder
	moves, done := s.w.search().All(slices.Values(s.w.allJobs()))
	for _, m := range moves {
		fmt.Fprintf(&out, "%s %s → %s +%.2f: %s\n", s.w.short(m.Alloc.ID), m.Alloc.NodeID, m.To, m.Gain(), m.Reason())
	}
	if !done {
		out.WriteString("and so on\n")
	}
	if out.Len() == 0 {
		return "none"
	}
	return strings.TrimRight(out.String(), "\n")
}

// settle decides what is due, and has all that was placed run for a minute.
func (w *world) settle() {
	for range 50 {
		due := w.due()
		if len(due) == 0 {
			break
		}
		w.run(due[0])
	}
	for _, id := range slices.Clone(w.names) {
		if a := w.allocs[id]; a.DesiredStatus == model.DesiredRun && a.ClientStatus == model.ClientPending {
			w.report(id, model.ClientRunning)
		} else if a.DesiredStatus != model.DesiredRun && !a.ClientTerminal() {
			w.report(id, model.ClientComplete)
		}
	}
	w.now = w.now.Add(time.Minute)
}

// lopsided returns a cluster whose jobs were placed before all of its nodes existed.
func lopsided(t *rapid.T) *world {
	w := newWorld()
	w.config = &model.SchedulerConfiguration{SchedulerAlgorithm: rapid.SampledFrom([]string{model.AlgorithmBinpack, model.AlgorithmSpread}).Draw(t,
		"algorithm"), Rebalance: &model.RebalanceConfig{Enabled: true}}
	node := func(i int) {
		w.setNode(buildNode(fmt.Sprintf("n%d", i), map[string]string{
			"mem": rapid.SampledFrom([]string{"1000", "2000", "4000"}).Draw(t, "memory"), "cpu": rapid.SampledFrom([]string{"1000", "4000"}).Draw(t, "cpu"),
			"dc": rapid.SampledFrom([]string{"dc1", "dc2", "dc3"}).Draw(t, "dc"), "meta.rack": rapid.SampledFrom([]string{"r1", "r2"}).Draw(t, "rack"),
		}, i))
	}
	job := func(i int) {
		var blocks []string
		for _, b := range []string{"spread ${node.datacenter} 50", "spread ${meta.rack} 100", "affinity ${meta.rack} = r2 50",
			"affinity ${node.datacenter} = dc1 -50", "distinct_hosts", "${meta.rack} distinct_property 4"} {
			if rapid.IntRange(0, 3).Draw(t, b) == 0 {
				blocks = append(blocks, b)
			}
		}
		id := fmt.Sprintf("j%d", i)
		w.setJob(buildJob(id, map[string]string{
			"count": fmt.Sprint(rapid.IntRange(1, 8).Draw(t, "count")), "mem": rapid.SampledFrom([]string{"50", "200", "700"}).Draw(t, "mem"),
			"cpu": rapid.SampledFrom([]string{"50", "400"}).Draw(t, "mhz"),
		}, strings.Join(blocks, "\n")))
		w.newEval(id, model.TriggerJobRegister)
		w.settle()
	}
	old, all := rapid.IntRange(1, 4).Draw(t, "nodes"), rapid.IntRange(5, 10).Draw(t, "all")
	for i := range old {
		node(i)
	}
	jobs := rapid.IntRange(1, 6).Draw(t, "jobs")
	for i := range jobs {
		job(i)
	}
	for i := old; i < all; i++ {
		node(i)
	}
	for i := range jobs {
		if rapid.IntRange(0, 3).Draw(t, "stopped") == 0 {
			next := *w.jobs[fmt.Sprintf("j%d", i)]
			next.Stop = true
			w.setJob(&next)
		}
		w.newEval(fmt.Sprintf("j%d", i), model.TriggerNodeUpdate)
	}
	w.settle()
	return w
}

// Instances that are marked for migration one at a time, as the search finds them, move to the predicted node, and
// rebalancing ends after a bounded number of moves. No instance is lost and no node is overcommitted.
func TestRebalancingEnds(t *testing.T) {
	most := 0
	rapid.Check(t, func(t *rapid.T) {
		w := lopsided(t)
		live := func() (n int) {
			for _, a := range w.allocs {
				if !a.Terminal() {
					n++
				}
			}
			return n
		}
		before, moves := live(), 0
		for found := true; found; {
			found = false
			for _, job := range w.allJobs() {
				list := w.search().Job(job)
				if len(list) == 0 {
					continue
				}
				found = true
				moves++
				if moves > 8*before {
					t.Fatalf("%d instances moved %d times, and it goes on", before, moves)
				}
				w.one(t, job)
			}
		}
		if after := live(); after != before {
			t.Fatalf("%d instances ran, %d do", before, after)
		}
		most = max(most, moves)
	})
	if most < 5 {
		t.Errorf("at most %d moves were seen: the property says nothing", most)
	}
}

// one moves one instance, and sees that the scheduler agrees with the search.
func (w *world) one(t *rapid.T, job *model.Job) {
	for turn := range 8 {
		s := w.search()
		s.Most, s.Turn = 1, turn
		list := s.Job(job)
		if len(list) == 0 {
			continue
		}
		m := list[0]
		w.mayMove(m.Alloc.ID)
		w.newEval(job.ID, "rebalance")
		w.settle()
		w.check(t)
		next := w.allocs[w.allocs[m.Alloc.ID].NextAllocation]
		if next == nil || next.NodeID != m.To {
			t.Fatalf("%s was to move from %s to %s (%s, +%v): %+v", m.Alloc.Name, m.Alloc.NodeID, m.To, m.Reason(), m.Gain(), next)
		}
		return
	}
	t.Fatalf("%s: one at a time, nothing moves", job.ID)
}
