package sim

import (
	"io"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/sim/engine"
)

const (
	// quietFor is how long the cluster has to converge after the last fault.
	quietFor = 10 * time.Minute
	// settleStep is the interval between checks for convergence.
	settleStep = 2 * time.Second
)

// Config configures one simulation run.
type Config struct {
	Seed uint64
	// Faults lists the kinds of faults that may happen; nil means all.
	Faults []string
	// NoLoss fails the run if a node is marked down. Faults that affect only the
	// servers must never cause that.
	NoLoss bool
	// Trace, if set, receives a line for each event.
	Trace io.Writer
	// OnEntry, if set, receives each committed entry.
	OnEntry func(fsm.Entry)
}

// Report holds the statistics of a run.
type Report struct {
	Events, Entries, Writes, Placements, Launches, Preempted int
	After                                                    [3]int // groups started, updated and stopped in dependency order
	Admitted, Refused                                        int    // jobs in namespaces with a quota
	Downs, Held, Fenced                                      int    // nodes marked down, nodes delayed by the rate limit, tasks stopped on lease expiry
	Faults                                                   map[string]int
	Counts                                                   map[string]int // deployments by final status, and other events by name
	Matrix                                                   Matrix         // which features were used during which faults
	Virtual                                                  time.Duration
}

// world holds the whole simulated cluster of one run.
type world struct {
	*engine.Engine
	cfg      Config
	ledger   *ledger
	servers  []*server
	nodes    []*node
	users    []*author
	launches *launchUser // writes periodic and parameterized jobs
	tenants  *tenantUser // writes namespaces and quotas
	injector *injector
	calm     bool // faults are over
	stepped  bool // a server's clock was stepped, so the cluster's time may be up to an hour ahead
	checks   checks
	report   Report
}
