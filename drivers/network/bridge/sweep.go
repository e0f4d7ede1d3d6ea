package bridge

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/plugins"
)

// sweeper removes what leads to networks: their ports, links and remembered
// connections. The kernel takes tens of milliseconds for that, for one network or
// many: those who come meanwhile are served together after it.
type sweeper struct {
	firewall *firewall.Table
	log      *slog.Logger

	mu      sync.Mutex
	waiting *sweep
	busy    bool
	late    map[uint16]netip.Addr // ports that were published a moment ago, and where they lead
}

// sweep is one round, and how it went once done is closed.
type sweep struct {
	ports []firewall.Port
	connections
	done chan struct{}
	err  error
}

// remove removes what leads to an address.
func (s *sweeper) remove(addr netip.Addr, ports []firewall.Port) error {
	round := s.join(func(round *sweep) {
		round.addrs[addr] = true
		round.ports = append(round.ports, ports...)
	})
	<-round.done
	return round.err
}

// opened has datagrams to ports that are published now led there, also those of
// clients that have sent some before. It is done a moment later, for all networks of
// that moment together.
func (s *sweeper) opened(ports []plugins.PublishedPort, to netip.Addr) {
	if len(ports) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.late == nil {
		s.late = map[uint16]netip.Addr{}
		time.AfterFunc(moment, func() {
			s.join(func(round *sweep) {
				maps.Copy(round.opened, s.late)
				s.late = nil
			})
		})
	}
	for _, p := range ports {
		s.late[uint16(p.HostPort)] = to
	}
}

// moment is how long datagrams to a port that was just published may go astray.
const moment = 100 * time.Millisecond

// join adds to the next round.
func (s *sweeper) join(add func(*sweep)) *sweep {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting == nil {
		s.waiting = &sweep{connections: connections{addrs: map[netip.Addr]bool{}, opened: map[uint16]netip.Addr{}}, done: make(chan struct{})}
	}
	round := s.waiting
	add(round)
	if !s.busy {
		s.busy = true
		go s.serve()
	}
	return round
}

// serve runs rounds until nobody waits.
func (s *sweeper) serve() {
	for {
		s.mu.Lock()
		round := s.waiting
		s.waiting = nil
		s.busy = round != nil
		s.mu.Unlock()
		if round == nil {
			return
		}
		// The ports go first, so that no new connection is remembered.
		round.err = errors.Join(s.firewall.Withdraw(round.ports), removeLinks(round.addrs))
		close(round.done)
		// Nobody waits for this: the kernel looks through all of its memory, and a port
		// that is published again meanwhile is looked at once more.
		if err := forget(round.connections); err != nil {
			s.log.Warn("datagrams may go astray until their clients pause", "error", err)
		}
	}
}

// removeLinks deletes links by putting them in one group: none is fine.
func removeLinks(addrs map[netip.Addr]bool) error {
	found := false
	for addr := range addrs {
		req := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
		req.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
		req.AddData(nl.NewRtAttr(unix.IFLA_IFNAME, nl.ZeroTerminated(outer(addr))))
		req.AddData(nl.NewRtAttr(unix.IFLA_GROUP, nl.Uint32Attr(doomed)))
		_, err := req.Execute(unix.NETLINK_ROUTE, 0)
		if errors.Is(err, unix.ENODEV) {
			continue
		}
		if err != nil {
			return fmt.Errorf("removing its link %s: %w", outer(addr), err)
		}
		found = true
	}
	if !found {
		return nil
	}
	req := nl.NewNetlinkRequest(unix.RTM_DELLINK, unix.NLM_F_ACK)
	req.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
	req.AddData(nl.NewRtAttr(unix.IFLA_GROUP, nl.Uint32Attr(doomed)))
	// The group is empty if another agent of the machine has just removed it, with our links.
	if _, err := req.Execute(unix.NETLINK_ROUTE, 0); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("removing links: %w", err)
	}
	return nil
}
