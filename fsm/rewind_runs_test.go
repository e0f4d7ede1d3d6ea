package fsm_test

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

func TestRewindRepeatsNoRun(t *testing.T) {
	m := newMachine(t)
	m.found("ours")
	m.must(&fsm.FeatureLevel{Level: feature.Newest}, &fsm.RegisterNode{Node: testNode(1)})
	for _, id := range []string{"placed", "waiting", "cron"} {
		job := testJob(id, 1)
		job.Type, job.ActsFor = model.JobTypeBatch, &model.ActsFor{Job: "shop"}
		if id == "cron" {
			job.Periodic = &model.PeriodicConfig{Enabled: true, Spec: "* * * * *"}
		}
		m.must(&fsm.RegisterJob{Job: job})
	}
	m.tryPlace("first", "placed", 0, 1, "")
	saved := m.restored()
	m.must(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: "first", ClientStatus: model.ClientComplete}}})
	row := m.snap().Launches("default", "cron")
	m.must(&fsm.LaunchJob{Namespace: "default", ParentID: "cron", ID: "cron/1", Schedule: row.Schedule, Slot: row.Slot + 1, Eval: testEval("launch", "cron/1")})

	got, err := m.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	if status := got.Alloc("first").ClientStatus; status != model.ClientComplete {
		t.Errorf("the run that has ended since is %s", status)
	}
	if slot := got.Launches("default", "cron").Slot; slot != row.Slot+1 {
		t.Errorf("the last launch is at %d, want %d as in the running cluster", slot, row.Slot+1)
	}

	// A new cluster does not know what became of them.
	if got, err = newMachine(t).rewound(saved); err != nil {
		t.Fatal(err)
	}
	if status := got.Alloc("first").ClientStatus; status != model.ClientLost {
		t.Errorf("in a new cluster the run is %s, want it lost", status)
	}
	if !got.Job("default", "waiting").Stop {
		t.Error("in a new cluster a run that had no instance yet would get one")
	}
}
