package network

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/mesh"
)

const (
	// In a network of more than mostExhaustive nodes, each node tests only sampleSize others.
	mostExhaustive = 100
	sampleSize     = 10
	// nodesAtOnce bounds the nodes that test their links concurrently, and nodePatience the wait for each.
	nodesAtOnce  = 32
	nodePatience = 15 * time.Second
)

// link is a mesh.Link with the ID of the node that measured it.
type link struct {
	From string
	mesh.Link
}

func (l link) works() bool { return l.RoundTrip > 0 }

// A survey holds the results of testing the links between nodes.
type survey struct {
	// Links are those of the last run, in the order of the nodes.
	Links []link
	// Silent says by node ID why a node could not be asked.
	Silent map[string]string
	// Sampled is set if not every pair was tested.
	Sampled bool

	names    map[string]string // by node ID
	troubled map[string]bool   // the nodes that report a problem of their own
}

// run tests the links between the nodes that have joined or, if the argument "only" is a node ID, just that node's links. It
// skips links that worked in the previous run.
func (s *survey) run(ctx context.Context, api cluster, status *mesh.Status, only string) {
	passed := map[[2]string]link{}
	for _, l := range s.Links {
		if l.works() {
			passed[[2]string{l.From, l.NodeID}] = l
		}
	}
	nodes := status.Testable()
	*s = survey{Links: []link{}, Silent: map[string]string{}, Sampled: only == "" && len(nodes) > mostExhaustive, names: map[string]string{}}
	s.troubled = map[string]bool{}
	for _, n := range status.Nodes {
		s.troubled[n.ID] = troubled(n)
		s.names[n.ID] = n.Name
	}
	found := make([][]link, len(nodes))
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(nodesAtOnce)
	for i, n := range nodes {
		if only != "" && n.ID != only {
			continue
		}
		all.Go(func() (err error) {
			found[i], err = probe(ctx, api, n.ID, peersOf(nodes, i, s.Sampled), passed)
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				s.Silent[n.ID] = err.Error()
			}
			return nil
		})
	}
	_ = all.Wait() // the errors are in Silent
	s.Links = append(s.Links, slices.Concat(found...)...)
}

// peersOf returns the IDs of the nodes that nodes[i] tests. When sampling, every node uses the same index offsets, so each node
// is tested equally often.
func peersOf(nodes []*mesh.NodeStatus, i int, sampled bool) []string {
	others := len(nodes) - 1
	wanted := others
	if sampled {
		wanted = sampleSize
	}
	var ids []string
	for k := range wanted {
		ids = append(ids, nodes[(i+1+k*others/wanted)%len(nodes)].ID)
	}
	return ids
}

// probe returns a node's link to each of the peers. It asks the node to test only the links that have not passed yet.
func probe(ctx context.Context, api cluster, from string, peers []string, passed map[[2]string]link) ([]link, error) {
	var links []link
	var open []string
	for _, to := range peers {
		if l, ok := passed[[2]string{from, to}]; ok {
			links = append(links, l)
		} else {
			open = append(open, to)
		}
	}
	if len(open) == 0 {
		return links, nil
	}
	named := open
	if len(named) > mostExhaustive {
		named = nil // so many IDs do not fit in a URL
	}
	ctx, cancel := context.WithTimeout(ctx, nodePatience)
	defer cancel()
	answer, err := api.Links(ctx, from, named)
	if err != nil {
		return links, err
	}
	measured := map[string]mesh.Link{}
	for _, l := range answer.Links {
		measured[l.NodeID] = l
	}
	for _, to := range open {
		l := cmp.Or(measured[to], mesh.Link{NodeID: to, Problem: "the node has not learned of this peer yet"})
		links = append(links, link{from, l})
	}
	return links, nil
}

// pairs returns one link for each pair of nodes that was tested, preferring the direction that failed.
func (s *survey) pairs() []link {
	var pairs []link
	place := map[[2]string]int{}
	for _, l := range s.Links {
		key := [2]string{min(l.From, l.NodeID), max(l.From, l.NodeID)}
		i, seen := place[key]
		switch {
		case !seen:
			place[key] = len(pairs)
			pairs = append(pairs, l)
		case pairs[i].works() && !l.works():
			pairs[i] = l
		}
	}
	slices.SortStableFunc(pairs, func(a, b link) int {
		return cmp.Or(cmp.Compare(s.names[a.From], s.names[b.From]), cmp.Compare(s.names[a.NodeID], s.names[b.NodeID]))
	})
	return pairs
}

func (s *survey) failing() []link { return slices.DeleteFunc(s.pairs(), link.works) }

// silences returns a line for each node that could not be asked to test its links.
func (s *survey) silences() []string {
	var lines []string
	for id, why := range s.Silent {
		lines = append(lines, fmt.Sprintf("%s could not test its links: %s", s.names[id], why))
	}
	slices.Sort(lines)
	return lines
}

// remedy advises on which nodes to open the network's port. It returns "" unless some link fails without a known cause. If
// every failure involves a node that reaches no other node, it names only those nodes.
func (s *survey) remedy(port int) string {
	reaches := map[string]bool{}
	for _, l := range s.pairs() {
		if l.works() {
			reaches[l.From] = true
			reaches[l.NodeID] = true
		}
	}
	suspects := map[string]bool{}
	for _, l := range s.failing() {
		if l.Blocked || s.troubled[l.From] || s.troubled[l.NodeID] {
			continue
		}
		for _, id := range []string{l.From, l.NodeID} {
			if !reaches[id] || reaches[l.From] && reaches[l.NodeID] {
				suspects[s.names[id]] = true
			}
		}
	}
	if len(suspects) == 0 {
		return ""
	}
	return fmt.Sprintf("A firewall is the usual cause: open UDP port %d to the other nodes on %s, in the machine's firewall and in the provider's.",
		port, listed(seq.SortedKeys(suspects), ", "))
}

// summary counts the pairs of nodes that can reach each other.
func (s *survey) summary() string {
	tested := len(s.pairs())
	text := fmt.Sprintf("Pairs of nodes that reach each other: %d of %d.", tested-len(s.failing()), tested)
	if s.Sampled {
		text += fmt.Sprintf(" This is a sample: with more than %d nodes, each tests %d others.", mostExhaustive, sampleSize)
	}
	return text
}
