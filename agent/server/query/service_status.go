package query

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/traffic/netpolicy"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/standing"
)

// maxServiceProblems bounds the problems listed for a service. Even a thousand instances fail for only a few
// reasons.
const maxServiceProblems = 8

// Services describes services and says why they lack endpoints. An empty namespace, job or name
// means all. With a job, only that job's instances count.
func Services(snap *state.Snapshot, namespace, jobID, name string) []*insight.Service {
	d := &describer{snap: snap, name: name, found: map[model.NamespacedID]*insight.Service{}}
	for _, j := range d.candidates(namespace, jobID) {
		if j.ID == jobID || jobID == "" && !j.IsFinishedChild() && d.mayDeclare(j) {
			d.job(j)
		}
	}
	if jobID == "" {
		d.undeclared(namespace)
	}
	if len(d.found) == 0 {
		return nil
	}
	out := slices.SortedFunc(maps.Values(d.found), func(a, b *insight.Service) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
	})
	nodes := nodeProblems(snap)
	for _, s := range out {
		d.finish(s)
		for _, p := range nodes {
			if !strings.Contains(p.Reason, nodePortsClosed) || concerns(p, s) {
				s.Problems = append(s.Problems, p)
			}
		}
	}
	return out
}

// candidates returns at least the jobs that may have the service, by namespace and ID.
func (d *describer) candidates(namespace, jobID string) []*model.Job {
	if jobID != "" || d.name == "" {
		return slices.Collect(d.snap.Jobs(state.Range{Namespace: namespace, Prefix: jobID}))
	}
	jobs := slices.AppendSeq(slices.Collect(d.snap.JobsWithService(namespace, d.name)), d.snap.JobsWith(state.NamesLate, namespace))
	slices.SortFunc(jobs, func(a, b *model.Job) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.ID, b.ID))
	})
	return slices.Compact(jobs)
}

// nodePortsClosed is the text with which a node reports that its node ports are closed. It equals plugins.NodePortsClosed.
const nodePortsClosed = string(errtext.NodePortsClosed)

// concerns reports whether a node's "closed node ports" problem affects the service. If the problem names no port,
// all ports are closed.
func concerns(p *insight.ServiceProblem, s *insight.Service) bool {
	all := !strings.Contains(p.Reason, nodePortsClosed+"port ")
	return slices.ContainsFunc(s.Instances, func(i *insight.ServiceInstance) bool {
		return i.Route.NodePort != 0 && (all || strings.Contains(p.Reason, fmt.Sprintf("port %d ", i.Route.NodePort)))
	})
}

type describer struct {
	snap  *state.Snapshot
	name  string
	found map[model.NamespacedID]*insight.Service
}

// mayDeclare reports whether a job could have the requested service, so that the allocations of other jobs need
// not be read.
func (d *describer) mayDeclare(j *model.Job) bool {
	for _, g := range j.TaskGroups {
		for t, s := range g.EachService {
			if name, final := j.ServiceName(g, t, s); d.name == "" || !final || name == d.name || name == model.PodChecks {
				return true
			}
		}
	}
	return false
}

// service returns the description of a service, creating it if needed. For a service that was not requested it
// returns a throwaway value.
func (d *describer) service(namespace, name, job string) *insight.Service {
	key := model.NamespacedID{Namespace: namespace, ID: name}
	s := d.found[key]
	if s == nil {
		s = &insight.Service{Namespace: namespace, Name: name}
		if d.name == "" || d.name == name {
			d.found[key] = s
		}
	}
	if job != "" && !slices.Contains(s.Jobs, job) {
		s.Jobs = append(s.Jobs, job)
	}
	return s
}

func problem(remedy, format string, args ...any) *insight.ServiceProblem {
	return &insight.ServiceProblem{Reason: fmt.Sprintf(format, args...), Remedy: remedy}
}

func note(s *insight.Service, p *insight.ServiceProblem) {
	if p != nil && len(s.Problems) < maxServiceProblems && !slices.ContainsFunc(s.Problems, func(o *insight.ServiceProblem) bool { return *o == *p }) {
		s.Problems = append(s.Problems, p)
	}
}

