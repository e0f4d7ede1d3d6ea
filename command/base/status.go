package base

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// JobStanding reads a job and its allocations, and returns its overall status with the cause.
func (o *IO) JobStanding(ctx context.Context, namespace, id string) (standing.Standing, error) {
	q := &api.Query{Namespace: namespace}
	job, _, err := o.Client.Jobs().Get(ctx, id, q)
	if err != nil {
		return standing.Standing{}, err
	}
	allocs, _, err := o.Client.Jobs().Allocations(ctx, id, false, q)
	return standing.OfJob(job, allocs), err
}

// parallelReads bounds the requests of one list.
const parallelReads = 8

// JobStandings returns the overall status of each job of a list. It asks once for each namespace and parent that has a job
// whose summary is not enough.
func (o *IO) JobStandings(ctx context.Context, jobs []*model.JobListStub) ([]standing.Standing, error) {
	type family struct{ namespace, parent string }
	out, open := make([]standing.Standing, len(jobs)), map[family]map[string]int{}
	for i, j := range jobs {
		out[i].Word = standing.JobWord(j.Type, j.Status, j.Stop)
		if j.Idle {
			out[i].Word = standing.Idle
		} else if mayHaveCause(j) && o.OnlyLocal { // a machine's own socket has no rows, and few jobs
			s, err := o.JobStanding(ctx, j.Namespace, j.ID)
			if err != nil && model.CodeOf(err) != model.CodeNotFound {
				return nil, err
			}
			out[i] = cmp.Or(s, out[i])
		} else if mayHaveCause(j) {
			key := family{j.Namespace, j.ParentID}
			positions := open[key]
			seq.Put(&positions, j.ID, i)
			open[key] = positions
		}
	}
	var reads errgroup.Group
	reads.SetLimit(parallelReads)
	for key, positions := range open {
		filter := api.JobFilter{ParentID: key.parent}
		if len(positions) == 1 {
			filter = api.JobFilter{JobID: seq.SortedKeys(positions)[0]}
		}
		reads.Go(func() error {
			rows, _, err := o.Client.Standings().Jobs(ctx, filter, &api.Query{Namespace: key.namespace})
			for _, row := range rows {
				if i, isListed := positions[row.ID]; isListed {
					out[i] = row.Standing
				}
			}
			return err
		})
	}
	return out, reads.Wait()
}

// mayHaveCause reports whether a job's status may depend on its allocations.
func mayHaveCause(j *model.JobListStub) bool {
	count := 0
	for _, g := range cmp.Or(j.JobSummary, &model.JobSummary{}).Summary {
		count += g.Running + g.Starting + g.Failed + g.Lost + g.Unknown
	}
	mayHaveCompleted := j.Type == model.JobTypeService && j.Status == model.JobStatusDead
	return !j.Stop && (count > 0 || mayHaveCompleted)
}

// CauseTable prints a table, with a last column of causes if any row has one.
func (o *IO) CauseTable(header []string, rows [][]string, standings []standing.Standing) {
	if slices.ContainsFunc(standings, func(s standing.Standing) bool { return s.Cause != "" }) {
		header = append(header, "Cause")
		for i := range rows {
			rows[i] = append(rows[i], Dash(standings[i].Cause))
		}
	}
	o.Table(header, rows)
}
