package fsm_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// The sequence numbers of a node's reports are not stored before their feature level. From then on they are, and
// they survive a snapshot.
func TestOrderOfReports(t *testing.T) {
	reported := func(level feature.Level, order uint64) *machine {
		m := newMachine(t)
		if level > levelBase {
			m.must(&fsm.FeatureLevel{Level: level})
		}
		node := testNode(1)
		node.ReportsFrom = order / 2
		m.must(&fsm.RegisterNode{Node: node}, &fsm.RegisterJob{Job: testJob("web", 1), Eval: testEval("e", "web")})
		m.must(&fsm.ApplyPlan{Plan: &model.Plan{EvalID: "e", Namespace: "default", JobID: "web", Groups: []*model.PlanGroup{{
			TaskGroup: "web", Resources: &model.AllocatedResources{}, Placements: []*model.Placement{{ID: "a", NodeID: testNode(1).ID}},
		}}}})
		m.must(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: "a", Order: order, ClientStatus: model.ClientRunning}}})
		return m
	}
	for level := levelBase; level < levelOrder; level++ {
		if reported(level, 7).snap().Hash() != reported(level, 0).snap().Hash() {
			t.Errorf("level %d: the order is in the state", level)
		}
	}
	var with, without bytes.Buffer
	for order, b := range map[uint64]*bytes.Buffer{7: &with, 0: &without} {
		if _, err := reported(levelSeats, order).Snapshot().WriteTo(b); err != nil {
			t.Fatal(err)
		}
	}
	if with.Len() != without.Len() { // maps are written in any order
		t.Error("the order is in the snapshot of a level that has none")
	}
	m := reported(levelOrder, 7)
	if got := m.snap().Alloc("a").ReportOrder; got != 7 {
		t.Fatalf("order %d", got)
	}
	if r := m.restored(); r.snap().Alloc("a").ReportOrder != 7 || r.snap().Node(testNode(1).ID).ReportsFrom != 3 || r.snap().Hash() != m.snap().Hash() {
		t.Error("the order is not in the snapshot")
	}
}

// An older binary stops at the entry that activates a level it does not support, without applying any of it, and
// refuses to load a state of that level.
func TestHigherLevelsAreRefused(t *testing.T) {
	newer := newMachine(t)
	const beyond = feature.Newest + 1
	for _, tt := range []struct {
		name               string
		understands, level feature.Level
	}{{"this binary", feature.Newest, beyond}, {"the previous one", feature.Previous, feature.Newest}} {
		m := &machine{t: t, FSM: fsm.NewAt(state.New(), tt.understands), index: 9}
		before := m.snap().Hash()
		for i, out := range m.apply(&fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{}}, &fsm.FeatureLevel{Level: tt.level}) {
			if !fsm.Fatal(out.Err) || !strings.Contains(out.Err.Error(), "activates feature level") ||
				!strings.HasSuffix(out.Err.Error(), "upgrade this server") {
				t.Errorf("%s, command %d: %v", tt.name, i, out.Err)
			}
		}
		if m.snap().Hash() != before {
			t.Errorf("%s: a part of the entry was applied", tt.name)
		}
	}
	newer.FSM = fsm.NewAt(newer.Store(), beyond)
	newer.must(&fsm.FeatureLevel{Level: beyond})
	var b bytes.Buffer
	if _, err := newer.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	m := newMachine(t)
	m.must(&fsm.RegisterNode{Node: testNode(1)})
	before := m.snap().Hash()
	err := m.Restore(&b)
	if want := fmt.Sprintf("snapshot was written by a newer version of steppe: it is of feature level %d, and this binary understands up to %d: "+
		"upgrade this server", beyond, feature.Newest); !fsm.Fatal(err) || err.Error() != want {
		t.Errorf("restored: %v, want %s", err, want)
	}
	if m.snap().Hash() != before {
		t.Error("the state is another one")
	}
}
