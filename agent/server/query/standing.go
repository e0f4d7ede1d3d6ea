package query

import (
	"context"
	"iter"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/advice"
)

// one yields a row, or nothing if it is nil.
func one[Row any](row *Row) iter.Seq[*Row] {
	return func(yield func(*Row) bool) {
		if row != nil {
			yield(row)
		}
	}
}

// stubsOf returns the allocations of a job, without those of a purged job of the same name. A system job wants none on a deleted node.
func stubsOf(snap *state.Snapshot, job *model.Job) []*model.AllocListStub {
	var allocs []*model.AllocListStub
	for a := range snap.AllocsByJob(job.Namespace, job.ID) {
		isOfFormerNode := job.Type == model.JobTypeSystem && snap.Node(a.NodeID) == nil
		if (a.Job == nil || a.Job.CreateIndex == job.CreateIndex) && !isOfFormerNode {
			allocs = append(allocs, verdict.Stub(snap, a, false, true))
		}
	}
	return allocs
}

// newestDeployment returns the job's newest deployment, or nil if it has none.
func newestDeployment(snap *state.Snapshot, job *model.Job) *model.Deployment {
	for d := range snap.DeploymentsByJob(job.Namespace, job.ID) {
		return d // the newest comes first
	}
	return nil
}

func (q *Queries) jobRows(ctx context.Context, r *msg.StandingQuery) (*msg.JobRowsResponse, error) {
	tables := []state.Table{state.TableJobs, state.TableJobSummary, state.TableAllocs, state.TableDeployments}
	return run(ctx, q, &r.QueryOptions, table(tables...),
		func(snap *state.Snapshot) (result[msg.JobRowsResponse], error) {
			resp := &msg.JobRowsResponse{}
			for j := range permitted(ctx, readJob, selectJobs(snap, r)) {
				if r.JobID != "" && j.ID != r.JobID || j.ParentID != r.ParentID && (r.JobID == "" || r.ParentID != "") {
					continue
				}
				resp.Rows = append(resp.Rows, standing.NewJobRow(j, stubsOf(snap, j), snap.JobSummary(j.Namespace, j.ID), newestDeployment(snap, j)))
			}
			return result[msg.JobRowsResponse]{resp, tableIndex(snap, tables...), ""}, nil
		})
}

// selectJobs returns a superset of the jobs that a query asks for, from the narrowest index.
func selectJobs(snap *state.Snapshot, r *msg.StandingQuery) iter.Seq[*model.Job] {
	ns := namespaceOf(&r.QueryOptions)
	if ns != "" && r.ParentID != "" {
		return snap.JobsByParent(ns, r.ParentID)
	}
	if ns != "" && r.JobID != "" {
		return one(snap.Job(ns, r.JobID))
	}
	return snap.Jobs(state.Range{Namespace: ns})
}

func (q *Queries) allocStandings(ctx context.Context, r *msg.StandingQuery) (*msg.AllocRowsResponse, error) {
	tables := []state.Table{state.TableJobs, state.TableAllocs}
	return run(ctx, q, &r.QueryOptions, table(tables...),
		func(snap *state.Snapshot) (result[msg.AllocRowsResponse], error) {
			var allocs []*model.Allocation
			current := currentAllocs(snap)
			for a := range permitted(ctx, readJob, selectAllocs(snap, r)) {
				asked := visible(&r.QueryOptions, a.Namespace) && (r.JobID == "" || a.JobID == r.JobID) && (r.NodeID == "" || a.NodeID == r.NodeID)
				if asked && (r.All || r.AllocID != "" || current(a)) {
					allocs = append(allocs, a)
				}
			}
			resp := &msg.AllocRowsResponse{Rows: make([]standing.AllocRow, len(allocs))}
			for i, a := range allocs {
				resp.Rows[i] = standing.NewAllocRow(standing.Stub(a))
			}
			return result[msg.AllocRowsResponse]{resp, tableIndex(snap, tables...), ""}, nil
		})
}

// selectAllocs returns a superset of the allocations that a query asks for, from the narrowest index.
func selectAllocs(snap *state.Snapshot, r *msg.StandingQuery) iter.Seq[*model.Allocation] {
	ns := namespaceOf(&r.QueryOptions)
	switch {
	case r.AllocID != "":
		return one(snap.Alloc(r.AllocID))
	case r.NodeID != "":
		return snap.AllocsByNode(r.NodeID)
	case r.JobID != "" && ns != "":
		return snap.AllocsByJob(ns, r.JobID)
	}
	return snap.Allocs(state.Range{Namespace: ns})
}

// currentAllocs returns a predicate that matches allocations that have not ended, and failed ones that have no replacement.
func currentAllocs(snap *state.Snapshot) func(*model.Allocation) bool {
	examined := map[*model.Job]bool{}
	unreplaced := map[string]bool{}
	return func(a *model.Allocation) bool {
		if !a.ClientTerminal() {
			return true
		}
		if a.ClientStatus == model.ClientComplete || a.NextAllocation != "" {
			return false
		}
		if job := snap.Job(a.Namespace, a.JobID); job != nil && !examined[job] {
			examined[job] = true
			for _, id := range standing.Unreplaced(job, stubsOf(snap, job)) {
				unreplaced[id] = true
			}
		}
		return unreplaced[a.ID]
	}
}

func (q *Queries) nodeRows(ctx context.Context, r *msg.StandingQuery) (*msg.NodeRowsResponse, error) {
	tables := []state.Table{state.TableNodes, state.TableAllocs}
	return run(ctx, q, &r.QueryOptions, table(tables...),
		func(snap *state.Snapshot) (result[msg.NodeRowsResponse], error) {
			nodes := snap.Nodes(state.Range{})
			if r.NodeID != "" {
				nodes = one(snap.Node(r.NodeID))
			}
			resp := &msg.NodeRowsResponse{}
			for n := range nodes {
				resp.Rows = append(resp.Rows, standing.NewNodeRow(n, snap.AllocsByNode(n.ID)))
			}
			return result[msg.NodeRowsResponse]{resp, tableIndex(snap, tables...), ""}, nil
		})
}

// remedy returns a job as it would be after applying a remedy, which is a suggested change that lets waiting instances be
// placed. It writes nothing.
func (q *Queries) remedy(ctx context.Context, r *msg.RemedyRequest) (*msg.RemedyResponse, error) {
	if slices.Contains(r.Steps, nil) {
		return nil, model.Errorf(model.CodeInvalid, "Steps has a null: send the steps of a remedy as /v1/explain gives them")
	}
	return run(ctx, q, &r.QueryOptions, nil,
		func(snap *state.Snapshot) (res result[msg.RemedyResponse], err error) {
			job := snap.Job(r.RequestNamespace(), r.JobID)
			if job == nil {
				return res, model.Errorf(model.CodeNotFound, "job %q not found in namespace %q", r.JobID, r.RequestNamespace())
			}
			res.resp, res.index = &msg.RemedyResponse{}, job.ModifyIndex
			res.resp.Job, res.resp.Rest, err = advice.Apply(withPolicies(snap, job), r.Steps)
			return res, err
		})
}
