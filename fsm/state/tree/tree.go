// Package tree is the index of the state store: a persistent B-tree of pointers
// to immutable rows.
//
// Copying a Tree takes an immutable snapshot at no cost. One goroutine at a time may write. Each write passes an
// epoch, which must increase between a copy and the next write to either tree. Every call on a tree must use the
// same Order. Nodes store a 32-bit sort prefix, the mark, next to each row pointer, so most comparisons avoid the
// cache miss of reading the row.
//
// Example:
//
//	byName := tree.Order[Row]{Compare: func(a, b *Row) int { return strings.Compare(a.Name, b.Name) }}
//	var t tree.Tree[Row]
//	t.Put(&Row{Name: "a"}, byName, epoch)
//	snapshot := t
//	epoch++
//	t.Remove(&Row{Name: "a"}, byName, epoch) // snapshot still has it
package tree

import (
	"cmp"
	"iter"
	"sync/atomic"
)

// maxRows is the number of rows in a full tree node. 30 makes a leaf exactly
// 384 bytes, an allocator size class: small enough that copying one to change
// a row is cheap, large enough that an index costs a row about 18 bytes.
const maxRows = 30

// minRows is the number of rows below which a node is merged with, or filled
// from, a neighbour after a removal.
const minRows = maxRows / 3

// OnRead, if set, is called with each row that any tree returns. Only a test that counts reads sets it.
var OnRead atomic.Pointer[func(row any)]

// read returns a row to a caller of the tree.
func read[T any](row *T) *T {
	if count := OnRead.Load(); count != nil {
		(*count)(row)
	}
	return row
}

// Order is the order of an index.
type Order[T any] struct {
	// Compare compares two rows: negative, zero or positive.
	Compare func(a, b *T) int
	// Mark returns a sort prefix, which is compared before Compare is called. It must never decrease from one row
	// to the next. If Mark is nil, all marks are 0.
	Mark func(row *T) uint32
}

func (o Order[T]) mark(row *T) uint32 {
	if o.Mark == nil {
		return 0
	}
	return o.Mark(row)
}

// Tree is a persistent B-tree of pointers to immutable rows. Copying the struct takes a snapshot, because a write
// copies the nodes of earlier epochs on its path and does not modify them. Only one goroutine may write.
type Tree[T any] struct {
	root *node[T]
	size int
}

// node holds n rows in order and, unless it is a leaf, n+1 children.
type node[T any] struct {
	epoch uint64 // the epoch that created the node and may modify it in place
	kids  *[maxRows + 1]*node[T]
	n     int
	items [maxRows]*T
	marks [maxRows]uint32
}

// entry is a row together with its sort prefix (see Order.Mark).
type entry[T any] struct {
	row  *T
	mark uint32
}

func (n *node[T]) entry(i int) entry[T] { return entry[T]{n.items[i], n.marks[i]} }

func (n *node[T]) set(i int, e entry[T]) { n.items[i], n.marks[i] = e.row, e.mark }

// copyRows copies a range of rows from another node into n, starting at the given position. The source may be n
// itself.
func (n *node[T]) copyRows(at int, of *node[T], from, to int) {
	copy(n.items[at:], of.items[from:to])
	copy(n.marks[at:], of.marks[from:to])
}

// writable returns n itself if it was created in this epoch (write generation). Otherwise snapshots may share n, so it returns a copy.
func (n *node[T]) writable(epoch uint64) *node[T] {
	if n.epoch == epoch {
		return n
	}
	c := &node[T]{epoch: epoch, n: n.n, items: n.items, marks: n.marks}
	if n.kids != nil {
		kids := *n.kids
		c.kids = &kids
	}
	return c
}

// search returns the first position whose row is not below the target, and whether that row equals the target. The
// function at compares a row with the target.
func (n *node[T]) search(at func(row *T) int) (int, bool) {
	lo := 0
	hi := n.n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		switch c := at(n.items[mid]); {
		case c == 0:
			return mid, true
		case c < 0:
			lo = mid + 1
		default:
			hi = mid
		}
	}
	return lo, false
}

// find is like search, but first compares the cached sort prefixes, which is faster.
func (n *node[T]) find(mark uint32, at func(row *T) int) (int, bool) {
	lo := 0
	hi := n.n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		c := cmp.Compare(n.marks[mid], mark)
		if c == 0 {
			c = at(n.items[mid])
		}
		switch {
		case c == 0:
			return mid, true
		case c < 0:
			lo = mid + 1
		default:
			hi = mid
		}
	}
	return lo, false
}

// Get returns the row for which the comparison function returns zero, or nil.
func (t *Tree[T]) Get(at func(row *T) int) *T {
	for n := t.root; n != nil; {
		i, ok := n.search(at)
		if ok {
			return read(n.items[i])
		}
		if n.kids == nil {
			return nil
		}
		n = n.kids[i]
	}
	return nil
}

