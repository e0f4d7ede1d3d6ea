package netpolicy

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
)

// end is one end of a connection: a group, an allocation, or only an address.
type end struct {
	policy.End
	namespace, name string
	// node is set if this end is a node's address, or a caller on a node's host network. advertised and tunnel are then the
	// node's advertised and WireGuard addresses (see callsFrom).
	node               *model.Node
	advertised, tunnel netip.Addr

	// The remaining fields are zero if the end is only an address.
	job   *model.Job
	group *model.TaskGroup
	// self describes the group's instance. Unlike End.Instance, it is also set if the group is outside the cluster's network.
	self    *policy.Instance
	target  *reach.Target
	outside string
	// alloc is the allocation that was named, or else a live one of the group if there is any.
	alloc *model.Allocation
	// service is the name by which the group was found.
	service string
}

func (v *View) groupEnd(job *model.Job, g *model.TaskGroup) *end {
	a := &model.Allocation{Namespace: job.Namespace, JobID: job.ID, TaskGroup: g.Name}
	if live := seq.Find(v.snap.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool { return !a.Terminal() }); live != nil {
		a.Pod = live.Pod // one pod stands for its workload, whose job has no Services
	} else if v.snap.ObjectOfJob(job.Namespace, cmp.Or(job.ParentID, job.ID)) != nil {
		a.Pod = &model.AllocPod{}
	}
	return v.newEnd(a, job, job.ID+"."+g.Name)
}

func (v *View) newEnd(a *model.Allocation, job *model.Job, name string) *end {
	e := &end{namespace: a.Namespace, name: name, job: job, group: job.Group(a.TaskGroup), target: v.target(a, job)}
	e.self = e.target.Instance
	e.outside, e.Machine = reach.Outside(e.group)
	if !e.Machine {
		e.Instance = e.self
	}
	return e
}

func (v *View) allocEnd(a *model.Allocation) *end {
	e := v.newEnd(a, a.Job, cmp.Or(a.Name, a.ID))
	e.alloc = a
	return v.locate(e)
}

// locate sets an end's address to that of a live instance. If none runs, it picks an address that an instance could have.
func (v *View) locate(e *end) *end {
	for a := range v.snap.AllocsByJob(e.namespace, e.job.ID) {
		if e.alloc == nil && a.TaskGroup == e.group.Name && a.ClientStatus == model.ClientRunning {
			e.alloc = a
		}
	}
	var known []string
	if e.alloc != nil {
		known = e.alloc.NetworkStatus.OwnAddresses()
		if len(known) > 0 {
			known = []string{v.inNetwork(e.alloc, known[0])}
		} else if n := v.snap.Node(e.alloc.NodeID); n != nil && e.Instance == nil {
			known = []string{v.nodeAddress(n).String()}
			v.callsFrom(e, n)
		}
	}
	if len(known) > 0 {
		e.Address, _ = netip.ParseAddr(known[0]) // an invalid address matches no range
	} else if e.Instance != nil {
		e.Address = v.network().Addr().Next().Next()
	}
	return e
}

func (v *View) network() netip.Prefix {
	c := v.snap.MeshConfig().OrDefault()
	return c.Prefix()
}

// inNetwork returns an allocation's alias, which is the cluster network address given to an instance that started without one.
// If there is no alias, it returns the allocation's own address.
func (v *View) inNetwork(a *model.Allocation, address string) string {
	if p := v.snap.MeshPeer(a.NodeID); p != nil {
		return cmp.Or(p.Aliases[address], address)
	}
	return address
}

// resolve finds the endpoints that a name refers to. A name shared by a job and a service means the service at the destination,
// as it would for a program, and the job at the source.
func (v *View) resolve(namespace, text string, d policy.Direction) ([]*end, error) {
	if address, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		return v.byAddress(address.Unmap().WithZone(""))
	}
	if v.mayRead(namespace) { // a child job's ID also contains a slash
		if ends := v.byName(namespace, text, d); len(ends) > 0 {
			return ends, nil
		}
	}
	name := text
	if first, rest, found := strings.Cut(text, "/"); found && first != "" {
		namespace, name = first, rest
	} else if ends, err := v.byAlloc(text); len(ends) > 0 || err != nil {
		return ends, err
	}
	if err := readJob.Check(v.who, namespace); err != nil {
		return nil, err
	}
	if ends := v.byName(namespace, name, d); len(ends) > 0 {
		return ends, nil
	}
	return nil, model.Errorf(model.CodeNotFound,
		"namespace %q has no job, JOB.GROUP, service or allocation %q: see steppe job status and steppe service list, or write NAMESPACE/NAME", namespace, name)
}

func (v *View) byName(namespace, name string, d policy.Direction) []*end {
	if v.snap.Namespace(namespace) == nil {
		return nil
	}
	if ends := v.byService(namespace, name); len(ends) > 0 && d == policy.Inbound {
		return ends
	}
	if ends := v.selectGroups(namespace, "", func(e *end) bool { return e.job.ID == name || e.name == name }); len(ends) > 0 {
		return ends
	}
	return v.byService(namespace, name)
}

// byService finds the groups that provide a service. It leaves out stopped jobs and child jobs, unless no other job has the service.
func (v *View) byService(namespace, name string) []*end {
	all := v.selectGroups(namespace, name, func(e *end) bool {
		return slices.ContainsFunc(e.self.Services, func(s string) bool { return strings.EqualFold(s, name) })
	})
	for r := range v.snap.Registrations(namespace, name) { // a Service may select only some pods of a workload
		if a := v.snap.Alloc(r.AllocID); a != nil && a.Pod != nil && !slices.ContainsFunc(all, func(e *end) bool { return e.job.ID == a.JobID }) {
			all = append(all, v.allocEnd(a))
			all[len(all)-1].service = name
		}
	}
	if current := seq.Select(all, (*end).current); len(current) > 0 {
		return current
	}
	return all
}

