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
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	// maxCheckBytes keeps one admission check within the size limits of a request.
	maxCheckBytes = 8 << 20
	// maxRefusalsShown limits how many rejected jobs an error lists, since one rule may reject most jobs of a large apply.
	maxRefusalsShown = 10
)

// rehearse sends a write to the leader as a dry run.
func (s *Set) rehearse(ctx context.Context, w api.ObjectsWrite) (*api.ObjectsWritten, error) {
	w.DryRun = true
	w.Bases = nil // drop the preconditions, so a concurrent write cannot abort the dry run
	return s.o.Client.Objects().Commit(ctx, &w)
}

// dropRefused drops the optional steps that the leader would reject.
func (s *Set) dropRefused(ctx context.Context) {
	for _, st := range s.steps {
		if st.excuse != "" && st.part != nil {
			_, err := s.rehearse(ctx, *st.part)
			s.excused(st, err) // any other error is reported by the full check
		}
	}
}

// check sends the plan to the leader as a dry run.
func (s *Set) check(ctx context.Context) error {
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
	if s.options.DryRun && model.CodeOf(refusal) == model.CodeDenied {
		s.o.note("The steps are not checked as a whole: %v", refusal)
		return nil
	}
	return fmt.Errorf("%w\n%s", refusal, NothingChanged)
}

// checkAdmission asks the servers whether they would accept all the jobs, before anything is written.
func (s *Set) checkAdmission(ctx context.Context, b *Bundle) error {
	var refusals []string
	for _, batch := range s.checkBatches() {
		check := &api.JobCheck{DryRun: s.options.DryRun}
		if !s.inOtherRegion(batch[0]) {
			check.Namespaces = s.created
			check.Purge = s.purged
		}
		for _, st := range batch {
			check.Jobs = append(check.Jobs, api.CheckedJob{
				Job: st.Job, PreserveCounts: st.request.PreserveCounts, PreserveResources: st.request.PreserveResources, KeepScaled: st.request.KeepScaled,
			})
		}
		refused, err := batch[0].Client.Jobs().Check(ctx, check, nil)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case model.CodeOf(err) == model.CodeDenied && !s.options.DryRun:
			return err
		case err != nil: // a read-only token should still get its dry run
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

// checkBatches groups the steps that register a job by region, in parts that fit a request.
func (s *Set) checkBatches() (batches [][]*Step) {
	regions := map[string][]*Step{}
	for _, st := range s.steps {
		if st.request != nil {
			regions[st.source.Region] = append(regions[st.source.Region], st)
		}
	}
	for _, region := range seq.SortedKeys(regions) {
		batches = append(batches, split(regions[region], maxCheckBytes)...)
	}
	if len(batches) > len(regions) {
		s.o.warn("the jobs are too large for one check, so they are not all counted together against quotas")
	}
	return batches
}

// portAdvice returns a hint for when the servers reject a node port that the user's file declares under another term. It
// returns "" if there is no hint.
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

// split divides steps into batches of at most limit encoded bytes. A step that is larger than that gets its own batch.
func split(steps []*Step, limit int) (batches [][]*Step) {
	room := 0
	for _, st := range steps {
		encoded, _ := json.Marshal(st.part) // any encoding error is reported when the step is sent
		if len(encoded) > room {
			batches = append(batches, nil)
			room = limit
		}
		room -= len(encoded)
		batches[len(batches)-1] = append(batches[len(batches)-1], st)
	}
	return batches
}
