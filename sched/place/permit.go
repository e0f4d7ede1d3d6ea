package place

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// MissingPermission extracts the agent setting from a rejection reason, if the reason is a missing permission.
func MissingPermission(reason string) (setting string, ok bool) {
	_, setting, ok = strings.Cut(reason, footprint.NeedsPermission)
	return setting, ok
}

// Permissions lists the agent settings that the group's tasks need and a node lacks. For a nil node it lists all that they need.
func (a *Ask) Permissions(n *model.Node) []string {
	var out []string
	for _, r := range a.rules {
		if setting, ok := MissingPermission(r.text); ok && (n == nil || !r.met(n, a.Job.Region)) && !slices.Contains(out, setting) {
			out = append(out, setting)
		}
	}
	return out
}

// addPermissions keeps a task off the nodes whose driver would refuse it. Nodes that do not
// list their permissions pass.
func (a *Ask) addPermissions(t *model.Task) {
	if !a.Job.Confined { // its tasks must run on while a missing permission stops the upgrade that would confine it
		return
	}
	for _, take := range tenancy.Footprint(a.Group, t).Takes {
		// A disabled raw_exec is reported as a missing driver instead.
		if take.Optional || take.Uncertain || take.Needs == footprint.Enabled {
			continue
		}
		r := newPredicate(&model.Constraint{LTarget: "${attr." + footprint.Attribute(t.Driver) + "}", Operand: "!=", RTarget: string(take.Needs)})
		r.text = fmt.Sprintf("task %q: %s%splugin %q { config { %s } }", t.Name, take.Setting, footprint.NeedsPermission,
			footprint.Block(t.Driver), take.Needs.Setting())
		r.match = func(allows string) bool { return footprint.ParsePermissions(allows).Allow(take.Needs) }
		a.rules = append(a.rules, r)
	}
}

// addRuntime keeps a task that runs in a pod on the nodes whose runtime works and has its handler.
func (a *Ask) addRuntime(t *model.Task) {
	handler, inPod := footprint.Handler(t.Driver, t.Config)
	if inPod {
		a.Drivers = append(a.Drivers, footprint.CRI)
	}
	if handler != "" {
		r := newPredicate(&model.Constraint{LTarget: "${attr." + footprint.AttrRuntimes + "}", Operand: "set_contains", RTarget: handler})
		r.text = fmt.Sprintf("task %q needs the runtime %q", t.Name, handler)
		a.rules = append(a.rules, r)
	}
}

// WithoutPermissions returns a copy of the requirements that ignores which permissions the nodes' agents grant.
func (a *Ask) WithoutPermissions() *Ask {
	next := *a
	next.rules = slices.DeleteFunc(slices.Clone(a.rules), func(r *predicate) bool {
		_, ok := MissingPermission(r.text)
		return ok
	})
	return &next
}

// ReasonNoUserNamespaces rejects a node for a container in a user namespace.
const ReasonNoUserNamespaces = "no user namespaces: they need Linux 5.19 (see steppe doctor)"

func (k *Checker) lacksUserNamespaces(n *model.Node) bool {
	return slices.ContainsFunc(k.ask.Group.Tasks, func(t *model.Task) bool {
		return (k.board.set.MapsUsers || tenancy.AsksUserNamespace(t)) && n.Attributes[footprint.UsersAttribute(t.Driver)] != "true"
	})
}
