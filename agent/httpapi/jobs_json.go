package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// jobReply is the response to a job plan request. Placements, Stops, Replaced, DataLoss and Note are Steppe's additions to Nomad's format.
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
	DataLoss           []string `json:",omitempty"`
	Note               string   `json:",omitempty"`
	Index              uint64
	LastContact        int64
	KnownLeader        bool
}

// jobReplyOf converts a plan to its API form.
func jobReplyOf(out *msg.JobPlanResponse, warnings string) jobReply {
	return jobReply{
		Annotations: cmp.Or(out.Annotations, &model.PlanAnnotations{}), FailedTGAllocs: out.FailedTGAllocs,
		JobModifyIndex: out.JobModifyIndex, CreatedEvals: out.CreatedEvals,
		Diff: out.Diff, NextPeriodicLaunch: out.NextPeriodicLaunch, Warnings: warnings,
		Replaced: orEmpty(out.Replaced), DataLoss: out.DataLoss, Note: strings.Join(out.Notes, "\n"),
		Placements: orEmpty(out.Placements), Stops: orEmpty(out.Stops), Index: out.Index,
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

// validationOf puts problems into the form of the API.
func validationOf(problems []model.Problem, warnings []string) api.Validation {
	out := api.Validation{DriverConfigValidated: true, Warnings: warningText(warnings)}
	for _, p := range problems {
		out.ValidationErrors = append(out.ValidationErrors, p.String())
	}
	if n := len(out.ValidationErrors); n > 0 {
		out.Error = fmt.Sprintf("%d error(s) occurred:\n\n\t* %s\n\n", n, strings.Join(out.ValidationErrors, "\n\t* "))
	}
	return out
}

// warningText joins warnings into the single text that clients expect.
func warningText(warnings []string) string {
	if len(warnings) == 0 {
		return ""
	}
	if len(warnings) == 1 && strings.Contains(warnings[0], "warning") {
		return warnings[0]
	}
	return fmt.Sprintf("%d warning(s):\n\n* %s", len(warnings), strings.Join(warnings, "\n* "))
}

// jobAsWritten returns a parsed job with null for the job-level attributes that its file omits. Clients check for
// null before they fill in their own region or namespace.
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
