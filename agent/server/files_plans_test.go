package server_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/kinds"
)

func TestPlansComeTrue(t *testing.T) {
	tier.CI(t)
	withCommands(t, func(t *testing.T) { makeRandomChanges(t, tier.Seed(t), 40) })
}

func TestAThousandPlansComeTrue(t *testing.T) {
	tier.Accept(t)
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCommands(t, func(t *testing.T) { makeRandomChanges(t, seed, 50) })
		})
	}
}

func makeRandomChanges(t *testing.T, seed uint64, count int) {
	m, random := emptyCluster(t, 1, 4000, 4000, 4000), rand.New(rand.NewPCG(seed, 2))
	blocks := map[string]string{"fixed": appBlock("fixed", 1, 32, "a")}
	for range count {
		for range 1 + random.IntN(3) {
			name := fmt.Sprint("app", random.IntN(5))
			blocks[name] = appBlock(name, 1+random.IntN(4), 32<<random.IntN(2), fmt.Sprint(random.IntN(2)))
			if random.IntN(5) == 0 {
				delete(blocks, name)
			}
		}
		writeFile(t, "cluster/all.hcl", "set \"all\" {}\n"+strings.Join(slices.Collect(maps.Values(blocks)), ""))
		m.comesTrue("-prune cluster")
	}
}

func jobBlock(name string, priority, count, memoryMB int) string {
	return fmt.Sprintf("job %q {\n priority = %d\n group \"g\" {\n count = %d\n task \"t\" {\n driver = \"docker\"\n config { image = \"app:1\" }\n"+
		"resources { memory = %d }\n}\n}\n}\n", name, priority, count, memoryMB)
}

func TestPlansOfAFullCluster(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 3, 1000, 1000)
		files := "set \"all\" {}\nscheduler { preempt_service_scheduler = true }\n" + jobBlock("low", 10, 1, 600)
		writeFile(t, "cluster/all.hcl", files)
		m.comesTrue("cluster")

		files += jobBlock("other", 10, 1, 600)
		writeFile(t, "cluster/all.hcl", files)
		if risks := m.plan("cluster").Effects.AtRisk; len(risks) != 1 || !strings.Contains(risks[0], "low is down") {
			t.Errorf("the plan names these risks: %q, want that of low", risks)
		}
		m.comesTrue("cluster")

		writeFile(t, "cluster/all.hcl", files+jobBlock("high", 90, 3, 600))
		plan := m.exits(1, "steppe plan cluster")
		if !strings.Contains(plan, "1 is evicted") || !strings.Contains(plan, "high, group g: 2 start, 1 does not fit") {
			t.Errorf("the plan lacks what is evicted or does not fit:\n%s", plan)
		}
		m.comesTrue("-detach cluster")

		writeFile(t, "cluster/node.hcl", `node "m1" { meta = { "steppe.taints" = "repair:NoExecute" } }`)
		if plan := m.exits(1, "steppe plan cluster"); !regexp.MustCompile(`high, group g: .*(stops|does not fit|do not fit)`).MatchString(plan) {
			t.Errorf("the plan lacks what a taint evicts:\n%s", plan)
		}
	})
}

// comesTrue applies files, and compares what happens to the instances with their plan.
func (m *metered) comesTrue(args string) {
	m.t.Helper()
	before, plan := m.liveAllocs(), m.plan(strings.TrimPrefix(args, "-detach "))
	m.exits(0, "steppe apply -plan "+plan.Digest+" "+args)
	time.Sleep(2 * time.Minute)
	said, seen := foretold(plan.Effects), happened(before, m.liveAllocs())
	if plan.Effects != nil && len(plan.Effects.Groups) > 1 { // they are scheduled at the same time, and the first has the choice
		said, seen = seq.Map(said, withoutNewNode), seq.Map(seen, withoutNewNode)
	}
	if !slices.Equal(said, seen) {
		m.t.Fatalf("the plan has said\n%v\nand this has happened:\n%v\nThe plan was: %+v", said, seen, plan.Steps)
	}
}

func withoutNewNode(event string) string {
	if strings.HasPrefix(event, "start") {
		event, _, _ = strings.Cut(event, " on ")
	}
	return event
}

