package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// IngressSettings replaces the settings of the ingress, and derives all routes again. With CAS, it does so only if
// the current ModifyIndex equals that of Settings. Value: *ConfigResult.
type IngressSettings struct {
	Settings routing.Settings
	CAS      bool
}

func (c *IngressSettings) apart() string { return "ingress" }

func (c *IngressSettings) apply(x *tx) (result, error) {
	now := x.Txn.IngressSettings()
	if c.CAS && now.ModifyIndex != c.Settings.ModifyIndex {
		return &ConfigResult{}, nil
	}
	next := c.Settings
	next.ModifyIndex = x.index
	next.FloatingAddress = cmp.Or(next.FloatingAddress, now.FloatingAddress)
	if next.Floating() == "" {
		next.FloatingAddress = nil
	}
	next.Binding = cmp.Or(next.Binding, now.Binding)
	if next.Binding != nil && next.Binding.ID == "" {
		next.Binding = nil
	}
	next.Classes = cmp.Or(next.Classes, now.Classes)
	if len(next.ServedClasses()) == 0 {
		next.Classes = nil
	}
	next.Registry = cmp.Or(next.Registry, now.Registry)
	if next.RegistryHost() == "" {
		next.Registry = nil
	}
	next.Login = cmp.Or(next.Login, now.Login)
	if next.Login != nil && *next.Login == "" {
		next.Login = nil
	}
	x.Put(&next)
	if next.LoginHost() != now.LoginHost() {
		if err := x.moveLoginPage(next.Login != nil); err != nil {
			return nil, err
		}
	}
	if next.RegistryHost() != now.RegistryHost() {
		if err := x.moveRegistry(); err != nil {
			return nil, err
		}
	}
	if !slices.Equal(next.ServedClasses(), now.ServedClasses()) {
		if err := x.followClasses(); err != nil {
			return nil, err
		}
	}
	if next.Domain != now.Domain || next.Tags != now.Tags {
		for _, job := range jobsOf(slices.Collect(x.Routes())) {
			x.deriveRoutes(job.Namespace, job.ID)
		}
		x.retryConflicts()
	}
	return &ConfigResult{Updated: true}, nil
}

// moveRegistry gives the registry's route the host name of the settings. It fails if another route has that.
func (x *tx) moveRegistry() error {
	x.deriveRoutes(model.DefaultNamespace, routing.RegistryID)
	for e := range x.RoutesOfJob(model.DefaultNamespace, routing.RegistryID) {
		if !e.Served() {
			return model.Errorf(model.CodeConflict, "registry: %s has routes, and the registry needs a host name to itself: choose another", e.Host)
		}
	}
	x.retryConflicts()
	return nil
}

// followClasses opens and closes the LoadBalancers that have a class. It fails if one cannot get its port.
func (x *tx) followClasses() error {
	b := &binder{tx: x}
	for _, o := range slices.Collect(x.ObjectsOfKind("", "Service", "")) {
		if bytes.Contains(o.Manifest, []byte("loadBalancerClass")) {
			b.deriveService(o.Key.Namespace, o.Key.Name)
		}
		if b.refusal != nil {
			return fmt.Errorf("classes: in namespace %q, %w", o.Key.Namespace, b.refusal)
		}
	}
	return nil
}

// GatewayRoutes replaces the routes that the leader has derived from an HTTPRoute or GRPCRoute. ID is its routing.ObjectID. No value.
type GatewayRoutes struct {
	Namespace, ID string
	Entries       []*routing.Entry
}

func (c *GatewayRoutes) apply(x *tx) (result, error) {
	incomplete := func(e *routing.Entry) bool { return e == nil || e.Route == nil || e.Gateway == nil || e.Host == "" }
	if !strings.Contains(c.ID, " ") || slices.ContainsFunc(c.Entries, incomplete) {
		return nil, model.Errorf(model.CodeInvalid, "a route of Gateway API needs an object, a host, a route and a rule")
	}
	entries := c.Entries
	if x.Namespace(c.Namespace) == nil {
		entries = nil
	}
	if x.putEntries(c.Namespace, c.ID, entries) {
		x.retryConflicts()
	}
	return nil, nil
}

// TagRoutes replaces the routes that the leader has parsed from a job's tags. Apply does not parse tags itself: it must behave
// the same in every release, so the parser could never be improved. The command does nothing if the job has changed since, or
// if tags are turned off. No value.
type TagRoutes struct {
	Namespace      string
	JobID          string
	JobModifyIndex uint64
	Entries        []*routing.Entry
}

