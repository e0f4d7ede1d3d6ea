package control

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// An instance whose volume is on one node only is waited for. With a second volume it is replaced.
func TestTiedInstanceIsWaitedFor(t *testing.T) {
	for _, kind := range []string{model.JobTypeService, model.JobTypeBatch} {
		t.Run(kind, func(t *testing.T) { testTiedInstance(t, kind) })
	}
}

func testTiedInstance(t *testing.T, kind string) {
	s := newDeploymentStage(t)
	s.kind = kind
	offer := func(i int) {
		n := *s.Store.Snapshot().Node(testID(i))
		n.HostVolumes = map[string]*model.HostVolumeInfo{"data": {Path: "/data"}}
		n.Status, n.ComputedClass = model.NodeStatusReady, "with a volume"
		s.Must(&fsm.RegisterNode{Node: &n})
	}
	lose := func() {
		s.Must(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: testID(0), Status: model.NodeStatusDown}}})
		s.look()
	}
	offer(0)
	s.volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Type: "host", Source: "data"}}
	s.run("one", 1, nil)
	s.pass(6 * time.Second)
	var id string
	for a := range s.Store.Snapshot().AllocsByJob("default", "web") {
		id = a.ID
	}
	want := func(when, status string) {
		t.Helper()
		if a := s.Store.Snapshot().Alloc(id); a.ClientStatus != status || s.what() != "one=1" {
			t.Fatalf("%s: the instance is %s, and there are %s", when, a.ClientStatus, s.what())
		}
	}
	lose()
	want("its node is down", model.ClientUnknown)
	offer(0)
	s.Must(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: id, ClientStatus: model.ClientRunning}}})
	s.look()
	want("its node is back", model.ClientRunning)
	offer(1)
	lose()
	want("another node has the volume", model.ClientLost)
}
