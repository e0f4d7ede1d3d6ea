package place

import (
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/rank"
)

// Selector picks the best nodes for the instances of one group. It scores every node once, and after each choice
// rescores only the chosen node, which takes O(N + k log N) for k instances on N nodes. See rank.Lanes for how
// spread blocks are handled.
type Selector struct {
	*Checker
	lanes     *rank.Lanes
	laneOf    []int32 // each node's spread bucket, or -1 if unknown; nil if there is only one
	instances []int32 // number of the group's instances on each node
	count     float64 // the group's desired count
	// rowsByValue lists, for each distinct_property, the candidate nodes that have each value.
	rowsByValue []map[string][]int32
	// volumesOn counts the volumes of each node, by its ID. It is nil unless the instance makes a new one that may go anywhere.
	volumesOn map[string]int
}

// Select scores all nodes for a group's requirements, and returns a Selector to pick from them. While it is in use, all
// placement changes must go through it. Call Close to release its buffers for reuse.
func (b *Board) Select(a *Ask) *Selector {
	rows := b.fleet.rows()
	s := &Selector{Checker: b.Checker(a), instances: b.set.Memory.Rows(rows), count: max(1, float64(a.Group.Count))}
	s.lanes = rank.New(b.set.Memory, a.mean, a.spreads, rows, s.count)
	if len(a.spreads) > 0 {
		s.laneOf = b.set.Memory.Rows(rows)
		for row := range s.laneOf {
			s.laneOf[row] = -1
		}
	}
	s.fill()
	return s
}

// Close releases the selector's buffers. Its Checker remains usable.
func (s *Selector) Close() {
	s.lanes.Close()
	s.board.set.Memory.Keep(s.instances)
	s.board.set.Memory.Keep(s.laneOf)
	s.lanes, s.instances, s.laneOf = nil, nil, nil
}

// fill counts the group's existing instances, and collects all nodes on which another one fits as candidates.
func (s *Selector) fill() {
	clear(s.instances)
	s.lanes.Clear()
	s.volumesOn = s.board.volumesToSpread(s.ask)
	s.rowsByValue = make([]map[string][]int32, len(s.ask.distinct))
	for i := range s.rowsByValue {
		s.rowsByValue[i] = make(map[string][]int32)
	}
	for row, n := range s.board.groups[s.ask.Group.Name] {
		if int(row) < len(s.instances) {
			s.instances[row] = n
			s.countInLane(row, n)
		}
	}
	s.scan(func(row int32) {
		if int(row) < len(s.instances) {
			s.lanes.Fill(s.lane(row), s.candidate(row))
			for i, rows := range s.rowsByValue {
				if v, ok := s.valueOf(i, row); ok {
					rows[v] = append(rows[v], row)
				}
			}
		}
	})
	s.lanes.Order()
}

// lane returns the index of a node's lane: the bucket of nodes with the same values for all spread attributes. It returns -1 if
// the node is not known.
func (s *Selector) lane(row int32) int32 {
	if s.laneOf == nil {
		return 0
	}
	if s.laneOf[row] >= 0 {
		return s.laneOf[row]
	}
	c, i := s.board.fleet.at(row)
	if c.info[i] == nil {
		return -1
	}
	o := s.class(c, i)
	s.laneOf[row] = o.lane - 1
	if s.ask.spreadEscaped || o.lane == 0 {
		s.laneOf[row] = s.lanes.Lane(func(block int) (string, bool) {
			return s.ask.spreadBy[block].resolve(c.info[i].node, s.ask.Job.Region)
		})
		o.lane = 1 + s.laneOf[row]
	}
	return s.laneOf[row]
}

// countInLane adds n instances to the spread counts for a node's attribute values.
func (s *Selector) countInLane(row, n int32) {
	if i := s.lane(row); i >= 0 {
		s.lanes.Add(i, n)
	}
}

