package keylock

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestOneHolderForEachKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var locks Set[string]
		lock := func(key string) (func(), error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return locks.Lock(ctx, key)
		}
		unlock, _ := lock("a")
		if _, err := lock("a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a held key: %v", err)
		}
		if _, err := lock("b"); err != nil {
			t.Errorf("another key: %v", err)
		}
		time.AfterFunc(time.Millisecond, unlock)
		if _, err := lock("a"); err != nil {
			t.Errorf("a key that was freed meanwhile: %v", err)
		}
	})
}

func TestSharersAreLimitedAndExcludeALock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := Set[string]{Sharers: 2}
		began := time.Now()
		var got []time.Duration
		for _, acquire := range []func(context.Context, string) (func(), error){locks.Share, locks.Share, locks.Share, locks.Lock, locks.Share} {
			unlock, _ := acquire(t.Context(), "a")
			got = append(got, time.Since(began)/time.Second)
			time.AfterFunc(time.Second, unlock)
		}
		if want := []time.Duration{0, 0, 1, 2, 3}; !slices.Equal(got, want) {
			t.Errorf("they got the lock after %d seconds, want %d", got, want)
		}
	})
}
