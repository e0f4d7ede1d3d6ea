package server

import (
	"cmp"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/server/observe/alerts"
)

// removalMemory is how long a dead server that autopilot has removed is still reported to the alert rules. It is longer than a
// server must be down to trigger an alert.
const removalMemory = 20 * time.Minute

// removedServers remembers the dead servers that autopilot has removed, so that alerts can report them. A dead non-voter is
// removed at once, and would otherwise look as if it had left on purpose.
type removedServers struct{ at sync.Map } // by ID: the time of the removal

func (r *removedServers) add(id string) { r.at.Store(id, time.Now()) }

// serversForAlerts returns the members of Raft, and the dead servers that were removed a short while ago.
func (s *Server) serversForAlerts() []alerts.Server {
	var out []alerts.Server
	members := map[string]bool{}
	name := func(full, fallback string) string {
		return cmp.Or(strings.TrimSuffix(full, "."+s.cfg.Region), fallback)
	}
	for _, h := range s.autopilot.Health().Servers {
		_, removed := s.removed.at.Load(h.ID)
		down := h.Status != string(gossip.StatusAlive) && (h.Status != string(gossip.StatusLeft) || removed)
		out = append(out, alerts.Server{ID: h.ID, Name: name(h.Name, h.Addr), Down: down, Disk: h.Disk, ClockAhead: s.clocks.WrongBy(h.ID)})
		members[h.ID] = true
	}
	for key, at := range s.removed.at.Range {
		gone := alerts.Server{ID: key.(string), Name: key.(string), Down: true}
		for _, k := range s.knownServers() {
			if k.ID == gone.ID {
				gone.Name, gone.Down = name(k.Name, k.ID), k.Status != string(gossip.StatusAlive)
			}
		}
		if !gone.Down || time.Since(at.(time.Time)) > removalMemory {
			s.removed.at.Delete(key)
		} else if !members[gone.ID] {
			out = append(out, gone)
		}
	}
	return out
}