// Marked is a faster Get for a row whose sort prefix (see Order.Mark) is known.
func (t *Tree[T]) Marked(mark uint32, at func(row *T) int) *T {
	for n := t.root; n != nil; {
		i, ok := n.find(mark, at)
		if ok {
			return read(n.items[i])
		}
		if n.kids == nil {
			return nil
		}
		n = n.kids[i]
	}
	return nil
}

// Row returns the row equal to the given one, or nil.
func (t *Tree[T]) Row(like *T, order Order[T]) *T {
	return t.Marked(order.mark(like), func(row *T) int { return order.Compare(row, like) })
}

// Put inserts row, or replaces an equal row. It returns the replaced row, or nil.
func (t *Tree[T]) Put(row *T, order Order[T], epoch uint64) *T {
	e := entry[T]{row, order.mark(row)}
	if t.root == nil {
		t.root = &node[T]{epoch: epoch, n: 1}
		t.root.set(0, e)
		t.size = 1
		return nil
	}
	root, median, right, was := t.root.put(e, func(other *T) int { return order.Compare(other, row) }, epoch)
	if right != nil {
		top := &node[T]{epoch: epoch, n: 1, kids: new([maxRows + 1]*node[T])}
		top.set(0, median)
		top.kids[0], top.kids[1] = root, right
		root = top
	}
	t.root = root
	if was == nil {
		t.size++
	}
	return was
}

// put inserts e below n. It returns the node that replaces n, the median entry and new right sibling if n was
// split, and the replaced row, if any.
func (n *node[T]) put(e entry[T], at func(row *T) int, epoch uint64) (left *node[T], median entry[T], right *node[T], was *T) {
	n = n.writable(epoch)
	i, found := n.find(e.mark, at)
	if found {
		was = n.items[i]
		n.items[i] = e.row
		return n, median, nil, was
	}
	var kid *node[T]
	if n.kids != nil {
		var up entry[T]
		n.kids[i], up, kid, was = n.kids[i].put(e, at, epoch)
		if kid == nil {
			return n, median, nil, was
		}
		e = up // the child was split, so the row was new
	}
	if n.n < maxRows {
		n.insert(i, e, kid)
		return n, median, nil, nil
	}
	median, right = n.split(i, e, kid, epoch)
	return n, median, right, nil
}

// insert puts a row at position i of a node that has room, and kid as the child to the right of that row.
func (n *node[T]) insert(i int, e entry[T], kid *node[T]) {
	n.copyRows(i+1, n, i, n.n)
	n.set(i, e)
	if n.kids != nil {
		copy(n.kids[i+2:n.n+2], n.kids[i+1:n.n+1])
		n.kids[i+1] = kid
	}
	n.n++
}

// split splits a full node and inserts e at i. An insert at the end leaves the left node nearly full, so that
// ascending inserts produce a dense tree.
func (n *node[T]) split(i int, e entry[T], kid *node[T], epoch uint64) (entry[T], *node[T]) {
	at := maxRows / 2
	if i == maxRows {
		at = maxRows - 1
	}
	right := &node[T]{epoch: epoch, n: maxRows - at - 1}
	median := n.entry(at)
	right.copyRows(0, n, at+1, maxRows)
	clear(n.items[at:])
	if n.kids != nil {
		right.kids = new([maxRows + 1]*node[T])
		copy(right.kids[:], n.kids[at+1:])
		clear(n.kids[at+1:])
	}
	n.n = at
	if i <= at {
		n.insert(i, e, kid)
	} else {
		right.insert(i-at-1, e, kid)
	}
	return median, right
}

// Remove deletes the row that equals row, which must exist.
func (t *Tree[T]) Remove(row *T, order Order[T], epoch uint64) {
	root := t.root.remove(order.mark(row), func(other *T) int { return order.Compare(other, row) }, epoch)
	if root.n == 0 {
		if root.kids != nil {
			root = root.kids[0]
		} else {
			root = nil
		}
	}
	t.root = root
	t.size--
}

func (n *node[T]) remove(mark uint32, at func(row *T) int, epoch uint64) *node[T] {
	n = n.writable(epoch)
	i, found := n.find(mark, at)
	switch {
	case n.kids == nil:
		n.cut(i)
	case found:
		kid, last := n.kids[i].removeLast(epoch)
		n.kids[i] = kid
		n.set(i, last)
		n.refill(i, epoch)
	default:
		n.kids[i] = n.kids[i].remove(mark, at, epoch)
		n.refill(i, epoch)
	}
	return n
}

// removeLast takes the greatest row of the subtree out and returns it.
func (n *node[T]) removeLast(epoch uint64) (*node[T], entry[T]) {
	n = n.writable(epoch)
	if n.kids == nil {
		last := n.entry(n.n - 1)
		n.cut(n.n - 1)
		return n, last
	}
	i := n.n
	var last entry[T]
	n.kids[i], last = n.kids[i].removeLast(epoch)
	n.refill(i, epoch)
	return n, last
}

// cut drops row i of a leaf.
func (n *node[T]) cut(i int) {
	n.copyRows(i, n, i+1, n.n)
	n.n--
	n.items[n.n] = nil
}

