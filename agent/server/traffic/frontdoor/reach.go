package frontdoor

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// roundPause is the least time between the beginnings of two surveys. Only what two in a row find counts.
	roundPause = 2 * time.Second
	// settleTime is how long a new leader or a new floating address waits for that before anything moves by choice.
	settleTime = 6 * time.Second
	// A survey covers maxDoors nodes with an ingress beside those that are avoided, and maxTargets nodes with instances.
	maxDoors   = 8
	maxTargets = 32
	// discardPort is the one port at a node's end of the tunnel that answers, with a reset.
	discardPort = "9"
)

// verdict is what a survey has found.
type verdict struct {
	// avoided says, by a node's ID, why clients are better sent to another.
	avoided map[string]string
	// lonely is the node at which nobody else reaches the floating address.
	lonely string
}

// confirmedBy returns what both verdicts have.
func (v verdict) confirmedBy(earlier verdict) verdict {
	both := verdict{avoided: maps.Clone(v.avoided)}
	maps.DeleteFunc(both.avoided, func(id, _ string) bool { return earlier.avoided[id] == "" })
	if v.lonely == earlier.lonely {
		both.lonely = v.lonely
	}
	return both
}

func (d *Door) lastVerdict() verdict {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.verdict
}

// watchLinks has the nodes try one another while the leader decides where clients go.
func (d *Door) watchLinks(ctx context.Context) {
	var last verdict
	for ctx.Err() == nil {
		snap, due := d.cfg.Store.Snapshot(), time.Now().Add(roundPause)
		unused := snap.IngressSettings().Floating() == "" && snap.Count(state.TableZones) == 0
		var found verdict
		if !unused && !held(snap) {
			s := d.planSurvey(snap)
			s.run(ctx, d.cfg.Node)
			found = s.judge(d.lastVerdict())
		}
		d.mu.Lock()
		d.verdict, last = found.confirmedBy(last), found
		d.mu.Unlock()
		if unused {
			return
		}
		wake.Sleep(ctx, time.Until(due))
	}
}

// site is a node with the address at which others try it.
type site struct {
	*model.Node
	address string
}

// survey is one round, in which each door tries the other doors, the nodes with instances, its gateway, and the floating address.
type survey struct {
	doors, targets []site
	floating       site
	// answers are by the ID of a door. One that has not answered has none.
	answers map[string]*msg.KnockResponse
}

func (d *Door) planSurvey(snap *state.Snapshot) *survey {
	d.mu.Lock()
	avoided, holder := d.verdict.avoided, d.float.holder
	d.mu.Unlock()
	s := &survey{targets: targetsOf(snap), answers: map[string]*msg.KnockResponse{}}
	nodes := seq.Select(ingressNodes(snap), alive)
	slices.SortStableFunc(nodes, func(a, b *model.Node) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	for _, n := range nodes {
		if n.ID == holder.NodeID || len(s.doors) < min(maxDoors+len(avoided), 2*maxDoors) {
			s.doors = append(s.doors, site{n, net.JoinHostPort(doorAddress(snap, n), portOf(n))})
		}
		if n.ID == holder.NodeID && holder.Holds {
			s.floating = site{n, net.JoinHostPort(holder.Address, portOf(n))}
		}
	}
	return s
}

// doorAddress returns where other nodes find an ingress. A NAT need not let them in at its public address.
func doorAddress(snap *state.Snapshot, n *model.Node) string {
	if n.Attributes[routing.AttrPublicAddress] != "" {
		return addressOf(snap, n, true)
	}
	return cmp.Or(addressOf(snap, n, false), addressOf(snap, n, true))
}

func portOf(n *model.Node) string {
	return cmp.Or(n.Attributes[routing.AttrHTTPPort], n.Attributes[routing.AttrHTTPSPort], "80")
}

// targetsOf returns nodes that have instances of routes. Their end of the tunnel stands in for those, which spares their logs.
func targetsOf(snap *state.Snapshot) (targets []site) {
	for e := range snap.ServedRoutes() {
		for r := range snap.Registrations(e.Namespace, e.Service) {
			n, address := snap.Node(r.NodeID), r.Route.Remote
			if n == nil || !r.Ready() || slices.ContainsFunc(targets, func(t site) bool { return t.ID == n.ID }) {
				continue
			}
			if peer := snap.MeshPeer(n.ID); peer != nil && snap.MeshConfig().InUse() && peer.NodeAddress().IsValid() {
				address = net.JoinHostPort(peer.NodeAddress().String(), discardPort)
			}
			targets = append(targets, site{n, address})
			if len(targets) == maxTargets {
				return targets
			}
		}
	}
	return targets
}

func (s *survey) run(ctx context.Context, node func(id string) rpc.Caller) {
	if len(s.doors) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, msg.KnockTimeout+time.Second)
	defer cancel()
	request := &msg.KnockRequest{Addresses: seq.Map(slices.Concat(s.doors, s.targets, []site{s.floating}), func(t site) string { return t.address })}
	var asking sync.WaitGroup
	var mu sync.Mutex
	for _, door := range s.doors {
		asking.Go(func() {
			if answer, err := msg.ClientKnock.Call(ctx, node(door.ID), request); err == nil { // an absent agent tells nothing
				mu.Lock()
				defer mu.Unlock()
				s.answers[door.ID] = answer
			}
		})
	}
	asking.Wait()
}

