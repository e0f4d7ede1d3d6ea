package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/replace"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
	"github.com/steppe-project/steppe/model/tenancy"
)

// This file is the gate of a namespace's rules. It judges the rows that a command has written, so no command has to ask for it.
// All servers must reach the same verdict: a rule that becomes stricter or looser needs an entry in replay.go.

// MaxViolations limits how many violations of rules one message lists.
const MaxViolations = 10

// enforceRules fails a command that has written a job against a rule of its namespace.
func (x *tx) enforceRules(changes []state.Change) error {
	for i := range changes {
		if changes[i].Table != state.TableJobs || changes[i].After == nil || !x.follows(everyWriteMeetsRules) {
			continue
		}
		before, after := state.Rows[model.Job](&changes[i])
		ns := x.Txn.Namespace(after.Namespace)
		if ns == nil || onlyConfines(before, after) || ns.Admits(after) == nil && len(violations(&x.Snapshot, ns, after)) == 0 {
			continue
		}
		precedents := append(x.precedents(after, changes), before)
		if err := CheckViolations(&x.Snapshot, after, precedents...); err != nil {
			return err
		}
		excuses := func(earlier *model.Job) bool {
			return earlier != nil && ns.Admits(earlier) != nil && sameTasks(earlier, after)
		}
		if err := ns.Admits(after); err != nil && !slices.ContainsFunc(precedents, excuses) {
			return err
		}
	}
	return nil
}

// precedents returns the jobs that a new one may repeat although they break a rule: the parent of a launch, and what a release or a
// deployment has replaced that fails in the same command.
func (x *tx) precedents(job *model.Job, changes []state.Change) (list []*model.Job) {
	if parent := x.Job(job.Namespace, job.ParentID); parent != nil && parent.IsTemplate() && parent.Type == job.Type {
		launched := *parent
		launched.Name, launched.Meta, launched.Payload, launched.Priority = job.Name, job.Meta, job.Payload, job.Priority
		list = append(list, &launched)
	}
	for i := range changes {
		if was, is := state.Rows[model.Deployment](&changes[i]); was != nil && is != nil && was.Active() && is.Status == model.DeploymentFailed {
			list = append(list, x.replacedBy(is)...)
		}
		if was, is := state.Rows[apps.Record](&changes[i]); was != nil && is != nil && was.Work != nil && was.Failure == "" && is.Failure != "" {
			for _, prior := range was.Work.Priors {
				if prior.Job != nil {
					list = append(list, prior.Job.Job)
				}
			}
		}
	}
	return seq.Select(list, func(j *model.Job) bool {
		return j != nil && j.Namespace == job.Namespace && (j.ID == job.ID || j.ID == job.ParentID)
	})
}

// isPrior reports whether a job repeats one that a release in progress has replaced. enforceRules decides whether it may come back.
func (x *tx) isPrior(job *model.Job) bool {
	same := func(prior apps.Prior) bool {
		if prior.Job == nil || prior.Name != job.ID {
			return false
		}
		same, err := message.SameSpec(withoutCounts(prior.Job.Job), withoutCounts(job))
		return same && err == nil
	}
	return x.follows(priorsMayReturn) && slices.ContainsFunc(x.Releases(job.Namespace, apps.NameOf(job)), func(r *apps.Record) bool {
		return r.Work != nil && slices.ContainsFunc(r.Work.Priors, same)
	})
}

// replacedBy returns the job version before that of a deployment, which may be nil, and the versions that still run.
func (x *tx) replacedBy(d *model.Deployment) []*model.Job {
	list := []*model.Job{x.JobVersion(d.Namespace, d.JobID, d.JobVersion-1)}
	for a := range x.AllocsByJob(d.Namespace, d.JobID) {
		if !a.Terminal() && !slices.Contains(list, a.Job) {
			list = append(list, a.Job)
		}
	}
	return list
}

