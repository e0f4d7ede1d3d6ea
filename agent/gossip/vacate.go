package gossip

import "time"

// vacateTimeout limits the wait for Vacate's broadcast. It allows a few rounds of gossip.
const vacateTimeout = 400 * time.Millisecond

// Vacate gives up this agent's address without leaving the cluster. The others see it as failed and accept its
// next address at once, instead of treating that as a second agent with the same ID. The caller then closes the
// pool.
func (p *Pool) Vacate() error {
	p.leaving.Store(true)
	return p.list.Leave(vacateTimeout)
}
