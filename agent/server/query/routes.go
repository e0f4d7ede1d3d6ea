package query

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strconv"
	"sync"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/ipv6"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/routing"
)

// shownProblems is the maximum number of nodes whose problems are included in a route listing.
const shownProblems = 5

func (q *Queries) routeList(ctx context.Context, r *msg.RouteQuery) (*msg.RouteListResponse, error) {
	tables := []state.Table{
		state.TableRoutes, state.TableIngressSettings, state.TableCertificates, state.TableRegistrations, state.TableNodes, state.TableJobs,
		state.TableFailovers,
		state.TableMeshConfig, state.TableMeshPeers,
	}
	return run(ctx, q, &r.QueryOptions, table(tables...),
		func(snap *state.Snapshot) (res result[msg.RouteListResponse], err error) {
			list := &routing.List{
				Nodes:  ingressNodes(snap, rpc.PrincipalOf(ctx).May(acl.Node, "", acl.Read)),
				ACME:   snap.IngressSettings().Email != "",
				Domain: snap.IngressSettings().Domain,
			}
			if authority := snap.IngressAuthority(); authority != nil {
				list.Authority = string(authority.Certificate)
			}
			owners := sync.OnceValue(func() *routing.Owners { return ownersOf(snap) })
			readable := slices.Collect(permitted(ctx, readJob, routesAround(snap, r)))
			marked := seq.Map(readable, func(e *routing.Entry) *routing.Entry { return apps.MarkGenerated(snap, e) })
			for _, e := range routing.TakeGuards(marked) {
				if cmp.Or(r.JobID, e.JobID) == e.JobID && (len(r.Hosts) == 0 || slices.Contains(r.Hosts, e.Host)) {
					list.Routes = append(list.Routes, routeStatus(snap, e, &list.Nodes, owners))
				}
			}
			list.Routes, res.next, err = pageOf(list.Routes, &r.QueryOptions, func(s *routing.Status) string {
				return fmt.Sprintf("%s %s %s %s %04d %t", s.Host, s.Route.Path, s.Namespace, s.JobID, s.Number, s.Route.Exact)
			})
			q.checkUsers(snap, list.Routes)
			res.resp = &msg.RouteListResponse{List: list}
			res.index = tableIndex(snap, tables...)
			return res, err
		})
}

// routesAround returns the routes that a query asks for, and at least those that they may take guards from.
func routesAround(snap *state.Snapshot, r *msg.RouteQuery) iter.Seq[*routing.Entry] {
	namespace := namespaceOf(&r.QueryOptions)
	var asked []*routing.Entry
	isNarrow := true
	switch {
	case r.Summary:
	case len(r.Hosts) > 0:
		asked = seq.Select(routesOfHosts(snap, r.Hosts), func(e *routing.Entry) bool { return visible(&r.QueryOptions, e.Namespace) })
	case r.JobID != "" && namespace != "":
		asked = slices.Collect(snap.RoutesOfJob(namespace, r.JobID))
	default:
		isNarrow = false
	}
	mayTakeGuards := func(e *routing.Entry) bool { return snap.HasGuardedRoutes(e.Namespace) }
	switch {
	case isNarrow && !slices.ContainsFunc(asked, mayTakeGuards):
		return slices.Values(asked)
	case namespace == "":
		return snap.Routes()
	}
	return snap.RoutesIn(namespace)
}

// routesOfHosts returns the routes that have one of some hosts, served or not.
func routesOfHosts(snap *state.Snapshot, hosts []string) []*routing.Entry {
	hosts = slices.Compact(slices.Sorted(slices.Values(hosts)))
	found := slices.Collect(seq.Filter(snap.UnservedRoutes(), func(e *routing.Entry) bool { return slices.Contains(hosts, e.Host) }))
	for _, host := range hosts {
		found = slices.AppendSeq(found, snap.RoutesOfHost(host))
	}
	return found
}

func routeStatus(snap *state.Snapshot, e *routing.Entry, nodes *routing.Nodes, owners func() *routing.Owners) *routing.Status {
	s := &routing.Status{Entry: *e, Idle: snap.Idle(e.Namespace, e.JobID, e.IdleGroup)}
	for _, name := range e.Services() {
		for r := range snap.Registrations(e.ServiceNamespace(), name) {
			if !e.LeadsTo(r.ID, r.JobID, r.Route.VirtualPort) {
				continue
			}
			s.Instances++
			if at, _ := netip.ParseAddrPort(r.Route.Local); claimed(snap, r) && owners().Foreign(e.ServiceNamespace(), at) {
				s.Foreign++
				continue
			}
			if r.Ready() && (r.Route.Local != "" || r.Route.Remote != "") {
				s.Ready++
			}
			if r.Ready() && r.Route.Local != "" && !reachedFromOthers(snap, r) {
				s.Local++
			}
		}
		if f := snap.Failover(e.Namespace, name); f != nil && s.Ready == 0 {
			s.Ready = len(seq.Select(f.Endpoints, func(to regions.Endpoint) bool { return e.Selects(to.ID, to.JobID) }))
			s.Instances = max(s.Instances, s.Ready)
		}
	}
	if e.LeadsToAgent() {
		s.Instances, s.Ready = nodes.Count, nodes.Count
	}
	if auth := e.Route.ForwardAuth; auth != nil {
		name, _ := auth.Service()
		s.AuthDown = name != "" && !seq.Any(snap.Registrations(e.Namespace, name), (*model.ServiceRegistration).Ready)
	}
	s.Certificate = certificateOf(snap, e)
	s.URL = nodes.URL(e, s.Certificate)
	if e.Route.MatchHeaders[routing.MatchScheme] == "https" {
		s.URL = nodes.URL(&routing.Entry{Host: e.Host, Route: &model.Route{Path: e.Route.Path, HTTPS: model.HTTPSRequired}}, nil)
	}
	return s
}