// CheckViolations refuses a job that has violations in its namespace, or a host name that belongs to another. It accepts a job that
// has the tasks of one of its precedents and no further violation, so that a new rule does not block stopping, starting or scaling
// it, or changing its Services. Precedents may be nil.
func CheckViolations(snap *state.Snapshot, job *model.Job, precedents ...*model.Job) error {
	ns := snap.Namespace(job.Namespace)
	if ns == nil {
		return nil
	}
	list := violations(snap, ns, job)
	if len(list) == 0 || slices.ContainsFunc(precedents, func(earlier *model.Job) bool { return earlier != nil && repeats(snap, ns, job, earlier, list) }) {
		return nil
	}
	return model.Errorf(model.CodeInvalid, "namespace %q refuses job %q: %s", ns.Name, job.ID, strings.Join(seq.Abridge(list, MaxViolations), "; "))
}

func violations(snap *state.Snapshot, ns *tenancy.Namespace, job *model.Job) []string {
	list := append(ns.Violations(job), HostViolations(snap, ns, job)...)
	if ns.Capabilities == nil || len(ns.Capabilities.Registries) == 0 {
		return list
	}
	for ref := range images.Refs(job) {
		if text := ns.HeldImageViolation(snap.Image(ref)); text != "" {
			list = append(list, text)
		}
	}
	return list
}

func sameTasks(earlier, job *model.Job) bool {
	from, to := withoutCounts(earlier), withoutCounts(job)
	return !slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return replace.Needed(from, to, g.Name) })
}

// repeats reports whether a job has the tasks of an earlier one, and whether that one has all the violations in list.
func repeats(snap *state.Snapshot, ns *tenancy.Namespace, job, earlier *model.Job, list []string) bool {
	if !sameTasks(earlier, job) {
		return false
	}
	known := violations(snap, ns, earlier)
	if ns.Capabilities != nil && len(ns.Capabilities.OutsideBackends) > 0 { // violations name only the host, so compare full destinations too
		known = append(known, destinations(earlier)...)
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

// HostViolations adds the violations that a namespace's own check cannot find: hosts in service tags, and hosts that other
// namespaces have reserved. Tags count even while the ingress ignores them, because that setting can change.
func HostViolations(snap *state.Snapshot, ns *tenancy.Namespace, job *model.Job) (list []string) {
	entries := routing.Blocks(job)
	if len(entries) == 0 && !tags.Uses(job) {
		return nil
	}
	owners := HostOwnersOf(snap)
	if len(owners) > 0 && tags.Uses(job) {
		tagged, _ := tags.Entries(job, snap.Middlewares(job.Namespace))
		entries = append(entries, tagged...)
	}
	name, _, _ := strings.Cut(repos.OwnerOf(ns), "/")
	parent := snap.Namespace(name)
	for _, e := range entries {
		if parent != nil && follows(snap, forksUseParentHosts) && owners.Violation(parent, e) == "" {
			continue // what a namespace has reserved is also for its previews and forks
		}
		if e.Host == "" || e.Origin == "" && ns.HostViolation(e.Host) != "" {
			continue
		}
		if violation := owners.Violation(ns, e); violation != "" {
			list = append(list, fmt.Sprintf("service %q: %s", e.Service, violation))
		}
	}
	return slices.Compact(list)
}

//msgp:ignore HostOwners

// HostOwners are the namespaces that have route_hosts.
type HostOwners []*tenancy.Namespace

// HostOwnersOf finds the HostOwners of a state.
func HostOwnersOf(snap *state.Snapshot) HostOwners {
	return slices.Collect(seq.Filter(snap.Namespaces(state.Range{}), func(n *tenancy.Namespace) bool {
		return n.Capabilities != nil && len(n.Capabilities.RouteHosts) > 0
	}))
}

// Violation says why a namespace may not have the host of a route, or returns "".
func (owners HostOwners) Violation(ns *tenancy.Namespace, e *routing.Entry) string {
	if violation := ns.HostViolation(e.Host); violation != "" {
		return violation
	}
	for _, owner := range owners {
		hosts := []string{e.Host}
		if e.Gateway != nil && strings.HasPrefix(e.Host, "*.") { // it stands for any number of labels
			hosts = append(hosts, seq.Select(owner.Capabilities.RouteHosts, func(host string) bool {
				return strings.HasSuffix(strings.ToLower(host), e.Host[1:])
			})...)
		}
		if slices.ContainsFunc(hosts, func(host string) bool { return owner.Reservation(host) > ns.Reservation(host) }) {
			return e.Host + " is reserved for another namespace: choose another host, or ask an operator"
		}
	}
	return ""
}
