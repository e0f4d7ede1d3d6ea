package alloc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// target resolves the allocation in the first argument, and the task in the second argument or in option. The task
// is "" if neither names one.
func target(ctx context.Context, o *base.IO, args []string, option string) (*model.Allocation, string, error) {
	a, err := o.Alloc(ctx, args[0])
	if err != nil {
		return nil, "", err
	}
	task, err := named(a, args, option)
	return a, task, err
}

// named returns the task that the second argument or an option names, if any; it must
// exist.
func named(a *model.Allocation, args []string, option string) (string, error) {
	task, err := taskArgument(args, option)
	if task == "" {
		return "", err
	}
	return taskOf(a, task)
}

// taskArgument returns the task name from the second argument or from the option. If both are given, they must agree.
func taskArgument(args []string, option string) (string, error) {
	if len(args) < 2 {
		return option, nil
	}
	if option != "" && option != args[1] {
		return "", model.Errorf(model.CodeInvalid, "two tasks are named: %q and %q", option, args[1])
	}
	return args[1], nil
}

func taskText(task string) string {
	if task == "" {
		return "All running tasks"
	}
	return fmt.Sprintf("Task %q", base.Clean(task))
}

// taskOf returns the named task. If the name is "", it returns the allocation's only task.
func taskOf(a *model.Allocation, task string) (string, error) {
	names := tasks(a)
	id := base.ShortID(a.ID, false)
	switch {
	case slices.Contains(names, task):
		return task, nil
	case task == "" && len(names) == 1:
		return names[0], nil
	case task == "":
		return "", model.Errorf(model.CodeInvalid, "allocation %s has several tasks, name one: %s", id, strings.Join(names, ", "))
	}
	hint := ""
	if c := base.Closest(task, names); c != "" {
		hint = fmt.Sprintf(" (did you mean %q?)", c)
	}
	return "", model.Errorf(model.CodeNotFound, "allocation %s has no task %q%s; it has: %s", id, task, hint, strings.Join(names, ", "))
}

// tasks returns the names of an allocation's tasks, in the job's order.
func tasks(a *model.Allocation) []string {
	var names []string
	if g := a.Job.Group(a.TaskGroup); g != nil {
		for _, t := range g.Tasks {
			names = append(names, t.Name)
		}
	}
	if names == nil {
		names = seq.SortedKeys(a.TaskStates)
	}
	return names
}

// allocOrJob resolves a name as an exact job id, then as an allocation id prefix, then as a job id prefix. So a
// job called db wins over an allocation db3f. If isJob is true, only jobs are considered.
func allocOrJob(ctx context.Context, o *base.IO, name string, isJob bool) (*model.Allocation, *model.Job, error) {
	job, jobErr := o.Job(ctx, name)
	if isJob || jobErr == nil && (job.ID == name || base.ServiceTask(job, name) != "") {
		return nil, job, jobErr
	}
	if a, err := o.Alloc(ctx, name); model.CodeOf(err) != model.CodeNotFound {
		return a, nil, err
	}
	if model.CodeOf(jobErr) == model.CodeNotFound {
		return nil, nil, model.Errorf(model.CodeNotFound, "no allocation %q, and no job", name)
	}
	return nil, job, jobErr
}

// allocOf returns the named allocation or, for a job, its newest running allocation, or else its newest. For a
// Compose service's name, it picks one that has the service's task.
func allocOf(ctx context.Context, o *base.IO, name, group string, isJob bool) (*model.Allocation, error) {
	a, job, err := allocOrJob(ctx, o, name, isJob)
	if a != nil && group != "" && a.TaskGroup != group {
		return nil, model.Errorf(model.CodeInvalid, "allocation %s is of group %q, not %q", base.ShortID(a.ID, false), a.TaskGroup, group)
	}
	if a != nil || err != nil {
		return a, err
	}
	all, _, err := o.Client.Jobs().Allocations(ctx, job.ID, false, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, noAllocations(job)
	}
	all = slices.DeleteFunc(all, func(a *model.AllocListStub) bool { return group != "" && a.TaskGroup != group })
	if len(all) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "job %q has no allocations of group %q", job.ID, group)
	}
	service := base.ServiceTask(job, name)
	best := slices.MaxFunc(all, func(a, b *model.AllocListStub) int {
		return cmp.Or(cmp.Compare(rank(a, service), rank(b, service)), cmp.Compare(a.CreateIndex, b.CreateIndex), strings.Compare(b.Name, a.Name))
	})
	a, _, err = o.Client.Allocations().Get(ctx, best.ID, nil)
	if err == nil && service != "" && !slices.Contains(tasks(a), service) {
		return nil, model.Errorf(model.CodeNotFound, "the service %q has not started yet as a task of job %q. See: steppe job status %[2]s", service, job.ID)
	}
	return a, err
}

// rank scores an allocation for selection. It prefers allocations that are running and that have the named task, if any.
func rank(a *model.AllocListStub, task string) int {
	if a.ClientStatus == model.ClientRunning && (task == "" || a.TaskStates[task] != nil) {
		return 1
	}
	return 0
}

// mainTask returns the name of the only task that has not ended, such as the main container after its init containers. It
// returns "" unless there is exactly one.
func mainTask(a *model.Allocation) string {
	left := slices.DeleteFunc(tasks(a), func(name string) bool { return a.TaskStates[name] != nil && a.TaskStates[name].Successful() })
	if len(left) != 1 {
		return ""
	}
	return left[0]
}

// noAllocations is the error for a job that has had none, or whose last ones have been collected.
func noAllocations(job *model.Job) error {
	if len(job.Idle) > 0 {
		return model.Errorf(model.CodeNotFound, "job %q has no allocations, because it is idle: a request to its route starts it", job.ID)
	}
	return model.Errorf(model.CodeNotFound, "job %q has no allocations. See: steppe explain %[1]s", job.ID)
}
