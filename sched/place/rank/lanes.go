package rank

import (
	"encoding/binary"
	"math"
)

// Lanes holds the candidates of one selection. A lane is a heap of the candidates whose nodes have the same values
// for all spread attributes. Placing an instance changes the spread score of all candidates in a lane equally, so
// their order within the lane is unaffected. Without spread blocks there is a single lane.
//
// The best candidate of each lane enters a tournament tree, so a change to a few lanes costs O(log lanes) each. A
// change to many lanes is handled by one pass over all of them, and the tree is rebuilt once changes are small
// again.
type Lanes struct {
	mean    Mean
	memory  *Pool
	list    []lane
	tallies []*tally // one for each spread block
	rows    int
	pos     []int32 // position of each node in its heap, or -1; nil until there are candidates
	byKey   map[string]int32
	key     []byte
	// The following are indexed by lane (a bucket of nodes with equal spread attributes). They are flat slices because
	// rescoring reads all of them.
	values []int32   // the value id for each spread block; -1 if the nodes lack the attribute
	spread []float64 // spread score shared by the nodes of each lane
	own    []float64 // the best candidate's score without the spread score; -Inf if the lane is empty
	ties   []uint64  // tie-breaker of the best candidate
	final  []float64 // final score of the best candidate
	dirty  bool      // spread and final must be recomputed
	leader int32     // the lane with the best candidate; invalid while dirty is set
	// winner is a tournament tree over the lanes (buckets of nodes with equal spread attributes), stored in an array: winner[1]
	// is the best lane, and winner[n] is the better of winner[2n] and winner[2n+1]. It is only maintained while treeValid is
	// set.
	winner    []int32
	treeValid bool
	changed   bool // a score changed while the tournament tree was not valid
}

// lane holds the candidate nodes that have the same values for all spread attributes, and so the same spread
// score.
type lane struct {
	heap
	rows int // number of candidates, including those removed by SetAside
}

// manyLanes decides how lanes (buckets of nodes with equal spread attributes) are rescored. If more than 1/manyLanes of them
// changed, rescoring all is cheaper than updating them one by one.
const manyLanes = 16

// New returns an empty ranking of nodes for a group that wants count instances. rows is the size of the node table, and blocks
// are the group's spread blocks. memory may be nil.
func New(memory *Pool, mean Mean, blocks []*Block, rows int, count float64) *Lanes {
	l := &Lanes{memory: memory, mean: mean, rows: rows, byKey: make(map[string]int32)}
	if len(blocks) == 0 {
		l.byKey[""] = 0
		l.grow(heap{})
	} else {
		l.initPositions()
	}
	for _, b := range blocks {
		l.tallies = append(l.tallies, newTally(b, count))
	}
	l.Clear()
	return l
}

// initPositions allocates the index of heap positions.
func (l *Lanes) initPositions() {
	l.pos = l.memory.Rows(l.rows)
	for row := range l.pos {
		l.pos[row] = -1
	}
	for i := range l.list {
		l.list[i].pos = l.pos
	}
}

// Close returns the buffers to the Pool. The lanes must not be used afterwards.
func (l *Lanes) Close() {
	l.memory.Keep(l.pos)
	if len(l.tallies) == 0 {
		l.memory.putCandidates(l.list[0].list)
	}
	l.pos, l.list = nil, nil
}

// grow adds an empty lane, a bucket for nodes with equal spread attributes.
func (l *Lanes) grow(h heap) {
	l.list = append(l.list, lane{heap: h})
	l.spread = append(l.spread, 0)
	l.own = append(l.own, 0)
	l.ties = append(l.ties, 0)
	l.final = append(l.final, 0)
	l.head(int32(len(l.list) - 1))
	l.dirty = true
}

// Clear removes all candidate nodes and instance counts, but keeps the buckets (lanes) that they were sorted into.
func (l *Lanes) Clear() {
	for row := range l.pos {
		l.pos[row] = -1
	}
	for i := range l.list {
		l.list[i].list, l.list[i].rows = l.list[i].list[:0], 0
	}
	for _, t := range l.tallies {
		t.clear()
	}
}

