package fsm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// WriteObjects atomically changes Kubernetes objects together with the jobs, variables, policies and namespaces that implement
// them. If a step fails, the command fails with that step's error. Value: *ObjectsResult.
type WriteObjects struct {
	// Bases identify the state of the objects from which the steps' jobs were converted.
	Bases []kube.Basis
	Steps []Step
	// Put holds the objects to store. Each one's ModifyIndex must match the row it replaces, or be 0 if the object must not exist yet.
	Put    []kube.Object
	Delete []kube.Ref
	// Set names the group of files being applied, and is recorded on items that are moved to the trash.
	Set  string         `msg:",omitempty"`
	Pods []kube.PodEdit `msg:",omitempty"`
}

// Step is a command within WriteObjects.
type Step struct {
	Kind uint16
	Body []byte
}

// ObjectsResult is the result of WriteObjects.
type ObjectsResult struct {
	// Stale is set if nothing was written, because an object or other state that the write was computed from has changed since it was read.
	Stale bool
	// Jobs has the results of the steps that change a job, in their order.
	Jobs []JobResult
	// Release is the result of the last step that records a release.
	Release *ReleaseResult `msg:",omitempty"`
}

// apart gives each write its own log index, which Kubernetes clients see as the resourceVersion.
func (*WriteObjects) apart() string { return "objects" }

