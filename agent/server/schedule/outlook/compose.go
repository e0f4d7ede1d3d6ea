package outlook

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/routing"
)

// cluster has what the answers for all machines share.
type cluster struct {
	snap    *state.Snapshot
	now     time.Time
	voters  []Server
	volumes map[string][]*model.HostVolume // by node
	// doors counts the nodes with an ingress, if there are routes.
	doors int
}

func compose(snap *state.Snapshot, trials map[string]*trial, voters []Server, now time.Time) *loss.Outlook {
	c, out := newCluster(snap, voters, now), &loss.Outlook{}
	add := func(id, name string, t *trial) {
		out.Count++
		risks := c.assess([]string{id}, "-lose "+hint.Word(name), cmp.Or(t, &trial{}))
		if len(risks) > 0 {
			out.Machines = append(out.Machines, loss.Machine{ID: id, Name: name, Risks: risks})
		}
	}
	for n := range seq.Filter(snap.Nodes(state.Range{}), isUp) {
		add(n.ID, n.Name, trials[n.ID])
		if trials[n.ID] == nil {
			out.Unknown++
		}
	}
	for _, s := range voters {
		if !s.Down && !isUp(snap.Node(s.ID)) {
			add(s.ID, s.Name, nil)
		}
	}
	slices.SortStableFunc(out.Machines, func(a, b loss.Machine) int { return cmp.Compare(a.Name, b.Name) })
	if c.doors > 1 && snap.IngressSettings().Floating() == "" && snap.Count(state.TableZones) == 0 {
		out.Notes = append(out.Notes, "A host name that points to a lost machine stays down, unless your own load balancer leads around it. "+
			"Cure: steppe dns connect, or steppe ingress set -floating-address")
	}
	return out
}

func newCluster(snap *state.Snapshot, voters []Server, now time.Time) *cluster {
	c := &cluster{snap: snap, now: now, voters: voters, volumes: map[string][]*model.HostVolume{}}
	for v := range snap.Volumes(state.Range{}) {
		c.volumes[v.NodeID] = append(c.volumes[v.NodeID], v)
	}
	for n := range snap.Nodes(state.Range{}) {
		if isUp(n) && routing.HasIngress(n) && snap.HasRoutes() {
			c.doors++
		}
	}
	return c
}
