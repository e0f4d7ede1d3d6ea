package translate

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/jobcheck"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/rollout"
	"github.com/steppe-project/steppe/model/standing"
)

// workload adds what is to be written for one workload of the namespace.
func (t *translation) workload(w *kubernetes.Workload) error {
	key, _ := kube.KeyOf(t.namespace, w.Kind, w.Name)
	row, job := t.State.Object(key), t.State.Job(t.namespace, w.After.ID)
	if key == t.Key {
		return t.ownWorkload(w, row, job)
	}
	switch {
	case row.Waiting == "" && (job == nil || job.Stop || finished(job)):
		return nil
	case w.Waiting != "":
		t.setWaiting(row, w.Waiting)
		return nil
	case row.Waiting != "":
		err := t.register(&t.request.Jobs, w.After.HCL, job, false)
		if err == nil {
			t.setWaiting(row, "")
		}
		return err
	case !w.Changed():
		return nil
	}
	file, known := t.formOf(w, job)
	if !known {
		return model.Errorf(model.CodeConflict, "the job %q has been changed by other means since its %s was applied, so it is not changed: "+
			"first apply that again with steppe apply, or run kubectl rollout restart", job.ID, w.Kind)
	}
	return t.register(&t.request.Jobs, file, job, key.Scalable())
}

// ownWorkload handles the workload that the client has written. row and job may be nil.
func (t *translation) ownWorkload(w *kubernetes.Workload, row *kube.Object, job *model.Job) error {
	if row == nil && job != nil && !job.Stop {
		return model.Errorf(model.CodeConflict, "a job %q exists that is no %s: choose another name, or remove it with steppe job stop -purge", job.ID, w.Kind)
	}
	t.Next.Waiting = w.Waiting
	if w.Waiting != "" {
		return t.register(&t.request.Later, w.After.HCL, job, false)
	}
	settled := row != nil && row.Waiting == "" && job != nil
	if settled && job.Stop && t.samePods && !t.Rescales {
		t.warn("its job is stopped, and stays so: kubectl rollout restart or steppe job start starts it")
		return nil
	}
	if settled && !job.Stop && w.Before != nil && !w.Changed() && !t.Rescales {
		if _, known := t.formOf(w, job); !known {
			t.warn("its job has been changed by other means, and stays so: kubectl rollout restart makes it match again")
		}
		return nil
	}
	if settled && w.Kind == "Pod" && !finished(job) {
		t.warn("its containers restart for this change")
	}
	if settled && !job.Stop && finished(job) {
		t.warn("it has finished, and is not run again: delete it, and create it anew")
		return nil
	}
	file := w.After.HCL
	if settled && t.samePods {
		file, _ = t.formOf(w, job)
	}
	return t.register(&t.request.Jobs, file, job, settled && t.Key.Scalable() && !t.Rescales)
}

// finished reports whether a batch job has run to its end. A suspended one has no instances, and has not.
func finished(job *model.Job) bool {
	return rollout.IsBatch(job) && job.Status == model.JobStatusDead &&
		slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return g.Count > 0 })
}

func (t *translation) setWaiting(row *kube.Object, text string) {
	if row.Waiting != text {
		next := *row
		next.Waiting = text
		t.request.Put = append(t.request.Put, msg.ObjectPut{Object: next})
	}
}

// formOf returns a workload's new job file. If its job still has the form of version 0.1, so has the file, because the
// present form would restart its tasks. known is false if the job has neither form of its manifest.
func (t *translation) formOf(w *kubernetes.Workload, job *model.Job) (file []byte, known bool) {
	submitted := t.State.Submission(job.Namespace, job.ID, job.Version)
	if submitted == nil || w.Before == nil {
		return w.After.HCL, false
	}
	source := []byte(submitted.Text.Source)
	if kubernetes.SameJobFile(source, w.Before.HCL) {
		return w.After.HCL, true
	}
	if kubernetes.SameJobFile(source, kubernetes.WithoutRootCheck(w.Before.HCL)) {
		return kubernetes.WithoutRootCheck(w.After.HCL), true
	}
	if kubernetes.SameJobFile(source, w.Before.Earlier()) {
		return w.After.Earlier(), true
	}
	return w.After.HCL, kubernetes.SameJobFile(source, w.After.HCL)
}

func (t *translation) parse(file []byte) (*model.Job, error) {
	parsed, err := jobspec.Parse("the converted job", file, jobspec.Options{})
	if err != nil {
		return nil, err
	}
	parsed.Job.Namespace = t.namespace
	return parsed.Job, nil
}

// register adds the registration of a job file to a list. have is the job that it replaces, or nil.
func (t *translation) register(list *[]msg.JobRegisterRequest, file []byte, have *model.Job, keepCount bool) error {
	job, err := t.parse(file)
	if err != nil {
		return err
	}
	pool := job.NodePool // if it is empty, the namespace's default applies
	job.Canonicalize()
	job.NodePool = pool
	if err := model.ProblemsError(jobcheck.Drivers(job, nil).Problems); err != nil {
		return err
	}
	// Whoever deletes an object of the whole cluster has more rights than the namespace's users, too.
	if t.Next == nil && (t.Unattended || t.Key.Namespace == "") {
		if err := checkVolumes(job, have); err != nil {
			return err
		}
	}
	r := msg.JobRegisterRequest{
		WriteOptions: msg.WriteOptions{Namespace: t.namespace}, Job: job, EnforceIndex: true, PreserveCounts: keepCount,
		Submission: &model.JobSubmission{Source: string(file), Format: "hcl2"},
	}
	if have != nil {
		r.JobModifyIndex = have.JobModifyIndex
		r.KeepScaled = !t.Rescales && slices.ContainsFunc(job.TaskGroups, (*model.TaskGroup).Autoscaled)
		keepSet(job, have)
	}
	if old := t.Revived; old != nil && old.ID == job.ID {
		keepSet(job, old)
		for _, g := range job.TaskGroups {
			if was := old.Group(g.Name); was != nil && t.Key.Scalable() {
				g.Count = g.ClampCount(was.Count)
			}
		}
	}
	*list = append(*list, r)
	return nil
}

// checkVolumes refuses a job that mounts or creates more than the one that it replaces, which may be nil.
func checkVolumes(job, have *model.Job) error {
	for _, g := range job.TaskGroups {
		for _, v := range g.VolumeRequests() {
			covers := func(old *model.VolumeRequest) bool {
				same := old.Type == v.Type && old.Source == v.Source && old.PerAlloc == v.PerAlloc
				creates := old.Create && old.PluginID == v.PluginID && old.NFS == v.NFS
				return same && (v.ReadOnly || !old.ReadOnly) && (!v.Create || creates)
			}
			if have == nil || !slices.ContainsFunc(have.Group(g.Name).VolumeRequests(), covers) {
				return fmt.Errorf("the job %q is not changed, because it %w: %q", job.ID, ErrNewVolume, v.Source)
			}
		}
	}
	return nil
}

// keepSet leaves a job in the set that steppe apply has put it in.
func keepSet(job, have *model.Job) {
	if set, ok := have.Meta[standing.SetMeta]; ok {
		if job.Meta == nil {
			job.Meta = map[string]string{}
		}
		job.Meta[standing.SetMeta] = set
	}
}
