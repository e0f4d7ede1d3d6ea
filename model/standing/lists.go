package standing

import (
	"slices"

	"github.com/steppe-project/steppe/model"
)

// NewJobRow returns a job's entry for listings. summary and d, the job's newest deployment, may be nil.
func NewJobRow(job *model.Job, allocs []*model.AllocListStub, summary *model.JobSummary, d *model.Deployment) JobRow {
	row := JobRow{
		ID: job.ID, Namespace: job.Namespace, Name: job.Name, Type: job.Type, ParentID: job.ParentID, Set: job.Meta[model.MetaSet],
		Images: images(job), Version: job.Version, SubmitTime: job.SubmitTime,
		Stop: job.Stop, Periodic: job.Periodic != nil, Parameterized: job.IsParameterized(),
		Paused:   job.Periodic != nil && !job.Periodic.Enabled,
		Standing: OfJob(job, allocs).WithDeployment(d, job.JobModifyIndex),
	}
	if d != nil && d.Active() {
		row.Deployment = &ActiveDeployment{ID: d.ID, Status: d.Status, AwaitsPromotion: len(d.UnpromotedGroups()) > 0}
	}
	for _, a := range allocs {
		if a.ClientStatus == model.ClientRunning && a.DesiredStatus == model.DesiredRun && !restarting(a) {
			row.Running++
		}
	}
	if job.Stop || job.IsTemplate() {
		return row
	}
	for _, g := range job.TaskGroups {
		if job.IsIdle(g.Name) {
			continue
		}
		row.Wanted += g.Count
		if summary != nil {
			row.Unplaced += summary.Summary[g.Name].Queued
		}
	}
	if job.OnEveryNode() { // a system job's Count is not its number of instances
		placed := slices.DeleteFunc(Newest(allocs), func(a *model.AllocListStub) bool { return a.DesiredStatus != model.DesiredRun })
		row.Wanted = len(placed) + row.Unplaced
	}
	return row
}

// images lists the images of a job's tasks, each once.
func images(job *model.Job) []string {
	out := []string{}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			if image, _ := t.Config["image"].(string); image != "" && !slices.Contains(out, image) {
				out = append(out, image)
			}
		}
	}
	return out
}

// NewAllocRow returns an allocation's entry for listings.
func NewAllocRow(a *model.AllocListStub) AllocRow {
	row := AllocRow{
		ID: a.ID, Name: a.Name, Namespace: a.Namespace, JobID: a.JobID, TaskGroup: a.TaskGroup, JobVersion: a.JobVersion,
		NodeID: a.NodeID, NodeName: a.NodeName, ClientStatus: a.ClientStatus, DesiredStatus: a.DesiredStatus,
		CreateTime: a.CreateTime, ModifyTime: a.ModifyTime, Standing: OfAlloc(a),
	}
	row.Canary, row.Healthy = Marks(a.DeploymentStatus)
	for _, st := range a.TaskStates {
		if st != nil {
			row.Restarts += int(st.Restarts)
		}
	}
	return row
}

// Marks returns what listings show of an allocation's deployment status, which may be nil. healthy is nil until it has been judged.
func Marks(s *model.AllocDeploymentStatus) (isCanary bool, healthy *bool) {
	if s == nil {
		return false, nil
	}
	return s.Canary, s.Healthy
}

// Unreplaced returns the ids of a job's failed and lost allocations that have no replacement, although the job still needs those instances.
func Unreplaced(job *model.Job, allocs []*model.AllocListStub) []string {
	var ids []string
	for _, a := range Newest(allocs) {
		failed := a.ClientStatus == model.ClientFailed && a.DesiredStatus == model.DesiredRun
		if (failed || a.ClientStatus == model.ClientLost) && !job.Stop && Wanted(job, a) {
			ids = append(ids, a.ID)
		}
	}
	return ids
}
