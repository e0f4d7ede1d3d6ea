package whatif

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

// maxImageWarnings bounds the warnings about images in one answer.
const maxImageWarnings = 20

// Images is the part of imagestore.Store that explanations and plans use.
type Images interface {
	Explain(snap *state.Snapshot, job *model.Job) []string
}

func (h *Handlers) checkSignatures(ctx context.Context, job *model.Job) error {
	if h.cfg.CheckSignatures == nil {
		return nil
	}
	return h.cfg.CheckSignatures(ctx, job)
}

func (h *Handlers) explainImages(snap *state.Snapshot, e *insight.Explanation) {
	job := snap.Job(e.Namespace, e.JobID)
	if a := snap.Alloc(e.AllocID); a != nil {
		job = a.Job
	}
	if job != nil && h.cfg.Images != nil {
		e.Notes = append(e.Notes, h.cfg.Images.Explain(snap, job)...)
	}
}

// warnOfImages warns about jobs whose image would be unavailable. It checks the jobs that the scenario places, and other jobs,
// such as idle ones, whose image is on the lost nodes.
func (s *simulation) warnOfImages(end *state.Snapshot) {
	lost := idsOf(s.answer.Lost)
	placed := map[model.NamespacedID]bool{}
	for _, g := range s.answer.Groups {
		if g.Move+g.Start+g.Update+g.Pending > 0 {
			placed[model.NamespacedID{Namespace: g.Namespace, ID: g.JobID}] = true
		}
	}
	var warnings []string
	for job := range end.Jobs(state.Range{}) {
		for _, why := range imagestore.Missing(end, job, lost) {
			if placed[model.NamespacedID{Namespace: job.Namespace, ID: job.ID}] || !slices.Contains(imagestore.Missing(s.before.Snapshot, job, nil), why) {
				warnings = append(warnings, fmt.Sprintf("job %q may not start then: %s", job.ID, why))
			}
		}
	}
	if more := len(warnings) - maxImageWarnings; more > 0 {
		warnings = append(warnings[:maxImageWarnings], fmt.Sprintf("%d more images would be missing", more))
	}
	s.answer.Warnings = append(s.answer.Warnings, warnings...)
}

// warnOfCanaries tells whoever has asked for canaries that these start without the data of the instances that they run beside.
func warnOfCanaries(snap *state.Snapshot, job *model.Job, resp *msg.JobPlanResponse) {
	for a := range snap.AllocsByJob(job.Namespace, job.ID) {
		planned := resp.Annotations.DesiredTGUpdates[a.TaskGroup]
		if a.Terminal() || planned == nil || planned.Canary == 0 {
			continue
		}
		for _, task := range seq.SortedKeys(a.TaskStates) {
			for _, dir := range seq.Select(a.TaskStates[task].AnonymousVolumes, func(dir string) bool { return dir != "/" }) {
				seq.AddOnce(&resp.DataLoss, fmt.Sprintf("a canary starts without the data in the VOLUME %s of task %q, which goes to the trash "+
					"when it is promoted: do without canaries, or mount a named volume there", dir, task))
			}
		}
	}
	if len(resp.DataLoss) > 0 {
		resp.Warnings = strings.TrimSpace(resp.Warnings + "\n" + strings.Join(resp.DataLoss, "\n"))
	}
}
