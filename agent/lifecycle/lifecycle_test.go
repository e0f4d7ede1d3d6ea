package lifecycle

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
)

// Parts stop in the opposite order of their start, each waited for.
func TestPartsStopInReverse(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var order []string
	started := make(chan struct{}, 3)
	mk := func(name string, err error) *Part {
		return &Part{Name: name, Run: func(ctx context.Context) error {
			started <- struct{}{}
			<-ctx.Done()
			order = append(order, name) // the next one ends only after this returned
			return err
		}}
	}
	done := make(chan error, 1)
	go func() {
		done <- Run(ctx, slog.New(slog.DiscardHandler), []*Part{mk("a", nil), mk("b", errors.New("ouch")), mk("c", nil)})
	}()
	for range 3 {
		<-started
	}
	cancel()
	err := <-done
	if strings.Join(order, " ") != "c b a" || err == nil || !strings.Contains(err.Error(), "b: ouch") {
		t.Fatalf("order %v, error %v", order, err)
	}
}

// A part that ends by itself ends the agent.
func TestAPartThatEndsEndsAll(t *testing.T) {
	err := Run(t.Context(), slog.New(slog.DiscardHandler), []*Part{
		{Name: "long", Run: func(ctx context.Context) error { <-ctx.Done(); return nil }},
		{Name: "short", Run: func(context.Context) error { return nil }},
	})
	if err == nil || !strings.Contains(err.Error(), "short: it stopped unexpectedly") {
		t.Fatal(err)
	}
}
