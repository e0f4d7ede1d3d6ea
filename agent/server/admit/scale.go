package admit

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
)

// Size limits of a scaling event. Every server keeps twenty events per group in memory.
const (
	// MaxScalingMessageBytes bounds the event's message, which is normally a few sentences.
	MaxScalingMessageBytes = 4 << 10
	// MaxScalingMetaBytes bounds the event's metadata, in which autoscalers record their reasons.
	MaxScalingMetaBytes = 16 << 10
)

// jobScale changes the count of one group and records a scaling event. Without a count it only records the event.
func (h *Handlers) jobScale(ctx context.Context, r *msg.JobScaleRequest) (*msg.JobRegisterResponse, error) {
	snap := h.cfg.Store.Snapshot()
	if snap.SchedulerConfig().RejectJobRegistration {
		return nil, errRegistration
	}
	if err := checkScaling(r); err != nil {
		return nil, err
	}
	ns := r.RequestNamespace()
	job := snap.Job(ns, r.JobID)
	if job == nil {
		return nil, model.Errorf(model.CodeNotFound, "job %q not found", r.JobID)
	}
	if job.Type == model.JobTypeSystem || job.Type == model.JobTypeSysbatch {
		return nil, model.Errorf(model.CodeInvalid, "cannot scale jobs of type %q: they run once on every node", job.Type)
	}
	scale := &fsm.ScaleJob{
		Namespace: ns, ID: r.JobID, Group: r.Group, EnforceIndex: r.EnforceIndex, JobModifyIndex: r.JobModifyIndex,
		Event: &model.ScalingEvent{Message: r.Message, Error: r.Error, Meta: r.Meta},
	}
	if r.Count == nil {
		scale.EventOnly = true
	} else {
		if err := proposal.CheckScaling(snap, job, r.Group, int(*r.Count)); err != nil {
			return nil, err
		}
		scale.Count = int(*r.Count)
		scale.Eval = h.eval(job, model.TriggerScaling, 0, r.RequestID)
		if h.cfg.CheckScale != nil {
			if err := h.cfg.CheckScale(ctx, snap, scale); err != nil {
				return nil, err
			}
		}
	}
	out, err := h.propose(ctx, r.RequestID, scale)
	if err != nil {
		return nil, err
	}
	return registered(out), nil
}

// checkQueries refuses a job that scales by a Prometheus query if the server has no Prometheus configured.
func (h *Handlers) checkQueries(job *model.Job) error {
	for _, g := range job.TaskGroups {
		for _, m := range g.Scaling.AllMetrics() {
			if m.Query != "" && g.Autoscaled() && !h.cfg.Queries && !autoscale.AsksAdapter(m.Query) {
				return model.Errorf(model.CodeInvalid, "the metric %q of group %q has a query, and the cluster has no Prometheus to ask: "+
					"an operator can add autoscaling { prometheus = \"http://HOST:9090\" } to the server block of every server", m.Name, g.Name)
			}
		}
	}
	return nil
}

// checkScaling validates a scaling request, independently of the job.
func checkScaling(r *msg.JobScaleRequest) error {
	switch {
	case r.Group == "":
		return model.Errorf(model.CodeInvalid, "missing task group name for scaling action")
	case len(r.Message) > MaxScalingMessageBytes:
		return model.Errorf(model.CodeInvalid, "the message of a scaling action has %d bytes; at most %d", len(r.Message), MaxScalingMessageBytes)
	case len(r.Meta) > MaxScalingMetaBytes:
		return model.Errorf(model.CodeInvalid, "the meta data of a scaling action has %d bytes; at most %d", len(r.Meta), MaxScalingMetaBytes)
	case len(r.Meta) > 0 && (r.Meta[0] != '{' || !json.Valid(r.Meta)):
		return model.Errorf(model.CodeInvalid, "the meta data of a scaling action is not an object")
	case r.Count == nil:
		return nil
	case r.Error:
		return model.Errorf(model.CodeInvalid, "scaling action should not contain count if error is true")
	case *r.Count < 0:
		return model.Errorf(model.CodeInvalid, "scaling action count can't be negative")
	case *r.Count > model.MaxCount:
		return model.Errorf(model.CodeInvalid, "scaling action count is %d; at most %d", *r.Count, model.MaxCount)
	}
	return nil
}

// countNotes explains how submitting a job file changes the counts of groups that were scaled after the previous submission.
func countNotes(snap *state.Snapshot, file, now *model.Job) []string {
	row := snap.ScalingEvents(now.Namespace, now.ID)
	if row == nil {
		row = &state.ScalingEvents{}
	}
	next, _ := model.SettleCounts(file, now, row.Origins, true)
	before := now.Counts()
	after := next.Counts()
	const back = "For the file's count: steppe job run -reset-counts FILE"
	var notes []string
	for _, g := range file.TaskGroups {
		was, is := before[g.Name], after[g.Name]
		origin, scaled := row.Origins[g.Name]
		switch {
		case is != g.Count && g.Autoscaled():
			notes = append(notes, fmt.Sprintf("Group %q is autoscaled, so its count is %d and not the file's %d. %s", g.Name, is, g.Count, back))
		case is != g.Count && is == was:
			notes = append(notes, fmt.Sprintf("Group %q was scaled to %d and stays at %d: the file's count, %d, has not changed. %s",
				g.Name, was, is, g.Count, back))
		case is != g.Count:
			notes = append(notes, fmt.Sprintf("Group %q was scaled to %d and gets %d, the nearest count within its new bounds; the file says %d. %s",
				g.Name, was, is, g.Count, back))
		case is == was:
		case g.Autoscaled() && g.ClampCount(was) == is:
			notes = append(notes, fmt.Sprintf("Group %q had %d instances and gets %d, the nearest count within its new bounds.", g.Name, was, is))
		case scaled && origin.Count != is:
			notes = append(notes, fmt.Sprintf("Group %q was scaled to %d and gets %d: the file changed its count from %d.", g.Name, was, is, origin.Count))
		case scaledTo(row.Groups[g.Name], was): // it was scaled before the cluster began to record original counts
			notes = append(notes, fmt.Sprintf("Group %q was scaled to %d and gets the file's count, %d.", g.Name, was, is))
		}
	}
	return notes
}

// scaledTo reports whether the newest scaling event that has a count set it to count.
func scaledTo(events []*model.ScalingEvent, count int) bool {
	i := slices.IndexFunc(events, func(e *model.ScalingEvent) bool { return e.Count != nil })
	return i >= 0 && *events[i].Count == int64(count)
}
