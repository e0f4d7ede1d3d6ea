package tree

import "iter"

// Diff yields, in order, the rows in which two trees differ: a row and nil if only the first has its key, nil and a row if only the
// second has it, and otherwise both. Rows are compared by their addresses. It skips the nodes that the trees share, so for two
// versions of one tree it takes time only for what has changed.
func Diff[T any](from, to *Tree[T], order Order[T]) iter.Seq2[*T, *T] {
	return func(yield func(before, after *T) bool) {
		left, right := newCursor(from.root), newCursor(to.root)
		for len(left)+len(right) > 0 {
			a, b := left.next(), right.next()
			switch {
			case a == b:
				left.skip()
				right.skip()
			case a.height > 0 && a.height >= b.height:
				left.open()
			case b.height > 0:
				right.open()
			default:
				before, after := smaller(a.row, b.row, order)
				if before != nil {
					left.skip()
				}
				if after != nil {
					right.skip()
				}
				if !yield(before, after) {
					return
				}
			}
		}
	}
}

// smaller returns the smaller of two rows in its place, and nil in the other. It returns both if they are equal. nil is the greatest.
func smaller[T any](a, b *T, order Order[T]) (*T, *T) {
	if a == nil || b == nil {
		return a, b
	}
	switch c := order.Compare(a, b); {
	case c < 0:
		return a, nil
	case c > 0:
		return nil, b
	}
	return a, b
}

// piece is a row, with height 0, or a whole subtree.
type piece[T any] struct {
	row    *T
	node   *node[T]
	height int
}

// cursor has what is left of a tree, the next piece last.
type cursor[T any] []piece[T]

func newCursor[T any](root *node[T]) cursor[T] {
	if root == nil {
		return nil
	}
	height := 1
	for n := root; n.kids != nil; n = n.kids[0] {
		height++
	}
	return cursor[T]{{node: root, height: height}}
}

// next returns the zero piece at the end.
func (c cursor[T]) next() piece[T] {
	if len(c) == 0 {
		return piece[T]{}
	}
	return c[len(c)-1]
}

func (c *cursor[T]) skip() { *c = (*c)[:len(*c)-1] }

// open replaces the next piece, which is a subtree, by its rows and children.
func (c *cursor[T]) open() {
	top := c.next()
	c.skip()
	for i := top.node.n; i >= 0; i-- {
		if top.node.kids != nil {
			*c = append(*c, piece[T]{node: top.node.kids[i], height: top.height - 1})
		}
		if i > 0 {
			*c = append(*c, piece[T]{row: top.node.items[i-1]})
		}
	}
}
