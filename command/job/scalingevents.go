package job

import (
	"context"
	"encoding/json"
	"flag"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// ScalingEvents is "job scaling-events".
var ScalingEvents = &base.Command{
	Name: "job scaling-events", Synopsis: "List a job's scaling actions", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long: "Lists the latest scaling actions of each group, newest first. They come from job scale and from autoscalers, which also record\n" +
		"why they could not act. -verbose adds the metadata that autoscalers send.",
	Example: "steppe job scaling-events web\nsteppe job scaling-events -verbose web",
	New:     func() base.Runner { return &scalingEvents{} },
}

type scalingEvents struct {
	base.DataOptions
}

func (s *scalingEvents) Flags(fs *flag.FlagSet) {
	s.DataFlags(fs)

}

func (s *scalingEvents) Run(ctx context.Context, o *base.IO, args []string) error {
	job, err := o.Job(ctx, args[0])
	if err != nil {
		return err
	}
	status, _, err := o.Client.Jobs().ScaleStatus(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return err
	}
	events := make(map[string][]*model.ScalingEvent, len(status.TaskGroups))
	for name, g := range status.TaskGroups {
		events[name] = g.Events
	}
	if done, err := o.Data(s.DataOptions, events); done {
		return err
	}
	head := []string{"Group", "Count", "Previous", "Error", "When", "Evaluation", "Message"}
	if s.Verbose {
		head = append(head, "Meta")
	}
	var rows [][]string
	for _, name := range seq.SortedKeys(events) {
		for _, e := range events[name] {
			rows = append(rows, s.row(name, e))
		}
	}
	if len(rows) == 0 {
		o.Say("No scaling actions on job %q.", job.ID)
		return nil
	}
	o.Table(head, rows)
	return nil
}

func (s *scalingEvents) row(group string, e *model.ScalingEvent) []string {
	count, eval := "-", "-"
	if e.Count != nil {
		count = strconv.FormatInt(*e.Count, 10)
	}
	if e.EvalID != nil {
		eval = base.ShortID(*e.EvalID, s.Verbose)
	}
	row := []string{
		group, count, strconv.FormatInt(e.PreviousCount, 10), base.YesNo(e.Error), base.Ago(int64(e.Time)), eval, e.Message,
	}
	if s.Verbose {
		row = append(row, metaText(e.Meta))
	}
	return row
}

// metaText returns the meta data on one line.
func metaText(meta model.RawJSON) string {
	var values map[string]json.RawMessage
	if json.Unmarshal(meta, &values) != nil {
		return ""
	}
	list := seq.Map(seq.SortedKeys(values), func(k string) string { return k + "=" + string(values[k]) })
	return strings.Join(list, " ")
}