// Lane returns the index of the bucket for nodes with the given spread attribute values, and creates it if needed. value
// returns a node's value for a spread block, or false if it has none.
func (l *Lanes) Lane(value func(block int) (string, bool)) int32 {
	l.key = l.key[:0]
	for b, t := range l.tallies {
		id := int32(-1)
		if text, ok := value(b); ok {
			id = t.valueID(text)
		}
		l.key = binary.LittleEndian.AppendUint32(l.key, uint32(id))
	}
	if i, ok := l.byKey[string(l.key)]; ok {
		return i
	}
	i := int32(len(l.list))
	l.byKey[string(l.key)] = i
	l.grow(heap{pos: l.pos})
	for b, t := range l.tallies {
		v := int32(binary.LittleEndian.Uint32(l.key[4*b:]))
		l.values = append(l.values, v)
		if v >= 0 {
			t.values[v].lanes = append(t.values[v].lanes, i)
		}
	}
	return i
}

// Fill adds a candidate without ordering the heap. Call Order after the last one.
func (l *Lanes) Fill(i int32, c Candidate) {
	if l.pos == nil {
		l.initPositions()
	}
	n := &l.list[i]
	if len(l.tallies) == 0 && n.list == nil {
		n.list = l.memory.getCandidates(l.rows)
	}
	n.list = append(n.list, c)
	n.rows++
}

// Order builds the heaps after the calls to Fill.
func (l *Lanes) Order() {
	for i := range l.list {
		l.list[i].order()
		l.head(int32(i))
		if l.list[i].rows > 0 {
			l.open(int32(i), 1)
		}
	}
	l.dirty = true
}

// open notifies each spread block's counts that lane i, a bucket of nodes with equal spread attributes, has become non-empty
// (by is 1) or empty (by is -1).
func (l *Lanes) open(i int32, by int) {
	for b, t := range l.tallies {
		t.open(l.values[int(i)*len(l.tallies)+b], by)
	}
}

// Put adds a candidate or updates its score.
func (l *Lanes) Put(i int32, c Candidate) {
	if l.pos == nil {
		l.initPositions()
	}
	n := &l.list[i]
	if at := n.pos[c.Row]; at >= 0 {
		n.replace(at, c)
	} else {
		n.push(c)
		n.rows++
		if n.rows == 1 {
			l.open(i, 1)
		}
	}
	l.touch(i)
}

// Drop removes a node from the candidates, if it is among them.
func (l *Lanes) Drop(i, row int32) {
	if l.pos == nil || l.pos[row] < 0 {
		return
	}
	at := l.pos[row]
	n := &l.list[i]
	n.drop(at)
	n.rows--
	if n.rows == 0 {
		l.open(i, -1)
	}
	l.touch(i)
}

// SetAside temporarily removes the best node from a lane (a bucket of nodes with equal spread attributes), until PutBack.
// Meanwhile, an even spread still treats those attribute values as having a node with room.
func (l *Lanes) SetAside(i int32) Candidate {
	top := l.list[i].list[0]
	l.list[i].drop(0)
	l.touch(i)
	return top
}

// PutBack undoes SetAside.
func (l *Lanes) PutBack(i int32, c Candidate) {
	l.list[i].push(c)
	l.touch(i)
}

// Add counts n more instances in lane i, a bucket of nodes with equal spread attributes, and updates the spread scores.
func (l *Lanes) Add(i, n int32) {
	for b, t := range l.tallies {
		v := l.values[int(i)*len(l.tallies)+b]
		if v < 0 {
			continue
		}
		t.add(v, n)
		concerned := t.values[v].lanes
		l.dirty = l.dirty || t.stale || len(concerned) > len(l.list)/manyLanes
		if l.dirty {
			continue
		}
		for _, other := range concerned {
			l.weigh(other)
			l.replay(other)
		}
	}
}

// refresh recomputes outdated scores, and finds the lane (bucket of nodes) that has the best candidate.
func (l *Lanes) refresh() {
	for _, t := range l.tallies {
		if t.stale {
			t.refresh()
			l.dirty = true
		}
	}
	switch {
	case l.dirty:
		l.recomputeAll()
	case l.changed:
		l.build()
	}
}

// recomputeAll rescores all lanes (buckets of nodes with equal spread attributes), and finds the best without using the tournament tree.
func (l *Lanes) recomputeAll() {
	l.dirty, l.treeValid, l.changed = false, false, false
	l.leader = -1
	for i := range int32(len(l.list)) {
		l.weigh(i)
		l.final[i] = l.score(i, l.own[i])
		l.leader = l.better(i, l.leader)
	}
}

