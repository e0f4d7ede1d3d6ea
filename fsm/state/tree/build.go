package tree

// Of builds a tree from sorted rows. It works bottom up, which is much faster than inserting them one by one.
func Of[T any](rows []*T, order Order[T], epoch uint64) Tree[T] {
	if len(rows) == 0 {
		return Tree[T]{}
	}
	height := 1
	for full := maxRows; full < len(rows); height++ {
		full = full*(maxRows+1) + maxRows
	}
	return Tree[T]{root: build(rows, order, height, epoch), size: len(rows)}
}

// build builds a subtree of the given height, whose children are of equal size.
func build[T any](rows []*T, order Order[T], height int, epoch uint64) *node[T] {
	n := &node[T]{epoch: epoch}
	if height == 1 {
		n.n = copy(n.items[:], rows)
		for i, row := range rows {
			n.marks[i] = order.mark(row)
		}
		return n
	}
	below := maxRows // rows that a full child holds
	for range height - 2 {
		below = below*(maxRows+1) + maxRows
	}
	kids := (len(rows) + 1 + below) / (below + 1)
	n.kids = new([maxRows + 1]*node[T])
	n.n = kids - 1
	for i := range kids {
		left := kids - i
		size := (len(rows) - (left - 1)) / left
		n.kids[i] = build(rows[:size], order, height-1, epoch)
		rows = rows[size:]
		if left > 1 {
			n.set(i, entry[T]{rows[0], order.mark(rows[0])})
			rows = rows[1:]
		}
	}
	return n
}