// refill restores the minimum of child i after it lost a row: by joining it to
// a neighbour, or by moving rows over when the two do not fit in one node.
func (n *node[T]) refill(i int, epoch uint64) {
	if n.kids[i].n >= minRows {
		return
	}
	if i == n.n {
		i-- // the last child has only a left neighbour
	}
	left, right := n.kids[i].writable(epoch), n.kids[i+1].writable(epoch)
	n.kids[i], n.kids[i+1] = left, right
	if left.n+right.n < maxRows {
		left.join(n.entry(i), right)
		n.copyRows(i, n, i+1, n.n)
		copy(n.kids[i+1:], n.kids[i+2:n.n+1])
		n.n--
		n.items[n.n] = nil
		n.kids[n.n+1] = nil
		return
	}
	n.set(i, left.rebalance(n.entry(i), right))
}

// join appends the separating entry to n, followed by all rows and children of the node right.
func (n *node[T]) join(between entry[T], right *node[T]) {
	n.set(n.n, between)
	n.copyRows(n.n+1, right, 0, right.n)
	if n.kids != nil {
		copy(n.kids[n.n+1:], right.kids[:right.n+1])
	}
	n.n += 1 + right.n
}

// rebalance redistributes the rows of two siblings evenly, and returns the new separator.
func (n *node[T]) rebalance(between entry[T], right *node[T]) entry[T] {
	total := n.n + right.n
	want := total / 2 // rows that stay on the left
	var rows [2*maxRows + 1]entry[T]
	var kids [2*maxRows + 2]*node[T]
	for i := range n.n {
		rows[i] = n.entry(i)
	}
	rows[n.n] = between
	for i := range right.n {
		rows[n.n+1+i] = right.entry(i)
	}
	if n.kids != nil {
		copy(kids[:], n.kids[:n.n+1])
		copy(kids[n.n+1:], right.kids[:right.n+1])
		clear(n.kids[:])
		clear(right.kids[:])
		copy(n.kids[:], kids[:want+1])
		copy(right.kids[:], kids[want+1:total+2])
	}
	clear(n.items[:])
	clear(right.items[:])
	for i := range want {
		n.set(i, rows[i])
	}
	for i := range total - want {
		right.set(i, rows[want+1+i])
	}
	n.n, right.n = want, total-want
	return rows[want]
}

// bound returns the first position whose row satisfies the predicate, which must be monotonic in row order.
func (n *node[T]) bound(beyond func(row *T) bool) int {
	lo := 0
	hi := n.n
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if beyond(n.items[mid]) {
			hi = mid
		} else {
			lo = mid + 1
		}
	}
	return lo
}

// ascend yields rows in ascending order. It starts at the first row that satisfies the predicate within, or at the
// beginning if the predicate is nil. It returns false if yield stopped it.
func (n *node[T]) ascend(within func(row *T) bool, yield func(*T) bool) bool {
	if n == nil {
		return true
	}
	i := 0
	if within != nil {
		i = n.bound(within)
	}
	for ; i <= n.n; i++ {
		if n.kids != nil && !n.kids[i].ascend(within, yield) {
			return false
		}
		within = nil // all rows further right satisfy the predicate
		if i < n.n && !yield(n.items[i]) {
			return false
		}
	}
	return true
}

// descend yields rows in descending order. It starts at the last row for which the predicate beyond is false, or
// at the end if the predicate is nil.
func (n *node[T]) descend(beyond func(row *T) bool, yield func(*T) bool) bool {
	if n == nil {
		return true
	}
	i := n.n
	if beyond != nil {
		i = n.bound(beyond)
	}
	for {
		if n.kids != nil && !n.kids[i].descend(beyond, yield) {
			return false
		}
		beyond = nil // no row further left satisfies the predicate
		i--
		if i < 0 {
			return true
		}
		if !yield(n.items[i]) {
			return false
		}
	}
}

// Size is the number of rows.
func (t *Tree[T]) Size() int { return t.size }

// All yields every row in order.
func (t *Tree[T]) All() iter.Seq[*T] {
	root := t.root
	return func(yield func(*T) bool) {
		root.ascend(nil, func(row *T) bool { return yield(read(row)) })
	}
}

// Scan yields the rows in a range, in either direction. The function in defines the range (nil for all rows), and
// the function from defines the starting position (nil for the range's start, or its end with reverse). Both
// return a negative number, zero or a positive number for a row before, at or after their target, and must agree
// with the tree's order.
func (t *Tree[T]) Scan(in, from func(*T) int, reverse bool) iter.Seq[*T] {
	root := t.root
	return func(yield func(*T) bool) {
		inside := func(row *T) bool { return (in == nil || in(row) == 0) && yield(read(row)) }
		if reverse {
			root.descend(func(row *T) bool {
				return in != nil && in(row) > 0 || from != nil && from(row) > 0
			}, inside)
			return
		}
		root.ascend(func(row *T) bool {
			return (in == nil || in(row) >= 0) && (from == nil || from(row) >= 0)
		}, inside)
	}
}
