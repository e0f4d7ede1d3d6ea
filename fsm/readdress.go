package fsm

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// applyNodeChanges reacts to changes in a node's registration. It records node events for a full disk, a lack of memory and a new
// address, and moves the ports of the node's allocations to the new address.
func (x *tx) applyNodeChanges(before, next *model.Node) {
	if !x.follows(portsFollowAddress) {
		return
	}
	switch was, is := before.DiskProblem(), next.DiskProblem(); {
	case was == "" && is != "":
		x.addNodeEvent(next, "Node takes no new work: "+is)
	case was != "" && is == "":
		x.addNodeEvent(next, "Node's disk has room again")
	}
	switch was, is := before.MemoryProblem(), next.MemoryProblem(); {
	case was == is, !x.follows(memoryProblemsAreEvents):
	case is != "":
		x.addNodeEvent(next, "Node takes no new work: "+is)
	default:
		x.addNodeEvent(next, "Node has enough memory again")
	}
	if was, is := before.Attributes[model.AttrAddress], next.Attributes[model.AttrAddress]; was != is && was != "" && is != "" {
		x.addNodeEvent(next, fmt.Sprintf("Node's address changed from %s to %s", was, is))
	}
	// Also check after an agent restart: an older version may have left ports at an address that the node no
	// longer has.
	restarted := before.ReportsFrom != next.ReportsFrom
	if !restarted && reflect.DeepEqual(before.NodeResources, next.NodeResources) {
		return
	}
	for _, a := range slices.Collect(x.AllocsByNode(next.ID)) {
		if a.Terminal() || a.Job == nil {
			continue
		}
		if resources := next.Readdressed(a.AllocatedResources, a.Job.Group(a.TaskGroup)); resources != nil {
			moved := *a
			moved.AllocatedResources = resources
			x.touch(&moved)
			x.Put(&moved)
		}
	}
}
