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
	AnonymousVolumes(ctx context.Context, allocs []*model.Allocation) []imagestore.Anonymous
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
	lost := seq.Map(s.answer.Lost, func(n *insight.NodeRef) string { return n.ID })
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

// warnOfLostData adds warnings to a plan about data that is lost when the plan stops or replaces instances.
func (h *Handlers) warnOfLostData(ctx context.Context, snap *state.Snapshot, resp *msg.JobPlanResponse) {
	if h.cfg.Images == nil {
		return
	}
	var ending []*model.Allocation
	for _, stop := range slices.Concat(resp.Stops, resp.Replaced) {
		if a := snap.Alloc(stop.ID); a != nil {
			ending = append(ending, a)
		}
	}
	for _, v := range h.cfg.Images.AnonymousVolumes(ctx, ending) {
		text := fmt.Sprintf("this update loses the data in %s of task %q, a VOLUME that ends with its instance: "+
			"save what you need first, and mount a named volume there", v.Path, v.Task)
		if v.Path == "" {
			text = fmt.Sprintf("the node of task %q did not say whether its image has a VOLUME, whose data this update would lose", v.Task)
		}
		resp.DataLoss = append(resp.DataLoss, text)
	}
	if len(resp.DataLoss) > 0 {
		resp.Warnings = strings.TrimSpace(resp.Warnings + "\n" + strings.Join(resp.DataLoss, "\n"))
	}
}