// build rebuilds the tournament tree.
func (l *Lanes) build() {
	l.treeValid, l.changed = true, false
	leaves := 1
	for leaves < len(l.list) {
		leaves *= 2
	}
	if len(l.winner) != 2*leaves {
		l.winner = make([]int32, 2*leaves)
	}
	for i := range leaves {
		l.winner[leaves+i] = int32(i)
		if i >= len(l.list) {
			l.winner[leaves+i] = -1
		}
	}
	for n := leaves - 1; n > 0; n-- {
		l.winner[n] = l.better(l.winner[2*n], l.winner[2*n+1])
	}
	l.leader = l.winner[1]
}

// weigh computes the spread score of a lane, a bucket of nodes with equal spread attributes. It is the weighted sum of the
// lane's ratings in all spread blocks.
func (l *Lanes) weigh(i int32) {
	sum := 0.0
	for b, v := range l.values[int(i)*len(l.tallies) : (int(i)+1)*len(l.tallies)] {
		t := l.tallies[b]
		if v < 0 {
			sum -= t.Weight
		} else {
			sum += t.Weight * t.ratings[v]
		}
	}
	l.spread[i] = sum
}

// head caches the score and tie-breaker of the best node in a lane (a bucket of nodes with equal spread attributes).
func (l *Lanes) head(i int32) {
	l.own[i], l.ties[i] = math.Inf(-1), 0
	if h := l.list[i].list; len(h) > 0 {
		l.own[i], l.ties[i] = h[0].Score, h[0].Tie
	}
}

// score returns a candidate node's final score, including the spread score of its bucket (lane).
func (l *Lanes) score(i int32, own float64) float64 {
	if l.mean == 0 {
		return own
	}
	return l.mean.Of(own, l.spread[i], 0)
}

// touch updates the score and rank of a lane (a bucket of nodes with equal spread attributes) after its best node has changed.
func (l *Lanes) touch(i int32) {
	l.head(i)
	l.replay(i)
}

// replay updates the tournament tree after a change to the best node or the spread score of a lane (a bucket of nodes with
// equal spread attributes).
func (l *Lanes) replay(i int32) {
	if l.dirty {
		return
	}
	l.final[i] = l.score(i, l.own[i])
	if !l.treeValid {
		l.changed = true
		return
	}
	for n := (len(l.winner)/2 + int(i)) / 2; n > 0; n /= 2 {
		l.winner[n] = l.better(l.winner[2*n], l.winner[2*n+1])
	}
	l.leader = l.winner[1]
}

// better compares two lanes (buckets of nodes), and returns the one whose best node ranks higher. b may be -1 for none.
func (l *Lanes) better(a, b int32) int32 {
	switch {
	case b < 0 || l.final[a] > l.final[b]:
		return a
	case l.final[a] < l.final[b] || l.ties[b] < l.ties[a]:
		return b
	}
	return a
}

// Top returns the best candidate node overall, with its final score and the index of its bucket (lane). ok is false if there
// are no candidates.
func (l *Lanes) Top() (i int32, c Candidate, ok bool) {
	if len(l.list) == 0 {
		return 0, Candidate{}, false
	}
	l.refresh()
	i = l.leader
	if len(l.list[i].list) == 0 {
		return 0, Candidate{}, false
	}
	c = l.list[i].list[0]
	c.Score = l.final[i]
	return i, c, true
}

// Spread returns the spread score of a lane, a bucket of nodes with equal spread attributes.
func (l *Lanes) Spread(i int32) float64 {
	l.refresh()
	return l.spread[i]
}

// Best returns the n best candidates with their final scores, best first.
func (l *Lanes) Best(n int) []Candidate {
	type place struct{ lane, at int32 }
	l.refresh()
	var out []Candidate
	frontier := make([]place, len(l.list))
	for i := range l.list {
		frontier[i] = place{lane: int32(i)}
	}
	for len(out) < n {
		lead := -1
		best := Candidate{}
		for i, p := range frontier {
			list := l.list[p.lane].list
			if int(p.at) >= len(list) {
				continue
			}
			c := list[p.at]
			c.Score = l.score(p.lane, c.Score)
			if lead < 0 || c.Before(best) {
				lead, best = i, c
			}
		}
		if lead < 0 {
			break
		}
		out = append(out, best)
		p := frontier[lead]
		frontier[lead].at = 2*p.at + 1
		frontier = append(frontier, place{p.lane, 2*p.at + 2})
	}
	return out
}
