package watch

import (
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// AtOnce is the window within which nodes count as marked down together. It is shorter than the interval that the leader must
// keep between them when many nodes vanish.
const AtOnce = 9 * time.Second

// Brake checks the rate limit on marking nodes down when many vanish together. Two may be marked down as soon as they are lost,
// but a third must not follow shortly after.
type Brake struct{ downs map[string]time.Time }

// Down records that a node was marked down, and returns how many nodes were marked down within the window AtOnce.
func (b *Brake) Down(id string, now time.Time) int {
	lately := 1
	for _, at := range b.downs {
		if now.Sub(at) <= AtOnce {
			lately++
		}
	}
	seq.Put(&b.downs, id, now)
	return lately
}

// Up notes that a node is down no longer.
func (b *Brake) Up(id string) { delete(b.downs, id) }

// Ended tells whether a client status is final.
func Ended(status string) bool {
	return status == model.ClientComplete || status == model.ClientFailed || status == model.ClientLost
}

// Poststop tells whether a task of a group runs after all others.
func Poststop(g *model.TaskGroup, task string) bool {
	for _, t := range g.Tasks {
		if t.Name == task {
			return t.Lifecycle != nil && t.Lifecycle.Hook == model.HookPoststop
		}
	}
	return false
}
