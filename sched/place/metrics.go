package place

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
)

// maxScores is how many scored nodes a metric lists: enough to see why one was preferred.
const maxScores = 5

// Names of score components, as clients of the API know them.
const (
	scoreBinpack  = "binpack"
	scoreSpread   = "spread"
	scorePeers    = "job-anti-affinity"
	scoreVolumes  = "volume-spread"
	scorePenalty  = "node-reschedule-penalty"
	scoreAffinity = "node-affinity"
	scoreLane     = "allocation-spread"
)

// Metrics returns the feasibility counts from the start of the selection, and the best nodes. Only ready nodes in
// the job's datacenters and pool count as evaluated. The reasons for skipping other nodes are listed in
// ConstraintFiltered, but those nodes are not counted in NodesFiltered.
func (s *Selector) Metrics() *model.AllocationMetric {
	m := s.scanMetrics()
	m.ScoreMetaData = s.top()
	return m
}

// Metrics returns the feasibility counts of all nodes, taking the tentative placements so far into account.
func (k *Checker) Metrics() *model.AllocationMetric {
	if k.scanned != k.board.stamp() {
		k.scan(nil)
	}
	return k.scanMetrics()
}

// scanMetrics builds a metric from the counts of the last scan.
func (k *Checker) scanMetrics() *model.AllocationMetric {
	m := &model.AllocationMetric{NodePool: k.ask.Pool, NodesAvailable: make(map[string]int)}
	for _, dc := range k.ask.DCs {
		if !isGlob(dc) {
			m.NodesAvailable[dc] = 0
		}
	}
	for _, o := range k.classes.All {
		var n [kindFits + 1]int
		for kind, nodes := range o.nodes {
			n[kind] = int(nodes)
		}
		if o.inPool {
			m.NodesInPool += n[kindOutside] + n[kindUnready] + n[kindFiltered] + n[kindExhausted] + n[kindFits]
		}
		if ready := n[kindFiltered] + n[kindExhausted] + n[kindFits]; ready > 0 {
			m.NodesEvaluated += ready
			m.NodesAvailable[o.example.Datacenter] += ready
		}
		m.NodesFiltered += n[kindFiltered]
		m.NodesExhausted += n[kindExhausted]
		m.ClassFiltered = count(m.ClassFiltered, o.example.NodeClass, n[kindFiltered])
		m.ClassExhausted = count(m.ClassExhausted, o.example.NodeClass, n[kindExhausted])
	}
	for _, r := range k.reasons[1:] {
		if r.kind == kindExhausted {
			m.DimensionExhausted = count(m.DimensionExhausted, r.text, r.nodes)
		} else {
			m.ConstraintFiltered = count(m.ConstraintFiltered, r.text, r.nodes)
		}
	}
	return m
}

func isGlob(s string) bool {
	for i := range len(s) {
		switch s[i] {
		case '*', '?', '[', '\\':
			return true
		}
	}
	return false
}

// count adds n to m[name], creating the map if needed. An empty name is not counted.
func count(m map[string]int, name string, n int) map[string]int {
	if name == "" || n == 0 {
		return m
	}
	if m == nil {
		m = make(map[string]int)
	}
	m[name] += n
	return m
}

// top returns the best candidates with their scores, best first.
func (s *Selector) top() []*model.NodeScoreMeta {
	var out []*model.NodeScoreMeta
	for _, c := range s.lanes.Best(maxScores) {
		out = append(out, s.meta(c.Row))
	}
	return out
}

func (s *Selector) meta(row int32) *model.NodeScoreMeta {
	c, i := s.board.fleet.at(row)
	v := s.fullScore(row, false)
	name := scoreBinpack
	if s.spreads() {
		name = scoreSpread
	}
	scores := map[string]float64{name: round(v.packing), scorePeers: round(v.peers), scorePenalty: round(v.penalty)}
	if len(s.ask.spreads) > 0 {
		scores[scoreLane] = round(v.spread)
	}
	if v.volumes != 0 {
		scores[scoreVolumes] = round(v.volumes)
	}
	if s.ask.hasAffinities {
		scores[scoreAffinity] = round(v.affinity)
	}
	return &model.NodeScoreMeta{NodeID: c.id[i], Scores: scores, NormScore: round(v.final)}
}

// round rounds a score to four decimals for display.
func round(x float64) float64 { return math.Round(x*1e4) / 1e4 }

// ClassEligibility reports for each computed class whether its nodes could run the group if they had free
// resources. escaped is set if feasibility also depends on something outside the class, so that a change to any
// node may help.
func (k *Checker) ClassEligibility() (classes map[string]bool, escaped bool) {
	if k.scanned == (stamp{}) { // any earlier scan will do, since nodes do not change during an evaluation
		k.scan(nil)
	}
	classes = make(map[string]bool, len(k.classes.All))
	for _, o := range k.classes.All {
		isHeld := k.reasons[o.verdict.reason].text == ReasonHeld // which ends without a change of the class
		classes[o.name.Text()] = o.verdict.kind == kindFits || isHeld
	}
	return classes, k.ask.escaped || len(k.pods) > 0
}

// Targets returns the ids of the feasible nodes that accept new work, whether or not they have free resources. A volume that
// has another writer, or whose plugin is restarting, counts as an exhausted resource, so that a system job waits for it as it
// would for a port. The order does not depend on the order in which nodes were added to the fleet.
func (k *Checker) Targets() []string {
	type target struct {
		hash uint64
		id   string
	}
	var list []target
	for row := range int32(k.board.fleet.rows()) {
		v := k.checkRow(row)
		if v.kind >= kindExhausted || v.kind == kindFiltered && claims.IsTemporary(k.reasons[v.reason].text) {
			c, i := k.board.fleet.at(row)
			list = append(list, target{c.hash[i], c.id[i]})
		}
	}
	slices.SortFunc(list, func(a, b target) int {
		return cmp.Or(cmp.Compare(a.hash, b.hash), strings.Compare(a.id, b.id))
	})
	out := make([]string, len(list))
	for i := range list {
		out[i] = list[i].id
	}
	return out
}

// PlaceOn places an instance on the given node and reserves its resources, or returns why it does not fit.
func (k *Checker) PlaceOn(nodeID string) (*Choice, string) {
	row, ok := k.board.fleet.row(nodeID)
	if !ok {
		return nil, reasonAbsent
	}
	if v := k.checkRow(row); v.kind != kindFits {
		if v.kind == kindAbsent {
			return nil, reasonAbsent
		}
		return nil, k.reasons[v.reason].text
	}
	return k.board.take(row, k.ask), ""
}
