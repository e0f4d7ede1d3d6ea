package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/usage"
)

// allRoutes is the Route value in the key of the series that sums all routes of a group. It cannot collide with a real route,
// whose address contains a slash.
const allRoutes = "all"

// acceptRoutes stores a report's route samples, skipping duplicates and routes that do not exist.
func (r *report) acceptRoutes(snap *state.Snapshot, in *usage.IngressReport) {
	if in == nil {
		return
	}
	r.Ingress = &usage.IngressReport{Watched: max(in.Watched, 0)}
	r.routes = map[usage.RouteID]usage.RouteSample{}
	known := map[usage.RouteID]bool{}
	listed := map[model.NamespacedID]bool{}
	for _, s := range in.Routes {
		if job := (model.NamespacedID{Namespace: s.ID.Namespace, ID: s.ID.JobID}); !listed[job] {
			listed[job] = true
			for e := range snap.RoutesOfJob(job.Namespace, job.ID) {
				known[routeID(e)] = true
			}
		}
		if known[s.ID] && s.Rates.Valid() && s.Quiet >= 0 {
			delete(known, s.ID)
			s.Answers = seq.Select(s.Answers[:min(len(s.Answers), usage.MaxAnswers)], usage.Answers.Valid)
			r.routes[s.ID] = s
			r.Ingress.Routes = append(r.Ingress.Routes, s)
		}
	}
}

func routeID(e *routing.Entry) usage.RouteID {
	return usage.RouteID{Namespace: e.Namespace, JobID: e.JobID, Service: e.Service, Address: e.Host + e.Route.Path}
}

// routesOf returns the served routes that lead to a group, each once. The job may be nil.
func routesOf(snap *state.Snapshot, job *model.Job, group string) []usage.RouteID {
	if job == nil {
		return nil
	}
	var out []usage.RouteID
	for e := range snap.RoutesOfJob(job.Namespace, job.ID) {
		if e.Served() && routing.Provides(job, job.Group(group), e.Service) && !slices.Contains(out, routeID(e)) {
			out = append(out, routeID(e))
		}
	}
	return out
}

// allHeard reports whether every node that may receive requests has reported its request counts. Nodes that are down are
// skipped, because their counts cannot be obtained.
func allHeard(snap *state.Snapshot, reports map[string]*report) bool {
	for n := range snap.Nodes(state.Range{}) {
		serves := n.Attributes[routing.AttrHTTPPort] != "" || n.Attributes[routing.AttrHTTPSPort] != ""
		gone := n.Status == model.NodeStatusDown || n.Status == model.NodeStatusDisconnected
		if r := reports[n.ID]; serves && !gone && (r == nil || r.Ingress == nil) {
			return false
		}
	}
	return true
}

// ingressReports returns the reports that contain request statistics.
func ingressReports(reports map[string]*report) []*report {
	return slices.DeleteFunc(slices.Collect(maps.Values(reports)), func(r *report) bool { return r.Ingress == nil })
}

// Traffic returns the current load on a group's ingress routes, summed over all nodes. It returns false if the group has no
// route, or if no node reports ingress traffic. It also does so just after this server has started, until all nodes have had
// time to report.
func (k *Keeper) Traffic(namespace, jobID, group string) (usage.Traffic, bool) {
	snap := k.cfg.Store.Snapshot()
	reports := k.freshReports(k.now())
	routes := routesOf(snap, snap.Job(namespace, jobID), group)
	heard := ingressReports(reports)
	out := usage.Traffic{Partial: !allHeard(snap, reports)}
	if len(routes) == 0 || len(heard) == 0 || out.Partial && !k.warm.Load() {
		return usage.Traffic{}, false
	}
	for _, r := range heard {
		for _, id := range routes {
			out.Requests += r.routes[id].Rates.Admitted
			out.InFlight += r.routes[id].Rates.InFlight
		}
	}
	return out, true
}

