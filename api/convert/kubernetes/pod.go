package kubernetes

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// These notes are true of nearly every chart, and ask for no change.
const (
	stopsWhenCutOff = "an instance stops when its node has not reached the servers for 30s, so that it never runs twice, " +
		"unless a host volume without auto_promote ties it to that node"
	softClaimSize = "the volume is a directory on one node, and its size is not limited unless a quota demands that"
	softLimit     = "the limit is not enforced"
	lateRemoval   = "the servers' job_gc_threshold says when finished jobs are removed"
	softRecreate  = "a new instance may start while an old one shuts down, unless that is a volume's only writer"
)

// IsGeneral reports whether a warning describes Steppe rather than its object, so that one for a whole chart is enough.
func IsGeneral(warning string) bool {
	general := []string{stopsWhenCutOff, softClaimSize, softLimit, lateRemoval, softRecreate}
	return slices.ContainsFunc(general, func(text string) bool { return strings.HasSuffix(warning, text) })
}

// permissions is what a workload's pods need of an agent's plugin block.
type permissions struct {
	line                              int // of the first field that needs one
	fields, capabilities              []string
	privileged, volumes, networkAdmin bool
	podLogs                           bool // they look for a kubelet's log files
}

// ask records a field that needs a permission.
func (p *permissions) ask(line int, field string) *permissions {
	p.line, p.fields = cmp.Or(p.line, line), append(p.fields, field)
	return p
}

// notePermissions says in one note what an agent must allow, as it is written in the agent's file.
func (w *workload) notePermissions() {
	p := &w.needs
	if p.fields == nil {
		return
	}
	var settings []string
	advice := ""
	if p.privileged {
		settings = append(settings, "allow_privileged = true")
	} else if p.networkAdmin {
		settings = append(settings, "allow_host_network_admin = true")
	}
	if p.volumes {
		settings = append(settings, "volumes { enabled = true }")
	}
	if p.capabilities != nil { // the list replaces the usual one
		names := slices.Concat(slices.Compact(slices.Sorted(slices.Values(p.capabilities))), strings.Fields(strings.ToLower(usualCapabilities)))
		settings = append(settings, "allow_caps = ["+strings.Join(seq.Map(names, strconv.Quote), ", ")+"]")
		advice = "; keep what its allow_caps has for other pods"
	}
	client := ""
	if p.podLogs {
		client = " client { kubelet_logs = true }"
	}
	w.note(p.line, differs, `for %s, the pods need nodes whose agent has: plugin "docker" { config { %s } }%s%s`,
		strings.Join(slices.Compact(slices.Sorted(slices.Values(p.fields))), ", "), strings.Join(settings, " "), client, advice)
}

// readinessGates lists the conditions for which nodes wait before a pod gets traffic or counts as healthy.
func (w *workload) readinessGates(g *convert.Block) {
	var gates []string
	line := w.pod.line("readinessGates")
	for _, gate := range w.pod.ReadinessGates {
		if len(strings.Fields(gate.ConditionType)) != 1 {
			w.fail(line, "each of readinessGates needs a conditionType, such as example.com/ready")
		}
		if !hasWord("PodScheduled Initialized ContainersReady PodReadyToStartContainers", gate.ConditionType) { // a ready pod has these
			gates = append(gates, gate.ConditionType)
		}
	}
	switch {
	case gates == nil:
	case !w.late():
		w.note(line, refused, "readinessGates: no controller can open the gate of a job file: apply the manifest, or delete it")
	default:
		g.Set("meta", literals(labels{model.MetaReadinessGates: strings.Join(gates, " ")}))
	}
}

// schedulingGates keeps a Pod waiting. The pods of a workload do not exist before they have a node, so nobody could open theirs.
func (w *workload) schedulingGates() {
	line := w.pod.line("schedulingGates")
	for _, gate := range w.pod.SchedulingGates {
		if w.Kind != "Pod" || !w.awaits(line, "the removal of its scheduling gate %q", gate.Name) {
			w.note(line, refused, "schedulingGates: a controller can open them only for a Pod that is applied by itself: delete them")
		}
	}
}

// shareResources passes the pod's own requests and limits on to its containers.
func (w *workload) shareResources() {
	pod := w.pod.Resources
	all := merged(pod.Requests, pod.Limits)
	if len(all) == 0 || len(w.pod.Containers) == 0 {
		return
	}
	for _, name := range keys(all) {
		if name != "cpu" && name != "memory" {
			w.note(pod.line(""), refused, "a pod's own resources are cpu and memory, and not %q: delete it", name)
		}
	}
	w.shareResource("cpu", 1e-3, "m")
	if w.shareResource("memory", mebibyte, "Mi") > 1 && pod.Limits["memory"] != "" {
		w.note(pod.lineOf("limits", "memory"), differs, "limits.memory: it limits each container that has no limit of its own, and not their sum")
	}
}

// shareResource gives the first container what the pod requests beyond its containers. It returns how many of them run together.
func (w *workload) shareResource(name string, unit float64, suffix string) (together int) {
	request, limit := w.amounts(w.pod.Resources, name, unit)
	requested := 0
	for i, c := range w.containers() {
		if i >= len(w.pod.InitContainers) || c.RestartPolicy == "Always" {
			own, _ := w.amounts(c.Resources, name, unit)
			requested, together = requested+own, together+1
		}
	}
	if request == 0 {
		return together
	}
	rest := max(0, request-requested)
	if w.pod.Resources.Requests[name] == "" && requested > 0 { // the pod's limit is its request only if no container has one
		rest = 0
	}
	for _, list := range [][]container{w.pod.Containers, w.pod.InitContainers} {
		for i := range list {
			r := &list[i].Resources
			own, ownLimit := w.amounts(*r, name, unit)
			own, rest = max(1, own+rest), 0
			if ownLimit = cmp.Or(ownLimit, limit); ownLimit > 0 {
				own, r.Limits = min(own, ownLimit), merged(r.Limits, labels{name: fmt.Sprint(ownLimit, suffix)})
			}
			r.Requests = merged(r.Requests, labels{name: fmt.Sprint(own, suffix)})
		}
	}
	return together
}

// hostNetworkOf returns the node's network on which a container's hostPort is opened; "" for the default.
func (w *workload) hostNetworkOf(p containerPort) string {
	switch {
	case p.HostIP == "", p.HostIP == "0.0.0.0", p.HostIP == "::", w.pod.HostNetwork:
	case p.HostIP == "127.0.0.1":
		return "loopback"
	default:
		w.note(p.line("hostIP"), refused, "hostIP: write 127.0.0.1, delete the line, or give the port a host_network in the job file")
	}
	return ""
}