func foretold(effects *kinds.Effects) (events []string) {
	if effects == nil {
		return nil
	}
	for _, f := range effects.Instances {
		if f.AllocID != "" {
			events = append(events, "end of "+f.Name+" on "+f.NodeName)
		}
		if f.What != insight.FateStops && f.What != insight.FatePending {
			events = append(events, "start of "+f.Name+" on "+f.ToName)
		}
	}
	slices.Sort(events)
	return events
}

func happened(before, after map[string]*model.Allocation) (events []string) {
	for id, a := range before {
		if after[id] == nil {
			events = append(events, "end of "+a.Name+" on "+a.NodeName)
		}
	}
	for id, a := range after {
		if before[id] == nil {
			events = append(events, "start of "+a.Name+" on "+a.NodeName)
		}
	}
	slices.Sort(events)
	return events
}

// largeChange has variables that fill three parts of a staged change.
func largeChange() (objects []kinds.Object) {
	spec := fmt.Appendf(nil, `{"items": {"k": %q}}`, strings.Repeat("x", 60_000))
	for i := range 80 {
		key := kinds.Key{Kind: kinds.KindVariable, Namespace: model.DefaultNamespace, Name: fmt.Sprint("v", i)}
		objects = append(objects, kinds.Object{Key: key, Spec: spec})
	}
	return objects
}

// The leader ends once it has staged so many parts of a change. With more than there are, it lives.
func TestACrashLeavesAllOrNothing(t *testing.T) {
	tier.CI(t)
	for parts := 1; parts <= 4; parts++ {
		runBubble(t, fmt.Sprint(parts), func(t *testing.T) {
			m, objects := emptyCluster(t, 3), largeChange()
			lead, hasCrashed := m.leader(), false
			ctx, cancel := context.WithCancel(m.ctx)
			changes := lead.store.Watch(state.TopicTable(state.TableParts))
			defer changes.Close()
			crashed := make(chan struct{})
			go func() {
				defer close(crashed)
				for !hasCrashed && changes.Wait(ctx) == nil {
					hasCrashed = lead.store.Snapshot().Count(state.TableParts) >= parts
				}
				if hasCrashed {
					m.region.fail(lead.id, true)
					lead.stop()
				}
			}()
			_, err := msg.DeclareApply.Call(m.ctx, lead.call, &msg.DeclareRequest{Objects: objects})
			cancel()
			<-crashed
			time.Sleep(time.Minute)
			snap := m.state()
			stored := seq.Count(slices.Values(objects), func(o kinds.Object) bool { return snap.Variable(o.Namespace, o.Name) != nil })
			isWhole := stored == len(objects) || stored == 0 && err != nil
			if !isWhole || err != nil && !hasCrashed || snap.Count(state.TableParts) > 0 {
				t.Errorf("%d of %d objects are stored, and %d parts are left. The answer was: %v", stored, len(objects), snap.Count(state.TableParts), err)
			}
		})
	}
}

func TestTooManyObjectsAreRefused(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := emptyCluster(t, 1)
		_, err := msg.DeclarePlan.Call(m.ctx, m.call, &msg.DeclareRequest{Objects: make([]kinds.Object, kinds.MaxObjects+1)})
		if model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "the limit is 10000") {
			t.Errorf("got %v, want the limit", err)
		}
	})
}

func TestLargeFilesAreAppliedAsAWhole(t *testing.T) {
	tier.CI(t)
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		for i := range 8 {
			manifest := fmt.Sprintf("{kind: ConfigMap, metadata: {name: m%d}, data: {k: %s}}", i, strings.Repeat("x", 600_000))
			writeFile(t, fmt.Sprint("big/", i, ".yaml"), manifest)
		}
		writeFile(t, "big/last.hcl", strings.Replace(jobBlock("last", 50, 1, 16), "priority", "node_pool = \"missing\"\npriority", 1))
		m.exits(1, "steppe apply big")
		if count := m.state().Count(state.TableVariables); count > 0 {
			t.Errorf("a refused change has written %d variables", count)
		}
		writeFile(t, "big/last.hcl", jobBlock("last", 50, 1, 16))
		m.exits(0, "steppe apply big")
		if running := len(m.liveAllocs()); running != 1 {
			t.Errorf("%d instances run, want 1", running)
		}
		m.exits(0, "steppe plan big")
	})
}