func (c *TagRoutes) apply(x *tx) (result, error) {
	if slices.ContainsFunc(c.Entries, func(e *routing.Entry) bool { return e == nil || e.Route == nil || e.Origin == "" }) {
		return nil, model.Errorf(model.CodeInvalid, "a route from a tag needs a route and an origin")
	}
	job := x.Job(c.Namespace, c.JobID)
	if job != nil && job.JobModifyIndex == c.JobModifyIndex && x.putRoutes(c.Namespace, c.JobID, c.Entries) {
		x.retryConflicts()
	}
	return nil, nil
}

// TaggedRoutes returns the routes that were read from a job's tags, as they were written.
func TaggedRoutes(snap *state.Snapshot, namespace, id string) []*routing.Entry {
	var out []*routing.Entry
	for e := range snap.RoutesOfJob(namespace, id) {
		if e.Origin != "" {
			out = append(out, e.AsWritten())
		}
	}
	return out
}

// updateRoutes updates routes after a job changes. The change may have freed a host name that another job's route is waiting for.
func (x *tx) updateRoutes(job *model.Job) {
	if x.deriveRoutes(job.Namespace, job.ID) {
		x.retryConflicts()
	}
}

// deriveRoutes rewrites a job's routes, and reports whether anything changed. Routes from tags are kept until the leader has
// parsed the tags again, so that no request fails during an update.
func (x *tx) deriveRoutes(namespace, id string) bool {
	if id == routing.RegistryID {
		return x.putEntries(namespace, id, x.Txn.IngressSettings().RegistryEntries())
	}
	if id == routing.LoginID {
		return x.deriveLoginPage()
	}
	if stored := slices.Collect(x.RoutesOfJob(namespace, id)); len(stored) > 0 && stored[0].Gateway != nil {
		return x.putEntries(namespace, id, seq.Map(stored, (*routing.Entry).AsWritten))
	}
	return x.putRoutes(namespace, id, TaggedRoutes(&x.Snapshot, namespace, id))
}

func (x *tx) retryConflicts() {
	for _, job := range jobsOf(slices.Collect(x.ConflictingRoutes())) {
		x.deriveRoutes(job.Namespace, job.ID)
	}
}

// jobsOf returns the distinct job IDs of route entries, which must be sorted by job.
func jobsOf(entries []*routing.Entry) []model.NamespacedID {
	return slices.Compact(seq.Map(entries, func(e *routing.Entry) model.NamespacedID {
		return model.NamespacedID{Namespace: e.Namespace, ID: e.JobID}
	}))
}

// putRoutes stores the routes from a job's route blocks, followed by those from its service tags (tagged), and reports whether
// anything changed.
func (x *tx) putRoutes(namespace, id string, tagged []*routing.Entry) (changed bool) {
	var entries []*routing.Entry
	job := x.Job(namespace, id)
	keepsGuards := job != nil && job.Stop && job.ParentID == "" && x.follows(stoppedJobsKeepGuards)
	if routing.Publishes(job) || keepsGuards {
		entries = routing.Blocks(job)
		if x.Txn.IngressSettings().Tags {
			entries = append(entries, tagged...)
		}
	}
	if keepsGuards { // so that the requests for those paths do not go to a broader route
		return x.putEntries(namespace, id, seq.Select(entries, func(e *routing.Entry) bool { return e.Route.Guarded() }))
	}
	byHost := map[string][]*routing.Entry{}
	for e := range x.RoutesOfJob(namespace, id) {
		byHost[e.AsWritten().Host] = append(byHost[e.AsWritten().Host], e)
	}
	var targets map[routing.Target]bool
	if len(entries) > 0 {
		targets = routing.TargetsOf(job)
	}
	for _, e := range entries {
		targets[routing.Target{Service: e.Service, Port: e.Port}] = true // a route from a tag may name a target that the job no longer has
		e.Inherit(byHost[e.Host], targets)
		e.SetIdleGroup(job)
	}
	return x.putEntries(namespace, id, entries)
}

// putEntries replaces the routes of a job or object, and reports whether anything changed. It writes only rows that differ, because
// every write is sent to every node.
func (x *tx) putEntries(namespace, id string, entries []*routing.Entry) (changed bool) {
	before := slices.Collect(x.RoutesOfJob(namespace, id))
	for i, e := range entries {
		e.Namespace, e.JobID, e.Number = namespace, id, i
		x.completeRoute(e)
		if i >= len(before) || !before[i].Equal(e) {
			x.Put(e)
			changed = true
		}
	}
	for _, e := range before[min(len(entries), len(before)):] {
		x.Delete(e)
		changed = true
	}
	if changed && id != routing.LoginID {
		x.deriveLoginPage()
	}
	return changed
}

