package control

import (
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func autoRevert(u *model.UpdateStrategy) { u.AutoRevert = true }

// newAutoscaledStage runs version "one" of an autoscaled job until it is stable.
func newAutoscaledStage(t *testing.T, count int) *deploymentStage {
	s := newDeploymentStage(t)
	s.scaling = &model.ScalingPolicy{Enabled: true, Max: 10_000, CPU: 70}
	s.run("one", count, autoRevert)
	s.pass(10 * time.Second)
	return s
}

func (s *deploymentStage) scale(count int) {
	s.Must(&fsm.ScaleJob{Namespace: "default", ID: "web", Group: "g", Count: count, Event: &model.ScalingEvent{}})
	s.look()
}

func (s *deploymentStage) wantJob(version uint64, count int) {
	s.t.Helper()
	job := s.Store.Snapshot().Job("default", "web")
	if job.Version != version || job.TaskGroups[0].Count != count {
		s.t.Fatalf("version %d with count %d, want %d with %d", job.Version, job.TaskGroups[0].Count, version, count)
	}
}

func TestAutoscalingMakesNoVersion(t *testing.T) {
	s := newAutoscaledStage(t, 2)
	before := slices.Collect(s.Store.Snapshot().AllocsByJob("default", "web"))
	deployment := s.newest()
	for _, count := range []int{5, 3, 8, 2, 4, 9, 6} {
		s.scale(count)
	}
	s.want("successful", "one=6")
	s.wantJob(0, 6)
	for _, a := range before {
		if s.Store.Snapshot().Alloc(a.ID) != a {
			t.Errorf("%s was changed", a.Name)
		}
	}
	if s.newest() != deployment || !s.Store.Snapshot().Job("default", "web").Stable {
		t.Error("the deployment or the version's stability has changed")
	}
	s.run("one", 2, autoRevert)
	s.wantJob(0, 6)
	s.run("two", 3, autoRevert)
	s.wantJob(1, 6)
}

func TestUpdateGoesOnWhileAutoscaled(t *testing.T) {
	s := newAutoscaledStage(t, 4)
	s.run("two", 4, autoRevert)
	id := s.newest().ID
	s.pass(7 * time.Second)
	s.scale(7)
	if total := s.newest().TaskGroups["g"].DesiredTotal; total != 7 {
		t.Errorf("the deployment covers %d instances", total)
	}
	s.pass(3 * time.Second)
	s.scale(3)
	s.pass(2 * deadline)
	s.want("successful", "two=3")
	if s.newest().ID != id {
		t.Error("the update began again")
	}
}

func TestInstancesWithoutRoomRevertNothing(t *testing.T) {
	s := newAutoscaledStage(t, 2)
	s.run("two", 2, autoRevert)
	for n := range s.Store.Snapshot().NodesByPool(model.DefaultNodePool) {
		full := *n
		resources := *n.NodeResources
		resources.Memory.MemoryMB = 2 * model.DefaultMemoryMB
		full.NodeResources = &resources
		s.Must(&fsm.RegisterNode{Node: &full})
	}
	s.scale(9)
	s.pass(2 * deadline)
	s.want("successful", "two=6")
}

func TestRevertsKeepTheAutoscaledCount(t *testing.T) {
	s := newAutoscaledStage(t, 2)
	s.scale(4)
	s.run("bad", 2, autoRevert)
	s.scale(5)
	s.pass(2 * deadline)
	s.want("successful", "one=5")
	s.run("two", 2, autoRevert)
	s.scale(3)
	s.Must(&fsm.RevertJob{Namespace: "default", ID: "web", Version: 0, DeploymentID: testID(1)})
	s.wantJob(4, 3)
}

func TestFailedUpdateIsAutoscaledWithTheOldVersion(t *testing.T) {
	s := newAutoscaledStage(t, 2)
	s.run("slow", 2, nil)
	s.pass(2 * deadline)
	s.scale(5)
	s.want("failed", "one=4 slow=1")
}

func TestScalingToZeroEndsADeployment(t *testing.T) {
	s := newAutoscaledStage(t, 2)
	s.run("slow", 2, autoRevert)
	s.scale(0)
	s.pass(2 * deadline)
	s.want("cancelled", "")
	s.wantJob(1, 0)
}

func TestAddingTargetsKeepsTheCount(t *testing.T) {
	s := newDeploymentStage(t)
	s.run("one", 6, nil)
	s.scaling = &model.ScalingPolicy{Enabled: true, Min: 2, Max: 10, CPU: 70}
	s.run("one", 2, nil)
	s.wantJob(1, 6)
}

func TestInstancesAddedBesideCanariesAreUpdatedToo(t *testing.T) {
	s := newAutoscaledStage(t, 2)
	s.run("two", 2, func(u *model.UpdateStrategy) { u.Canary = 1 })
	s.pass(10 * time.Second)
	s.scale(5)
	s.pass(2 * deadline)
	s.want("running", "one=5 two*=1")
	id := s.newest().ID
	s.Must(&fsm.PromoteDeployment{ID: id})
	s.look()
	for range 100 {
		s.pass(time.Second)
		if s.newest().Status == model.DeploymentSuccessful {
			break
		}
	}
	s.want("successful", "two=5")
	if s.newest().ID != id {
		t.Error("the update began again")
	}
}

func TestRevertToAVersionWithoutTargetsKeepsTheCount(t *testing.T) {
	s := newDeploymentStage(t)
	s.run("one", 1, nil)
	s.scaling = &model.ScalingPolicy{Enabled: true, Min: 1, Max: 10, CPU: 70}
	s.run("one", 1, nil)
	s.scale(4)
	s.Must(&fsm.RevertJob{Namespace: "default", ID: "web", Version: 0, DeploymentID: testID(1)})
	s.wantJob(2, 4)
}
