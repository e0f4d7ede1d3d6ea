package alerts

import (
	"fmt"
	"time"

	"github.com/steppe-project/steppe/model/alert"
)

// trashFullFor is how long the alert about a full trash fires. The next item that is erased early after that raises a new one.
const trashFullFor = time.Hour

// trash keeps the alert firing that the state machine has raised when it displaced an item.
func (p *pass) trash(firing []*alert.Alert) report {
	if a := firingOf(firing, alert.TrashFull); a != nil && p.within(a.StartedAt, trashFullFor) {
		return report{findings: []finding{{kind: alert.TrashFull, holdsOnly: true}}}
	}
	return report{gone: "an hour has passed"}
}

// trashOn says how a node's full disk can be relieved of deleted volumes, or returns "". Steppe never erases those to make room.
func (p *pass) trashOn(nodeID string) string {
	count := 0
	for v := range p.snap.TrashedVolumes() {
		if v.Volume.NodeID == nodeID && p.snap.Trashed(v.Of) != nil {
			count++
		}
	}
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("; the trash has %d of the node's volumes, which steppe undo -erase volume NAME frees", count)
}
