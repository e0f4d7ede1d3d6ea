package translate

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/jobcheck"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/engine/apply/workload"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// workload adds the writes for one workload of the namespace to the request.
func (t *translation) workload(w *kubernetes.Workload) error {
	key, _ := kube.KeyOf(t.namespace, w.Kind, w.Name)
	now := workload.State{Row: t.State.Object(key), Job: t.State.Job(t.namespace, w.After.ID)}
	if now.Job != nil {
		if submitted := t.State.Submission(t.namespace, now.Job.ID, now.Job.Version); submitted != nil {
			now.Source = submitted.Text.Source
		}
	}
	row := now.Row
	var edit *workload.Edit
	if key == t.Key {
		edit, row = &workload.Edit{SamePods: t.samePods, Rescales: t.Rescales}, t.Next
	}
	if now.Job == nil {
		w.Waiting = cmp.Or(w.Waiting, awaitsMaker(row))
	}
	if edit != nil && w.AwaitClaims(cmp.Or(t.Revived, now.Job)) {
		t.warn("%s", w.Waiting)
	}
	loses := t.TakesVolume && slices.Contains(w.Unclaimed, t.Key.Name)
	d, err := workload.Decide(w, now, edit)
	if loses && err == nil && d.Waiting == "" && now.Job != nil && !now.Job.Stop && !workload.Finished(now.Job) {
		// Its next pod would make an empty volume, and so stand in the way of an undo.
		err = t.register(workload.Decision{File: w.After.HCL, KeepCount: key.Scalable(), Set: d.Set}, now.Job, kubernetes.ClaimHold())
		w.AwaitClaims(nil)
		d.File, d.Waiting = nil, w.Waiting
	}
	if err == nil && d.File != nil {
		err = t.register(d, now.Job)
	}
	if err != nil {
		return err
	}
	if d.Warning != "" {
		t.warn("%s", d.Warning)
	}
	if edit != nil {
		t.Next.Waiting = d.Waiting
	} else if next := *now.Row; next.Waiting != d.Waiting {
		next.Waiting = d.Waiting
		t.request.Put = append(t.request.Put, msg.ObjectPut{Object: next})
	}
	return nil
}

// awaitsMaker says why a Pod or ReplicaSet does not start, if it has a claim and has been restored without the workload that made it.
// That workload starts pods of its own, which would write to the same files. It returns "" for any other object.
func awaitsMaker(row *kube.Object) string {
	if row.Key.Kind != "Pod" && row.Key.Kind != "ReplicaSet" || len(row.Owners) > 0 || !bytes.Contains(row.Manifest, []byte(`"claimName"`)) {
		return ""
	}
	var o struct {
		Metadata struct{ Labels map[string]string }
	}
	_ = json.Unmarshal(row.Manifest, &o) // without labels, no workload has made it
	for _, key := range seq.SortedKeys(o.Metadata.Labels) {
		if strings.HasSuffix(key, "pod-template-hash") || key == "controller-revision-hash" {
			return "it waits for the workload that has made it, whose pods would share its claim: to run it alone, create it without the label " + key
		}
	}
	return ""
}

// register parses the job file that was generated for a workload, and adds the job's registration to the write. have is the job
// that it replaces, or nil.
func (t *translation) register(d workload.Decision, have *model.Job, holds ...*model.Constraint) error {
	parsed, err := jobspec.Parse("the converted job", d.File, jobspec.Options{})
	if err != nil {
		return err
	}
	job := parsed.Job
	job.Namespace = t.namespace
	workload.Canonicalize(job)
	workload.JoinSet(job, d.Set)
	job.Constraints = append(job.Constraints, holds...)
	if err := model.ProblemsError(jobcheck.Drivers(job, nil).Problems); err != nil {
		return err
	}
	// The garbage collector, and a caller that deletes a cluster-scoped object, have more rights than the namespace's users.
	// Their deletions must not give a job new volumes.
	if t.Next == nil && (t.Unattended || t.Key.Namespace == "") {
		if err := checkVolumes(job, have); err != nil {
			return err
		}
	}
	r := msg.JobRegisterRequest{
		WriteOptions: msg.WriteOptions{Namespace: t.namespace}, Job: job, EnforceIndex: true, PreserveCounts: d.KeepCount,
		Submission: &model.JobSubmission{Source: string(d.File), Format: "hcl2"},
	}
	if have != nil {
		r.JobModifyIndex = have.JobModifyIndex
		r.KeepScaled = !t.Rescales && slices.ContainsFunc(job.TaskGroups, (*model.TaskGroup).Autoscaled)
	}
	if old := t.Revived; old != nil && old.ID == job.ID {
		workload.JoinSet(job, old.Meta[model.MetaSet])
		for _, g := range job.TaskGroups {
			if was := old.Group(g.Name); was != nil && t.Key.Scalable() {
				g.Count = g.ClampCount(was.Count)
			}
		}
	}
	list := &t.request.Jobs
	if d.Waiting != "" {
		list = &t.request.Later
	}
	*list = append(*list, r)
	return nil
}

// checkVolumes refuses a job that mounts or creates volumes which the job that it replaces did not. The old job may be nil.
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