func (d *describer) job(j *model.Job) {
	byGroup := map[string][]*model.Allocation{}
	for a := range d.snap.AllocsByJob(j.Namespace, j.ID) {
		byGroup[a.TaskGroup] = append(byGroup[a.TaskGroup], a)
		for _, s := range a.Pod.Blocks() {
			if !a.Terminal() && !slices.ContainsFunc(a.Services, func(o *model.AllocService) bool { return o.Name == s.Name }) {
				note(d.service(j.Namespace, s.Name, j.ID), d.silent(j, a, nil))
			}
		}
		for _, s := range a.Services {
			if !a.Pod.Lists(s) {
				continue
			}
			d.instance(a, s)
			if n := d.snap.Node(a.NodeID); n.RestartGrace() > 0 && !a.Terminal() {
				note(d.service(j.Namespace, s.Name, j.ID), problem("start the agent there again", "node %s is away, so nobody checks its instances", n.Name))
			}
		}
	}
	for _, g := range j.TaskGroups {
		idle := d.idle(j, g, byGroup[g.Name])
		for t, block := range g.EachService {
			name, final := j.ServiceName(g, t, block)
			if model.IsPodChecks(name) || g.BindsLate() && idle == nil {
				continue
			}
			for _, p := range []*insight.ServiceProblem{d.failover(j, g, name, block), d.unoffered(j, name, block)} {
				if p != nil {
					note(d.service(j.Namespace, name, j.ID), p)
				}
			}
			if idle != nil {
				note(d.service(j.Namespace, name, j.ID), idle)
				continue
			}
			reports := func(s *model.AllocService) bool { return s.Name == name || !final && (t == nil || s.Task == t.Name) }
			for _, a := range byGroup[g.Name] {
				if !a.Terminal() && !slices.ContainsFunc(a.Services, reports) {
					note(d.service(j.Namespace, name, j.ID), d.silent(j, a, t))
				}
			}
		}
	}
}

// failover returns why a service could not fail over now, or nil.
func (d *describer) failover(j *model.Job, g *model.TaskGroup, name string, s *model.Service) *insight.ServiceProblem {
	others := seq.Select(s.Failover, func(region string) bool { return region != j.Region })
	if len(others) == 0 || j.Stop || slices.Contains(j.Idle, g.Name) || d.snap.Failover(j.Namespace, name) != nil {
		return nil
	}
	if p := netpolicy.NewView(context.Background(), d.snap).BarsFailover(j, g); p != nil {
		return problem("remove the failover or the policy", "it cannot fail over, because another region cannot enforce network policy %q", p.Name)
	}
	return problem("run the service there, with a failover and with its port on a private network or a VPN that joins the regions",
		"it cannot fail over: no ready instance at a private address is offered by %s", strings.Join(others, ", "))
}

// unoffered returns why other regions cannot fail over to the instances of a service, or nil.
func (d *describer) unoffered(j *model.Job, name string, s *model.Service) *insight.ServiceProblem {
	if len(s.Failover) == 0 {
		return nil
	}
	for r := range d.snap.Registrations(j.Namespace, name) {
		if at, err := netip.ParseAddrPort(r.Route.Remote); err == nil && routing.PublicAddress(at.Addr()) {
			return problem("give its port the host_network of a private network or a VPN that joins the regions",
				"no region fails over to its instances at public addresses, because those connections would not be encrypted")
		}
	}
	return nil
}

// undeclared adds the services that no current job declares: instances of older job versions, and addresses that
// are still reserved.
func (d *describer) undeclared(namespace string) {
	registrations := d.snap.AllRegistrations()
	if namespace != "" && d.name != "" {
		registrations = d.snap.Registrations(namespace, d.name)
	}
	for r := range registrations {
		if namespace != "" && r.Namespace != namespace || d.name != "" && r.ServiceName != d.name {
			continue
		}
		if j := d.snap.Job(r.Namespace, r.JobID); j != nil && d.mayDeclare(j) {
			continue
		}
		a := d.snap.Alloc(r.AllocID)
		if a == nil {
			d.outside(r)
			continue
		}
		for _, s := range a.Services {
			if s.ID == r.ID && s.Name == r.ServiceName {
				d.instance(a, s)
			}
		}
	}
	for written := range d.snap.KubeServices(namespace) {
		if s := d.service(written.Namespace, written.Name, ""); len(s.Instances)+len(s.Problems) == 0 {
			note(s, problem("compare its selector and ports with kubectl get pods --show-labels", "the Kubernetes Service leads to no pod"))
		}
	}
	if len(d.found) == 0 && d.snap.ServiceAddress(namespace, d.name, "") != nil {
		note(d.service(namespace, d.name, ""), problem("run a job with a service of this name",
			"no job has this service any more; its address is kept for %.0f days", model.ServiceAddressRetention.Hours()/24))
	}
}

// outside adds an instance that a Kubernetes Service has outside the cluster.
func (d *describer) outside(r *model.ServiceRegistration) {
	s := d.service(r.Namespace, r.ServiceName, "")
	at := model.AllocService{ID: r.ID, Name: r.ServiceName, Address: r.Address, Port: r.Port, Route: r.Route, Status: r.Status}
	s.Instances, s.Ready = append(s.Instances, &insight.ServiceInstance{AllocService: at, Ready: true}), s.Ready+1
	if port := r.Route.VirtualPort; port != 0 && !slices.Contains(s.Ports, port) {
		s.Ports = append(s.Ports, port)
	}
}

