package numa

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/inuse"
)

// twoNodes returns a machine of eight cores: even ones on one memory node, odd ones on the other.
func twoNodes() *model.Node {
	return &model.Node{Attributes: model.NUMAAttributes(map[uint32][]uint16{0: {0, 2, 4, 6}, 1: {1, 3, 5, 7}})}
}

var eight = []uint16{0, 1, 2, 3, 4, 5, 6, 7}

// assign assigns on a machine of which some cores may be reserved.
func assign(n *model.Node, reservable, used []uint16, asks []Ask) [][]uint16 {
	return Assign(CoresByNode(n, reservable), reservable, inuse.Book(nil, used, 1), asks)
}

func TestMemoryNodes(t *testing.T) {
	for _, tt := range []struct {
		name string
		used []uint16
		edit func(n *model.Node)
		asks []Ask
		want string // "[]" if it does not fit
	}{
		{"none takes the lowest", nil, nil, []Ask{{"a", 2, model.NUMANone}}, "[[0 1]]"},
		{"one node", nil, nil, []Ask{{"a", 3, model.NUMARequire}}, "[[0 2 4]]"},
		{"the fullest that suffices", []uint16{1, 3}, nil, []Ask{{"a", 2, model.NUMARequire}}, "[[5 7]]"},
		{"too many", nil, nil, []Ask{{"a", 5, model.NUMARequire}}, "[]"},
		{"too many are in use", []uint16{0, 1}, nil, []Ask{{"a", 4, model.NUMARequire}}, "[]"},
		{"preferred, and had", []uint16{0, 2}, nil, []Ask{{"a", 3, model.NUMAPrefer}}, "[[1 3 5]]"},
		{"preferred, and not had", []uint16{0, 1, 3}, nil, []Ask{{"a", 4, model.NUMAPrefer}}, "[[2 4 5 6]]"},
		{"each task on one", nil, nil, []Ask{{"a", 3, model.NUMARequire}, {"b", 4, model.NUMARequire}}, "[[1 3 5] [0 2 4 6]]"},
		{"the rest takes what is left", nil, nil, []Ask{{"a", 2, model.NUMANone}, {"b", 2, model.NUMAPrefer}, {"c", 4, model.NUMARequire}},
			"[[5 7] [1 3] [0 2 4 6]]"},
		{"three that fit one way only", nil, nil, []Ask{{"a", 2, model.NUMARequire}, {"b", 3, model.NUMARequire}, {"c", 2, model.NUMARequire}},
			"[[1 3] [0 2 4] [5 7]]"},
		{"one memory node", nil, func(n *model.Node) { n.Attributes["numa.node.count"] = "1" }, []Ask{{"a", 8, model.NUMARequire}}, "[[0 1 2 3 4 5 6 7]]"},
		{"nothing is said of them", nil, func(n *model.Node) { delete(n.Attributes, "numa.node.count") },
			[]Ask{{"a", 8, model.NUMARequire}}, "[[0 1 2 3 4 5 6 7]]"},
		{"not told apart", nil, func(n *model.Node) {
			delete(n.Attributes, "numa.node0.cores")
			delete(n.Attributes, "numa.node1.cores")
		}, []Ask{{"a", 1, model.NUMARequire}}, "[]"},
		{"not told apart, and preferred", nil, func(n *model.Node) {
			delete(n.Attributes, "numa.node0.cores")
			delete(n.Attributes, "numa.node1.cores")
		}, []Ask{{"a", 2, model.NUMAPrefer}}, "[[0 1]]"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := twoNodes()
			if tt.edit != nil {
				tt.edit(n)
			}
			if got := fmt.Sprint(assign(n, eight, tt.used, tt.asks)); got != tt.want {
				t.Errorf("%s, want %s", got, tt.want)
			}
		})
	}
}

// TestMemoryNodesHold: for any use and requests, the assigned cores are free, distinct, as many as requested, and
// on one NUMA node where required. The assignment only fails if no choice of NUMA nodes would work.
func TestMemoryNodesHold(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		inUse := slices.Compact(slices.Sorted(slices.Values(rapid.SliceOfN(rapid.Uint16Range(0, 7), 0, 4).Draw(t, "used"))))
		free := [2]int{4, 4}
		for _, id := range inUse {
			free[id%2]--
		}
		left := free[0] + free[1]
		var asks []Ask
		for i := range rapid.IntRange(1, 4).Draw(t, "tasks") {
			n := rapid.IntRange(1, 4).Draw(t, "cores")
			if n > left {
				continue // Assign expects enough free cores in total
			}
			left -= n
			asks = append(asks, Ask{fmt.Sprint(i), n, rapid.SampledFrom(model.NUMAAffinities()).Draw(t, "affinity")})
		}
		got := assign(twoNodes(), eight, inUse, asks)
		if possible := room(asks, free); possible != (got != nil || len(asks) == 0) {
			t.Fatalf("%v of %v with %v in use: %v", asks, free, inUse, got)
		}
		seen := map[uint16]bool{}
		for i, list := range got {
			if len(list) != asks[i].Count || !slices.IsSorted(list) {
				t.Fatalf("%v for %+v", list, asks[i])
			}
			for _, id := range list {
				if seen[id] || slices.Contains(inUse, id) || asks[i].Affinity == model.NUMARequire && id%2 != list[0]%2 {
					t.Fatalf("%v with %v in use: %v", asks, inUse, got)
				}
				seen[id] = true
			}
		}
	})
}

// room reports, by brute force, whether the tasks that require a single NUMA node all fit.
func room(asks []Ask, free [2]int) bool {
	for i, a := range asks {
		if a.Affinity != model.NUMARequire {
			continue
		}
		for node := range free {
			less := free
			less[node] -= a.Count
			if less[node] >= 0 && room(asks[i+1:], less) {
				return true
			}
		}
		return false
	}
	return true
}

// TestWithheld: cores that tasks may not reserve do not count towards any NUMA node.
func TestWithheld(t *testing.T) {
	if got := assign(twoNodes(), eight[2:], nil, []Ask{{"a", 4, model.NUMARequire}}); got != nil {
		t.Errorf("%v", got)
	}
	if got := assign(twoNodes(), eight[2:], nil, []Ask{{"a", 3, model.NUMARequire}}); fmt.Sprint(got) != "[[2 4 6]]" {
		t.Errorf("%v", got)
	}
}
