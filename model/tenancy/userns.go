package tenancy

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// maxMappedID is the highest user or group that a user namespace has.
const maxMappedID = 65535

// UserNamespaces reports whether the namespace has the rule user_namespaces. n may be nil.
func (n *Namespace) UserNamespaces() bool { return n != nil && n.rules().UserNamespaces }

// MapsUsers reports whether the namespace's rule puts the containers of a job into user namespaces. It spares only a job that
// cannot obey, which must be older than the rule, and of which Warnings tells. n may be nil.
func (n *Namespace) MapsUsers(job *model.Job) bool {
	if job == nil || !n.UserNamespaces() {
		return false
	}
	return !slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
		return slices.ContainsFunc(g.Tasks, func(t *model.Task) bool { return n.usersViolation(g, t) != "" })
	})
}

// AsksUserNamespace reports whether a task's own config puts it into a user namespace.
func AsksUserNamespace(t *model.Task) bool {
	on, _ := footprint.UserNamespace(t.Config)
	return on && footprint.Driver(t.Driver) == footprint.Container
}

// UserNamespaceProblem returns why a task cannot have a user namespace, or "".
func UserNamespaceProblem(g *model.TaskGroup, t *model.Task) string {
	if !footprint.HasUserNamespaces(t.Driver) {
		return fmt.Sprintf("the driver %q has no user namespaces: use the driver container", t.Driver)
	}
	if t.InPod() {
		return "a task in a pod of another runtime cannot have a user namespace: remove runtime (runtimeClassName)"
	}
	conflicts := footprint.UserNamespaceConflicts(g.FootprintOf(t))
	for _, id := range slices.Concat(strings.Split(t.User, ":"), footprint.Texts(t.Config["group_add"]), footprint.Texts(t.Config["fs_group"])) {
		if n, _ := strconv.ParseFloat(id, 64); n > maxMappedID { // a number from JSON may have an exponent
			conflicts = append(conflicts, fmt.Sprintf("the user or group %.0f, because its IDs end at %d", n, maxMappedID))
		}
	}
	for _, m := range t.VolumeMounts {
		if v := g.Volumes[m.Volume]; v != nil && v.NFS != "" && !v.ReadOnly && !m.ReadOnly {
			conflicts = append(conflicts, fmt.Sprintf("the NFS volume %q for writing", m.Volume))
		}
		if m.PropagationMode == "bidirectional" {
			conflicts = append(conflicts, fmt.Sprintf("the volume %q with bidirectional propagation", m.Volume))
		}
	}
	if len(conflicts) == 0 {
		return ""
	}
	return "a container in a user namespace cannot have " + strings.Join(conflicts, ", nor ")
}

// usersViolation returns how a task breaks the rule user_namespaces, or "".
func (n *Namespace) usersViolation(g *model.TaskGroup, t *model.Task) string {
	if !n.rules().UserNamespaces {
		return ""
	}
	const rule = "the rule user_namespaces applies, and "
	isSet := func(name string) bool { return t.Config[name] != nil && t.Config[name] != "" }
	if problem := UserNamespaceProblem(g, t); problem != "" {
		return rule + problem
	}
	if !AsksUserNamespace(t) && (isSet("userns") || isSet("userns_mode")) {
		return rule + "a job cannot turn it off: remove userns and userns_mode"
	}
	// Through an idmapped mount, root in the container owns what root owns on the machine.
	for _, take := range Footprint(g, t).Takes {
		if take.Kind == footprint.Paths || take.Kind == footprint.Devices {
			return rule + "forbids " + take.Setting + ", where the container's root would be the machine's: use a volume, or a device block"
		}
	}
	return ""
}
