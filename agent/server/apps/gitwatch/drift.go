package gitwatch

// This file compares the cluster with the commit that a watch has applied.

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/repos"
)

const (
	// settleTime lets the steps of one command pass before a comparison.
	settleTime = 2 * time.Second
	// Between two comparisons, the leader rests restFactor times as long as the last one took, but no longer than longestRest.
	restFactor  = 20
	longestRest = 30 * time.Second

	maxDifferences = 20
	maxFields      = 5
)

// driftCheck paces the comparisons of one watch.
type driftCheck struct {
	restUntil, last time.Time
}

// step compares if that is due, and returns the time until it may be again.
func (d *driftCheck) step(ctx context.Context, h *Handlers, s *repos.Source, f *follower) time.Duration {
	isHeadApplied := s.Main.Deployed != "" && s.Main.Deployed == s.Main.Commit && s.Problem == ""
	if f.commit() == nil && isHeadApplied && time.Since(d.last) >= pollInterval {
		d.last = time.Now() // an earlier leader has applied it
		if head, err := h.fetch(ctx, s); err == nil && head.ID == s.Main.Deployed {
			f.setCommit(head)
		}
	}
	f.mu.Lock()
	applied, due := f.applied, f.changedAt.Add(settleTime)
	if f.changedAt.IsZero() {
		due = d.last.Add(pollInterval) // the object of a difference may have no record any more
	}
	hasCause := !f.changedAt.IsZero() || len(s.Files.Drift) > 0
	f.mu.Unlock()
	if applied == nil || !hasCause {
		return pollInterval
	}
	if wait := max(time.Until(due), time.Until(d.restUntil)); wait > 0 {
		return wait
	}
	began := time.Now()
	err := h.compare(ctx, s, f, applied)
	d.last = time.Now()
	d.restUntil = d.last.Add(min(restFactor*d.last.Sub(began), longestRest))
	if err != nil {
		f.touch(nil, state.Origin{})
		d.restUntil = d.last.Add(longestRest)
	}
	return time.Until(d.restUntil)
}

func (h *Handlers) compare(ctx context.Context, s *repos.Source, f *follower, applied *checkout) error {
	f.mu.Lock()
	f.changedAt = time.Time{}
	f.mu.Unlock()
	r := h.request(s, upload.Plan, applied.files)
	r.Upload.Prune, r.Watch.Reset = false, false
	result, err := h.runAs(ctx, s, s.Actor(), r)
	if err != nil {
		return err
	}
	found, isByHand := f.differences(result, s)
	_, err = h.update(ctx, s, func(c *change) error {
		if c.Files == nil || c.Main.SeenTime != s.Main.SeenTime {
			return nil
		}
		c.Files.Drift, c.Files.MoreDrift = found[:min(len(found), maxDifferences)], max(len(found)-maxDifferences, 0)
		if c.Files.Heal && isByHand && c.Main.Commit == applied.ID {
			c.want(&c.Main, c.Main.Commit)
		}
		return nil
	})
	return err
}

// differences returns those of a plan. isByHand is set if somebody has made one since the commit was last applied. The cluster's own
// do not count, or a release that it takes back would be made again and again.
func (f *follower) differences(plan *api.ApplyResult, s *repos.Source) (found []repos.Difference, isByHand bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, m := range plan.Problems[:min(len(plan.Problems), 1)] {
		found = append(found, repos.Difference{Object: "the commit", Fields: "it is refused now: " + alert.Line(m.String(), maxLogLine)})
	}
	known := slices.Concat(s.Files.Drift, f.found)
	for _, step := range plan.Steps {
		fields := fieldsOf(step)
		if fields == "" {
			continue
		}
		d, o := repos.Difference{Object: step.Object(), Fields: alert.Line(fields, maxLogLine)}, f.origins[step.Key()]
		if i := slices.IndexFunc(known, func(known repos.Difference) bool { return known.Object == d.Object }); i >= 0 {
			d.Author, d.Time = known[i].Author, known[i].Time
		}
		if o.Author != "" || d.Time == 0 {
			d.Author, d.Time = o.Author, o.Time
		}
		isPersons := d.Author != "" || step.Kind == kinds.KindNode // a node itself reports its labels
		found, isByHand = append(found, d), isByHand || isPersons && d.Time > s.Main.SeenTime
	}
	f.found = found[:min(len(found), maxDifferences)]
	if f.changedAt.IsZero() { // otherwise the plan may have missed the newest
		clear(f.origins)
	}
	return found, isByHand
}

// fieldsOf says how an object differs from its file, or returns "". A service that has failed does not.
func fieldsOf(step api.ApplyStep) string {
	if step.Verb == string(kinds.Create) {
		return "it is deleted"
	}
	names := seq.Map(step.Fields, func(f kinds.Field) string { return f.Path })
	if len(names) == 0 {
		for line := range strings.Lines(step.Keys) {
			names = append(names, strings.TrimSpace(strings.TrimLeft(line, "+/-")))
		}
	}
	cmp.Or(step.Job, &jobdiff.Job{}).EachField(func(f *jobdiff.Field) {
		if f.Type != jobdiff.None {
			seq.AddOnce(&names, f.Name)
		}
	})
	if len(names) == 0 && step.Verb == string(kinds.Update) && step.Note == "" && step.Kind != kinds.KindCompose {
		return "it is changed"
	}
	return strings.Join(seq.Abridge(names, maxFields), ", ")
}
