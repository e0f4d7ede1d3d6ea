package state

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/model/kube"
)

// shuffle writes one entry of random changes. Some entries change no object, some change one twice, and some have a
// command that fails.
func shuffle(s *Store, dice *rand.Rand) {
	index := s.Snapshot().Index() + 1 + uint64(dice.IntN(2)) // Raft's own entries leave gaps
	x := s.Begin(index)
	for range dice.IntN(4) {
		_ = x.Do(func() error {
			for range 1 + dice.IntN(3) {
				key := kube.Key{Namespace: fmt.Sprint("n", dice.IntN(2)), Kind: "Pod", Name: fmt.Sprint("p", dice.IntN(3))}
				switch old := x.Object(key); {
				case dice.IntN(4) == 0:
					x.Put(node(dice.IntN(3)))
				case old != nil && dice.IntN(3) == 0:
					x.Delete(old)
				default:
					x.Put(&kube.Object{Key: key, Job: key.Name[:2*dice.IntN(2)], DeleteTime: dice.Int64N(2), Generation: dice.Int64(), ModifyIndex: index})
				}
			}
			if dice.IntN(5) == 0 {
				return errors.New("undone")
			}
			return nil
		})
	}
	x.Publish()
}

// objectsOf reads the objects through each index.
func objectsOf(s *Snapshot) []any {
	return []any{
		s.Count(TableObjects), slices.Collect(s.ObjectsIn("n0")), slices.Collect(s.ObjectsOfKind("", "Pod", "")),
		slices.Collect(s.DeletedObjects()), s.ObjectOfJob("n1", "p1"), s.ObjectBasis("n1"),
	}
}

// A replay from any index yields exactly the states that the store had, also while the store goes on.
func TestReplayYieldsTheStatesOfTheStore(t *testing.T) {
	for seed := range uint64(40) {
		dice, s := rand.New(rand.NewPCG(seed, 0)), New()
		_, feed := s.Subscribe(TableObjects)
		states := []*Snapshot{s.Snapshot()}
		var changed []uint64
		grow := func(entries int) {
			for range entries {
				shuffle(s, dice)
				states = append(states, s.Snapshot())
				if changes, _ := feed.Poll(); len(changes) > 0 {
					changed = append(changed, s.Snapshot().Index())
				}
			}
		}
		expect := func(r *Replay, index uint64) {
			t.Helper()
			i := slices.IndexFunc(states, func(s *Snapshot) bool { return s.Index() > index })
			if i < 0 {
				i = len(states)
			}
			if got, want := objectsOf(r.Snapshot()), objectsOf(states[i-1]); r.Snapshot().Index() != index || !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, index %d: got %d %v, want %v", seed, index, r.Snapshot().Index(), got, want)
			}
		}
		grow(12)
		for from, last := states[0].Index(), s.Snapshot().Index(); from <= last; from++ {
			r, err := s.Replay(from, TableObjects)
			if err != nil {
				t.Fatal(err)
			}
			expect(r, from)
			var seen []uint64
			for {
				grow(dice.IntN(12) / 11)
				changes, err := r.Step()
				if err != nil {
					t.Fatal(err)
				}
				if changes == nil {
					break
				}
				seen = append(seen, changes[0].Index)
				expect(r, changes[0].Index)
			}
			expect(r, s.Snapshot().Index())
			if want := slices.DeleteFunc(slices.Clone(changed), func(i uint64) bool { return i <= from }); !slices.Equal(seen, want) {
				t.Fatalf("seed %d, from %d: got the entries %v, want %v", seed, from, seen, want)
			}
			r.Close()
		}
		feed.Close()
	}
}

func TestReplayEndsAtARestore(t *testing.T) {
	s := New()
	first := write(s, &kube.Object{Key: kube.Key{Kind: "Pod", Name: "a"}})
	last := write(s, &kube.Object{Key: kube.Key{Kind: "Pod", Name: "b"}})
	r, err := s.Replay(last, TableObjects)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var buf bytes.Buffer
	if _, err := s.Snapshot().WriteTo(&buf); err != nil {
		t.Fatal(err)
	}
	if err := s.Restore(&buf); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Step(); !errors.Is(err, ErrLagged) {
		t.Errorf("a step after the restore: %v", err)
	}
	if _, err := s.Replay(first, TableObjects); !errors.Is(err, ErrLagged) {
		t.Errorf("a replay from before the restore: %v", err)
	}
}