func certificateOf(snap *state.Snapshot, e *routing.Entry) *routing.CertificateStatus {
	c := snap.Certificate(e.Host)
	if c == nil || !e.Served() || e.Route.HTTPS == model.HTTPSOff {
		return nil
	}
	return &routing.CertificateStatus{
		Source: c.Source, Issuer: c.Issuer, NotAfter: c.NotAfter, Lapsed: c.Lapsed, RenewAt: c.RenewAt, Problem: c.Problem, RetryAt: c.RetryAt,
	}
}

func claimed(snap *state.Snapshot, r *model.ServiceRegistration) bool {
	return routing.Claimed(r.Route, snap.Alloc(r.AllocID), snap.Node(r.NodeID))
}

// ownersOf returns the servers' view of who owns each address. It is used only for explanations: each node makes its own routing decisions.
func ownersOf(snap *state.Snapshot) *routing.Owners {
	o := routing.NewOwners()
	for n := range snap.Nodes(state.Range{}) {
		o.AddMachine(ipv6.WithOthers(n))
	}
	for a := range snap.AllServiceAddresses() {
		address, _ := netip.ParseAddr(a.Address)
		o.AddService(a.Namespace, []netip.Addr{address}, nil, false)
	}
	for r := range snap.AllRegistrations() {
		o.AddService(r.Namespace, nil, []int{r.Route.NodePort}, false)
		if claimed(snap, r) {
			continue
		}
		for _, text := range []string{r.Route.Local, r.Route.Remote} {
			at, _ := netip.ParseAddrPort(text)
			o.AddInstance(r.Namespace, at)
		}
	}
	return o
}

// checkUsers sets UsersProblem on routes whose users variable does not parse. It skips variables that this server cannot
// decrypt, since that fault shows up elsewhere.
func (q *Queries) checkUsers(snap *state.Snapshot, routes []*routing.Status) {
	problems := map[*model.SealedVariable]string{}
	for _, s := range routes {
		sealed := snap.Variable(s.Namespace, s.UsersVariable())
		if _, checked := problems[sealed]; sealed != nil && !checked {
			problems[sealed] = ""
			if v, err := q.cfg.Secrets.OpenLocal(sealed); err == nil {
				if _, err := routing.ParseUsers(v); err != nil {
					problems[sealed] = err.Error()
				}
			}
		}
		s.UsersProblem = problems[sealed]
	}
}

// ingressNodes summarizes the nodes that serve routes. Their names and addresses are included only if details is set.
func ingressNodes(snap *state.Snapshot, details bool) routing.Nodes {
	var out routing.Nodes
	votes := map[[2]string]int{}
	var usual [2]string
	for n := range snap.Nodes(state.Range{}) {
		ports := ingressPorts(n)
		if ports == [2]string{} || n.Status != model.NodeStatusReady && n.Status != model.NodeStatusAway {
			continue
		}
		out.Count++
		votes[ports]++
		if votes[ports] > votes[usual] {
			usual = ports
		}
		problem := cmp.Or(n.Attributes[routing.AttrProblem], n.Attributes[routing.AttrClosed])
		if problem != "" {
			out.Impaired++
		}
		if details && problem != "" && len(out.Problems) < shownProblems {
			out.Problems = append(out.Problems, routing.NodeProblem{Node: n.Name, Problem: problem})
		}
	}
	out.HTTPPort, _ = strconv.Atoi(usual[0]) // 0 for a port that is turned off
	out.HTTPSPort, _ = strconv.Atoi(usual[1])
	if details {
		out.Addresses = nodeAddresses(snap, usual)
	}
	return out
}

// nodeAddresses computes the value of routing.Nodes.Addresses. usual holds the HTTP and HTTPS ports that most nodes' ingress
// proxies listen on.
func nodeAddresses(snap *state.Snapshot, usual [2]string) map[string]string {
	addresses := map[string]string{}
	for n := range snap.Nodes(state.Range{}) {
		reason := ""
		switch ports := ingressPorts(n); {
		case n.Status != model.NodeStatusReady && n.Status != model.NodeStatusAway:
			reason = fmt.Sprintf("node %s is %s", n.Name, n.Status)
		case ports == [2]string{}:
			reason = fmt.Sprintf("node %s has no ingress", n.Name)
		case ports != usual:
			reason = fmt.Sprintf("node %s has other ports, %s for HTTP and %s for HTTPS", n.Name, cmp.Or(ports[0], "none"), cmp.Or(ports[1], "none"))
		}
		for _, address := range append(ipv6.WithOthers(n), n.Attributes[routing.AttrPublicAddress], snap.IngressSettings().Floating()) {
			if _, known := addresses[address]; address != "" && (!known || reason == "") { // a new machine may reuse the address of the one it replaced
				addresses[address] = reason
			}
		}
	}
	return addresses
}

func ingressPorts(n *model.Node) [2]string {
	return [2]string{n.Attributes[routing.AttrHTTPPort], n.Attributes[routing.AttrHTTPSPort]}
}

func (q *Queries) ingressGet(ctx context.Context, r *msg.StatusRequest) (*msg.IngressSettingsResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableIngressSettings),
		func(snap *state.Snapshot) (result[msg.IngressSettingsResponse], error) {
			resp := &msg.IngressSettingsResponse{Settings: new(*snap.IngressSettings())}
			if b := resp.Settings.Binding; b != nil {
				resp.Settings.Binding = &routing.Binding{ID: b.ID}
			}
			return result[msg.IngressSettingsResponse]{resp: resp, index: snap.TableIndex(state.TableIngressSettings)}, nil
		})
}
