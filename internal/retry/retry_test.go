package retry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model"
)

func TestDelaysDoubleUpToTheLimit(t *testing.T) {
	b, seen := Backoff{First: time.Second, Max: 5 * time.Second}, map[time.Duration]bool{}
	for range 50 {
		b.Reset()
		for n, want := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second, 5 * time.Second, 5 * time.Second} {
			got := b.Next()
			seen[got] = true
			if got > want || got < want*3/4 || Delay(n+1, b.First, b.Max) != want {
				t.Fatalf("delay %d is %v, or %v without jitter, want %v", n+1, got, Delay(n+1, b.First, b.Max), want)
			}
		}
	}
	if len(seen) < 100 || Delay(0, b.First, b.Max) != 0 || Delay(1<<30, b.First, b.Max) != b.Max {
		t.Errorf("%d different delays, or a wrong one at the ends", len(seen))
	}
}

func TestWhenAPolicyGivesUp(t *testing.T) {
	transient := AsTransient(io.EOF)
	for name, c := range map[string]struct {
		policy      Policy
		err         error
		least, most int
	}{
		"a success":         {Policy{}, nil, 1, 1},
		"a refusal":         {Policy{}, io.EOF, 1, 1},
		"attempts":          {Policy{Attempts: 3}, transient, 3, 3},
		"patience":          {Policy{Patience: 2900 * time.Millisecond}, transient, 4, 5},
		"the context's end": {Policy{If: func(error) bool { return true }}, io.EOF, 60, 81},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			calls := 0
			c.policy.First, c.policy.Max = time.Second, time.Second
			if err := c.policy.Do(ctx, func() error { calls++; return c.err }); !errors.Is(err, c.err) || calls < c.least || calls > c.most {
				t.Errorf("%s: %v after %d calls", name, err, calls)
			}
		})
	}
}

func TestKindsOfErrors(t *testing.T) {
	for err, want := range map[error]string{
		nil: "false false false", context.Canceled: "false false false", model.Errorf(model.CodeConflict, "taken"): "false false false",
		io.ErrUnexpectedEOF: "false false true", context.DeadlineExceeded: "false true true",
		fmt.Errorf("register: %w", model.Errorf(model.CodeNotLeader, "no leader")): "true true true",
	} {
		if got := fmt.Sprint(Transient(err), TransientOrLate(err), NotRefused(err)); got != want {
			t.Errorf("%v: got %s, want %s", err, got, want)
		}
	}
}
