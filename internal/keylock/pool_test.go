package keylock

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
)

func TestAPartyLeavesRoomForOthers(t *testing.T) {
	p := NewPool(8)
	for i, want := range []int{4, 2, 1, 1, 0} {
		party, got := "abcde"[i:i+1], 0
		for range 9 {
			if _, ok := p.TryAcquire(party); ok {
				got++
			}
		}
		if got != want {
			t.Errorf("party %s got %d slots, want %d", party, got, want)
		}
	}
}

// serve queues a waiter for each name behind one of the party a, and returns the order in which they were served.
// A name begins with its party. One that ends with "!" leaves before its turn.
func serve(t *testing.T, names string, acquire func(context.Context, string) (func(), error)) string {
	var served []string
	release, _ := acquire(t.Context(), "a")
	leaving, leave := context.WithCancel(t.Context())
	for name := range strings.FieldsSeq(names) {
		ctx := t.Context()
		if strings.HasSuffix(name, "!") {
			ctx = leaving
		}
		go func() {
			if release, err := acquire(ctx, name[:1]); err == nil {
				served = append(served, name)
				release()
			}
		}()
		synctest.Wait()
	}
	leave()
	release()
	synctest.Wait()
	return strings.Join(served, " ")
}

func TestPartiesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(1)
		if got, want := serve(t, "a1 a! a2 a3 d! b1 b2 c1", p.Acquire), "b1 c1 a1 b2 a2 a3"; got != want {
			t.Errorf("served %s, want %s", got, want)
		}
		if p.free != 1 || len(p.held)+len(p.waiters)+len(p.turns) > 0 {
			t.Errorf("the pool is left as %+v, want it empty", p)
		}
	})
}

func TestALockServesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Set[string]
		if got, want := serve(t, "a1 a! a2 a3 a4 a5", s.Lock), "a1 a2 a3 a4 a5"; got != want {
			t.Errorf("served %s, want %s", got, want)
		}
	})
}
