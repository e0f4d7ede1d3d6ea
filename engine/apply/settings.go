package apply

import (
	"context"

	"github.com/steppe-project/steppe/engine/apply/workload"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// An Edit adds settings to a job, and returns the variables with their secrets. Those join no set, so nothing prunes them.
type Edit func() ([]*model.Variable, error)

// Settle has Plan edit one of the bundle's jobs, once that has the settings of its present version.
func (s *Set) Settle(job *model.Job, edit Edit) { s.edits[job] = append(s.edits[job], edit) }

// Await has the release wait until a service of another app is healthy.
func (s *Set) Await(job string) { s.awaited = append(s.awaited, job) }

// settle makes a job's edits. The servers add no settings to a job that has some, so it merges the present ones as they would.
func (s *Set) settle(ctx context.Context, job, have *model.Job) error {
	if len(s.edits[job]) == 0 {
		return nil
	}
	pool := job.NodePool
	apps.Merge(job, have, &apps.Keep{KeepSettings: *apps.KeepUnchanged(job, s.replaced, s.rewritten)})
	job.NodePool = pool // the namespace chooses the default
	for _, edit := range s.edits[job] {
		variables, err := edit()
		if err != nil {
			return err
		}
		for _, v := range variables {
			if err := s.variable(ctx, v); err != nil {
				return err
			}
		}
	}
	workload.Canonicalize(job)
	return nil
}
