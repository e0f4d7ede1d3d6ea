package usage

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

func TestASizeRisesAtOnceAndFallsLate(t *testing.T) {
	c, lulls := newCluster(t), map[string]lull{}
	c.run("free", "n").TaskGroups[0].Tasks[0].Config = map[string]any{model.ConfigMemoryLimit: model.UnlimitedMemory}
	c.run("sized", "n")
	writes := 0
	uses := func(mb int64, duration time.Duration, wantMB int64, wantWrites int) {
		t.Helper()
		r := &report{}
		r.Tasks = []usage.TaskSample{{AllocID: "free@n", Task: "t", Held: mb << 20}, {AllocID: "sized@n", Task: "t", Held: mb << 20}}
		for end := c.now.Add(duration); c.now.Before(end); c.now = c.now.Add(usage.Step) {
			for _, change := range newSizes(c.store.Snapshot(), map[string]*report{"n": r}, lulls, c.now) {
				a := *c.store.Snapshot().Alloc(change.AllocID)
				a.AllocatedResources = new(*a.AllocatedResources)
				a.AllocatedResources.Shared.MeasuredMB = change.MB
				c.write(func(txn *state.Txn) { txn.Put(&a) })
				writes++
			}
		}
		if got := model.UnstatedMemoryMB + c.store.Snapshot().Alloc("free@n").MeasuredMB(); got != wantMB || writes != wantWrites {
			t.Fatalf("after %v at %d MB, it counts as %d MB after %d writes, want %d after %d", duration, mb, got, writes, wantMB, wantWrites)
		}
	}
	uses(60, time.Hour, 64, 0)
	uses(300, usage.Step, 330, 1)
	uses(325, time.Hour, 330, 1)
	uses(100, fallAfter-time.Minute, 330, 1)
	uses(300, time.Minute, 330, 1)
	uses(100, fallAfter-time.Minute, 330, 1)
	uses(90, 2*time.Minute, 110, 2)
	uses(10, time.Hour, 64, 3)
}