// idle returns the reason why a group has no live allocation, or nil if it has one.
func (d *describer) idle(j *model.Job, g *model.TaskGroup, allocs []*model.Allocation) *insight.ServiceProblem {
	switch {
	case j.Stop:
		return problem("steppe job start "+j.ID, "job %q is stopped", j.ID)
	case j.IsTemplate():
		return problem("see its launches with steppe job status "+j.ID, "job %q has instances only while one of its launches runs", j.ID)
	case j.IsIdle(g.Name):
		return problem("a request to one of its routes starts it", "group %q of job %q is idle", g.Name, j.ID)
	case g.Count == 0 && g.Autoscaled():
		return problem("see why with steppe job autoscale "+j.ID, "group %q of job %q is autoscaled to 0", g.Name, j.ID)
	case g.Count == 0:
		return problem(fmt.Sprintf("steppe job scale %s %s 1", j.ID, g.Name), "group %q of job %q has count 0", g.Name, j.ID)
	case slices.ContainsFunc(allocs, func(a *model.Allocation) bool { return !a.Terminal() }):
		return nil
	}
	placing := "steppe explain " + j.ID + " says what would place it"
	if len(allocs) > 0 {
		switch a := slices.MaxFunc(allocs, func(a, b *model.Allocation) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) }); {
		case a.ClientStatus == model.ClientLost:
			return problem("bring the node back; "+placing, "%s was lost with node %s and is not replaced yet", a.Name, a.NodeName)
		case a.ClientStatus == model.ClientFailed && a.JobVersion == j.Version:
			return problem(look(a), "%s has failed and is not replaced yet", a.Name)
		case a.ClientStatus == model.ClientComplete && !a.ServerTerminal():
			return problem("steppe job start "+j.ID, "group %q of job %q has completed", g.Name, j.ID)
		}
	}
	return problem(placing, "group %q of job %q is not placed", g.Name, j.ID)
}

func look(a *model.Allocation) string { return fmt.Sprintf("see steppe alloc status %.8s", a.ID) }

// unreachable returns a problem if the servers have lost contact with an allocation, and nil otherwise.
func (d *describer) unreachable(a *model.Allocation) *insight.ServiceProblem {
	status := "purged"
	if n := d.snap.Node(a.NodeID); n != nil {
		if status = n.Status; status != model.NodeStatusDown && status != model.NodeStatusDisconnected {
			if a.ClientStatus != model.ClientUnknown {
				return nil
			}
			status = "back and has not reported yet"
		}
	}
	return problem("bring the node back, or wait for the replacement", "%s is on node %s, which is %s", a.Name, a.NodeName, status)
}

// silent returns the reason why a live allocation does not report a service of its group, or of task t.
func (d *describer) silent(j *model.Job, a *model.Allocation, t *model.Task) *insight.ServiceProblem {
	if p := d.unreachable(a); p != nil {
		return p
	}
	switch {
	case a.JobVersion != j.Version:
		return problem("see steppe job status "+j.ID, "%s still runs version %d of the job", a.Name, a.JobVersion)
	case t != nil && a.TaskStates[t.Name] != nil && a.TaskStates[t.Name].State == "dead":
		return problem(look(a), "task %q of %s has ended", t.Name, a.Name)
	case t != nil && a.TaskStates[t.Name] != nil && a.TaskStates[t.Name].Rests():
		return nil
	}
	return problem("wait, or "+look(a), "%s on node %s is starting or restarting", a.Name, a.NodeName)
}