// candidate returns a node with its score. If the group has affinities or spreads, the score is only the sum of the per-node
// components; rank.Lanes adds the spread score later.
func (s *Selector) candidate(row int32) rank.Candidate {
	c, i := s.board.fleet.at(row)
	v := s.score(row, false)
	out := rank.Candidate{Score: v.final, Tie: mix(c.hash[i] ^ s.board.set.Ties), Row: row}
	if s.ask.mean > 0 {
		out.Score = v.own()
	}
	return out
}

// Next chooses a node for one instance and reserves resources on it. It returns nil if no node fits. The nodes in
// avoid, where earlier attempts failed, get a score penalty.
func (s *Selector) Next(avoid []string) *Choice {
	row, ok := s.best(avoid)
	if !ok {
		return nil
	}
	return s.book(row)
}

// Prefer is like Next for one specific node. It returns nil if the instance does not fit there.
func (s *Selector) Prefer(nodeID string) *Choice {
	if row, ok := s.board.fleet.row(nodeID); ok && int(row) < len(s.instances) && s.checkRow(row).kind == kindFits {
		return s.book(row)
	}
	return nil
}

// Score returns a node's score for one instance, or -1, which is below every score, if the instance does not fit.
func (s *Selector) Score(nodeID string) float64 {
	if row, ok := s.board.fleet.row(nodeID); ok && int(row) < len(s.instances) && s.checkRow(row).kind == kindFits {
		return s.fullScore(row, false).final
	}
	return -1
}

// NextIfBetter is like Next for an instance whose resources were released with Free, but which may stay on its
// current node. It chooses the best node only if that is a different one, and if either its score is higher by at
// least gain or the instance no longer fits on the current node. Otherwise it returns nil. before and after are
// the scores of the two nodes; before is nil if the instance no longer fits on the current node.
func (s *Selector) NextIfBetter(nodeID string, gain float64) (choice *Choice, before, after *model.NodeScoreMeta) {
	best, ok := s.best(nil)
	row, known := s.board.fleet.row(nodeID)
	if !ok || known && row == best {
		return nil, nil, nil
	}
	if known && int(row) < len(s.instances) && s.checkRow(row).kind == kindFits {
		if s.fullScore(best, false).final-s.fullScore(row, false).final < gain {
			return nil, nil, nil
		}
		before = s.meta(row)
	}
	after = s.meta(best)
	return s.book(best), before, after
}

func (s *Selector) book(row int32) *Choice {
	choice := s.board.take(row, s.ask)
	s.recount(row)
	s.refresh(row)
	s.exhaust(row)
	return choice
}

// exhaust drops the candidate nodes that share a distinct_property value with the given node, once that value has reached its limit.
func (s *Selector) exhaust(row int32) {
	for i, d := range s.ask.distinct {
		v, ok := s.valueOf(i, row)
		if !ok || s.values[i][v] < d.limit {
			continue
		}
		for _, other := range s.rowsByValue[i][v] {
			s.lanes.Drop(s.lane(other), other)
		}
		delete(s.rowsByValue[i], v)
	}
}

// Free releases the resources of an instance that this selection may replace.
func (s *Selector) Free(a *model.Allocation) {
	s.board.Free(a)
	s.changed(a.NodeID)
}

// Restore undoes Free.
func (s *Selector) Restore(a *model.Allocation) {
	s.board.Restore(a)
	s.changed(a.NodeID)
}

// changed rechecks a node after resources were freed or restored on it.
func (s *Selector) changed(nodeID string) {
	if len(s.ask.distinct) > 0 {
		s.fill() // a distinct_property value that is available again may make many nodes feasible
		return
	}
	if row, ok := s.board.fleet.row(nodeID); ok && int(row) < len(s.instances) {
		s.recount(row)
		s.refresh(row)
	}
}

// recount updates the selector's instance and spread counts for a node whose instances have changed.
func (s *Selector) recount(row int32) {
	n := s.board.groups[s.ask.Group.Name][row]
	if more := n - s.instances[row]; more != 0 {
		s.instances[row] = n
		s.countInLane(row, more)
	}
}

