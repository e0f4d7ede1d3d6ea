package admit

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/routing"
)

// checkRegions refuses a multiregion block that the command line has not expanded, and a failover to a region that nobody knows.
// A region that the job has already stays allowed, because it may be the one that is lost.
func (h *Handlers) checkRegions(snap *state.Snapshot, job *model.Job) error {
	if m := job.Multiregion; m != nil && (m.Rollout <= 0 || !slices.Contains(m.Names(), h.cfg.Region)) {
		return model.Errorf(model.CodeInvalid, "job %q has a multiregion block, and a request reaches only one region: "+
			"run its file with steppe job run or steppe apply", job.ID)
	}
	for _, region := range failoverRegions(job) {
		if h.cfg.KnowsRegion != nil && !h.cfg.KnowsRegion(region) && !slices.Contains(failoverRegions(snap.Job(job.Namespace, job.ID)), region) {
			return model.Errorf(model.CodeInvalid, "job %q: a service fails over to region %.64q, which is not known here: see steppe region list",
				job.ID, region)
		}
	}
	return nil
}

func failoverRegions(job *model.Job) (names []string) {
	for _, g := range cmp.Or(job, &model.Job{}).TaskGroups {
		for _, s := range g.EachService {
			names = append(names, s.Failover...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// publicFailovers names the services with a failover whose port would be at a public address. Each region knows only its own.
func publicFailovers(snap *state.Snapshot, job *model.Job) (out []string) {
	for _, g := range job.TaskGroups {
		for _, s := range g.EachService {
			i := slices.IndexFunc(g.Ports(), func(p model.GroupPort) bool { return p.Label == s.PortLabel })
			if len(s.Failover) == 0 || i < 0 {
				continue
			}
			isPublic := func(n *model.Node) bool {
				return (job.NodePool == model.AllNodePool || job.NodePool == n.NodePool) && hasPublicAddress(n, g.Ports()[i].HostNetwork)
			}
			if n := seq.Find(snap.Nodes(state.Range{}), isPublic); n != nil {
				out = append(out, fmt.Sprintf("service %q: no region fails over to its instances at public addresses, as on node %s, because those "+
					"connections would not be encrypted. Give port %q the host_network of a private network or a VPN", s.Name, n.Name, s.PortLabel))
			}
		}
	}
	return out
}

func hasPublicAddress(n *model.Node, hostNetwork string) bool {
	for _, network := range cmp.Or(n.NodeResources, &model.NodeResources{}).NodeNetworks {
		for _, a := range network.Addresses {
			if address, err := netip.ParseAddr(a.Address); err == nil && cmp.Or(a.Alias, "default") == cmp.Or(hostNetwork, "default") {
				return routing.PublicAddress(address) // a port gets the first address
			}
		}
	}
	return false
}

// regionWarnings compares a job with the version that it replaces, which may be nil.
func regionWarnings(snap *state.Snapshot, job, now *model.Job) (out []string) {
	elsewhere := func(names []string) string {
		return strings.Join(seq.Select(names, func(name string) bool { return name != job.Region }), ", ")
	}
	out = publicFailovers(snap, job)
	if now != nil && len(job.Multiregion.Names()) > max(1, len(now.Multiregion.Names())) {
		for ref := range images.Refs(now) {
			name := images.Canonical(ref)
			if images.Resolve(snap.Images(), name, now, "") != images.Resolve(snap.Images(), name, images.NextJob(job.Namespace), "") {
				out = append(out, fmt.Sprintf("job %q: the new regions get the latest build of %s, "+
					"and instances here keep an earlier one until they are replaced", job.ID, ref))
			}
		}
	}
	if now.Rollout() == 0 {
		return out
	}
	left := seq.Select(now.Multiregion.Names(), func(name string) bool { return !slices.Contains(job.Multiregion.Names(), name) })
	if names := elsewhere(left); names != "" {
		out = append(out, fmt.Sprintf("job %q also runs in %s, and no longer names that: it stays there until you name it again, as with -regions, "+
			"or stop it with -region", job.ID, names))
	}
	return out
}
