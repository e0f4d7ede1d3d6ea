package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// BeginOperation records a new operation, together with the commands that set it going. It ends the operations in Replaces. It
// fails with conflict if another operation or a release is in the way, and otherwise with the error of a step. No value.
type BeginOperation struct {
	Operation operation.Operation
	Replaces  []string `msg:",omitempty"`
	Steps     []Step   `msg:",omitempty"`
}

func (c *BeginOperation) apply(x *tx) (result, error) {
	next := c.Operation
	if next.ID == "" || x.Operation(next.ID) != nil || next.Namespace != "" && x.Txn.Namespace(next.Namespace) == nil {
		return nil, model.Errorf(model.CodeInvalid, "an operation needs a new ID, and a namespace that exists")
	}
	for _, id := range c.Replaces {
		if other := x.Operation(id); other != nil && other.Status.Active() {
			ended := *other
			ended.Status, ended.Failure = operation.Cancelled, next.Name()+" took its place"
			x.putOperation(ended)
		}
	}
	if err := CheckOperation(&x.Snapshot, &next, nil); err != nil {
		return nil, err
	}
	for _, step := range c.Steps {
		if _, err := x.step(step); err != nil {
			return nil, err
		}
	}
	next.Status, next.CreateIndex, next.CreateTime, next.StepTime = operation.Running, x.index, x.time, x.time
	if cluster := x.Txn.ClusterMetadata(); cluster != nil {
		next.ClusterID = cluster.ClusterID
	}
	x.putOperation(next)
	return nil, nil
}

// Rivals returns the operations in progress that hold something that o needs.
func Rivals(snap *state.Snapshot, o *operation.Operation) []*operation.Operation {
	needed := func(name string) bool { return slices.Contains(o.Holds, name) }
	return slices.Collect(seq.Filter(snap.OperationsIn(o.Namespace), func(other *operation.Operation) bool {
		return other.Status.Active() && slices.ContainsFunc(other.Holds, needed)
	}))
}

// CheckOperation returns a conflict if an operation cannot begin now. replaced has the IDs of those that it would end.
func CheckOperation(snap *state.Snapshot, o *operation.Operation, replaced []string) error {
	for _, other := range Rivals(snap, o) {
		if !slices.Contains(replaced, other.ID) {
			return inTheWay(other)
		}
	}
	for _, app := range o.Apps {
		for _, r := range snap.Releases(o.Namespace, app) {
			if r.Status.Active() {
				return model.Errorf(model.CodeConflict, "v%d of %q is still %s, and uses this data: wait for it, or end it with steppe rollback %s",
					r.Number, app, r.Status, hint.InNamespace(o.Namespace, app))
			}
		}
	}
	return nil
}

func inTheWay(o *operation.Operation) error {
	return model.Errorf(model.CodeConflict, "%s is in progress: wait for it, or see steppe operation status %s",
		o.Name(), hint.InNamespace(o.Namespace, o.ID[:min(len(o.ID), 8)]))
}

// CheckDataIsFree refuses a release with commands while an operation changes the app's data, since the commands would work on
// data that is about to be replaced.
func CheckDataIsFree(snap *state.Snapshot, r *apps.Record) error {
	if r.Work == nil || len(r.Work.Stages) == 0 {
		return nil
	}
	for o := range snap.OperationsIn(r.Namespace) {
		if o.Status.Active() && slices.Contains(o.Apps, r.App) {
			return inTheWay(o)
		}
	}
	return nil
}

// UpdateOperation records the progress of an operation. It fails with conflict if the operation has ended, or if ModifyIndex is
// not that of its record. No value.
type UpdateOperation struct{ Operation operation.Operation }

func (c *UpdateOperation) apart() string { return "operation " + c.Operation.ID }

func (c *UpdateOperation) apply(x *tx) (result, error) {
	next, now := c.Operation, x.Operation(c.Operation.ID)
	if now == nil || !now.Status.Active() || now.ModifyIndex != next.ModifyIndex {
		return nil, changedMeanwhile("the operation")
	}
	if next.Step != now.Step || next.Status != now.Status {
		next.StepTime = x.time
	}
	x.putOperation(next)
	return nil, nil
}

// putOperation also drops the oldest operations of the namespace that have ended.
func (x *tx) putOperation(o operation.Operation) {
	o.ModifyIndex = x.index
	if o.Status.Active() {
		x.Put(&o)
		return
	}
	o.EndTime, o.Data, o.Progress = x.time, nil, ""
	ended := slices.Collect(seq.Filter(x.OperationsIn(o.Namespace), func(o *operation.Operation) bool { return !o.Status.Active() }))
	for _, old := range ended[:max(0, len(ended)+1-operation.MaxKept)] {
		x.Delete(old)
	}
	x.Put(&o)
}

// keepOperations keeps the running cluster's operations, because they work on data and machines, which a restore does not take back.
func (r *rewinder) keepOperations() {
	deleteAll(r.tx.Txn, r.tx.OperationsIn("")) // only root may start these, so a snapshot must not bring one
	if SameCluster(r.saved, r.Live) {          // the leader ends those of another cluster
		deleteAll(r.tx.Txn, r.tx.Operations())
	}
	for o := range r.Live.Operations() {
		if o.Namespace == "" || SameCluster(r.saved, r.Live) && r.tx.Namespace(o.Namespace) != nil {
			r.tx.Put(o)
		}
	}
	if own := r.Live.RebootWindow(); own != nil { // only root may set that, too
		r.tx.Put(own)
	} else if saved := r.tx.RebootWindow(); saved != nil {
		r.tx.Delete(saved)
	}
}

// PutRebootWindow stores the window for reboots, or deletes it if Window is nil. No value.
type PutRebootWindow struct{ Window *operation.RebootWindow }

func (c *PutRebootWindow) apply(x *tx) (result, error) {
	if c.Window != nil {
		x.Put(c.Window)
	} else if now := x.RebootWindow(); now != nil {
		x.Delete(now)
	}
	return nil, nil
}
