package admit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// checkRegions refuses a multiregion block that the command line has not expanded, and a failover to a region that nobody knows.
// A region that the job has already stays allowed, because it may be the one that is lost.
func (h *Handlers) checkRegions(snap *state.Snapshot, job *model.Job) error {
	if m := job.Multiregion; m != nil && (m.Rollout <= 0 || !slices.Contains(m.Names(), h.cfg.Region)) {
		return model.Errorf(model.CodeInvalid, "job %q has a multiregion block, and a request reaches only one region: "+
			"run its file with steppe job run or steppe apply", job.ID)
	}
	for _, region := range failoverRegions(job) {
		if h.cfg.KnowsRegion != nil && !h.cfg.KnowsRegion(region) && !slices.Contains(failoverRegions(snap.Job(job.Namespace, job.ID)), region) {
			return model.Errorf(model.CodeInvalid, "job %q: a service fails over to region %.64q, which is not known here: see steppe region list",
				job.ID, region)
		}
	}
	return nil
}

func failoverRegions(job *model.Job) (names []string) {
	for _, g := range cmp.Or(job, &model.Job{}).TaskGroups {
		for _, s := range g.EachService {
			names = append(names, s.Failover...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// regionWarnings compares a job with the version that it replaces, which may be nil.
func regionWarnings(snap *state.Snapshot, job, now *model.Job) (out []string) {
	elsewhere := func(names []string) string {
		return strings.Join(seq.Select(names, func(name string) bool { return name != job.Region }), ", ")
	}
	if names := elsewhere(failoverRegions(job)); names != "" {
		out = append(out, fmt.Sprintf("job %q: connections that fail over to %s go to published ports there, and Steppe does not encrypt them", job.ID, names))
	}
	if now != nil && len(job.Multiregion.Names()) > max(1, len(now.Multiregion.Names())) {
		for ref := range images.Refs(now) {
			name := images.Canonical(ref)
			if images.Resolve(snap.Images(), name, now, "") != images.Resolve(snap.Images(), name, images.NextJob(job.Namespace), "") {
				out = append(out, fmt.Sprintf("job %q: the new regions get the latest build of %s, "+
					"and instances here keep an earlier one until they are replaced", job.ID, ref))
			}
		}
	}
	if now.Rollout() == 0 {
		return out
	}
	left := seq.Select(now.Multiregion.Names(), func(name string) bool { return !slices.Contains(job.Multiregion.Names(), name) })
	if names := elsewhere(left); names != "" {
		out = append(out, fmt.Sprintf("job %q also runs in %s, and no longer names that: it stays there until you name it again, as with -regions, "+
			"or stop it with -region", job.ID, names))
	}
	return out
}
