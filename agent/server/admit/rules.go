package admit

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/control"
	"github.com/steppe-project/steppe/agent/server/storage/csi"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// maxViolations limits how many rule violations one response lists.
const maxViolations = 10

// checkRules refuses a job that breaks a rule of its namespace, or uses a host name or an NFS export that belongs to another
// namespace. job may be nil.
func checkRules(ctx context.Context, snap *state.Snapshot, job *model.Job) error {
	if job == nil || snap.Namespace(job.Namespace) == nil {
		return nil
	}
	ns := snap.Namespace(job.Namespace)
	if list := violations(snap, ns, job); len(list) > 0 && !inherits(snap, ns, job, list) {
		return model.Errorf(model.CodeInvalid, "namespace %q refuses job %q: %s", ns.Name, job.ID, strings.Join(firstViolations(list), "; "))
	}
	for _, g := range job.TaskGroups {
		for _, v := range g.VolumeRequests() {
			if v.NFS == "" || ns.ExportViolation(v.NFS) != "" {
				continue
			}
			if err := csi.CheckExport(rpc.PrincipalOf(ctx), snap, ns, v.NFS); err != nil {
				return err
			}
		}
	}
	return nil
}

func violations(snap *state.Snapshot, ns *tenancy.Namespace, job *model.Job) []string {
	return append(ns.Violations(job), hostViolations(snap, ns, job)...)
}

// inherits reports whether a job has the same tasks as its stored version, and no new rule violations. Such a job is accepted,
// so that a new rule does not block starting or scaling it, or changing its Services.
func inherits(snap *state.Snapshot, ns *tenancy.Namespace, job *model.Job, list []string) bool {
	now := snap.Job(job.Namespace, job.ID)
	if now == nil || slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return reconcile.Changed(now, job, g.Name) }) {
		return false
	}
	known := violations(snap, ns, now)
	if ns.Capabilities != nil && len(ns.Capabilities.OutsideBackends) > 0 { // violations name only the host, so compare full destinations too
		known = append(known, destinations(now)...)
		list = slices.Concat(list, destinations(job))
	}
	slices.Sort(known)
	return !slices.ContainsFunc(list, func(text string) bool {
		_, found := slices.BinarySearch(known, text)
		return !found
	})
}

// destinations returns the explicit addresses, with ports, and the URLs that a job tells the ingress to connect to.
func destinations(job *model.Job) (list []string) {
	for _, g := range job.TaskGroups {
		for _, s := range g.EachService {
			if s.Address != "" {
				list = append(list, s.Address+" "+s.PortLabel)
			}
			for _, r := range s.Routes {
				if r.ForwardAuth != nil {
					list = append(list, r.ForwardAuth.URL)
				}
			}
			list = append(list, seq.Select(s.Tags, func(tag string) bool {
				// with an explicit address, every tag counts: it may set the port
				return s.Address != "" || strings.Contains(strings.ToLower(tag), ".forwardauth.")
			})...)
		}
	}
	return list
}

func firstViolations(list []string) []string { return seq.Abridge(list, maxViolations) }

// hostViolations adds the violations that a namespace's own check cannot find: hosts in service tags, and hosts that other
// namespaces have reserved. Tags count even while the ingress ignores them, because that setting can change.
func hostViolations(snap *state.Snapshot, ns *tenancy.Namespace, job *model.Job) (list []string) {
	entries := routing.Blocks(job)
	if len(entries) == 0 && !tags.Uses(job) {
		return nil
	}
	owners := slices.Collect(seq.Filter(snap.Namespaces(state.Range{}), func(n *tenancy.Namespace) bool {
		return n.Capabilities != nil && len(n.Capabilities.RouteHosts) > 0
	}))
	if len(owners) > 0 && tags.Uses(job) {
		tagged, _ := tags.Entries(job, control.Middlewares(snap, job.Namespace))
		entries = append(entries, tagged...)
	}
	for _, e := range entries {
		own := ns.Reservation(e.Host)
		switch violation := ns.HostViolation(e.Host); {
		case e.Host == "", violation != "" && e.Origin == "":
		case violation != "":
			list = append(list, fmt.Sprintf("service %q: %s", e.Service, violation))
		case slices.ContainsFunc(owners, func(n *tenancy.Namespace) bool { return n.Reservation(e.Host) > own }):
			list = append(list, fmt.Sprintf("service %q: %s is reserved for another namespace: choose another host, or ask an operator", e.Service, e.Host))
		}
	}
	return slices.Compact(list)
}

// ruleWarnings names the rules that a stored job or its running instances break.
func ruleWarnings(snap *state.Snapshot, job *model.Job) []string {
	ns := snap.Namespace(job.Namespace)
	if ns == nil {
		return nil
	}
	var allocs []*model.AllocListStub
	if ns.Capabilities.RestrictsContainers() {
		for a := range snap.AllocsByJob(job.Namespace, job.ID) {
			allocs = append(allocs, a.Stub(false, true))
		}
	}
	return firstViolations(slices.Concat(ns.Warnings(job), hostViolations(snap, ns, job), standing.Notices(allocs), uncheckedUpdates(ns, job)))
}

// uncheckedUpdates names the groups that have no deployment, which is what checks signatures before an update stops anything.
func uncheckedUpdates(ns *tenancy.Namespace, job *model.Job) (list []string) {
	if ns.SignedImages() == nil || job.Type != model.JobTypeService && job.Type != model.JobTypeSystem {
		return nil
	}
	for _, g := range job.TaskGroups {
		if job.DeploymentStrategy(g) == nil {
			list = append(list, fmt.Sprintf("group %q: with max_parallel = 0, an update stops all instances even if its image turns out not to be signed: "+
				"set max_parallel to their number instead", g.Name))
		}
	}
	return list
}

// storedViolations checks a namespace's existing jobs against its new rules, and returns one violation for each job that breaks them.
func storedViolations(snap *state.Snapshot, ns *tenancy.Namespace) (list []string) {
	for job := range snap.JobsIn(ns.Name) {
		if job.ParentID == "" && len(ns.Violations(job)) > 0 {
			list = append(list, ns.Warnings(job)[0])
		}
	}
	return firstViolations(list)
}
