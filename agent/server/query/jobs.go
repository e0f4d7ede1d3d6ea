package query

import (
	"cmp"
	"context"

	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// jobIndex is the index of the last change of a job, or of any job if it does
// not exist.
func jobIndex(snap *state.Snapshot, job *model.Job) uint64 {
	if job == nil {
		return snap.TableIndex(state.TableJobs)
	}
	return job.ModifyIndex
}

func (q *Queries) jobGet(ctx context.Context, r *msg.JobQuery) (*msg.JobResponse, error) {
	ns := r.RequestNamespace()
	return run(ctx, q, &r.QueryOptions, []state.Topic{state.TopicJob(ns, r.JobID)},
		func(snap *state.Snapshot) (result[msg.JobResponse], error) {
			job := snap.Job(ns, r.JobID)
			return result[msg.JobResponse]{&msg.JobResponse{Job: withPolicies(snap, job)}, jobIndex(snap, job), ""}, nil
		})
}

func (q *Queries) jobList(ctx context.Context, r *msg.JobListRequest) (*msg.JobListResponse, error) {
	from, err := parseJob(r.NextToken)
	if err != nil {
		return nil, err
	}
	return run(ctx, q, &r.QueryOptions, table(state.TableJobs, state.TableJobSummary),
		func(snap *state.Snapshot) (result[msg.JobListResponse], error) {
			rows := snap.Jobs(state.Range{Namespace: namespaceOf(&r.QueryOptions), Prefix: r.Prefix, From: from, Reverse: r.Reverse})
			jobs, next, err := page(masked(ctx, q, &r.QueryOptions, permitted(ctx, msg.JobList.Needs, rows)), &r.QueryOptions, nil,
				func(j *model.Job) string { return j.Namespace + "." + j.ID })
			resp := &msg.JobListResponse{Jobs: make([]*model.JobListStub, 0, len(jobs))}
			for _, j := range jobs {
				stub := j.Stub(snap.JobSummary(j.Namespace, j.ID), r.WithMeta)
				hasDetails := (r.WithSpec || r.WithOutline) && j.ParentID == "" && msg.JobGet.Needs.Allows(rpc.PrincipalOf(ctx), j.Namespace)
				if hasDetails && r.WithSpec {
					stub.Spec = withPolicies(snap, j)
				}
				if hasDetails && r.WithOutline {
					stub.Outline = j.Outline()
				}
				resp.Jobs = append(resp.Jobs, stub)
			}
			index := max(snap.TableIndex(state.TableJobs), snap.TableIndex(state.TableJobSummary))
			return result[msg.JobListResponse]{resp, index, next}, err
		})
}

func (q *Queries) jobVersions(ctx context.Context, r *msg.JobQuery) (*msg.JobVersionsResponse, error) {
	ns := r.RequestNamespace()
	return run(ctx, q, &r.QueryOptions, []state.Topic{state.TopicJobVersions(ns, r.JobID)},
		func(snap *state.Snapshot) (result[msg.JobVersionsResponse], error) {
			resp := &msg.JobVersionsResponse{}
			var index uint64
			for j := range snap.JobVersions(ns, r.JobID) {
				resp.Versions = append(resp.Versions, j)
				index = max(index, j.ModifyIndex)
			}
			index = cmp.Or(index, snap.TableIndex(state.TableJobVersions))
			return result[msg.JobVersionsResponse]{resp, index, ""}, nil
		})
}

func (q *Queries) jobSummary(ctx context.Context, r *msg.JobQuery) (*msg.JobSummaryResponse, error) {
	ns := r.RequestNamespace()
	topics := []state.Topic{state.TopicKey(state.TableJobSummary, state.JobKey(ns, r.JobID))}
	return run(ctx, q, &r.QueryOptions, topics,
		func(snap *state.Snapshot) (result[msg.JobSummaryResponse], error) {
			s := snap.JobSummary(ns, r.JobID)
			index := snap.TableIndex(state.TableJobSummary)
			if s != nil {
				index = s.ModifyIndex
			}
			return result[msg.JobSummaryResponse]{&msg.JobSummaryResponse{Summary: s}, index, ""}, nil
		})
}

func (q *Queries) jobStanding(ctx context.Context, r *msg.JobQuery) (*msg.JobStandingResponse, error) {
	ns := r.RequestNamespace()
	topics := []state.Topic{state.TopicJob(ns, r.JobID), state.TopicJobAllocs(ns, r.JobID), state.TopicJobDeployments(ns, r.JobID)}
	return run(ctx, q, &r.QueryOptions, topics,
		func(snap *state.Snapshot) (result[msg.JobStandingResponse], error) {
			s, index := standingOf(snap, snap.Job(ns, r.JobID))
			return result[msg.JobStandingResponse]{&msg.JobStandingResponse{Standing: s}, index, ""}, nil
		})
}

// standingOf returns a job's overall status with its cause, and the index of the last change that it reflects. job
// may be nil.
func standingOf(snap *state.Snapshot, job *model.Job) (*standing.Standing, uint64) {
	index := jobIndex(snap, job)
	if job == nil {
		return nil, index
	}
	for a := range snap.AllocsByJob(job.Namespace, job.ID) {
		index = max(index, a.ModifyIndex)
	}
	for d := range snap.DeploymentsByJob(job.Namespace, job.ID) {
		index = max(index, d.ModifyIndex)
	}
	return new(standing.OfJob(job, stubsOf(snap, job)).WithDeployment(newestDeployment(snap, job), job.JobModifyIndex)), index
}

func (q *Queries) jobSubmission(ctx context.Context, r *msg.JobQuery) (*msg.JobSubmissionResponse, error) {
	ns := r.RequestNamespace()
	return run(ctx, q, &r.QueryOptions, table(state.TableSubmissions),
		func(snap *state.Snapshot) (result[msg.JobSubmissionResponse], error) {
			resp := &msg.JobSubmissionResponse{}
			index := snap.TableIndex(state.TableSubmissions)
			version := snap.JobVersion(ns, r.JobID, r.Version)
			if mask.Answer(q.present(), rpc.PrincipalOf(ctx), ns, version) != version {
				return result[msg.JobSubmissionResponse]{resp, index, ""}, nil // its source has the hidden values too
			}
			if s := snap.Submission(ns, r.JobID, r.Version); s != nil {
				resp.Submission, index = s.Text, s.Index
			}
			return result[msg.JobSubmissionResponse]{resp, index, ""}, nil
		})
}

func (q *Queries) jobDeployments(ctx context.Context, r *msg.JobQuery) (*msg.DeploymentsResponse, error) {
	ns := r.RequestNamespace()
	return run(ctx, q, &r.QueryOptions, []state.Topic{state.TopicJobDeployments(ns, r.JobID)},
		func(snap *state.Snapshot) (result[msg.DeploymentsResponse], error) {
			resp := &msg.DeploymentsResponse{}
			index := uint64(0)
			job := snap.Job(ns, r.JobID)
			for d := range snap.DeploymentsByJob(ns, r.JobID) {
				if r.All || job == nil || d.JobCreateIndex == job.CreateIndex {
					resp.Deployments = append(resp.Deployments, d)
					index = max(index, d.ModifyIndex)
				}
			}
			index = cmp.Or(index, snap.TableIndex(state.TableDeployments))
			return result[msg.DeploymentsResponse]{resp, index, ""}, nil
		})
}