func (e *end) current() bool { return !e.job.Stop && e.job.ParentID == "" }

// selectGroups returns copies of some groups, with addresses.
func (v *View) selectGroups(namespace, service string, keep func(*end) bool) []*end {
	return seq.Map(seq.Select(v.groupsOf(namespace), keep), func(e *end) *end {
		own := *e
		own.service = service
		return v.locate(&own)
	})
}

// minPrefix is the minimum length of an allocation ID prefix, so that a short name is not mistaken for one.
const minPrefix = 4

func (v *View) byAlloc(prefix string) ([]*end, error) {
	if len(prefix) < minPrefix {
		return nil, nil
	}
	var ends []*end
	for a := range v.snap.Allocs(state.Range{Prefix: prefix}) {
		if !v.mayRead(a.Namespace) || a.Job.Group(a.TaskGroup) == nil {
			continue
		}
		if len(ends) > 0 {
			return nil, model.Errorf(model.CodeInvalid, "the IDs of several allocations begin with %q: give more of it", prefix)
		}
		ends = append(ends, v.allocEnd(a))
	}
	return ends, nil
}

// byAddress finds the service or the instance that has an address. If there is none, the result is just the plain address.
func (v *View) byAddress(address netip.Addr) ([]*end, error) {
	text := address.String()
	denied := rpc.Denied(v.who, "read-job in the namespace that has the address "+text)
	for s := range v.snap.AllServiceAddresses() {
		if s.Address != text {
			continue
		}
		if !v.mayRead(s.Namespace) {
			return nil, denied
		}
		if ends := v.byService(s.Namespace, s.Name); len(ends) > 0 {
			return ends, nil
		}
	}
	var found []*model.Allocation
	for a := range v.snap.Allocs(state.Range{}) {
		has := func(own string) bool { // a bridge address is node-local unless it has an alias in the cluster's network
			known := v.inNetwork(a, own)
			return known == text && v.network().Contains(address) || own == text && known != own
		}
		if !a.ClientTerminal() && slices.ContainsFunc(a.NetworkStatus.OwnAddresses(), has) && a.Job.Group(a.TaskGroup) != nil {
			found = append(found, a)
		}
	}
	switch {
	case len(found) == 0:
		e := &end{End: policy.End{Address: address}, name: text}
		if n := v.nodeAt(address); n != nil {
			v.callsFrom(e, n)
		}
		return []*end{e}, nil
	case slices.ContainsFunc(found, func(a *model.Allocation) bool { return !v.mayRead(a.Namespace) }):
		return nil, denied
	case len(found) > 1 && !v.network().Contains(address):
		return nil, model.Errorf(model.CodeInvalid, "instances on several nodes have the address %s: name a job or an allocation", text)
	}
	e := v.allocEnd(found[0])
	if v.network().Contains(address) {
		e.Address = address
	}
	return []*end{e}, nil
}

// behind translates a virtual port of the end's service to the port on which its instances listen. The result is 0 if that port
// is dynamic and no instance runs.
func (e *end) behind(port uint16) (listens uint16, virtual bool) {
	if e.service == "" {
		return port, false
	}
	if e.alloc != nil {
		for _, s := range e.alloc.Services {
			local, err := netip.ParseAddrPort(s.Route.Local)
			if err == nil && strings.EqualFold(s.Name, e.service) && s.Route.VirtualPort == int(port) {
				return local.Port(), true
			}
		}
	}
	for t, s := range e.group.EachService {
		name, _ := e.job.ServiceName(e.group, t, s)
		fixed := e.fixedPort(s.PortLabel)
		if s.PortLabel != "" && strings.EqualFold(name, e.service) && cmp.Or(s.VirtualPort, fixed, model.DefaultVirtualPort) == int(port) {
			return uint16(fixed), true
		}
	}
	return port, false
}

// fixedPort returns the number inside the group's network for a port's label or number, or 0 if it is dynamic.
func (e *end) fixedPort(label string) int {
	for _, p := range e.ports() {
		if p.Label == label {
			return insidePort(p)
		}
	}
	number, _ := strconv.ParseUint(label, 10, 16) // 0 for an unknown label
	return int(number)
}

func insidePort(p model.Port) int { return cmp.Or(max(p.To, 0), p.Value) }

func (e *end) ports() []model.Port {
	if e.group == nil || len(e.group.Networks) == 0 || e.group.Networks[0] == nil {
		return nil
	}
	return slices.Concat(e.group.Networks[0].ReservedPorts, e.group.Networks[0].DynamicPorts)
}

// declares reports whether the job file at this end of the connection names a port.
func (e *end) declares(port uint16) bool {
	_, virtual := e.behind(port)
	return virtual || slices.ContainsFunc(e.ports(), func(p model.Port) bool { return insidePort(p) == int(port) })
}

// published translates a port published on a node to the port inside the end's network. It returns 0 if port is not such a host port.
func (e *end) published(port uint16) uint16 {
	if e.Instance == nil || e.declares(port) {
		return 0
	}
	for _, p := range e.ports() {
		if p.Value == int(port) {
			return uint16(insidePort(p))
		}
	}
	if e.alloc == nil {
		return 0
	}
	if inside := cmp.Or(behindNodePort(e.alloc, port), behindPublished(e.alloc, port)); inside != port {
		return inside
	}
	return 0
}

// single reports whether the group at this end of the connection has only one instance.
func (e *end) single() bool {
	return e.group.Count == 1 && !e.job.IsTemplate() && e.job.Type != model.JobTypeSystem && e.job.Type != model.JobTypeSysbatch
}
