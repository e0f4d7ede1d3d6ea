package lost

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/loss"
)

// shortestID is the least of an ID that names a machine, so that a mistyped name does not.
const shortestID = 8

// find begins the plan for the machine that the user means. It may be a node, a server, or a deleted node that still has volumes.
// A new machine may have taken the name already, and is not meant.
func (h *Handlers) find(snap *state.Snapshot, name string) (*loss.Plan, error) {
	names := map[string]string{}
	consider := func(id, called string) {
		if called == name || len(name) >= shortestID && strings.HasPrefix(id, name) {
			names[id] = cmp.Or(called, id)
		}
	}
	for v := range snap.Volumes(state.Range{}) {
		if snap.Node(v.NodeID) == nil {
			consider(v.NodeID, v.NodeName)
		}
	}
	servers, _ := h.cfg.Raft.Servers()
	for _, s := range servers {
		consider(s.ID, h.member(s.ID).Meta.Name)
	}
	for n := range snap.Nodes(state.Range{}) {
		consider(n.ID, n.Name)
	}
	all := seq.SortedKeys(names)
	dead := seq.Select(all, func(id string) bool { return h.checkGone(snap, id, names[id]) == nil })
	switch {
	case len(all) == 0 || name == "":
		return nil, model.Errorf(model.CodeNotFound, "the cluster knows no machine %.80q: see steppe node list", name)
	case len(dead) == 0:
		return nil, h.checkGone(snap, all[0], names[all[0]])
	case len(dead) > 1:
		return nil, model.Errorf(model.CodeConflict, "several machines that are down match %.80q. Give the ID of one: %s",
			name, strings.Join(seq.Abridge(dead, 5), ", "))
	}
	plan := &loss.Plan{NodeID: dead[0], NodeName: names[dead[0]], Server: h.wasServer(snap, dead[0])}
	if n := snap.Node(plan.NodeID); n != nil {
		plan.Since = time.Unix(n.StatusUpdatedAt, 0).UnixNano()
	}
	return plan, nil
}

func (h *Handlers) member(id string) gossip.Member {
	members := h.cfg.Members()
	if i := slices.IndexFunc(members, func(m gossip.Member) bool { return m.ID == id }); i >= 0 {
		return members[i]
	}
	return gossip.Member{}
}

func (h *Handlers) isServer(id string) bool {
	servers, _ := h.cfg.Raft.Servers()
	return slices.ContainsFunc(servers, func(s consensus.Server) bool { return s.ID == id })
}

// wasServer also knows a server that autopilot has removed meanwhile, which would join again.
func (h *Handlers) wasServer(snap *state.Snapshot, id string) bool {
	if row := snap.Joined(id); row != nil {
		return row.Role == join.Server && !row.Revoked || h.isServer(id)
	}
	return h.isServer(id) || h.member(id).Meta.Server || h.cfg.Secured() && snap.Node(id) != nil // the founder has no row
}

// checkStillGone lets an operation go on if its machine returns too late to be admitted.
func (h *Handlers) checkStillGone(snap *state.Snapshot, p *loss.Plan) error {
	if row := snap.Joined(p.NodeID); row != nil && row.Revoked {
		return nil
	}
	return h.checkGone(snap, p.NodeID, p.NodeName)
}

// checkGone refuses a machine that may still be at work.
func (h *Handlers) checkGone(snap *state.Snapshot, id, name string) error {
	switch n := snap.Node(id); {
	case n != nil && n.CheckVersion() != nil && n.RestartGrace() == 0 && h.member(id).Status != gossip.StatusAlive: // it is never marked down
	case n != nil && n.Status == model.NodeStatusAway:
		return model.Errorf(model.CodeConflict, "the agent of %s was stopped on purpose, and its tasks may be running: "+
			"switch the machine off, and wait until steppe node list shows it as down", name)
	case h.member(id).Status == gossip.StatusAlive, n != nil && n.Status != model.NodeStatusDown && n.Status != model.NodeStatusDisconnected:
		return model.Errorf(model.CodeConflict,
			"%s is alive, so nothing was changed. To take it out without losing data: steppe node drain -enable -move-volumes %[1]s", name)
	}
	return nil
}

// voters counts the servers that vote, without one.
func (h *Handlers) voters(except string) int {
	servers, _ := h.cfg.Raft.Servers()
	return len(seq.Select(servers, func(s consensus.Server) bool { return s.Voter && s.ID != except }))
}
