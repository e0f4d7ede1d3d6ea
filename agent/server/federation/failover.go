package federation

import (
	"context"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/traffic/netpolicy"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// Instances are imported ahead of any need, so these times do not delay a failover. They bound how long a dead one is used.
	importEvery   = time.Second
	importTimeout = 2 * time.Second
	// silentAfter is how long a region's last answer stands while it gives none, if no other region can serve. It outlasts an election there.
	silentAfter = 10 * time.Second
	// maxEndpoints bounds the instances of one service that are stored, and sent to every node.
	maxEndpoints = 64
)

// endpoints answers with instances of this region's own allocations only, so that a failover never leads on to a third region or back.
func (h *Handlers) endpoints(_ context.Context, r *msg.EndpointsRequest) (*msg.EndpointsResponse, error) {
	snap := h.cfg.Store.Snapshot()
	out := &msg.EndpointsResponse{}
	for _, id := range r.Services {
		f := regions.Failover{Namespace: id.Namespace, Name: id.ID, Region: h.cfg.Region}
		byPort := map[int]int{}
		for i := range snap.Registrations(id.Namespace, id.ID) {
			if byPort[i.Route.VirtualPort] < maxEndpoints && i.Ready() && !i.Canary && published(snap, i) && !isPublic(i.Route.Remote) {
				byPort[i.Route.VirtualPort]++
				f.Endpoints = append(f.Endpoints, regions.Endpoint{
					ID: i.ID, JobID: i.JobID, Address: i.Route.Remote, VirtualPort: i.Route.VirtualPort, Weight: i.Route.Weight, NodePort: i.Route.NodePort,
				})
			}
		}
		if len(f.Endpoints) > 0 {
			out.Services = append(out.Services, f)
		}
	}
	return out, nil
}

// published reports whether an instance is at a port that the scheduler has given to its allocation, and that its job opens.
// Other ports admit only this region's nodes, and an address that a job names may be anything.
func published(snap *state.Snapshot, i *model.ServiceRegistration) bool {
	at, err := netip.ParseAddrPort(i.Route.Remote)
	a := snap.Alloc(i.AllocID)
	if err != nil || a == nil || a.AllocatedResources == nil {
		return false
	}
	isOpen := func(p reach.Port) bool { return p.Host == int(at.Port()) && p.Asks != reach.Cluster }
	return slices.ContainsFunc(reach.Ports(a, a.Job), isOpen) && slices.ContainsFunc(a.AllocatedResources.Shared.Ports, func(p model.PortMapping) bool {
		return p.Value == int(at.Port()) && p.HostIP == at.Addr().String()
	})
}

// isPublic reports whether connections to an instance's address and port would cross the internet. Nothing encrypts those between
// regions, so no service fails over to such an address.
func isPublic(address string) bool {
	at, err := netip.ParseAddrPort(address)
	return err == nil && routing.PublicAddress(at.Addr().Unmap())
}

// wishes returns the regions to which each service fails over. A group that sleeps gets none, or no request would wake it.
func (h *Handlers) wishes(ctx context.Context, snap *state.Snapshot) map[model.NamespacedID][]string {
	out := map[model.NamespacedID][]string{}
	policies := netpolicy.NewView(ctx, snap)
	for job := range snap.JobsWithFailover() {
		for _, g := range job.TaskGroups {
			if policies.BarsFailover(job, g) != nil {
				continue
			}
			for t, s := range g.EachService {
				name, _ := job.ServiceName(g, t, s)
				id := model.NamespacedID{Namespace: job.Namespace, ID: name}
				for _, region := range s.Failover {
					if region != h.cfg.Region && !slices.Contains(job.Idle, g.Name) && !slices.Contains(out[id], region) {
						out[id] = append(out[id], region)
					}
				}
			}
		}
	}
	return out
}

// answer is the last that a region has said of its instances.
type answer struct {
	at       time.Time
	services map[model.NamespacedID]regions.Failover
	// silent is set if the region has not answered the last question.
	silent bool
}

