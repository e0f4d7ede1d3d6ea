package alloc

import (
	"context"
	"flag"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Action is "job action".
var Action = &base.Command{
	Name: "job action", Synopsis: "Run a command that a job defines in an action block", Args: "[JOB] ACTION", MinArgs: 1, MaxArgs: 2,
	Long: "Runs the action inside its task, as steppe exec would, in the job's newest running allocation. -alloc chooses another. " +
		"If several tasks have an action of that name, choose with -group and -task. " +
		"steppe job status lists a job's actions. The exit code is that of the command.",
	Example: "steppe action cache flush\nsteppe action -job cache -alloc 8f3a flush",
	New:     func() base.Runner { return &action{} },
}

type action struct {
	exec       execCmd
	job, alloc string
}

func (c *action) Flags(fs *flag.FlagSet) {
	fs.StringVar(&c.job, "job", "", "The `job`, instead of the first argument.")
	fs.StringVar(&c.alloc, "alloc", "", "Run in the allocation with this `id`.")
	fs.StringVar(&c.exec.group, "group", "", "The `group` that has the action.")
	fs.StringVar(&c.exec.task, "task", "", "The `task` that has the action.")
	fs.BoolVar(&c.exec.stdin, "i", true, "Pass standard input to the command.")
	fs.Var(&c.exec.tty, "t", "Give the command a terminal. Without this option it gets one where standard input and output are terminals.")
	fs.StringVar(&c.exec.escape, "e", "~",
		"The `character` that, at the beginning of a line and followed by a dot, leaves the command's terminal; none for none.")
}

func (c *action) Run(ctx context.Context, o *base.IO, args []string) error {
	switch {
	case c.exec.escape != "none" && len(c.exec.escape) != 1:
		return model.Errorf(model.CodeInvalid, "-e takes one character, or none")
	case len(args) == 2 && c.job != "":
		return model.Errorf(model.CodeInvalid, "name the job either with -job or as the first argument; an action takes no arguments")
	case len(args) == 2:
		c.job = args[0]
	case c.job == "" && c.alloc == "":
		return model.Errorf(model.CodeInvalid, "name the job: steppe action JOB ACTION")
	}
	a, found, err := c.target(ctx, o, args[len(args)-1])
	if err != nil {
		return err
	}
	return c.exec.session(ctx, o, a.ID, api.Exec{Task: found.TaskName, Action: found.Name})
}

// target finds the action, and the allocation in which it is to run.
func (c *action) target(ctx context.Context, o *base.IO, name string) (*model.Allocation, *model.JobAction, error) {
	if c.alloc == "" {
		_, job, err := allocOrJob(ctx, o, c.job, true)
		if err != nil {
			return nil, nil, err
		}
		found, err := findAction(job, c.exec.group, c.exec.task, name)
		if err != nil {
			return nil, nil, err
		}
		a, err := allocOf(ctx, o, job.ID, found.TaskGroupName, true)
		return a, found, err
	}
	a, err := allocOf(ctx, o, c.alloc, c.exec.group, false)
	if err != nil {
		return nil, nil, err
	}
	if c.job != "" && c.job != a.JobID {
		return nil, nil, model.Errorf(model.CodeInvalid, "allocation %s is of job %q, not %q", base.ShortID(a.ID, false), a.JobID, c.job)
	}
	if a.Job == nil {
		return nil, nil, model.Errorf(model.CodeNotFound, "the job of allocation %s no longer exists", base.ShortID(a.ID, false))
	}
	found, err := findAction(a.Job, a.TaskGroup, c.exec.task, name)
	return a, found, err
}

// findAction returns the only action of that name. group and task narrow the search unless they are empty.
func findAction(job *model.Job, group, task, name string) (*model.JobAction, error) {
	all := job.Actions()
	found := slices.DeleteFunc(slices.Clone(all), func(a model.JobAction) bool {
		return a.Name != name || group != "" && a.TaskGroupName != group || task != "" && a.TaskName != task
	})
	switch {
	case len(found) == 1:
		return &found[0], nil
	case len(all) == 0:
		return nil, model.Errorf(model.CodeNotFound, "job %q has no actions: add an action block to a task, or use steppe exec", job.ID)
	case len(found) == 0 && slices.ContainsFunc(all, func(a model.JobAction) bool { return a.Name == name }):
		return nil, model.Errorf(model.CodeNotFound, "action %q is in another group or task; job %q has: %s", name, job.ID, describeActions(all))
	case len(found) == 0:
		return nil, model.Errorf(model.CodeNotFound, "action %q not found; job %q has: %s", name, job.ID, describeActions(all))
	}
	return nil, model.Errorf(model.CodeInvalid, "several tasks have the action %q, choose one: %s", name, describeActions(found))
}

func describeActions(actions []model.JobAction) string {
	list := seq.Map(actions, func(a model.JobAction) string {
		return a.Name + " (-group " + a.TaskGroupName + " -task " + a.TaskName + ")"
	})
	return strings.Join(list, ", ")
}
