// This file is what clients expect of writes and plans of jobs, in the form of the
// public API.
//
// Contract: what the API has under a name keeps it; Placements, Stops, Replaced and Note are ours.

package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// jobReply is a plan in the form of the API.
type jobReply struct {
	Annotations        *model.PlanAnnotations
	FailedTGAllocs     map[string]*model.AllocationMetric
	JobModifyIndex     uint64
	CreatedEvals       []*model.Evaluation
	Diff               *jobdiff.Job
	NextPeriodicLaunch time.Time
	Warnings           string
	Placements         []*msg.PlannedPlacement
	Stops              []*msg.PlannedStop
	Replaced           []*msg.PlannedStop
	Note               string `json:",omitempty"`
	Index              uint64
	LastContact        int64
	KnownLeader        bool
}

// jobReplyOf is a plan with the warnings of both sides.
func jobReplyOf(out *msg.JobPlanResponse, warnings string) jobReply {
	return jobReply{
		Annotations: cmp.Or(out.Annotations, &model.PlanAnnotations{}), FailedTGAllocs: out.FailedTGAllocs, JobModifyIndex: out.JobModifyIndex, CreatedEvals: out.CreatedEvals,
		Diff: out.Diff, NextPeriodicLaunch: out.NextPeriodicLaunch, Warnings: warnings,
		Replaced: append([]*msg.PlannedStop{}, out.Replaced...), Note: strings.Join(out.Notes, "\n"),
		Placements: append([]*msg.PlannedPlacement{}, out.Placements...), Stops: append([]*msg.PlannedStop{}, out.Stops...), Index: out.Index,
	}
}

// registeredReply answers a write that created an evaluation.
type registeredReply struct {
	EvalID          string
	EvalCreateIndex uint64
	JobModifyIndex  uint64
	Warnings        string
	Note            string `json:",omitempty"`
	Index           uint64
	LastContact     int64
	KnownLeader     bool
	NextToken       string
}

// versionsReply are the versions of a job, newest first, and with diffs how each differs
// from the one before it.
type versionsReply struct {
	Versions []*model.Job
	Diffs    []*jobdiff.Job
}

// versionsOf are versions with their differences, if these are wanted.
func versionsOf(list []*model.Job, diffs bool) versionsReply {
	out := versionsReply{Versions: list}
	for i := 0; diffs && i+1 < len(list); i++ {
		out.Diffs = append(out.Diffs, jobdiff.Of(list[i+1], list[i], true))
	}
	return out
}

// versionsAgainst are versions, each with how it differs from base.
func versionsAgainst(base *model.Job, list []*model.Job) versionsReply {
	out := versionsReply{Versions: list}
	for _, v := range list {
		out.Diffs = append(out.Diffs, jobdiff.Of(base, v, true))
	}
	return out
}

// dispatchedReply answers the launch of a parameterized job, Forced that of a periodic one.
type dispatchedReply struct {
	DispatchedJobID string
	EvalID          string
	EvalCreateIndex uint64
	JobCreateIndex  uint64
	Index           uint64
}

// forcedReply is Dispatched of a periodic job.
type forcedReply struct {
	EvalID          string
	EvalCreateIndex uint64
	LaunchedJobID   string
	Index           uint64
}

// validationReply is what is wrong with a job.
type validationReply struct {
	DriverConfigValidated bool
	ValidationErrors      []string
	Error                 string
	Warnings              string
}

// validationOf puts problems into the form of the API.
func validationOf(problems []model.Problem, warnings []string) validationReply {
	out := validationReply{DriverConfigValidated: true, Warnings: warningText(warnings)}
	for _, p := range problems {
		out.ValidationErrors = append(out.ValidationErrors, p.String())
	}
	if n := len(out.ValidationErrors); n > 0 {
		out.Error = fmt.Sprintf("%d error(s) occurred:\n\n\t* %s\n\n", n, strings.Join(out.ValidationErrors, "\n\t* "))
	}
	return out
}

// warningText is the one text of several warnings.
func warningText(warnings []string) string {
	if len(warnings) == 0 {
		return ""
	}
	if len(warnings) == 1 && strings.Contains(warnings[0], "warning") {
		return warnings[0]
	}
	return fmt.Sprintf("%d warning(s):\n\n* %s", len(warnings), strings.Join(warnings, "\n* "))
}

// jobAsWritten is a parsed job with null for the job's attributes that its file leaves out.
// Clients look for null before they put in their own region or namespace.
func jobAsWritten(file *jobspec.File) (map[string]json.RawMessage, error) {
	text, err := json.Marshal(file.Job)
	if err != nil {
		return nil, err
	}
	var job map[string]json.RawMessage
	if err := json.Unmarshal(text, &job); err != nil {
		return nil, err
	}
	for field, attr := range map[string]string{
		"Region": "region", "Namespace": "namespace", "Type": "type", "Priority": "priority", "AllAtOnce": "all_at_once", "NodePool": "node_pool",
	} {
		if !file.Positions.Has(string(model.JobPath.Attr(attr))) {
			job[field] = nil
		}
	}
	return job, nil
}