func (c *WriteObjects) apply(x *tx) (result, error) {
	out := &ObjectsResult{Stale: c.Stale(&x.Snapshot)}
	if out.Stale {
		return out, nil
	}
	x.pruner = c.Set
	defer func() { x.pruner = "" }()
	for i := range c.Put {
		x.stamp(&c.Put[i]) // before the steps, because deleting a variable also deletes its object
	}
	for _, e := range c.Pods {
		if err := x.editPod(e); err != nil {
			return nil, err
		}
	}
	ending := seq.Map(c.Delete, x.endingPod) // likewise, because a purge deletes the job's object
	for _, step := range c.Steps {
		res, err := x.step(step)
		if err != nil {
			return nil, err
		}
		switch res := res.(type) {
		case *JobResult:
			out.Jobs = append(out.Jobs, *res)
		case *ReleaseResult:
			out.Release = res
		}
	}
	for i, ref := range c.Delete {
		if err := x.discardClaim(ref); err != nil {
			return nil, err
		}
		if ref.Volume != "" { // an item for the row would take the place of the one that holds the volume
			x.deleteObject(x.Object(ref.Key))
		}
		x.discardObject(x.Object(ref.Key))
		if ending[i] != nil {
			x.Put(ending[i])
		}
	}
	for i := range c.Put {
		if err := x.putObject(&c.Put[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Stale reports whether the objects that the command writes, or was converted from, have changed since they were read.
func (c *WriteObjects) Stale(snap *state.Snapshot) bool {
	changed := func(key kube.Key, index uint64) bool {
		now := snap.Object(key)
		return now == nil && index != 0 || now != nil && now.ModifyIndex != index
	}
	return slices.ContainsFunc(c.Bases, func(b kube.Basis) bool { return snap.ObjectBasis(b.Namespace) != b }) ||
		slices.ContainsFunc(c.Pods, func(e kube.PodEdit) bool { return podChanged(snap, e) }) ||
		slices.ContainsFunc(c.Put, func(o kube.Object) bool { return changed(o.Key, o.ModifyIndex) }) ||
		slices.ContainsFunc(c.Delete, func(r kube.Ref) bool { return changed(r.Key, r.ModifyIndex) })
}

// Steps encodes commands as steps.
func Steps(commands []Body) (steps []Step, err error) {
	for _, body := range commands {
		cmd, err := NewCommand(body)
		if err != nil {
			return nil, err
		}
		steps = append(steps, Step{Kind: uint16(cmd.Kind), Body: cmd.Body})
	}
	return steps, nil
}

// Decode returns the step's command.
func (s Step) Decode() (Body, error) {
	switch kinds[Kind(s.Kind)].command.(type) {
	case *RegisterJob, *DeregisterJob, *PutVariable, *DeleteVariable, *PutNetworkPolicy, *DeleteNetworkPolicy, *UpsertNamespace:
	case *PutApp, *PutRelease, *SkipCanaries, *PromoteDeployment, *DeploymentStatus:
	case *BeginRestore, *BeginRestores, *BeginMove, *SwitchVolumes, *DeleteApp, *PutPair: // these begin operations
	case *Undelete: // the parts of an app
	default:
		return nil, model.Errorf(model.CodeInternal, "a command of kind %d cannot be written with objects", s.Kind)
	}
	return s.decode()
}

func (s Step) decode() (Body, error) {
	cmd := blank(kinds[Kind(s.Kind)].command)
	if err := decodeBody(cmd, s.Body); err != nil {
		return nil, err
	}
	return cmd.(Body), nil
}

func (x *tx) step(s Step) (result, error) {
	body, err := s.Decode()
	if err != nil {
		return nil, err
	}
	return x.runInner(body)
}

// runInner applies a command within another.
func (x *tx) runInner(body Body) (result, error) {
	cmd := body.(command)
	if err := CheckLevel(&x.Snapshot, cmd); err != nil {
		return nil, err
	}
	res, err := cmd.apply(x)
	if v, ok := res.(*VariableResult); ok && v.Conflict {
		return nil, model.Errorf(model.CodeConflict, "the variable %q is locked, or has changed meanwhile", v.Variable.Path)
	}
	return res, err
}

func (x *tx) putObject(next *kube.Object) error {
	key := next.Key
	if key.Namespace != "" && x.Namespace(key.Namespace) == nil {
		return model.Errorf(model.CodeNotFound, "%s %q is in nonexistent namespace %q", key.Kind, key.Name, key.Namespace)
	}
	if other := x.ObjectOfJob(key.Namespace, next.Job); other != nil && other.Key != key {
		x.discardObject(other) // the job now belongs to an object of another kind
	}
	x.Put(next)
	return nil
}

// stamp sets the indexes and times of an object that is about to be stored.
func (x *tx) stamp(next *kube.Object) {
	next.ModifyIndex, next.Ending = x.index, nil
	if now := x.Object(next.Key); now != nil {
		next.Ending = now.Ending
		next.UID, next.CreateIndex, next.CreateTime = now.UID, now.CreateIndex, now.CreateTime
	}
	// An object migrated from a record keeps its CreateIndex, which decides port conflicts between objects.
	next.CreateIndex = cmp.Or(next.CreateIndex, x.index)
	next.CreateTime = cmp.Or(next.CreateTime, x.time)
	if n := len(next.Revisions); n > 0 && next.Revisions[n-1].Index == 0 {
		next.Revisions[n-1].Index, next.Revisions[n-1].Time = x.index, x.time
	}
}

// revertObject sets the pod template of a reverted job's Kubernetes workload to that of the target version, so that the object
// matches what is running.
func (x *tx) revertObject(to *model.Job) {
	now := x.ObjectOfJob(to.Namespace, to.ID)
	if now == nil {
		return
	}
	if next := now.RolledBack(to.JobModifyIndex); next != nil {
		next.Memo = maps.Clone(next.Memo)
		delete(next.Memo, kube.MemoLate)
		if to.Group(to.ID).BindsLate() {
			seq.Put(&next.Memo, kube.MemoLate, "true")
		}
		x.stamp(next)
		x.Put(next)
	}
}

// discardObject moves an object, which may be nil, to the trash.
func (x *tx) discardObject(o *kube.Object) {
	if o != nil && o.Ending == nil { // an ending Pod is there already
		x.discard(state.ObjectItem(o))
	}
	x.deleteObject(o)
}

// deleteObject deletes an object, which may be nil.
func (x *tx) deleteObject(o *kube.Object) {
	if o != nil {
		x.Delete(o)
	}
}

// dropNamespaceObjects deletes a namespace's own Kubernetes object. It fails if the namespace still contains other objects.
func (x *tx) dropNamespaceObjects(name string) error {
	for o := range x.ObjectsIn(name) {
		return model.Errorf(model.CodeConflict, "namespace %q has Kubernetes objects, such as the %s %q: kubectl delete namespace %[1]s deletes them too",
			name, o.Key.Kind, o.Key.Name)
	}
	x.deleteObject(x.Object(kube.Key{Kind: "Namespace", Name: name}))
	return nil
}
