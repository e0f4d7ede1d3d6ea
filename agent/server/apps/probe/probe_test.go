package probe

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// site returns the status for a request. With closes, it gives no answer, and with hangs, it keeps the connection open too.
type site func(r *http.Request, age time.Duration) int

const closes, hangs = 0, 1

func always(status int) site { return func(*http.Request, time.Duration) int { return status } }

// compare probes two sites on virtual time. A nil one cannot be reached.
func compare(t *testing.T, fresh, old site) (out Outcome) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		p := New(Config{Dial: func(_ context.Context, start *msg.ForwardStart) (net.Conn, error) {
			serve := map[string]site{"fresh": fresh, "old": old}[start.AllocID]
			if serve == nil {
				return nil, errors.New("no path to the node")
			}
			near, far := net.Pipe()
			go func() {
				defer far.Close()
				r, err := http.ReadRequest(bufio.NewReader(far))
				if err != nil {
					return
				}
				if status := serve(r, time.Since(began)); status == hangs {
					_, _ = io.Copy(io.Discard, far)
				} else if status != closes {
					fmt.Fprintf(far, "HTTP/1.1 %d X\r\nLocation: https://shop.test/login\r\nContent-Length: 0\r\n\r\n", status)
				}
			}()
			return near, nil
		}})
		defer p.Close()
		page := func(id string) Page { return Page{AllocID: id, Host: "shop.test", Path: "/", Route: &model.Route{}} }
		for ; !out.Done; time.Sleep(time.Second) {
			out = p.Compare(page("fresh"), page("old"))
			p.Start(t.Context())
		}
		if worked := p.Worked(page("fresh")); worked != (out.Text == "") {
			t.Errorf("Worked = %v after %+v", worked, out)
		}
	})
	return out
}

func TestCompare(t *testing.T) {
	warmsUp := func(_ *http.Request, age time.Duration) int {
		if age < 30*time.Second {
			return 503
		}
		return 200
	}
	loadsAndFails := func(_ *http.Request, age time.Duration) int {
		if age < 20*time.Second {
			return hangs
		}
		return 500
	}
	brokenLogin := func(r *http.Request, _ time.Duration) int { return map[string]int{"/": 302, "/login": 500}[r.URL.Path] }
	for name, c := range map[string]struct {
		fresh, old site
		failed     bool
		text       string
	}{
		"good":               {always(200), nil, false, ""},
		"without that page":  {always(404), always(200), false, ""},
		"endless redirects":  {always(302), always(200), false, ""},
		"warming up":         {warmsUp, always(200), false, ""},
		"broken":             {always(500), always(404), true, "answers with status 500"},
		"behind a redirect":  {brokenLogin, always(200), true, "answers with status 500"},
		"never ready":        {always(503), always(200), true, "answers with status 503"},
		"closing":            {always(closes), always(200), true, "gives no valid answer"},
		"slow":               {always(hangs), always(200), false, "did not answer within 5s"},
		"slow, then broken":  {loadsAndFails, always(200), true, "answers with status 500"},
		"broken before":      {always(500), always(502), false, "answers with status 500, and the old instance answers with status 502"},
		"the old one is off": {always(500), nil, false, "answers with status 500, and the old instance could not be reached"},
	} {
		if got := compare(t, c.fresh, c.old); got.Failed != c.failed || got.Text != c.text {
			t.Errorf("%s: got %+v, want %v and %q", name, got, c.failed, c.text)
		}
	}
}

func TestClosedPortIsGivenTimeToShowAsACrash(t *testing.T) {
	var waited time.Duration
	got := compare(t, nil, func(_ *http.Request, age time.Duration) int {
		waited = age
		return 200
	})
	if got.Failed || waited < warmUp/2 {
		t.Errorf("got %+v after %v, want no verdict against it, and none so soon", got, waited)
	}
}

func TestBusyNodeIsReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		p := New(Config{Ping: func(_ context.Context, id string) error {
			if id == "lost" || time.Since(began) < 20*time.Second {
				return errors.New("no answer")
			}
			return nil
		}})
		defer p.Close()
		p.Reach("busy", "")
		p.Reach("lost", "")
		p.Start(t.Context())
		time.Sleep(2 * nodeTime)
		if busy, lost := p.Reach("busy", ""), p.Reach("lost", ""); !busy.Done || busy.Failed || !lost.Failed {
			t.Errorf("got %+v for the busy node, and %+v for the lost one", busy, lost)
		}
	})
}

func TestSiteThatFailsByChancePasses(t *testing.T) {
	for seed := range uint64(50) {
		dice, share := rand.New(rand.NewPCG(seed, 0)), float64(seed+1)/50
		flaky := func(*http.Request, time.Duration) int {
			if dice.Float64() < share {
				return 500
			}
			return 200
		}
		if got := compare(t, flaky, flaky); got.Failed {
			t.Errorf("seed %d: got %+v", seed, got)
		}
	}
}