// best finds the node with the highest score, after applying a penalty to the nodes in avoid.
func (s *Selector) best(avoid []string) (int32, bool) {
	var aside []rank.Candidate
	found := rank.Candidate{}
	ok := false
	for {
		lane, top, any := s.lanes.Top()
		if !any {
			break
		}
		if !s.avoided(top.Row, avoid) {
			found = top
			ok = true
			break
		}
		aside = append(aside, s.lanes.SetAside(lane))
	}
	for _, c := range aside {
		penal := c
		penal.Score = s.fullScore(c.Row, true).final
		if !ok || penal.Before(found) {
			found = penal
			ok = true
		}
	}
	for _, c := range aside {
		s.lanes.PutBack(s.lane(c.Row), c)
	}
	return found.Row, ok
}

func (s *Selector) avoided(row int32, avoid []string) bool {
	if len(avoid) == 0 {
		return false
	}
	c, i := s.board.fleet.at(row)
	return slices.Contains(avoid, c.id[i])
}

// refresh rechecks and rescores a node whose resource use has changed.
func (s *Selector) refresh(row int32) {
	if s.checkRow(row).kind == kindFits {
		s.lanes.Put(s.lane(row), s.candidate(row))
	} else if i := s.lane(row); i >= 0 {
		s.lanes.Drop(i, row)
	}
}

// score is a node's placement score by component; final is their mean.
type score struct {
	packing  float64
	peers    float64 // ≤ 0: penalty for other instances of the group on the node
	penalty  float64 // ≤ 0: penalty for an earlier attempt that failed on the node
	affinity float64 // from the group's affinities
	spread   float64 // from the group's spread blocks
	volumes  float64 // ≤ 0: what the volumes on the node take from the mean
	final    float64
}

// own returns the sum of the components that depend on the node alone.
func (v *score) own() float64 { return v.packing + v.peers + v.affinity }

// score rates a node as if the instance were placed on it. Components that do not apply are left out of the mean.
//
// If the group has affinities or spreads, use fullScore to get the final value.
func (s *Selector) score(row int32, avoided bool) score {
	c, i := s.board.fleet.at(row)
	cpu := s.need.cpu
	if s.need.cores > 0 {
		cpu += int64(s.need.cores) * c.info[i].coreMHz
	}
	freeCPU, freeMemory := fraction(c.freeCPU[i]-cpu, c.cpu[i]), fraction(c.freeMemory[i]-s.need.memory, c.memory[i])
	out := score{packing: rank.Packing(freeCPU, freeMemory, s.spreads())}
	n := 1.0
	total := out.packing
	if same := s.instances[row]; same > 0 {
		out.peers = -float64(same+1) / s.count
		n = n + 1
		total = total + out.peers
	}
	if avoided {
		out.penalty = -1
		n = n + 1
		total = total + out.penalty
	}
	out.final = total / n
	if s.volumesOn != nil && s.volumesOn[c.id[i]] > 0 {
		out.volumes = behindEmptier(out.final, s.volumesOn[c.id[i]], s.instances[row]) - out.final
		out.final += out.volumes
	}
	out.affinity = s.affinityScore(c, i)
	return out
}

// fullScore is like score, but includes the spread component. That is shared by all nodes with equal spread attributes, and
// changes with every placement.
func (s *Selector) fullScore(row int32, avoided bool) score {
	out := s.score(row, avoided)
	if s.ask.mean > 0 {
		out.spread = s.lanes.Spread(s.lane(row))
		out.final = s.ask.mean.Of(out.own(), out.spread, out.penalty)
	}
	return out
}

// fraction returns free divided by total, between 0 and 1. A node with a total of zero counts as full.
func fraction(free, total int64) float64 {
	if total <= 0 || free <= 0 {
		return 0
	}
	return min(1, float64(free)/float64(total))
}
