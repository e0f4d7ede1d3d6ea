package keylock

import (
	"context"
	"errors"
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
