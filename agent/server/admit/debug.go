package admit

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/rules"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

const (
	// debugMemoryMB is the memory limit of a debug task. It is fixed, because the scheduler reserves nothing for one.
	debugMemoryMB = 256
	maxDebugBytes = 64 << 10
	// debugSettings are the container settings that a debug task may have. None of them mounts anything.
	debugSettings = `image entrypoint args work_dir force_pull interactive tty termination_log hostname extra_hosts network_mode pid_mode ipc_mode
		group_add run_as_non_root readonly_rootfs privileged cap_add cap_drop security_opt`
)

// allocDebug adds containers to a running allocation.
func (h *Handlers) allocDebug(ctx context.Context, r *msg.AllocDebugRequest) (*msg.WriteMeta, error) {
	snap := h.cfg.Store.Snapshot()
	a := snap.Alloc(r.AllocID)
	if a == nil || snap.Node(a.NodeID) == nil {
		return nil, model.Errorf(model.CodeNotFound, "alloc not found")
	}
	if err := a.CheckDebugTasks(r.Tasks); err != nil {
		return nil, err
	}
	command := &fsm.AddDebugTasks{AllocID: a.ID}
	for _, d := range r.Tasks {
		if d.Msgsize() > maxDebugBytes {
			return nil, model.Errorf(model.CodeInvalid, "a debug container is described in at most %d KiB", maxDebugBytes>>10)
		}
		t, err := debugTask(ctx, snap, a, d.Task.Copy())
		if err != nil {
			return nil, err
		}
		command.Tasks = append(command.Tasks, &model.DebugTask{Task: t, Source: d.Source})
	}
	if r.DryRun {
		return &msg.WriteMeta{}, nil
	}
	return h.write(ctx, r.RequestID, command)
}

// debugTask makes a debug task from the name, user, environment and config of asked, and checks it as a task of a's group.
func debugTask(ctx context.Context, snap *state.Snapshot, a *model.Allocation, asked *model.Task) (*model.Task, error) {
	for _, key := range seq.SortedKeys(asked.Config) {
		if !slices.Contains(strings.Fields(debugSettings), key) {
			return nil, model.Errorf(model.CodeInvalid, "a debug container cannot have the setting %.40q", key)
		}
	}
	job := a.Job.Copy()
	g := job.Group(a.TaskGroup)
	if handler, _ := footprint.Handler(g.Tasks[0].Driver, g.Tasks[0].Config); handler != "" {
		return nil, model.Errorf(model.CodeInvalid,
			"a debug container cannot join a pod of the runtime %q: use kubectl exec, or add a container with your tools to its template", handler)
	}
	t := model.NewTask(g)
	t.Name, t.Driver, t.User = asked.Name, "docker", asked.User
	t.Config, t.Env = asked.Config, asked.Env
	if t.Config != nil && slices.ContainsFunc(g.Tasks, tenancy.AsksUserNamespace) { // or it would be the machine's root among them
		t.Config["userns"] = true
	}
	t.Resources.MemoryMB = debugMemoryMB
	t.RestartPolicy = &model.RestartPolicy{Mode: model.RestartModeFail}
	g.Tasks = append(g.Tasks, t)
	if err := model.ProblemsError(rules.Problems(job)); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkDebugRights(rpc.PrincipalOf(ctx), a.Namespace, g, t), checkUserNamespaces(job)); err != nil {
		return nil, err
	}
	if ns := snap.Namespace(a.Namespace); ns != nil {
		// Judge it alone, so that an instance which is older than a rule can still be looked into.
		job.TaskGroups = []*model.TaskGroup{{Name: g.Name, Count: 1, Networks: g.Networks, Tasks: []*model.Task{t}}}
		if list := ns.Violations(job); len(list) > 0 {
			return nil, model.Errorf(model.CodeInvalid, "namespace %q refuses the container %q: %s", ns.Name, t.Name, strings.Join(firstViolations(list), "; "))
		}
		if err := ns.Admits(job); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// checkDebugRights keeps a debug task from giving its author more than a command in the group's tasks would. g includes t.
func checkDebugRights(who *acl.Principal, namespace string, g *model.TaskGroup, t *model.Task) error {
	if len(tenancy.Footprint(g, t).Takes) > 0 {
		if err := rpc.Can(acl.Namespace, acl.SubmitJob).Check(who, namespace); err != nil {
			return err
		}
	}
	for _, other := range g.Tasks {
		if tenancy.Footprint(g, other).Has(footprint.Machine, footprint.Processes) {
			return rpc.Can(acl.Namespace, acl.AllocNodeExec).Check(who, namespace)
		}
	}
	return nil
}
