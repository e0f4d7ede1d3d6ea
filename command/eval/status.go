package eval

import (
	"context"
	"flag"
	"fmt"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/job"
	"github.com/steppe-project/steppe/command/why"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Status is "eval status".
var Status = &base.Command{
	Name: "eval status", Synopsis: "Show an evaluation", Args: "EVAL", MinArgs: 1, MaxArgs: 1,
	Long:    "Shows what an evaluation placed, and why it could not place the rest. EVAL is an id or a prefix of one.",
	Example: "steppe eval status 1c2d",
	New:     func() base.Runner { return &status{} },
}

type status struct {
	base.DataOptions
	monitor bool
}

func (s *status) Flags(fs *flag.FlagSet) {
	s.DataFlags(fs)
	fs.BoolVar(&s.monitor, "monitor", false, "Wait until the scheduler has processed it. The exit code is 2 if not everything could be placed, 1 if it failed.")
}

func (s *status) Run(ctx context.Context, o *base.IO, args []string) error {
	e, err := o.Eval(ctx, args[0])
	if err == nil && s.monitor && e.Status == model.EvalPending {
		changes := base.Watch(o, api.Query{Index: e.ModifyIndex}, func(ctx context.Context, q *api.Query) (*model.Evaluation, api.Meta, error) {
			return o.Client.Evaluations().Get(ctx, e.ID, q)
		})
		e, err = changes.Until(ctx, func(now *model.Evaluation) bool { return now.Status != model.EvalPending })
	}
	if err != nil {
		return err
	}
	switch err := s.show(ctx, o, e); {
	case err != nil || !s.monitor:
		return err
	case e.Status == model.EvalFailed:
		return &base.Exit{Code: base.ExitError}
	case len(e.FailedTGAllocs) > 0 || e.Status == model.EvalBlocked:
		return &base.Exit{Code: base.ExitPlacement}
	}
	return nil
}

func (s *status) show(ctx context.Context, o *base.IO, e *model.Evaluation) error {
	if done, err := o.Data(s.DataOptions, e); done {
		return err
	}
	id := func(id string) string { return base.Dash(base.ShortID(id, s.Verbose)) }
	fields := []string{
		"ID", e.ID, "Create Time", base.Ago(e.CreateTime), "Modify Time", base.Ago(e.ModifyTime), "Status", e.Status,
		"Status Description", base.Dash(e.StatusDescription), "Type", e.Type, "Triggered By", e.TriggeredBy, "Job ID", e.JobID,
		"Namespace", e.Namespace, "Priority", fmt.Sprint(e.Priority), "Placement Failures", base.YesNo(len(e.FailedTGAllocs) > 0),
		"Previous Eval", id(e.PreviousEval), "Next Eval", id(e.NextEval), "Blocked Eval", id(e.BlockedEval),
	}
	if e.WaitUntil.After(base.Now()) {
		fields = append(fields, "Wait Until", base.Time(e.WaitUntil))
	}
	o.Fields(fields...)
	for _, g := range seq.SortedKeys(e.FailedTGAllocs) {
		m := e.FailedTGAllocs[g]
		o.Title(fmt.Sprintf("Task Group %q: %d not placed", g, 1+m.CoalescedFailures))
		for _, l := range why.Lines(m) {
			o.Print("  %s", base.Clean(l))
		}
	}
	allocs, _, err := o.Client.Evaluations().Allocations(ctx, e.ID, nil)
	if err != nil {
		return err
	}
	o.Title("Placed Allocations")
	job.AllocTable(o, allocs, s.Verbose)
	return nil
}
