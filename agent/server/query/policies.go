package query

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// scalingList lists scaling policies, which are the scaling blocks of jobs that are not stopped. They are not
// stored separately: a policy's ID is derived from its job and group, and its indexes from the job versions that
// are still kept. A change of only the count does not change a policy, so an autoscaler is not woken by its own
// actions.

func (q *Queries) scalingList(ctx context.Context, r *msg.ScalingListRequest) (*msg.ScalingListResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableJobVersions),
		func(snap *state.Snapshot) (result[msg.ScalingListResponse], error) {
			rows := slices.Values(listed(snap, r))
			list, next, err := page(permitted(ctx, msg.ScalingList.Needs, rows), &r.QueryOptions, nil, func(p *model.ScalingPolicy) string { return p.ID })
			return result[msg.ScalingListResponse]{&msg.ScalingListResponse{Policies: list}, snap.TableIndex(state.TableJobVersions), next}, err
		})
}

// listed returns the policies that match a request, starting at its NextToken. It does not apply the filter expression.
// Policies of Steppe's built-in autoscaler are left out, because nomad-autoscaler would act on every policy listed.
func listed(snap *state.Snapshot, r *msg.ScalingListRequest) []*model.ScalingPolicy {
	var out []*model.ScalingPolicy
	for j := range snap.JobsWith(state.Scalable, namespaceOf(&r.QueryOptions)) {
		if r.JobID != "" && j.ID != r.JobID {
			continue
		}
		for _, p := range policies(snap, j) {
			if !p.Automatic() && strings.HasPrefix(p.ID, r.Prefix) && strings.HasPrefix(p.Type, r.Type) {
				out = append(out, p)
			}
		}
	}
	order := func(a, b string) int {
		if r.Reverse {
			a, b = b, a
		}
		return cmp.Compare(a, b)
	}
	slices.SortFunc(out, func(a, b *model.ScalingPolicy) int { return order(a.ID, b.ID) })
	if r.NextToken != "" {
		out = slices.DeleteFunc(out, func(p *model.ScalingPolicy) bool { return order(p.ID, r.NextToken) < 0 })
	}
	return out
}

func (q *Queries) scalingGet(ctx context.Context, r *msg.IDQuery) (*msg.ScalingResponse, error) {
	// Autoscalers block on each policy separately, so watch only this policy's job.
	topics := table(state.TableJobVersions)
	job := scaledBy(q.cfg.Store.Snapshot(), r.ID)
	if job != nil {
		topics = []state.Topic{state.TopicJobVersions(job.Namespace, job.ID)}
	}
	return run(ctx, q, &r.QueryOptions, topics,
		func(snap *state.Snapshot) (result[msg.ScalingResponse], error) {
			var now *model.Job
			if job != nil {
				now = snap.Job(job.Namespace, job.ID)
			} else {
				now = scaledBy(snap, r.ID)
			}
			for _, p := range policies(snap, now) {
				if p.ID == r.ID {
					return result[msg.ScalingResponse]{&msg.ScalingResponse{Policy: p}, p.ModifyIndex, ""}, mayRead(ctx, msg.ScalingGet.Needs, p)
				}
			}
			return result[msg.ScalingResponse]{&msg.ScalingResponse{}, snap.TableIndex(state.TableJobVersions), ""}, nil
		})
}

// scaledBy returns the job that has the scaling policy with this ID, or nil.
func scaledBy(snap *state.Snapshot, id string) *model.Job {
	for j := range snap.JobsWith(state.Scalable, "") {
		for _, g := range j.TaskGroups {
			if g.Scaling != nil && policyID(j, g.Name) == id {
				return j
			}
		}
	}
	return nil
}

// policyID returns the ID of a group's scaling policy. It is deterministic, so all servers agree on it without
// storing it.
func policyID(j *model.Job, group string) string {
	return proposal.ID("scaling", j.Namespace, j.ID, group)
}

// policies returns a job's scaling policies, one for each group with a scaling block, in group order.
func policies(snap *state.Snapshot, j *model.Job) []*model.ScalingPolicy {
	if j == nil || j.Stop {
		return nil
	}
	var out []*model.ScalingPolicy
	for _, g := range j.TaskGroups {
		if g.Scaling != nil {
			out = append(out, scalingPolicy(j, g, snap.JobVersions(j.Namespace, j.ID)))
		}
	}
	return out
}

// scalingPolicy builds a scaling policy from a group's scaling block. versions are the job's versions, newest first.
func scalingPolicy(j *model.Job, g *model.TaskGroup, versions iter.Seq[*model.Job]) *model.ScalingPolicy {
	p := *g.Scaling
	p.ID = policyID(j, g.Name)
	p.Namespace = j.Namespace
	p.CreateIndex = j.JobModifyIndex
	p.ModifyIndex = j.JobModifyIndex
	// overwritten, because a child job's scaling block still names the parent job
	p.Target = map[string]string{"Namespace": j.Namespace, "Job": j.ID, "Group": g.Name}
	same := true
	for v := range versions {
		s := scalingOf(v, g.Name)
		if s == nil || v.Stop {
			break
		}
		p.CreateIndex = v.JobModifyIndex
		if same = same && alike(s, g.Scaling); same {
			p.ModifyIndex = v.JobModifyIndex
		}
	}
	return &p
}

func scalingOf(j *model.Job, group string) *model.ScalingPolicy {
	if g := j.Group(group); g != nil {
		return g.Scaling
	}
	return nil
}

// alike reports whether two scaling blocks are equal. It compares their JSON, because equal numbers may have been
// decoded to different Go types.
func alike(a, b *model.ScalingPolicy) bool {
	if a == b {
		return true
	}
	x, err := json.Marshal(a)
	y, other := json.Marshal(b)
	return err == nil && other == nil && string(x) == string(y)
}

// withPolicies returns the job with the IDs, targets and indexes of its scaling policies filled in. It does not
// modify j.
func withPolicies(snap *state.Snapshot, j *model.Job) *model.Job {
	all := policies(snap, j)
	if len(all) == 0 {
		return j
	}
	full := *j
	full.TaskGroups = slices.Clone(j.TaskGroups)
	for i, g := range full.TaskGroups {
		if g.Scaling != nil {
			group := *g
			group.Scaling, all = all[0], all[1:]
			full.TaskGroups[i] = &group
		}
	}
	return &full
}
