package routes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model/routing"
)

func TestWakerOutlastsAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var delivered []string
		w := NewWaker(func(_ context.Context, groups []routing.Group) error {
			if time.Since(began) < 2*time.Second {
				return errors.New("no leader")
			}
			delivered = append(delivered, fmt.Sprint(time.Since(began), " ", len(groups)))
			return nil
		}, slog.New(slog.DiscardHandler))
		for i := range 100 {
			w.Want(routing.Group{Name: fmt.Sprint(i % 3)})
		}
		time.AfterFunc(time.Minute, func() { w.Want(routing.Group{Name: "0"}) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := w.Run(ctx); err != nil || fmt.Sprint(delivered) != "[2s 3 1m0s 1]" {
			t.Errorf("delivered %v: %v", delivered, err)
		}
	})
}
