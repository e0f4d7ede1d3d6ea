package usage

// ring is a ring buffer with one value for each of up to limit consecutive time intervals (slots).
type ring struct {
	// values stays nil while every slot equals the field same. That saves memory, since most tasks are never throttled and many
	// never use a disk.
	values []float32
	newest int64 // number of the newest slot
	same   float32
	// held is the number of slots, and head the index of the oldest in values.
	held, head, limit int32
}

// at returns the value of a slot.
func (r *ring) at(slot int64) float32 {
	switch {
	case slot > r.newest || slot <= r.newest-int64(r.held):
		return Gap()
	case r.values == nil:
		return r.same
	}
	return r.values[r.index(slot)]
}

func (r *ring) index(slot int64) int32 {
	return (r.head + r.held - 1 - int32(r.newest-slot)) % r.held
}

// put sets the value of a slot. The slots that it skips become gaps. A slot before the oldest means that the clock
// was set back, and the ring starts anew.
func (r *ring) put(slot int64, v float32) {
	if r.limit == 0 {
		return
	}
	if r.held == 0 || slot <= r.newest-int64(r.held) || slot-r.newest >= int64(r.limit) {
		*r = ring{newest: slot, same: v, held: 1, limit: r.limit}
		return
	}
	for r.newest < slot-1 {
		r.push(Gap())
	}
	if r.newest < slot {
		r.push(v)
	} else if r.stores(v) {
		r.values[r.index(slot)] = v
	}
}

// push adds the next slot.
func (r *ring) push(v float32) {
	stores := r.stores(v)
	r.newest++
	if r.held == r.limit {
		if stores {
			r.values[r.head] = v
			r.head = (r.head + 1) % r.held
		}
		return
	}
	r.held++
	if !stores {
		return
	}
	if len(r.values) == cap(r.values) { // grow manually, since append could allocate more than limit
		r.values = append(make([]float32, 0, min(2*r.held, r.limit)), r.values...)
	}
	r.values = append(r.values, v)
}

// stores reports whether v has to be written to r.values, and allocates that slice if necessary.
func (r *ring) stores(v float32) bool {
	if r.values != nil {
		return true
	}
	if v == r.same || IsGap(v) && IsGap(r.same) {
		return false
	}
	r.values = make([]float32, r.held)
	for i := range r.values {
		r.values[i] = r.same
	}
	return true
}

// mean returns the mean of what was measured in n slots.
func (r *ring) mean(first, n int64) float32 {
	var sum, count float64
	for slot := max(first, r.newest-int64(r.held)+1); slot < first+n && slot <= r.newest; slot++ {
		if v := r.at(slot); !IsGap(v) {
			sum += float64(v)
			count++
		}
	}
	if count == 0 {
		return Gap()
	}
	return float32(sum / count)
}
