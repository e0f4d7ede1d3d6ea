package operator

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

const (
	// keyringAtOnce is how many agents are asked for their keys at a time.
	keyringAtOnce = 64
	// keyringTimeout bounds the call to one agent, and regionTimeout the call to one region. An agent that does
	// not answer in time is reported as an error.
	keyringTimeout = 5 * time.Second
	regionTimeout  = 60 * time.Second
	// maxNamed bounds the agents that an error names.
	maxNamed = 10
)

// Keyring operations that are checked against every agent's keys before they are sent to any agent.
const (
	opUse    = "use"
	opRemove = "remove"
)

// keyring reads or changes the gossip keys of all agents. Agents in other regions are reached through a server of
// their region.
func (h *Handlers) keyring(ctx context.Context, r *msg.KeyringRequest) (*msg.KeyringResponse, error) {
	if r.Within {
		return &msg.KeyringResponse{Members: h.keyringHere(ctx, r)}, nil
	}
	if r.Op == opUse || r.Op == opRemove {
		if err := allows(h.keyringAll(ctx, &msg.KeyringRequest{}), r); err != nil {
			return nil, err
		}
	}
	return &msg.KeyringResponse{Members: h.keyringAll(ctx, r)}, nil
}

// allows returns an error if a keyring change would cut agents off from gossip.
func allows(members []*msg.KeyringMember, r *msg.KeyringRequest) error {
	var lack []string
	for _, m := range members {
		has := slices.ContainsFunc(m.Keys, func(k []byte) bool { return bytes.Equal(k, r.Key) })
		switch {
		// Skip agents that are down, except servers when switching keys: without the new key they could elect their
		// own leader.
		case m.Down && (r.Op != opUse || !m.Server):
		case r.Op == opRemove && m.Err == "" && len(m.Keys) > 0 && bytes.Equal(m.Keys[0], r.Key):
			return model.Errorf(model.CodeConflict, "%s sends with that key: switch to another key first", m.Name)
		case r.Op == opUse && m.Err != "":
			lack = append(lack, fmt.Sprintf("%s (%s)", m.Name, m.Err))
		case r.Op == opUse && !has:
			lack = append(lack, m.Name)
		}
	}
	if len(lack) == 0 || r.Force {
		return nil
	}
	more := ""
	if len(lack) > maxNamed {
		more = fmt.Sprintf(" and %d more", len(lack)-maxNamed)
		lack = lack[:maxNamed]
	}
	return model.Errorf(model.CodeConflict,
		"agents are not known to have that key and would be cut off: %s%s: install it on them first, or force its use", strings.Join(lack, ", "), more)
}

// keyringAll sends the request to the agents of all regions, and returns their answers sorted by name.
func (h *Handlers) keyringAll(ctx context.Context, r *msg.KeyringRequest) []*msg.KeyringMember {
	var mu sync.Mutex
	out := []*msg.KeyringMember{}
	add := func(more ...*msg.KeyringMember) {
		mu.Lock()
		defer mu.Unlock()
		out = append(out, more...)
	}
	var wg sync.WaitGroup
	wg.Go(func() { add(h.keyringHere(ctx, r)...) })
	for _, region := range h.otherRegions() {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, regionTimeout)
			defer cancel()
			there := *r
			there.Within = true
			resp, err := msg.Keyring.Call(ctx, rpc.InRegion(h.cfg.Caller, region), &there)
			if err != nil {
				add(&msg.KeyringMember{Name: "region " + region, Err: err.Error()})
				return
			}
			add(resp.Members...)
		})
	}
	wg.Wait()
	slices.SortFunc(out, func(a, b *msg.KeyringMember) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// keyringHere sends the request to all agents of this region.
func (h *Handlers) keyringHere(ctx context.Context, r *msg.KeyringRequest) []*msg.KeyringMember {
	var out []*msg.KeyringMember
	slots := make(chan struct{}, keyringAtOnce)
	var wg sync.WaitGroup
	for _, m := range h.agents() {
		if m.Status == gossip.StatusLeft {
			continue
		}
		entry := &msg.KeyringMember{Name: m.Meta.Name + "." + m.Meta.Region}
		entry.Server = m.Meta.Server
		out = append(out, entry)
		if m.Status == gossip.StatusFailed {
			entry.Down, entry.Err =
				true, "it is down and keeps the keys that it has: if it lacks the present one when it returns, it needs it in its configuration"
			continue
		}
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			h.keyringAt(ctx, m, r, entry)
		})
	}
	wg.Wait()
	return out
}

// agents returns the members of this region. It adds what the state and Raft know, because gossip may take many seconds to tell this
// server of a new agent, or take one for failed that only some others cannot reach. An agent that misses a key is cut off.
func (h *Handlers) agents() []gossip.Member {
	byID := map[string]gossip.Member{}
	for _, m := range h.cfg.Members() {
		byID[m.ID] = m
	}
	servers, _ := h.cfg.Servers()
	for _, s := range servers {
		if _, known := byID[s.ID]; !known {
			meta := gossip.Meta{Name: s.Addr, Region: h.cfg.Region, Server: true, RPCAddr: s.Addr}
			byID[s.ID] = gossip.Member{ID: s.ID, Status: gossip.StatusAlive, Meta: meta}
		}
	}
	for n := range h.cfg.Store.Snapshot().Nodes(state.Range{}) {
		m, known := byID[n.ID]
		if known && m.Status != gossip.StatusFailed {
			continue
		}
		m.ID, m.Status, m.Meta.Name, m.Meta.Region = n.ID, gossip.StatusFailed, n.Name, h.cfg.Region
		if n.Status == model.NodeStatusReady || n.Status == model.NodeStatusInit {
			m.Status = gossip.StatusAlive
		}
		byID[n.ID] = m
	}
	return slices.Collect(maps.Values(byID))
}

// keyringAt sends the request to one agent, and stores the answer in entry.
func (h *Handlers) keyringAt(ctx context.Context, m gossip.Member, r *msg.KeyringRequest, entry *msg.KeyringMember) {
	ctx, cancel := context.WithTimeout(ctx, keyringTimeout)
	defer cancel()
	resp, err := msg.AgentKeyring.Call(ctx, h.cfg.Reach(m), &msg.KeyringRequest{Op: r.Op, Key: r.Key})
	switch {
	case err != nil:
		entry.Err = err.Error()
	case len(resp.Members) != 1:
		entry.Err = fmt.Sprintf("it answered for %d agents", len(resp.Members))
	default:
		entry.Keys = resp.Members[0].Keys
	}
}

// otherRegions returns the sorted names of the other regions that this server knows.
func (h *Handlers) otherRegions() []string {
	var out []string
	for _, m := range h.cfg.Federated() {
		if m.Status != gossip.StatusLeft {
			out = append(out, m.Meta.Region)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
