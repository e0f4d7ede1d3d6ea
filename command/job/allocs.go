package job

import (
	"context"
	"flag"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// Allocs is "job allocs".
var Allocs = &base.Command{
	Name: "job allocs", Synopsis: "List a job's allocations", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long:    "Lists the allocations, newest first. To see one in detail, use alloc status.",
	Example: "steppe job allocs web",
	New:     func() base.Runner { return &allocs{} },
}

type allocs struct {
	base.DataOptions
	all bool
}

func (a *allocs) Flags(fs *flag.FlagSet) {
	a.DataFlags(fs)
	fs.BoolVar(&a.all, "all", false, "Include those of an earlier, purged job with the same id.")
}

func (a *allocs) Run(ctx context.Context, o *base.IO, args []string) error {
	job, err := o.Job(ctx, args[0])
	if err != nil {
		return err
	}
	list, _, err := o.Client.Jobs().Allocations(ctx, job.ID, a.all, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return err
	}
	if done, err := o.Data(a.DataOptions, list); done {
		return err
	}
	AllocTable(o, list, a.Verbose)
	return nil
}

// AllocTable prints allocations, newest first.
func AllocTable(o *base.IO, list []*model.AllocListStub, verbose bool) {
	if len(list) == 0 {
		o.Print("No allocations placed")
		return
	}
	var rows [][]string
	var standings []standing.Standing
	for _, a := range slices.Backward(list) {
		s := standing.OfAlloc(a)
		for _, task := range seq.SortedKeys(a.TaskStates) {
			if crash := standing.LastCrash(a.TaskStates[task]); s.Cause == "" && standing.Live(a) &&
				crash != "" && a.TaskStates[task].State == model.TaskRunning {
				s.Cause = fmt.Sprintf("restarted %s after %s", base.Ago(a.TaskStates[task].StartedAt.UnixNano()), crash)
			}
		}
		standings = append(standings, s)
		rows = append(rows, []string{
			base.ShortID(a.ID, verbose), base.ShortID(a.NodeID, verbose), a.NodeName, a.TaskGroup, fmt.Sprint(a.JobVersion),
			a.DesiredStatus, s.Word, base.Ago(a.CreateTime), base.Ago(a.ModifyTime),
		})
	}
	o.CauseTable([]string{"ID", "Node ID", "Node", "Task Group", "Version", "Desired", "Status", "Created", "Modified"}, rows, standings)
}
