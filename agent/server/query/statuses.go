package query

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

func (q *Queries) jobStatuses(ctx context.Context, r *msg.JobStatusesRequest) (*msg.JobStatusesResponse, error) {
	token := r.NextToken
	if token != "" && !strings.Contains(token, ".") { // web consoles use a job's bare ModifyIndex as the token
		token += "."
	}
	from, err := parseCreated(token)
	if err != nil {
		return nil, err
	}
	tables := []state.Table{state.TableJobs, state.TableAllocs, state.TableDeployments}
	return run(ctx, q, &r.QueryOptions, table(tables...),
		func(snap *state.Snapshot) (result[msg.JobStatusesResponse], error) {
			rows := permitted(ctx, readJob, slices.Values(statusRows(snap, r, from)))
			jobs, next, err := page(masked(ctx, q, &r.QueryOptions, rows), &r.QueryOptions, nil,
				func(j *model.Job) string { return createdToken(j.ModifyIndex, statusKey(j).ID) })
			resp := &msg.JobStatusesResponse{}
			for _, j := range jobs {
				resp.Jobs = append(resp.Jobs, jobStatus(snap, j))
			}
			return result[msg.JobStatusesResponse]{resp, tableIndex(snap, tables...), next}, err
		})
}

// statusKey returns a job's pagination key. It includes the job's ID, because many jobs can have the same
// ModifyIndex.
func statusKey(j *model.Job) state.Key {
	return state.Key{Index: j.ModifyIndex, ID: j.Namespace + "." + j.ID}
}

// statusRows returns the requested jobs starting at the key from, most recently changed first.
func statusRows(snap *state.Snapshot, r *msg.JobStatusesRequest, from state.Key) []*model.Job {
	var rows []*model.Job
	for _, id := range r.Jobs {
		if j := snap.Job(cmp.Or(id.Namespace, namespaceOf(&r.QueryOptions), model.DefaultNamespace), id.ID); j != nil {
			rows = append(rows, j)
		}
	}
	if len(r.Jobs) == 0 {
		for j := range snap.Jobs(state.Range{Namespace: namespaceOf(&r.QueryOptions), Prefix: r.Prefix}) {
			if j.ParentID == "" || r.IncludeChildren {
				rows = append(rows, j)
			}
		}
	}
	sign := -1
	if r.Reverse {
		sign = 1
	}
	order := func(a, b state.Key) int { return cmp.Or(sign*cmp.Compare(a.Index, b.Index), cmp.Compare(a.ID, b.ID)) }
	rows = slices.DeleteFunc(rows, func(j *model.Job) bool { return r.NextToken != "" && order(statusKey(j), from) < 0 })
	slices.SortFunc(rows, func(a, b *model.Job) int { return order(statusKey(a), statusKey(b)) })
	return slices.Compact(rows)
}

func jobStatus(snap *state.Snapshot, j *model.Job) *msg.JobStatus {
	s := &msg.JobStatus{
		ID: j.ID, Namespace: j.Namespace, Name: j.Name, Type: j.Type, NodePool: j.NodePool, Datacenters: j.Datacenters,
		Priority: j.Priority, Version: j.Version, SubmitTime: j.SubmitTime, ModifyIndex: j.ModifyIndex, ParentID: j.ParentID,
		Stop: j.Stop, Status: j.Status, IsPack: j.Meta["pack.name"] != "",
	}
	for _, g := range j.TaskGroups {
		s.GroupCountSum += g.Count
	}
	if j.IsTemplate() {
		s.ChildStatuses = []string{}
		for child := range snap.JobsByParent(j.Namespace, j.ID) {
			s.ChildStatuses = append(s.ChildStatuses, child.Status)
		}
	}
	for a := range snap.AllocsByJob(j.Namespace, j.ID) {
		if a.Job != nil && a.Job.CreateIndex != j.CreateIndex {
			continue // it belongs to a purged job of the same name
		}
		row := msg.JobStatusAlloc{
			ID: a.ID, Group: a.TaskGroup, ClientStatus: a.ClientStatus, NodeID: a.NodeID, JobVersion: a.JobVersion, FollowupEvalID: a.FollowupEvalID,
		}
		row.DeploymentStatus.Canary, row.DeploymentStatus.Healthy = standing.Marks(a.DeploymentStatus)
		s.Allocs = append(s.Allocs, row)
	}
	for d := range snap.DeploymentsByJob(j.Namespace, j.ID) {
		waiting := d.UnpromotedGroups()
		s.LatestDeployment = &msg.JobStatusDeployment{
			ID: d.ID, IsActive: d.Active(), JobVersion: d.JobVersion, Status: d.Status, StatusDescription: d.StatusDescription,
			RequiresPromotion: d.Active() && len(waiting) > 0,
			AllAutoPromote:    len(waiting) > 0 && !slices.ContainsFunc(waiting, func(g string) bool { return !d.TaskGroups[g].AutoPromote }),
		}
		break // the newest comes first
	}
	return s
}
