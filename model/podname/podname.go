// Package podname gives allocations and tasks the names that they have as pods and containers of Kubernetes. Servers show
// these names in the Kubernetes API, and nodes put them into container metrics and the names of log files.
package podname

import (
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
)

const (
	// ShortID is how much of an allocation's ID is in its pod's name.
	ShortID = 8
	// MaxLabel is the length of a DNS label, and of a label's value.
	MaxLabel = 63
	// LaunchInfix separates the parent job's ID from the timestamp in the ID of a periodic job's child (see model.PeriodicID).
	LaunchInfix = "/periodic-"
	// MaxPrefix limits the prefix of a pod's name, so that it fits in a host name together with the short ID.
	MaxPrefix = 54
	// Label has the name of a StatefulSet's pod.
	Label = "statefulset.kubernetes.io/pod-name"
)

// Pattern is what the names of a group's pods share.
type Pattern struct {
	Prefix string
	// Ordinal is set if each name ends with the instance's index, as in a StatefulSet.
	Ordinal bool
}

// OfGroup returns the pattern of a group. It depends on the job alone, so that the pods of a deleted workload keep their names while they stop.
func OfGroup(job *model.Job, group *model.TaskGroup) Pattern {
	text := strings.Replace(job.ID, LaunchInfix, "-", 1)
	if len(job.TaskGroups) > 1 && group.Name != job.ID {
		text += "-" + group.Name
	}
	prefix := Sanitize(text, ".", MaxPrefix)
	return Pattern{prefix, group.Stateful != nil && len(job.TaskGroups) == 1 && prefix == job.ID}
}

// Name returns the name of an allocation's pod.
func (p Pattern) Name(a *model.Allocation) string {
	if p.Ordinal {
		return p.Prefix + "-" + strconv.Itoa(a.Index())
	}
	return p.Prefix + "-" + a.ID[:min(len(a.ID), ShortID)]
}

// Of returns the name and the UID of an allocation's pod, from what its node knows.
func Of(job *model.Job, group *model.TaskGroup, a *model.Allocation) (name, uid string) {
	if a.Pod != nil && a.Pod.Name != "" {
		return a.Pod.Name, a.Pod.UID
	}
	if a.Pod != nil && group.Stateful != nil && a.Pod.Labels[Label] != "" { // the job's ID need not be the StatefulSet's name
		return Sanitize(a.Pod.Labels[Label], ".", MaxLabel), a.ID
	}
	return OfGroup(job, group).Name(a), a.ID
}

// Container returns a task's container name, without the underscore that the converter adds to reserved names.
func Container(task string) string { return Sanitize(task, "", MaxLabel) }

// Sanitize makes text a name of at most limit bytes, which has only lower-case letters, digits, dashes and the characters of keep.
func Sanitize(text, keep string, limit int) string {
	name := strings.Map(func(c rune) rune {
		if c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || strings.ContainsRune(keep, c) {
			return c
		}
		return '-'
	}, strings.ToLower(text))
	name = strings.TrimLeft(name, "-.")
	if name = strings.TrimRight(name[:min(len(name), limit)], "-."); name == "" {
		return "x"
	}
	return name
}
