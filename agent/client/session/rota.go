package session

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
)

// Rota chooses which server to try next, and when. Each round tries every server, starting with those that gossip
// considers alive and that have not failed recently. The pause between rounds grows. Rota does no I/O, so the
// simulator uses it too.
type Rota struct {
	left  map[string]time.Time // when the last session or attempt with each server ended
	tried map[string]bool      // the servers tried in this round
	pause time.Duration
}

// Next returns the server to try, or "" if none is known. alive lists the servers that gossip considers alive, and
// all lists every known one. pick returns a random number below n.
func (r *Rota) Next(now time.Time, alive, all []string, pick func(n int) int) string {
	for _, some := range [][]string{alive, all} {
		if addr := r.choose(now, some, pick); addr != "" {
			return addr
		}
	}
	if len(r.tried) == 0 {
		return ""
	}
	r.tried = nil // none of the untried servers is listed any more, so start a new round
	return r.Next(now, alive, all, pick)
}

// choose picks a server that has not been tried in this round: a random one that has not failed recently, or else
// the one that failed longest ago.
func (r *Rota) choose(now time.Time, some []string, pick func(n int) int) string {
	fresh := slices.DeleteFunc(slices.Clone(some), func(addr string) bool { return r.tried[addr] })
	if len(fresh) == 0 {
		return ""
	}
	better := slices.DeleteFunc(slices.Clone(fresh), func(addr string) bool { return now.Sub(r.left[addr]) < distrust })
	if len(better) > 0 {
		return better[pick(len(better))]
	}
	return slices.MinFunc(fresh, func(a, b string) int { return r.left[a].Compare(r.left[b]) })
}

// Ended records the end of a session or attempt. established is true if the node got as far as registering. It
// returns how long to wait before the next attempt, without jitter.
func (r *Rota) Ended(now time.Time, addr string, established bool, all []string) time.Duration {
	seq.Put(&r.left, addr, now)
	if established {
		r.pause, r.tried = 0, nil
	}
	seq.Put(&r.tried, addr, true)
	if slices.ContainsFunc(all, func(addr string) bool { return !r.tried[addr] }) {
		return PauseMin
	}
	r.tried = nil
	r.pause = retry.Double(r.pause, PauseMin, PauseMax)
	return r.pause
}
