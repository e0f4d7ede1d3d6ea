package bridge

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/plugins"
)

// sweeper removes the port mappings, links and conntrack entries of networks in batches. The kernel takes tens of
// milliseconds whether it removes one network or many, so requests that arrive during a batch share the next.
type sweeper struct {
	firewall *firewall.Table
	log      *slog.Logger
	ipv6     atomic.Bool // the networks have IPv6

	mu      sync.Mutex
	waiting *sweep
	busy    bool
	late    map[uint16]netip.Addr // recently published ports and their targets, for the next batch
}

// sweep is one batch. err is valid once done is closed.
type sweep struct {
	ports []firewall.Port
	connections
	done chan struct{}
	err  error
}

// remove removes the link, ports and conntrack entries of an address, and waits for the link and ports to be gone.
func (s *sweeper) remove(addr netip.Addr, ports []firewall.Port) error {
	round := s.join(func(round *sweep) {
		round.addrs[addr] = true
		round.ports = append(round.ports, ports...)
	})
	<-round.done
	return round.err
}

// opened schedules the deletion of stale UDP conntrack entries for newly published ports, so that clients that
// were already sending reach the new target. Deletions are batched for flushDelay.
func (s *sweeper) opened(ports []plugins.PublishedPort, to netip.Addr) {
	if len(ports) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.late == nil {
		s.late = map[uint16]netip.Addr{}
		time.AfterFunc(flushDelay, func() {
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

// flushDelay is how long datagrams to a newly published port may still follow a stale conntrack entry.
const flushDelay = 100 * time.Millisecond

// join calls add on the next batch, and starts the worker if it is idle.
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

// serve processes batches until none is pending.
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
		// Remove the ports first, so that no new conntrack entries appear.
		round.err = errors.Join(s.firewall.Withdraw(round.ports), removeLinks(round.addrs))
		close(round.done)
		// Callers do not wait for this, because the kernel scans the whole conntrack table. A port that is
		// published again meanwhile gets another sweep.
		round.ipv6 = s.ipv6.Load()
		if err := deleteFlows(round.connections); err != nil {
			s.log.Warn("UDP packets may be misrouted until their clients pause", "error", err)
		}
	}
}

// removeLinks moves the links of addrs into one group and deletes the group. Missing links are ignored.
func removeLinks(addrs map[netip.Addr]bool) error {
	found := false
	for addr := range addrs {
		req := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
		req.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
		req.AddData(nl.NewRtAttr(unix.IFLA_IFNAME, nl.ZeroTerminated(hostLinkName(addr))))
		req.AddData(nl.NewRtAttr(unix.IFLA_GROUP, nl.Uint32Attr(deleteGroup)))
		_, err := req.Execute(unix.NETLINK_ROUTE, 0)
		if errors.Is(err, unix.ENODEV) {
			continue
		}
		if err != nil {
			return fmt.Errorf("removing its link %s: %w", hostLinkName(addr), err)
		}
		found = true
	}
	if !found {
		return nil
	}
	req := nl.NewNetlinkRequest(unix.RTM_DELLINK, unix.NLM_F_ACK)
	req.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
	req.AddData(nl.NewRtAttr(unix.IFLA_GROUP, nl.Uint32Attr(deleteGroup)))
	// An empty link group is not an error: another agent on this machine may have just deleted the group, including our links.
	if _, err := req.Execute(unix.NETLINK_ROUTE, 0); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("removing links: %w", err)
	}
	return nil
}
