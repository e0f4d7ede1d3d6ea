package job

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps/overview"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// PS is "ps".
var PS = &base.Command{
	Name: "ps", Synopsis: "List the tasks that run", Args: "[JOB]", MaxArgs: 1,
	Local: base.LocalTasks,
	Long: "Lists the running tasks of all jobs or of one job, with their images or commands and their ports. " +
		"REACH says who can connect to a task, and who else at which of its ports and hosts. " +
		"The id is that of the allocation, which you can give to logs, exec and alloc status.",
	Example: "steppe ps\nsteppe ps -a web",
	New:     func() base.Runner { return &ps{} },
}

type ps struct {
	base.DataOptions
	all, quiet bool
}

func (p *ps) Flags(fs *flag.FlagSet) {
	p.DataFlags(fs)
	fs.BoolVar(&p.all, "a", false, "Include tasks that have ended.")
	fs.BoolVar(&p.quiet, "q", false, "Print only the ids of the allocations.")
	for _, name := range []string{"aq", "qa"} {
		fs.BoolFunc(name, base.Unlisted, func(value string) error { return errors.Join(fs.Set("a", value), fs.Set("q", value)) })
	}
}

// psRow is a line of the list.
type psRow struct {
	ID, Job, Task, Runs, Status, Node string
	Ports                             []string
	Reach                             []model.Reach
	Since                             time.Time
}

func (p *ps) Run(ctx context.Context, o *base.IO, args []string) error {
	if p.quiet && (p.JSON || p.Template != "") {
		return model.Errorf(model.CodeInvalid, "-q excludes -json and -t")
	}
	q := &api.Query{Params: map[string]string{"resources": "true", "task_states": "true", "programs": "true"}}
	if o.Client.Config().At.IsZero() { // the history lacks the policies of that time
		q.Params["reach"] = "true"
	}
	if len(args) == 1 {
		job, err := o.Job(ctx, args[0])
		if err != nil {
			return err
		}
		q.Namespace, q.Filter = job.Namespace, fmt.Sprintf("JobID == %q", job.ID)
	}
	allocs, _, err := o.Client.Allocations().List(ctx, q)
	if err != nil {
		return err
	}
	o.SayHold(ctx)
	rows, err := p.rows(ctx, o, allocs)
	if err != nil {
		return err
	}
	if done, err := o.Data(p.DataOptions, rows); done || err != nil {
		return err
	}
	if p.quiet {
		seen := map[string]bool{}
		for _, r := range rows {
			if !seen[r.ID] {
				o.Print("%s", r.ID)
			}
			seen[r.ID] = true
		}
		return nil
	}
	table := make([][]string, len(rows))
	for i, r := range rows {
		if !p.Verbose {
			r.Runs = overview.ShortImage(r.Runs)
		}
		table[i] = []string{r.ID, r.Runs, r.Status, strings.Join(r.Ports, ", "), r.Job, r.Task, r.Node, base.Clean(reach.Text(r.Reach))}
	}
	if len(rows) == 0 && o.OnlyLocal {
		o.Say("Nothing runs on this machine. Other machines may run tasks: run steppe ps there.")
		return nil
	}
	if len(rows) == 0 && !o.Client.Config().At.IsZero() {
		o.Say("Nothing ran then.")
		return nil
	}
	if len(rows) == 0 {
		o.Say("Nothing runs. Start something with: steppe run IMAGE")
		return nil
	}
	o.Table([]string{"ID", "RUNS", "STATUS", "PORTS", "JOB", "TASK", "NODE", "REACH"}, table)
	return nil
}

// rows returns the tasks of allocations, the newest first.
func (p *ps) rows(ctx context.Context, o *base.IO, allocs []*model.AllocListStub) ([]psRow, error) {
	rows := []psRow{}
	for _, a := range allocs {
		if !p.all && !standing.Live(a) {
			continue
		}
		programs, err := programsOf(ctx, o, a)
		if err != nil {
			return nil, err
		}
		for name, state := range a.TaskStates {
			if !p.all && state.State == model.TaskDead {
				continue
			}
			rows = append(rows, psRow{
				ID: base.ShortID(a.ID, p.Verbose), Job: a.JobID, Task: name, Runs: base.Clean(programs[name]), Status: upFor(a, name),
				Node: a.NodeName, Ports: taskPorts(a, name), Since: state.StartedAt,
				Reach: seq.Select(a.Reach, func(r model.Reach) bool { return r.Task == "" || r.Task == name }),
			})
		}
	}
	slices.SortFunc(rows, func(a, b psRow) int {
		return cmp.Or(b.Since.Compare(a.Since), strings.Compare(a.Job, b.Job), strings.Compare(a.ID, b.ID), strings.Compare(a.Task, b.Task))
	})
	return rows, nil
}

// programsOf returns what an allocation's tasks run. The list lacks that on a machine's own socket, and during an upgrade.
func programsOf(ctx context.Context, o *base.IO, a *model.AllocListStub) (map[string]string, error) {
	if a.Programs != nil {
		return a.Programs, nil
	}
	whole, _, err := o.Client.Allocations().Get(ctx, a.ID, &api.Query{Namespace: a.Namespace})
	if model.CodeOf(err) == model.CodeNotFound {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return whole.Programs(), nil
}

// upFor describes how long a task has been in its state, in the style of docker ps.
func upFor(a *model.AllocListStub, task string) string {
	s, word := a.TaskStates[task], standing.OfTask(a, task).Word
	if word == model.TaskRunning {
		return "Up " + strings.TrimSpace(humanize.RelTime(s.StartedAt, base.Now(), "", ""))
	}
	text := word
	hasEnded := word == standing.Failed || word == standing.Restarting
	if last := exits.Last(s); last.Kind != 0 && last.Type == model.EventTerminated && hasEnded {
		text = fmt.Sprintf("%s (%d)", word, last.ExitCode)
	}
	if s.State == model.TaskDead && !s.FinishedAt.IsZero() {
		text += " " + humanize.RelTime(s.FinishedAt, base.Now(), "ago", "from now")
	}
	return text
}

// taskPorts returns the published ports that a task may use.
func taskPorts(a *model.AllocListStub, task string) []string {
	if a.AllocatedResources == nil {
		return nil
	}
	var out []string
	for _, p := range a.AllocatedResources.Shared.Ports {
		if p.For(task) {
			out = append(out, address(a, p)+"->"+strconv.Itoa(cmp.Or(max(0, p.To), p.Value)))
		}
	}
	return out
}

// address returns where a published port is reached.
func address(a *model.AllocListStub, p model.PortMapping) string {
	host, port := a.NetworkStatus.ReachedAt(p)
	return net.JoinHostPort(host, strconv.Itoa(port))
}
