package admit

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// checkNodePorts refuses a new node port that a running allocation already uses as a dynamic port. The service would get that
// port on all other nodes, but on the allocation's node only once the allocation restarts.
func checkNodePorts(snap *state.Snapshot, job *model.Job) error {
	wanted := map[int]string{}
	for service, port := range state.NodePortsOf(job) {
		wanted[port] = service
	}
	if now := snap.Job(job.Namespace, job.ID); now != nil {
		for _, port := range state.NodePortsOf(now) {
			delete(wanted, port)
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	for a := range snap.Allocs(state.Range{}) {
		if a.Terminal() || a.AllocatedResources == nil || a.Job == nil {
			continue
		}
		for _, p := range a.AllocatedResources.Shared.Ports {
			if service, taken := wanted[p.Value]; taken && !isStatic(a, p.Value) {
				return model.Errorf(model.CodeConflict, "service %q: node port %d is a dynamic port of a running allocation: choose another port",
					service, p.Value)
			}
		}
	}
	return nil
}

// isStatic reports whether an allocation has a port as a static port. Conflicts with static ports are left to the state
// machine, whose error names the job.
func isStatic(a *model.Allocation, port int) bool {
	g := a.Job.Group(a.TaskGroup)
	return g != nil && slices.ContainsFunc(g.Ports(), func(p model.GroupPort) bool { return p.Static && p.Value == port })
}

// checkUserNamespaces refuses a task that asks for a user namespace and cannot have one.
func checkUserNamespaces(job *model.Job) error {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			// Only the node knows the values of variables, and whether its podman is a plugin with other words for userns.
			open := strings.Contains(fmt.Sprint(t.Config["userns"], t.Config["userns_mode"]), "${") || t.Driver == "podman" && t.Config["userns_mode"] == nil
			if _, err := footprint.UserNamespace(t.Config); err != nil && !open && footprint.Driver(t.Driver) == footprint.Container {
				return model.Errorf(model.CodeInvalid, "task %q in group %q: %w", t.Name, g.Name, err)
			}
		}
		for _, t := range seq.Select(g.Tasks, tenancy.AsksUserNamespace) {
			if problem := tenancy.UserNamespaceProblem(g, t); problem != "" {
				return model.Errorf(model.CodeInvalid, "task %q in group %q has userns = true (hostUsers: false), and %s", t.Name, g.Name, problem)
			}
		}
	}
	return nil
}

// confinementWarnings lists the settings of a job that was just registered that will have no effect.
func confinementWarnings(snap *state.Snapshot, job *model.Job) []string {
	job = snap.Job(job.Namespace, job.ID)
	if job == nil {
		return nil
	}
	o := tenancy.Overrides(snap.Namespace(job.Namespace), snap.NodePool(job.NodePool))
	capsMemory := o != nil && o.MemoryOversubscriptionEnabled != nil && !*o.MemoryOversubscriptionEnabled
	var list []string
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			f := tenancy.Footprint(g, t)
			problems := unpermitted(snap, job, t, f)
			if capsMemory && t.Resources != nil && f.MemoryMB > int64(t.Resources.MemoryMB) {
				problems = append(problems, fmt.Sprintf("gets no more than memory = %d despite %s: its namespace or node pool forbids memory oversubscription",
					t.Resources.MemoryMB, f.MemoryCause))
			}
			if f.ManyProcesses != "" {
				problems = append(problems, fmt.Sprintf("gets at most %d processes despite %s, unless its node has plugin %q { config { %s } }",
					footprint.DefaultProcesses, f.ManyProcesses, footprint.Block(t.Driver), f.ManyProcesses))
			}
			for _, problem := range problems {
				list = append(list, fmt.Sprintf("task %q in group %q %s", t.Name, g.Name, problem))
			}
		}
	}
	return list
}

// unpermitted describes those settings of a task that no node permits. It covers only the cases that would not show up at once
// as a failed placement: settings that the task silently runs without, and jobs that are periodic or parameterized.
func unpermitted(snap *state.Snapshot, job *model.Job, t *model.Task, f footprint.Footprint) []string {
	var out []string
	for _, take := range f.Takes {
		scheduled := !take.Optional && !job.IsTemplate()
		if scheduled || take.Implied || take.Uncertain || take.Needs == footprint.Enabled || !refusedEverywhere(snap, job, t.Driver, take.Needs) {
			continue
		}
		effect := "cannot be placed with"
		if take.Optional {
			effect = "runs without"
		}
		out = append(out, fmt.Sprintf("%s %s: no node has plugin %q { config { %s } }", effect, take.Setting, footprint.Block(t.Driver), take.Needs.Setting()))
	}
	return out
}

// refusedEverywhere reports whether the job's pool has nodes with the driver, and all of them deny the permission.
func refusedEverywhere(snap *state.Snapshot, job *model.Job, driver string, need footprint.Permission) bool {
	refused := false
	for n := range snap.Nodes(state.Range{}) {
		if d := n.Drivers[driver]; d == nil || !d.Detected || job.NodePool != model.AllNodePool && n.NodePool != job.NodePool {
			continue
		}
		allows, listed := n.Attributes[footprint.Attribute(driver)]
		if !listed || footprint.ParsePermissions(allows).Allow(need) {
			return false
		}
		refused = true
	}
	return refused
}
