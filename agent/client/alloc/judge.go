package alloc

import (
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// Verdict is what a node has to do about an assignment. The functions in this file are pure, so that the
// simulator's nodes can use them.
type Verdict uint8

// The verdicts.
const (
	Nothing Verdict = iota // the allocation is already known, or has ended
	Start                  // the allocation is new
	Update                 // the servers have changed the allocation
)

// Judge decides what to do with an assignment, by comparing it with the node's current version (nil if there is none). stray is
// true if the allocation's directory exists but the state file has no record of it. Indexes are compared only for equality,
// because restoring a snapshot can lower them.
func Judge(have, next *msg.AssignedAlloc, stray bool) (Verdict, error) {
	a := next.Alloc
	if have == nil {
		if a.ClientTerminal() && !stray {
			return Nothing, nil // the allocation has ended, and left nothing on this node
		}
		return Start, nil
	}
	if have.Alloc.IsCanary() != a.IsCanary() && groupOf(next) != nil {
		return Update, nil // promoting a canary changes service tags, but not AllocModifyIndex
	}
	if have.Job != nil && groupOf(next) != nil && have.Alloc.Pod == nil && a.Pod != nil {
		return Update, nil // an older agent stored it without this field
	}
	if have.Job != nil && groupOf(next).LimitsCPU() && !groupOf(have).LimitsCPU() {
		return Update, nil // likewise
	}
	if !reflect.DeepEqual(have.Trust, next.Trust) && groupOf(next) != nil {
		return Update, nil // it counts from the next start of a task
	}
	if was := have.Alloc; a.AllocModifyIndex == was.AllocModifyIndex && a.DesiredStatus == was.DesiredStatus {
		return Nothing, nil
	}
	if groupOf(next) == nil {
		return Nothing, model.Errorf(model.CodeInvalid, "allocation %s names group %q, which its job does not have", a.ID, a.TaskGroup)
	}
	return Update, nil
}

// Asks reports whether the servers have lost track of an allocation and are waiting for a report.
func Asks(a *msg.AssignedAlloc) bool { return a.Alloc.ClientStatus == model.ClientUnknown }

// Unassigned returns an assignment that stops an allocation which the servers no longer list for this node. It
// returns nil if the allocation is being stopped already.
func Unassigned(have *msg.AssignedAlloc) *msg.AssignedAlloc {
	if have.Alloc.ServerTerminal() {
		return nil
	}
	gone := *have.Alloc
	gone.DesiredStatus, gone.DesiredDescription = model.DesiredStop, "the servers do not know it any more"
	return &msg.AssignedAlloc{
		Alloc: &gone, MapsUsers: have.MapsUsers, Job: have.Job, Trust: have.Trust, NamespaceIndex: have.NamespaceIndex, NamespaceID: have.NamespaceID,
	}
}

// MustWait reports whether a must wait for b to end on this node, because it replaces b or needs b's ports, cores,
// disk or volumes.
func MustWait(a, b *model.Allocation) bool {
	if b.Terminal() && (inherits(a, b.ID) || writesAfter(a, b)) {
		return true
	}
	waitsForSuccessor := b.HandingOver() && !b.Terminal()
	replaces := b.ID == a.PreviousAllocation && !waitsForSuccessor
	needsItsResources := b.Terminal() && overlap(a.AllocatedResources, b.AllocatedResources)
	return replaces || slices.Contains(a.PreemptedAllocations, b.ID) || needsItsResources
}

// overlap reports whether two allocations share a port or a reserved core.
func overlap(a, b *model.AllocatedResources) bool {
	if a == nil || b == nil {
		return false
	}
	for _, p := range a.Shared.Ports {
		for _, q := range b.Shared.Ports {
			if p.Value == q.Value && p.HostIP == q.HostIP {
				return true
			}
		}
	}
	for _, t := range a.Tasks {
		for _, u := range b.Tasks {
			for _, core := range t.Cpu.ReservedCores {
				if slices.Contains(u.Cpu.ReservedCores, core) {
					return true
				}
			}
		}
	}
	return false
}
