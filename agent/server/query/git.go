package query

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
)

func (q *Queries) gitList(ctx context.Context, r *msg.StatusRequest) (*msg.GitListResponse, error) {
	tables := []state.Table{state.TableSources, state.TableReleases}
	return run(ctx, q, &r.QueryOptions, table(tables...), func(snap *state.Snapshot) (result[msg.GitListResponse], error) {
		rows := permitted(ctx, msg.GitList.Needs, snap.Sources(state.Range{Namespace: r.RequestNamespace(), Prefix: r.Prefix}))
		rows = seq.Filter(rows, func(s *repos.Source) bool { return !s.IsOfCluster() || rpc.PrincipalOf(ctx).Management })
		sources := seq.Map(slices.Collect(rows), func(s *repos.Source) *repos.Source { return sourceView(snap, s) })
		return result[msg.GitListResponse]{&msg.GitListResponse{Sources: sources}, tableIndex(snap, tables...), ""}, nil
	})
}

// sourceView returns a source as the API shows it.
func sourceView(snap *state.Snapshot, stored *repos.Source) *repos.Source {
	s := stored.Copy()
	if s.Watch && snap.SchedulerConfig().RestoreHold {
		s.Problem = "the repository is not read now: " + snap.HoldText()
	}
	for _, b := range seq.Select(s.Branches(), func(b *repos.Branch) bool { return b.Status == repos.Deployed && s.Files == nil }) {
		b.Reason = sinceDeploy(snap, s, b)
	}
	return s
}

// sinceDeploy says what has become of a branch's deployed commit, or returns "" if it runs.
func sinceDeploy(snap *state.Snapshot, s *repos.Source, b *repos.Branch) string {
	jobs := snap.Target(b.Namespace, s.App).Jobs
	live := seq.Find(slices.Values(snap.Releases(b.Namespace, s.App)), func(r *apps.Record) bool { return r.Status == apps.Live })
	withdrawn := seq.Find(slices.Values(snap.Releases(b.Namespace, s.App)), func(r *apps.Record) bool {
		return r.Withdrawn && live != nil && r.Number > live.Number && r.CreateTime > b.StartTime && strings.HasPrefix(r.Reason, fmt.Sprintf("%.7s", b.Commit))
	})
	switch {
	case !slices.ContainsFunc(jobs, func(job *model.Job) bool { return !job.Stop }):
		return "the app is stopped or deleted"
	case withdrawn != nil:
		return fmt.Sprintf("v%d was taken back: %s", withdrawn.Number, withdrawn.Failure)
	case b == &s.Main && live != nil && live.CreateTime > b.StartTime && !strings.HasPrefix(live.Reason, fmt.Sprintf("%.7s", b.Commit)):
		return fmt.Sprintf("changed since, by v%d: %s", live.Number, live.Reason)
	case slices.ContainsFunc(jobs, (*model.Job).AllIdle):
		return "asleep until the next request"
	}
	return ""
}
