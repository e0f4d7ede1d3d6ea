package liveness

import (
	"maps"
	"time"
)

const (
	// loadTTL is how long a server's reported session count stays valid. Servers report every two seconds, so one
	// that has stopped may be gone.
	loadTTL = 8 * time.Second
	// A server sheds sessions only if its surplus exceeds both minSurplus and 1/surplusShare of the average. A
	// smaller imbalance is random, and would make no difference when a server fails.
	minSurplus   = 16
	surplusShare = 8
)

// serverLoads tracks how many node sessions each server has, so that they can be rebalanced. Nodes choose a server
// at random, but a restarted server has no sessions. With three servers, losing another would then move half of
// all nodes instead of a third.
type serverLoads map[string]serverLoad

// serverLoad is a server's latest report.
type serverLoad struct {
	addr     string // the server's RPC address; empty if it accepts no more nodes for now
	sessions int
	at       time.Time
}

// note records a server's report, and drops the reports that have expired.
func (s serverLoads) note(now time.Time, server, addr string, sessions int) {
	s[server] = serverLoad{addr, sessions, now}
	maps.DeleteFunc(s, func(_ string, t serverLoad) bool { return now.Sub(t.at) > loadTTL })
}

// surplus returns how many sessions a server should shed, and the address of the server with the fewest. It
// returns zero while the load is about even.
func (s serverLoads) surplus(server string) (n int, to string) {
	total := 0
	least := serverLoad{}
	for _, t := range s {
		total += t.sessions
		if t.addr != "" && (least.addr == "" || t.sessions < least.sessions || t.sessions == least.sessions && t.addr < least.addr) {
			least = t
		}
	}
	fair := total / max(len(s), 1)
	n = min(s[server].sessions-fair, fair-least.sessions)
	if least.addr == "" || n <= max(minSurplus, fair/surplusShare) {
		return 0, ""
	}
	return n, least.addr
}