// importEndpoints keeps the table of failovers current. It returns when no service has one.
func (h *Handlers) importEndpoints(ctx context.Context) {
	answers := map[string]*answer{}
	for {
		snap := h.cfg.Store.Snapshot()
		wishes := h.wishes(ctx, snap)
		h.askRegions(ctx, snap, wishes, answers)
		var err error
		if changed := changedFailovers(snap, wishes, answers); len(changed) > 0 {
			_, err = h.writer.Propose(ctx, "", &fsm.PutFailovers{Failovers: changed})
		}
		if len(wishes) == 0 && err == nil || !wake.Sleep(ctx, importEvery) {
			return
		}
	}
}

func (h *Handlers) askRegions(ctx context.Context, snap *state.Snapshot, wishes map[model.NamespacedID][]string, answers map[string]*answer) {
	if len(wishes) == 0 {
		return
	}
	asked := map[string][]model.NamespacedID{}
	for id, names := range wishes {
		for _, region := range names {
			asked[region] = append(asked[region], id)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for region, services := range asked {
		if answers[region] == nil { // a new leader goes on from what the last one has stored
			stored := seq.Filter(snap.Failovers(), func(f *regions.Failover) bool { return f.Region == region })
			answers[region] = newAnswer(seq.Map(slices.Collect(stored), func(f *regions.Failover) regions.Failover { return *f }))
		}
		last := answers[region]
		calls.Go(func() {
			out, err := msg.RegionEndpoints.Call(ctx, h.cfg.In(region), &msg.EndpointsRequest{Services: services})
			if err != nil {
				last.silent = true
				return
			}
			*last = *newAnswer(out.Services)
		})
	}
	calls.Wait()
}

// newAnswer does not rely on the other region to leave out its public addresses.
func newAnswer(services []regions.Failover) *answer {
	a := &answer{at: time.Now(), services: map[model.NamespacedID]regions.Failover{}}
	for _, f := range services {
		f.Endpoints = seq.Select(f.Endpoints, func(e regions.Endpoint) bool { return !isPublic(e.Address) })
		if len(f.Endpoints) > 0 {
			a.services[model.NamespacedID{Namespace: f.Namespace, ID: f.Name}] = f
		}
	}
	return a
}

// changedFailovers gives each service the instances of the first of its regions that has any. Silent regions come last.
func changedFailovers(snap *state.Snapshot, wishes map[model.NamespacedID][]string, answers map[string]*answer) (out []regions.Failover) {
	served := map[model.NamespacedID]bool{}
	for id, names := range wishes {
		silent := func(region string) bool { return answers[region].silent }
		for _, region := range slices.Concat(slices.DeleteFunc(slices.Clone(names), silent), seq.Select(names, silent)) {
			f, has := answers[region].services[id]
			if !has || time.Since(answers[region].at) > silentAfter {
				continue
			}
			f.Endpoints = withOwnNodePorts(snap, id, f.Endpoints)
			if !reflect.DeepEqual(&f, snap.Failover(id.Namespace, id.ID)) {
				out = append(out, f)
			}
			served[id] = true
			break
		}
	}
	for f := range snap.Failovers() {
		if !served[model.NamespacedID{Namespace: f.Namespace, ID: f.Name}] {
			out = append(out, regions.Failover{Namespace: f.Namespace, Name: f.Name})
		}
	}
	return out
}

// withOwnNodePorts keeps another region from opening a port on this one's nodes that the service does not have here.
func withOwnNodePorts(snap *state.Snapshot, service model.NamespacedID, endpoints []regions.Endpoint) []regions.Endpoint {
	own := map[int]bool{}
	for job := range snap.JobsWithNodePorts() {
		for name, port := range state.NodePortsOf(job) {
			own[port] = own[port] || job.Namespace == service.Namespace && name == service.ID
		}
	}
	return seq.Map(endpoints, func(e regions.Endpoint) regions.Endpoint {
		if !own[e.NodePort] {
			e.NodePort = 0
		}
		return e
	})
}
