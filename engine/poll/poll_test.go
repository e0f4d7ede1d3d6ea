package poll

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

var errAway = model.Errorf(model.CodeUnavailable, "away")

func TestChangesOutlastAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked []uint64
		var told []error
		back := time.Now().Add(10 * time.Second)
		p := Changes(api.Query{Index: 7}, func(_ context.Context, q *api.Query) (int, api.Meta, error) {
			if len(asked) == 2 && time.Now().Before(back) {
				return 0, api.Meta{}, errAway
			}
			asked = append(asked, q.Index)
			return len(asked), api.Meta{Index: uint64(10 * len(asked))}, nil
		})
		p.OnSilence = func(err error) { told = append(told, err) }
		got, err := p.Until(t.Context(), func(n int) bool { return n == 4 })
		if all := fmt.Sprint(got, err, asked, told); all != "4 <nil> [7 10 0 30] [away <nil>]" {
			t.Error(all)
		}
	})
}

func TestSilentAgentEndsAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Changes(api.Query{}, func(ctx context.Context, _ *api.Query) (int, api.Meta, error) {
			<-ctx.Done()
			return 0, api.Meta{}, ctx.Err()
		})
		var told error
		p.OnSilence = func(err error) { told = err }
		if _, err := p.Next(t.Context()); !errors.Is(err, context.DeadlineExceeded) || told == nil {
			t.Errorf("got %v, and the user was told %v", err, told)
		}
	})
}

func TestWhatEndsAWait(t *testing.T) {
	refusal := model.Errorf(model.CodeDenied, "no")
	for name, c := range map[string]struct {
		answer, want error
		timeout      time.Duration
		took         time.Duration
	}{
		"the timeout":  {nil, nil, time.Minute, time.Minute},
		"a refusal":    {refusal, refusal, 0, 0},
		"long silence": {errAway, errAway, 0, defaultPatience},
		"the context":  {nil, context.DeadlineExceeded, 0, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			p, began := Every(time.Second, func(context.Context) (bool, error) { return false, c.answer }), time.Now()
			p.Timeout = c.timeout
			_, err := p.Until(ctx, func(done bool) bool { return done })
			if took := time.Since(began); !errors.Is(err, c.want) || took < c.took || took > c.took+lastRetry {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}
