package frontdoor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
)

// This file finds the ports at which a visitor reaches an instance without its route.

// IsOpenAtNode reports whether a job's group publishes a port, which is a result of apps.ListensAt, to everybody.
func IsOpenAtNode(snap *state.Snapshot, job *model.Job, g *model.TaskGroup, port string) bool {
	return apps.Publishes(g, port) && (!g.UsesBridge() || admitsStrangers(snap, job, g, port))
}

// admitsStrangers reports whether network policies let anybody connect to a port. A policy that selects by labels counts for all jobs.
func admitsStrangers(snap *state.Snapshot, job *model.Job, g *model.TaskGroup, port string) bool {
	opens := func(rules *model.NetworkRules) bool {
		return rules != nil && slices.ContainsFunc(rules.Allow, func(r *model.NetworkRule) bool { return admitsAnybody(r, port) })
	}
	for p := range snap.NetworkPolicies(state.Range{Namespace: job.Namespace}) {
		if (p.Subject.Job == "" || p.Subject.Job == job.ID) && opens(p.Rules.Inbound) {
			return true
		}
	}
	if g.NetworkPolicy != nil && g.NetworkPolicy.Inbound != nil {
		return opens(g.NetworkPolicy.Inbound)
	}
	ns := snap.Namespace(job.Namespace)
	return ns == nil || !ns.Closed
}

// admitsAnybody reports whether a rule opens a TCP port without naming who may connect.
func admitsAnybody(r *model.NetworkRule, port string) bool {
	if r.Namespace+r.NamespaceLabels+r.Job+r.Group+r.Service+r.Labels != "" || r.CIDR != "" && !strings.HasSuffix(r.CIDR, "/0") {
		return false
	}
	number, err := strconv.Atoi(port)
	return err != nil || len(r.Ports) == 0 || slices.ContainsFunc(r.Ports, func(text string) bool {
		ranges, _ := policy.ParsePorts(text) // admission refuses what is no port
		return slices.ContainsFunc(ranges, func(p policy.Ports) bool {
			return p.Protocol == policy.TCP && int(p.First) <= number && number <= int(p.Last)
		})
	})
}

// bypassedLogins adds a cause for each host whose login a published port leads past. Admission refuses such a job, but a Service, a
// network policy or a namespace can open the port later.
func bypassedLogins(snap *state.Snapshot, causes map[string]string) {
	if snap.LoginPage() == "" {
		return
	}
	for e := range snap.ServedRoutes() {
		if e.Route.Login == nil {
			continue
		}
		if job := snap.Job(e.Namespace, e.JobID); job != nil {
			if how := bypassOf(snap, job); how != "" {
				causes[alert.LoginBypassed+"/"+e.Host] = how + ", where anybody gets past the login"
			}
		}
	}
}

func bypassOf(snap *state.Snapshot, job *model.Job) string {
	for _, g := range job.TaskGroups {
		for _, port := range apps.LoginPorts(g) {
			if IsOpenAtNode(snap, job, g, port) {
				return fmt.Sprintf("job %s publishes its port %s on its node", job.ID, port)
			}
			if s := publishingService(snap, job, port); s != nil && admitsStrangers(snap, job, g, port) {
				return fmt.Sprintf("the Service %s opens the port %s of %s on all nodes", s.Name, port, job.ID)
			}
		}
	}
	return ""
}

// publishingService returns a Kubernetes Service whose node port leads everybody to a port of a job's pods, or nil.
func publishingService(snap *state.Snapshot, job *model.Job, port string) *kube.Service {
	return seq.Find(snap.PublishedServices(), func(s *kube.Service) bool {
		return s.Namespace == job.Namespace && len(s.Sources) == 0 && seq.Any(snap.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool {
			return a.Pod != nil && !a.Terminal() && slices.ContainsFunc(s.Bind(a.Pod, nil), func(bound model.PodService) bool {
				return bound.NodePort != 0 && strconv.Itoa(bound.Target) == port
			})
		})
	})
}