// Quiet returns the latest span of time in which no node has had a request for a group. It returns false if a node
// that may get requests has not reported lately.
func (k *Keeper) Quiet(namespace, jobID, group string) (from, until time.Time, ok bool) {
	snap := k.cfg.Store.Snapshot()
	until = k.now()
	reports := k.freshReports(until)
	routes := routesOf(snap, snap.Job(namespace, jobID), group)
	heard := ingressReports(reports)
	for _, r := range heard {
		quiet := r.Ingress.Watched
		for _, id := range routes {
			if s, has := r.routes[id]; has {
				quiet = min(quiet, s.Quiet)
			}
		}
		if last := r.at.Add(-quiet); last.After(from) {
			from = last
		}
		if r.at.Before(until) {
			until = r.at
		}
	}
	return from, until, len(heard) > 0 && allHeard(snap, reports)
}

// RouteRates returns the present rates of the routes that have had requests lately, summed over all nodes.
func (k *Keeper) RouteRates() map[usage.RouteID]usage.RouteRates {
	return totalRates(ingressReports(k.freshReports(k.now())))
}

// Answers returns what each node has counted of the answers of a route's instances.
func (k *Keeper) Answers(e *routing.Entry) (list []usage.Answers) {
	id, now := routeID(e), k.now()
	k.reportsMu.Lock()
	defer k.reportsMu.Unlock()
	for _, r := range k.reports {
		if now.Sub(r.at) <= fresh {
			list = append(list, r.routes[id].Answers...)
		}
	}
	slices.SortFunc(list, func(a, b usage.Answers) int {
		return cmp.Or(cmp.Compare(a.Instance, b.Instance), cmp.Compare(a.BrokenPage, b.BrokenPage))
	})
	return list
}

func totalRates(heard []*report) map[usage.RouteID]usage.RouteRates {
	total := map[usage.RouteID]usage.RouteRates{}
	for _, r := range heard {
		for id, s := range r.routes {
			rates := total[id]
			rates.Add(s.Rates)
			total[id] = rates
		}
	}
	return total
}

// routeSums adds up the nodes' traffic reports by route and by group. A route without requests gets a sum of zero, provided
// that at least one node reports ingress traffic.
func routeSums(snap *state.Snapshot, reports map[string]*report) map[msg.UsageKey]*sum {
	heard := ingressReports(reports)
	if len(heard) == 0 {
		return nil
	}
	total := totalRates(heard)
	byKey := map[msg.UsageKey]usage.RouteRates{}
	var job *model.Job
	for e := range snap.Routes() {
		if e.Gateway != nil || e.LeadsToAgent() || job != nil && job.Namespace == e.Namespace && job.ID == e.JobID {
			continue
		}
		job = snap.Job(e.Namespace, e.JobID)
		for _, g := range job.TaskGroups {
			for _, id := range routesOf(snap, job, g.Name) {
				for _, name := range []string{id.Address, allRoutes} {
					key := msg.UsageKey{Namespace: job.Namespace, JobID: job.ID, Group: g.Name, Route: name, Created: job.CreateIndex}
					rates := byKey[key]
					rates.Add(total[id])
					byKey[key] = rates
				}
			}
		}
	}
	out := make(map[msg.UsageKey]*sum, len(byKey))
	for key, rates := range byKey {
		out[key] = &sum{values: rates.Sample(), unused: rates.Requests+rates.InFlight == 0}
	}
	return out
}

func (k *Keeper) routes(ctx context.Context, q *msg.UsageQuery) (*msg.UsageResponse, error) {
	snap := k.cfg.Store.Snapshot()
	if _, err := queriedJobs(snap, q); err != nil {
		return nil, err
	}
	present := routeSums(snap, k.freshReports(k.now()))
	list, err := k.list(ctx, snap, q, present, ofJobs(ctx, q, true))
	if err != nil {
		return nil, err
	}
	out := &msg.UsageResponse{}
	for _, l := range list {
		key := l.key
		r := &usage.Route{Namespace: key.Namespace, JobID: key.JobID, Group: key.Group, Now: usage.Figures{}, History: l.history}
		if key.Route != allRoutes {
			r.Address = key.Route
		}
		if sum := present[key]; sum != nil {
			r.Now = sum.values.Figures()
		}
		out.Routes = append(out.Routes, r)
	}
	return out, nil
}
