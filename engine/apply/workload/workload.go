// Package workload decides what a change of Kubernetes objects does to the job of each workload. Files, uploads, the
// Kubernetes API, undo and writes of variables all ask it.
//
// Contract and invariants:
//
//   - A job is written only if its file changes, or its workload has been waiting.
//   - A workload that lacks something waits, and its job stays as it is meanwhile.
//   - A job that was changed by other means since its manifest was applied is overwritten only by a change to its own
//     workload. A finished batch job is run again only by its own file.
//   - A job that an older release converted gets the settings that it lacks from its own file, or an update of its own workload.
//     Scaling and changes of other objects do not add them, because controllers make those. Nor does a job that runs once get
//     them, because it would run again.
package workload

import (
	"bytes"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/verdict"
)

// State is the cluster's current state of a Kubernetes workload. Row and Job may be nil.
type State struct {
	Row *kube.Object
	Job *model.Job
	// Source is the file that Job was submitted with.
	Source string
}

// Edit describes a change to the workload object itself, as opposed to the objects that it refers to.
type Edit struct {
	// Whole is true if the workload is applied from a file. Its job is then made to match the file, overriding any changes made since.
	Whole bool
	// SamePods and Rescales describe an update by an API client: whether it leaves the pods unchanged, and whether it changes
	// the replica count.
	SamePods, Rescales bool
}

// Decision describes what to write for a workload and its job.
type Decision struct {
	// File is the new job file, or nil. While Waiting is set, the file is only validated, and not registered.
	File      []byte
	KeepCount bool
	// Set labels the group of applied files that the job belongs to. For a waiting workload, the job gets this label once it is registered.
	Set string
	// Waiting says why the job cannot be registered yet. It is stored with the workload object.
	Waiting, Warning string
}

// Decide plans one workload. edit is nil if only other objects change.
func Decide(w *kubernetes.Workload, now State, edit *Edit) (d Decision, err error) {
	if edit == nil {
		w.AwaitClaims(now.Job)
	}
	d = Decision{File: w.After.HCL, Waiting: w.Waiting}
	if now.Job != nil {
		d.Set = now.Job.Meta[model.MetaSet]
	} else if now.Row != nil {
		d.Set = now.Row.Memo[model.MetaSet]
	}
	switch {
	case edit == nil:
		err = d.follow(w, now)
	case edit.Whole:
		if now.Job != nil && !w.Changed() {
			if file := successor(w, now, false); file != nil {
				d.File = file
			}
		}
	case now.Job != nil && verdict.IsDatabase(now.Job): // admission refuses that, as for any other job
	case now.Row == nil && now.Job != nil && !now.Job.Stop && !isOrphan(now.Job, w.Kind):
		err = model.Errorf(model.CodeConflict, "a job %q exists that is no %s: choose another name, or remove it with steppe job delete",
			now.Job.ID, w.Kind)
	case w.Waiting == "" && now.Row != nil && now.Row.Waiting == "" && now.Job != nil:
		d.update(w, now, edit)
	}
	return d, err
}

// isOrphan reports whether a job without a workload was left behind by one of a kind. Only the converter writes the late form.
func isOrphan(job *model.Job, kind string) bool {
	g := job.Group(job.ID)
	if !g.BindsLate() || job.RunsToCompletion() || kind == "Pod" || strings.HasSuffix(kind, "Job") {
		return false
	}
	return (g.Stateful != nil) == (kind == "StatefulSet") && (job.Type == model.JobTypeSystem) == (kind == "DaemonSet")
}

var deadlineOrSpace = lazy.Regexp(`max_run_duration += .*|\s`)

// withoutDeadline returns a job file's text without the one setting of a Pod that changes while it runs.
func withoutDeadline(file []byte) []byte { return deadlineOrSpace().ReplaceAll(file, nil) }

// follow fills in the decision for a workload that is itself unchanged, but is affected by changes to other objects.
func (d *Decision) follow(w *kubernetes.Workload, now State) error {
	switch waits := now.Row.Waiting != ""; {
	case !waits && (now.Job == nil || now.Job.Stop || Finished(now.Job)):
		*d = Decision{}
	case w.Waiting != "", !waits && !w.Changed():
		d.File = nil
	case !waits:
		d.File, d.KeepCount = successor(w, now, true), now.Row.Key.Scalable()
		if d.File == nil {
			return model.Errorf(model.CodeConflict, "the job %q has been changed by other means since its %s was applied, so it is not changed: "+
				"first apply that again with steppe apply, or run kubectl rollout restart", now.Job.ID, w.Kind)
		}
	}
	return nil
}

// update fills in the decision for an API client's update of a workload whose job already exists.
func (d *Decision) update(w *kubernetes.Workload, now State, edit *Edit) {
	job, file := now.Job, successor(w, now, edit.Rescales)
	d.KeepCount = now.Row.Key.Scalable() && !edit.Rescales
	if edit.SamePods && file != nil {
		d.File = file
	}
	switch {
	case job.Stop && edit.SamePods && !edit.Rescales:
		*d = Decision{Warning: "its job is stopped, and stays so: kubectl rollout restart or steppe job start starts it"}
	case !job.Stop && w.Before != nil && !w.Changed() && !edit.Rescales:
		d.File = nil
		if file == nil {
			d.Warning = "its job has been changed by other means, and stays so: kubectl rollout restart makes it match again"
		}
	case !job.Stop && Finished(job):
		*d = Decision{Warning: "it has finished, and is not run again: delete it, and create it anew"}
	case w.Kind == "Pod" && !Finished(job) && !edit.SamePods && (w.Before == nil || !bytes.Equal(withoutDeadline(w.Before.HCL), withoutDeadline(w.After.HCL))):
		d.Warning = "its containers restart for this change"
	}
}

// successor returns the file that replaces a job whose pods are meant to stay, or nil if the job was not converted from its workload.
// With keepsSettings, the file lacks the settings that the job has lacked.
func successor(w *kubernetes.Workload, now State, keepsSettings bool) []byte {
	alike, ok := w.Recognize([]byte(now.Source))
	if !ok || keepsSettings || now.Job.Type == model.JobTypeBatch && now.Job.Periodic == nil {
		return alike
	}
	return w.After.HCL
}

// Finished reports whether a batch job has run to completion. A suspended job has no instances, but is not finished.
func Finished(job *model.Job) bool {
	return job.RunsToCompletion() && job.Status == model.JobStatusDead &&
		slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return g.Count > 0 })
}

// Canonicalize canonicalizes a job but leaves an unset node pool empty, so that the namespace's default applies.
func Canonicalize(job *model.Job) {
	pool := job.NodePool
	job.Canonicalize()
	job.NodePool = pool
}

// JoinSet labels a job with the name of the set of files that it was applied from. An empty name is ignored.
func JoinSet(job *model.Job, label string) {
	if label == "" {
		return
	}
	seq.Put(&job.Meta, model.MetaSet, label)
}
