package rank

// Block is a compiled spread block.
type Block struct {
	Weight float64            // fraction of the total weight of all blocks
	Shares map[string]float64 // target percentage by value; empty for an even spread
	Rest   float64            // percentage shared by the values without a target
}

// tally counts a group's instances by the values of one spread block. It rates each value from -1 to 1 for placing
// one more instance:
//
//	even, no targets:  1          it has the fewest instances of the values with room
//	                   -e/(e+1)   it has e instances more than those
//	with targets:      3/4 .. 1   it is at least one instance short of its target
//	                   0 .. 1/4   it is a fraction of an instance short
//	                   -e/(e+1)   this instance would put it e over its target
//	no such attribute: -1
//
// These ranges are at least 1/2 apart. Values that lack a whole instance are therefore filled before those that
// lack a fraction, and both before any value gets too many. Whatever the order of placement, and as far as nodes
// have room, every value gets its share, rounded up or down, and the counts of an even spread differ by at most
// one.
type tally struct {
	*Block
	ids     map[string]int32
	values  []spreadValue
	ratings []float64 // rating of each attribute value, by value id
	count   float64   // the group's desired count
	named   int       // number of values that have a target
	least   int32     // lowest instance count among attribute values whose nodes have room
	atLeast int       // number of values with that count
	stale   bool      // the ratings must be recomputed
}

// spreadValue is one value of the attribute.
type spreadValue struct {
	share     float64 // target percentage; -1 if it has no target
	want      float64 // target number of instances
	instances int32
	open      int     // number of node buckets (lanes) with this value that are not empty
	lanes     []int32 // all node buckets (lanes) with this attribute value
}

func newTally(s *Block, count float64) *tally {
	return &tally{Block: s, ids: make(map[string]int32), count: count}
}

// valueID returns the id of an attribute value, and registers the value if it is new.
func (t *tally) valueID(text string) int32 {
	id, known := t.ids[text]
	if !known {
		id = int32(len(t.values))
		t.ids[text] = id
		share, named := t.Shares[text]
		if !named {
			share = -1
		} else {
			t.named++
		}
		t.values, t.ratings = append(t.values, spreadValue{share: share}), append(t.ratings, 0)
		t.stale = true // a new value may change the share of the others that have no target
	}
	return id
}

func (t *tally) even() bool { return len(t.Shares) == 0 }

// clear forgets the instances and the candidates.
func (t *tally) clear() {
	for i := range t.values {
		t.values[i].instances, t.values[i].open = 0, 0
	}
	t.stale = true
}

// open records that a bucket of nodes (a lane) with this attribute value has become non-empty (by is 1) or empty (by is -1). An
// even spread only compares the values that still have candidate nodes.
func (t *tally) open(id int32, by int) {
	if id < 0 {
		return
	}
	v := &t.values[id]
	v.open += by
	if v.open != max(0, by) || !t.even() || t.stale {
		return
	}
	if v.instances == t.least {
		t.atLeast += by
	}
	t.stale = t.atLeast == 0 || v.open > 0 && v.instances < t.least
}

// add counts n more instances on the nodes with an attribute value, and updates that value's rating.
func (t *tally) add(id int32, n int32) {
	v := &t.values[id]
	was := v.instances
	v.instances += n
	if t.even() && v.open > 0 && !t.stale {
		if was == t.least {
			t.atLeast--
		}
		if v.instances == t.least {
			t.atLeast++
		}
		t.stale = t.atLeast == 0 || v.instances < t.least
	}
	if !t.stale {
		t.ratings[id] = t.rate(v)
	}
}

// refresh recomputes the spread rating of every attribute value.
func (t *tally) refresh() {
	t.stale = false
	t.least, t.atLeast = -1, 0
	for i := range t.values {
		v := &t.values[i]
		switch {
		case v.open == 0:
		case t.least < 0 || v.instances < t.least:
			t.least, t.atLeast = v.instances, 1
		case v.instances == t.least:
			t.atLeast++
		}
	}
	for i := range t.values {
		v := &t.values[i]
		v.want = v.share * t.count / 100
		if v.share < 0 {
			v.want = t.Rest * t.count / (100 * float64(len(t.values)-t.named))
		}
		t.ratings[i] = t.rate(v)
	}
}

func (t *tally) rate(v *spreadValue) float64 {
	if t.even() {
		if v.instances <= t.least {
			return 1
		}
		return tooMany(float64(v.instances - t.least))
	}
	switch missing := v.want - float64(v.instances); {
	case missing >= 1:
		return 0.75 + 0.25*missing/v.want
	case missing > 0:
		return 0.25 * missing
	default:
		return tooMany(1 - missing)
	}
}

func tooMany(n float64) float64 { return -n / (n + 1) }