func opens(a *msg.KnockResponse, t site) bool { return slices.Contains(a.Open, t.address) }

func reaches(a *msg.KnockResponse, t site) bool {
	return opens(a, t) || slices.Contains(a.Refused, t.address)
}

// witnesses returns the answers of all doors but some.
func (s *survey) witnesses(except ...string) (answers []*msg.KnockResponse) {
	for id, a := range s.answers {
		if !slices.Contains(except, id) {
			answers = append(answers, a)
		}
	}
	return answers
}

// missed returns the names of the nodes with instances that a door does not reach, although another does.
func (s *survey) missed(door site) (names []string) {
	for _, t := range s.targets {
		others := s.witnesses(door.ID, t.ID)
		reachable := slices.ContainsFunc(others, func(a *msg.KnockResponse) bool { return reaches(a, t) }) || len(others) == 0 && s.answers[t.ID] != nil
		if t.ID != door.ID && reachable && !reaches(s.answers[door.ID], t) {
			names = append(names, t.Name)
		}
	}
	return names
}

// closed reports whether a door's ingress admits none of the others, although they get into some other ingress.
func (s *survey) closed(door site) (closed bool) {
	for id, a := range s.answers {
		if id != door.ID && opens(a, door) {
			return false
		}
		closed = closed || id != door.ID && slices.ContainsFunc(s.doors, func(third site) bool { return third.ID != id && opens(a, third) })
	}
	return closed && !strings.HasPrefix(door.address, ":")
}

// stranded returns the gateway that a door does not reach, while another door reaches its own. Many routers ignore pings, so silence
// counts only if the gateway has answered before, or answers another door.
func (s *survey) stranded(door site) (gateway string) {
	own := s.answers[door.ID]
	if own == nil || own.Gateway == nil || own.Gateway.Answers {
		return ""
	}
	for _, a := range s.witnesses(door.ID) {
		if g := a.Gateway; g != nil && g.Answers && (own.Gateway.HasAnswered || g.Address == own.Gateway.Address) {
			return own.Gateway.Address
		}
	}
	return ""
}

// judge avoids the doors that are worse than the best. One that has not answered stays as it was.
func (s *survey) judge(before verdict) verdict {
	v := verdict{avoided: map[string]string{}}
	open := seq.Select(s.doors, func(door site) bool { return !s.closed(door) && s.stranded(door) == "" })
	missed, fewest := map[string][]string{}, len(s.targets)
	for _, door := range seq.Select(open, func(door site) bool { return s.answers[door.ID] != nil }) {
		missed[door.ID] = s.missed(door)
		fewest = min(fewest, len(missed[door.ID]))
	}
	for _, door := range s.doors {
		switch {
		case s.stranded(door) != "":
			v.avoided[door.ID] = "it does not reach its gateway " + s.stranded(door)
		case !slices.Contains(open, door):
			v.avoided[door.ID] = "no other node reaches its ingress at " + door.address
		case len(missed[door.ID]) > fewest:
			v.avoided[door.ID] = "it does not reach the instances on " + strings.Join(seq.Abridge(missed[door.ID], 5), ", ")
		case s.answers[door.ID] == nil && before.avoided[door.ID] != "":
			v.avoided[door.ID] = before.avoided[door.ID]
		}
		if s.floating.Node == door.Node && s.isLonely(door) {
			v.lonely = door.ID
		}
	}
	return v
}

// isLonely reports whether others reach the holder, but none of them at the floating address.
func (s *survey) isLonely(holder site) bool {
	others := s.witnesses(holder.ID)
	return slices.ContainsFunc(others, func(a *msg.KnockResponse) bool { return reaches(a, holder) }) &&
		!slices.ContainsFunc(others, func(a *msg.KnockResponse) bool { return reaches(a, s.floating) })
}