func (d *describer) instance(a *model.Allocation, reported *model.AllocService) {
	s, route := d.service(a.Namespace, reported.Name, a.JobID), reported.Route
	i := &insight.ServiceInstance{AllocService: *reported, JobID: a.JobID, AllocID: a.ID, NodeID: a.NodeID, NodeName: a.NodeName}
	s.Instances, s.Headless = append(s.Instances, i), s.Headless || route.Headless
	if route.VirtualPort != 0 && !slices.Contains(s.Ports, route.VirtualPort) {
		s.Ports = append(s.Ports, route.VirtualPort)
	}
	row := d.snap.Registration(a.Namespace, i.Name, i.ID)
	switch {
	case a.ServerTerminal():
		i.Out = "stopping"
	case i.Deleted:
		i.Out = "deleted"
		note(s, problem(fmt.Sprintf("steppe alloc stop %.8s replaces it", a.ID), "the registration of %s was deleted", a.Name))
	case row == nil && !d.snap.MayServe(a):
		i.Out = "replica"
	case row == nil:
		i.Out = "unreachable"
		note(s, d.unreachable(a))
	case row.Ready():
		i.Ready = true
		s.Ready++
	default:
		failing(s, a, reported)
	}
	if row == nil {
		return
	}
	if own := d.snap.ServiceAddress(a.Namespace, i.Name, route.Instance); route.Instance != "" && own != nil {
		i.VirtualAddress = own.Address
	} else if route.Instance != "" && d.snap.ServiceNetwork() != nil {
		note(s, d.usedUp(a.Name))
	}
	switch {
	// The service has no port, and exists only for its checks.
	case route.VirtualPort == 0 && route.Headless && len(reported.Checks) > 0:
	case strings.HasSuffix(route.Local, ":0"): // on its own node, the service's address forwards all ports
	case route.VirtualPort == 0:
		note(s, problem("set port in the service block", "the service has no port in job %q, so its address leads nowhere", a.JobID))
	case route.Local == "" && route.Remote == "":
		note(s, problem("announce an IP address and a port", "the virtual address cannot lead to %q, which %s announces", i.Address, a.Name))
	case !reachedFromOthers(d.snap, row) && d.snap.Count(state.TableNodes) > 1:
		note(s, problem("give the service a port of the group's network block, on an address that other nodes reach", "%s is reached from node %s only",
			a.Name, a.NodeName))
	}
}

// failing adds a problem for each check that keeps an instance from being ready.
func failing(s *insight.Service, a *model.Allocation, reported *model.AllocService) {
	said := false
	checks := reported.Checks
	for _, other := range a.Services {
		if reported.Bound && other.Name == model.PodChecks {
			checks = other.Checks
		}
	}
	for _, c := range checks {
		switch {
		case c == nil || standing.OfCheck(c.Status) == standing.CheckSucceeded:
			continue
		case standing.OfCheck(c.Status) == standing.CheckUnderWay && c.Output == "":
			note(s, problem("wait", "check %q of %s on node %s has not passed yet", c.Name, a.Name, a.NodeName))
		default:
			note(s, problem(fmt.Sprintf("fix the task or the check; see steppe alloc checks %.8s", a.ID),
				"check %q of %s on node %s fails: %s", c.Name, a.Name, a.NodeName, cmp.Or(c.Output, "no output")))
		}
		said = true
	}
	if !said {
		note(s, problem("wait, or "+look(a), "%s on node %s is starting or restarting", a.Name, a.NodeName))
	}
}

func (d *describer) usedUp(who string) *insight.ServiceProblem {
	return problem("widen service_range on the servers, or purge jobs whose services are not needed",
		"%s has no virtual address: the range %s is used up", who, d.snap.ServiceNetwork().Range)
}

func (d *describer) finish(s *insight.Service) {
	if f := d.snap.Failover(s.Namespace, s.Name); f != nil {
		s.Failover, s.FailoverReady = f.Region, len(f.Endpoints)
	}
	slices.Sort(s.Ports)
	slices.SortFunc(s.Instances, func(a, b *insight.ServiceInstance) int {
		return cmp.Or(strings.Compare(a.NodeName, b.NodeName), strings.Compare(a.ID, b.ID))
	})
	switch address := d.snap.ServiceAddress(s.Namespace, s.Name, ""); {
	case address != nil:
		long := s.Name + "." + s.Namespace
		s.Address, s.Names = address.Address, []string{s.Name, long, long + ".svc.steppe"}
	case d.snap.ServiceNetwork() != nil && d.snap.FreeAddresses() == 0:
		s.Problems = append(s.Problems, d.usedUp("the service"))
	}
}

// nodeProblems returns the problems of nodes that cannot reach services or open node ports, one for each distinct
// cause.
func nodeProblems(snap *state.Snapshot) []*insight.ServiceProblem {
	byCause := map[string][]*model.Node{}
	for n := range snap.Nodes(state.Range{}) {
		if cause := n.Attributes[model.AttrServicesProblem]; cause != "" && n.Status != model.NodeStatusDown {
			byCause[cause] = append(byCause[cause], n)
		}
	}
	var out []*insight.ServiceProblem
	for _, cause := range seq.SortedKeys(byCause)[:min(len(byCause), maxServiceProblems)] {
		nodes := byCause[cause]
		who := nodes[0].Name
		if len(nodes) > 1 {
			who += fmt.Sprintf(" and %d more", len(nodes)-1)
		}
		if i := strings.Index(cause, nodePortsClosed); i >= 0 {
			out = append(out, problem("free the port, or choose another node_port", "node %s has %s", who, cause[i:]))
			continue
		}
		out = append(out, problem("until that is mended, dial the addresses of the instances from there", "node %s cannot balance connections: %s", who, cause))
	}
	return out
}
