package apply

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
)

const (
	// These keep one admission check within the size limits of a request.
	maxCheckBytes = 8 << 20
	maxCheckJobs  = 2000
	// maxRefusalsShown bounds the message when a rule refuses most jobs of a large set.
	maxRefusalsShown = 10
)

// rehearse has the leader check a write.
func (s *Set) rehearse(ctx context.Context, w api.ObjectsWrite) (*api.ObjectsWritten, error) {
	w.DryRun = true
	w.Bases = nil // another write in the namespace would only keep it from being checked
	return s.o.Client.Objects().Commit(ctx, &w)
}

// check has the leader rehearse the plan, after dropping the optional steps that it would refuse.
func (s *Set) check(ctx context.Context) error {
	if !s.objects.commits {
		return s.checkAdmission(ctx, s.bundle)
	}
	for _, st := range s.steps {
		if st.excuse != "" && st.part != nil {
			_, err := s.rehearse(ctx, *st.part)
			s.excused(st, err) // other errors come again below
		}
	}
	var refusal error
	if slices.ContainsFunc(s.steps, s.joins) {
		_, refusal = s.rehearse(ctx, s.Writes())
	}
	if refusal == nil && !slices.ContainsFunc(s.steps, s.inOtherRegion) {
		return nil
	}
	// This check names each refused job with its file, and needs only the right to plan.
	if err := s.checkAdmission(ctx, s.bundle); err != nil || refusal == nil {
		return err
	}
	if tooLarge(refusal) || s.options.DryRun && model.CodeOf(refusal) == model.CodeDenied {
		s.o.note("The steps are not checked as a whole: %v", refusal)
		return nil
	}
	return fmt.Errorf("%w\n%s", refusal, NothingChanged)
}

// checkAdmission asks the servers whether they would take all jobs, before anything is written.
func (s *Set) checkAdmission(ctx context.Context, b *Bundle) error {
	batches, err := s.checkBatches()
	if err != nil {
		return err
	}
	var refusals []string
	for _, batch := range batches {
		check := &api.JobCheck{DryRun: s.options.DryRun}
		if !s.inOtherRegion(batch[0]) {
			check.Namespaces = s.created
			check.Purge = s.purged()
		}
		for _, st := range batch {
			check.Jobs = append(check.Jobs, st.checked())
		}
		refused, err := batch[0].Client.Jobs().Check(ctx, check, nil)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case model.CodeOf(err) == model.CodeDenied && !s.options.DryRun:
			return err
		case err != nil: // older servers lack this call, and a read-only token should still get its dry run
			s.o.warn("the jobs could not be checked against namespace rules and quotas beforehand: %v", err)
		}
		for _, r := range refused {
			refusals = append(refusals, batch[r.Position].source.from+": "+r.Reason+b.portAdvice(r.Reason))
		}
	}
	if len(refusals) == 0 {
		return nil
	}
	if more := len(refusals) - maxRefusalsShown; more > 0 {
		refusals = append(refusals[:maxRefusalsShown], fmt.Sprintf("%d more jobs are refused.", more))
	}
	return errors.New(strings.Join(refusals, "\n") + "\n" + NothingChanged)
}

// checked returns the step's registration in the form that the admission check takes.
func (st *Step) checked() api.CheckedJob {
	return api.CheckedJob{Job: st.Job, PreserveCounts: st.request.PreserveCounts,
		PreserveResources: st.request.PreserveResources, KeepScaled: st.request.KeepScaled}
}

// checkBatches groups the steps that register a job by region, in parts that fit a request.
func (s *Set) checkBatches() ([][]*Step, error) {
	var batches [][]*Step
	open := map[string]int{} // the last batch of each region
	bytes := map[string]int{}
	for _, st := range s.steps {
		if st.request == nil {
			continue
		}
		encoded, err := json.Marshal(st.checked())
		if err != nil {
			return nil, err
		}
		region := st.source.Region
		i, found := open[region]
		if !found || bytes[region]+len(encoded) > maxCheckBytes || len(batches[i]) == maxCheckJobs {
			if found {
				s.o.warn("the jobs are too large for one check: those from %s on are checked without counting the ones before against quotas",
					st.What)
			}
			i = len(batches)
			open[region] = i
			bytes[region] = 0
			batches = append(batches, nil)
		}
		bytes[region] += len(encoded)
		batches[i] = append(batches[i], st)
	}
	return batches, nil
}

// purged returns the jobs that the steps remove.
func (s *Set) purged() []model.NamespacedID {
	var ids []model.NamespacedID
	for _, st := range s.steps {
		if st.purges.ID != "" {
			ids = append(ids, st.purges)
		}
	}
	return ids
}

// portAdvice returns advice for a node port that the servers refused, where the user's file does not call it a node
// port. It returns "" if there is none.
func (b *Bundle) portAdvice(refusal string) string {
	match := errtext.NodePort().FindStringSubmatch(refusal)
	if match == nil {
		return ""
	}
	port, _ := strconv.Atoi(match[1]) // a number out of range has no advice
	if advice := b.NodePortAdvice[port]; advice != "" {
		return "; " + advice
	}
	return ""
}
