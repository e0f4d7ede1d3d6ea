package tree

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestDiffEqualsComparingEveryRow(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		keys := 1 + random.IntN(3000)
		var tree Tree[int]
		rows := map[int]*int{}
		change := func(times int, epoch uint64) {
			for range times {
				if key := random.IntN(keys); rows[key] != nil && random.IntN(2) == 0 {
					tree.Remove(&key, inOrder, epoch)
					delete(rows, key)
				} else {
					tree.Put(&key, inOrder, epoch)
					rows[key] = &key
				}
			}
		}
		change(random.IntN(2*keys), 1)
		before, had := tree, maps.Clone(rows)
		change(random.IntN(1<<random.IntN(12)), 2)
		var got, want [][2]*int
		for key := range keys {
			if had[key] != rows[key] {
				want = append(want, [2]*int{had[key], rows[key]})
			}
		}
		for a, b := range Diff(&before, &tree, inOrder) {
			got = append(got, [2]*int{a, b})
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: %d differences, want %d", seed, len(got), len(want))
		}
	}
}

func TestDiffSkipsWhatIsShared(t *testing.T) {
	var before Tree[int]
	for key := range 100_000 {
		before.Put(new(2*key), inOrder, 1)
	}
	after := before
	after.Put(new(77_777), inOrder, 2)
	before.root.kids[0].n = maxRows + 1 // opening this subtree, which is far from the change, now panics
	found := 0
	for range Diff(&before, &after, inOrder) {
		found++
	}
	if found != 1 {
		t.Errorf("%d differences", found)
	}
}