// completeRoute fills in the fields of a route that depend on other cluster state.
func (x *tx) completeRoute(e *routing.Entry) {
	if v := x.Variable(e.Namespace, e.UsersVariable()); v != nil {
		e.UsersIndex = v.ModifyIndex
	}
	if e.Problem == "" && e.Host == "" {
		x.generateHost(e)
	}
	if job := x.Job(e.Namespace, e.JobID); e.Problem == "" && job != nil && job.Stop {
		e.Problem = routing.JobStopped
	}
	if e.Problem == "" {
		e.Problem = x.routeConflict(e)
		e.Conflict = e.Problem != ""
	}
}

func (x *tx) generateHost(e *routing.Entry) {
	e.Generated = true
	domain := x.Txn.IngressSettings().Domain
	if domain == "" {
		e.Problem = "the route has no host, and the cluster has no domain: give it a host, or run steppe ingress set -domain apps.example.com"
		return
	}
	e.Host = routing.GeneratedHost(domain, e.Namespace, e.Service)
	if model.CheckHost(e.Host) != nil {
		e.Problem = fmt.Sprintf("%s is too long for a host name: give the route a host", e.Host)
	}
}

// routeConflict says why another route keeps e from being served, or returns "". It does not name the job of another
// namespace, which the readers of e may not be allowed to see.
func (x *tx) routeConflict(e *routing.Entry) string {
	if !e.IsLoginPage() && e.Host == x.Txn.IngressSettings().LoginHost() && x.follows(loginHostIsReserved) {
		return fmt.Sprintf("%s belongs to the cluster's login page: choose another host", e.Host)
	}
	if x.takesHostOfFork(e) {
		return fmt.Sprintf("%s has the form fork-NAME--APP, which is reserved for forks: choose another host", e.Host)
	}
	overlapping := x.RoutesOfHost(routing.Wildcard(e.Host))
	if e.Host != model.AnyHost && routing.IsWildcard(e.Host) {
		overlapping = x.RoutesBelow(e.Host)
	}
	for other := range overlapping {
		if other.Namespace != e.Namespace && !e.IsLoginPage() && !other.IsLoginPage() {
			return fmt.Sprintf("%s overlaps a host of another namespace: choose another host, or ask an operator", e.Host)
		}
	}
	for other := range x.RoutesOfHost(e.Host) {
		sameJob := other.JobID == e.JobID
		switch {
		case other.Namespace != e.Namespace:
			return fmt.Sprintf("%s belongs to another namespace: choose another host, or ask an operator", e.Host)
		case sameJob && other.Number >= e.Number: // it is about to be replaced
		case e.IsLoginPage():
			return fmt.Sprintf("%s has routes: choose another host with steppe ingress set -login", e.Host)
		case e.IsRegistry() || other.IsRegistry(): // a route below its path would get the tokens of its users
			return fmt.Sprintf("%s belongs to the cluster's registry: choose another host", e.Host)
		case e.Collides(other) && other.Gateway != nil:
			return fmt.Sprintf("%s%s is already a route of the %s: choose another path, or remove that rule", e.Host, e.Route.Path, other.JobID)
		case e.Collides(other):
			return fmt.Sprintf("%s%s is already a route of service %q of job %q: choose another path, remove that route, or give both a weight",
				e.Host, e.Route.Path, other.Service, other.JobID)
		}
	}
	return ""
}

// requireRoutes refuses a job whose route blocks could not all be served.
func (x *tx) requireRoutes(job *model.Job) error {
	for e := range x.RoutesOfJob(job.Namespace, job.ID) {
		if err := x.requireLoginPage(e); err != nil {
			return err
		}
		if job.Stop || e.Origin != "" || e.Served() || e.Route.Closed != "" {
			continue
		}
		code := model.CodeInvalid
		if e.Conflict {
			code = model.CodeConflict
		}
		return model.Errorf(code, "service %q: %s", e.Service, e.Problem)
	}
	return x.requireLoginBackends(job)
}

// announceUsers records a variable's new version in the routes that read it for basic authentication, so that nodes fetch it.
// index is 0 for a deleted variable.
func (x *tx) announceUsers(namespace, path string, index uint64) {
	for _, e := range slices.Collect(x.RoutesWithUsers(namespace, path)) {
		next := *e
		next.UsersIndex = index
		x.Put(&next)
	}
}
