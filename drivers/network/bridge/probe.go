package bridge

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/network/tunnel"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// probeTime is the base timeout of a probe. It allows for one TCP retransmission, and is shorter than the time
	// an agent waits for its plugins.
	probeTime = 1500 * time.Millisecond
	// To allow for a slow machine, the timeout grows by slowFactor times the time it took to create the network.
	slowFactor = 10
	// patienceFactor multiplies the timeout of a second probe, which is sent unless a firewall visibly dropped the
	// first.
	patienceFactor = 4
	// probeAgain is the pause before a datagram is sent once more.
	probeAgain = 50 * time.Millisecond
	// probePort is the port of the discard service.
	probePort = 9
)

// probe tests the connectivity of the self-test's network. The parameter making is how long creating the network
// took; the timeouts scale with it, so that a busy machine is not reported as broken.
func (d *Driver) probe(from netip.Addr, b sharedState, making time.Duration) trialResult {
	patience := d.trials.probeTime + slowFactor*making
	found := d.send(from, b, patience)
	if found.err != nil && !found.certain {
		found = d.send(from, b, patienceFactor*patience)
	}
	return found
}

// send probes each path that containers need: to the name server, to the host and to the uplink.
func (d *Driver) send(from netip.Addr, b sharedState, patience time.Duration) trialResult {
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: b.gateway().AsSlice()})
	if err != nil {
		return trialResult{err: fmt.Errorf("bridge %s: %w", b.Bridge, err)}
	}
	defer listener.Close()
	table, err := d.firewall.StartProbe(from, listener.Addr().(*net.TCPAddr).AddrPort())
	if err != nil {
		return trialResult{err: fmt.Errorf("the rules of the network self-test: %w", err)}
	}
	rules := rulesOf(b, d.settings())
	rules.Mesh = routedMesh(b.Bridge)
	p := prober{path: d.files.namespace(trialID), deadline: time.Now().Add(patience)}
	var names, machine, world bool
	var wg sync.WaitGroup
	// Skip the DNS test if another process keeps the bridge only for the tunnel or a self-test, because it runs no name server until a task needs one.
	unneeded := !d.isTrying() && !hasTaskNetworks()
	wg.Go(func() { names = unneeded || p.asks("udp4") && p.asks("tcp4") })
	wg.Go(func() { machine = p.connects() })
	wg.Go(func() { world = rules.Uplink == "" || p.forwards(table, firewall.Outside) })
	wg.Wait()
	if err := table.Close(); err != nil {
		d.log.Error("cannot remove the rules of the network self-test", "error", err)
	}
	failures := map[firewall.Path]string{}
	switch {
	case !names && !machine:
		failures[firewall.ToMachine] = "the name server or the node"
	case !names:
		failures[firewall.ToMachine] = "the name server"
	case !machine:
		failures[firewall.ToMachine] = "the node"
	}
	if !world {
		failures[firewall.Through] = "other machines"
	}
	if len(failures) > 0 {
		if diversion := tunnel.Diversion(from, b.Subnet, b.Bridge); diversion != "" {
			return trialResult{err: errors.New(diversion), certain: true}
		}
		return d.blame(rules, failures)
	}
	remarks, err := d.firewall.Remarks(rules)
	if err != nil {
		remarks = append(remarks, "the firewall cannot be read: "+err.Error())
	}
	remarks = append(remarks, d.sendIPv6(from, rules, patience)...)
	if m := rules.Mesh; d.alone && m.Tunnel != "" { // only without an agent, which would report a conflicting route itself
		if diversion := tunnel.Diversion(m.Blocks[0].Addr(), m.Range, b.Bridge); diversion != "" {
			remarks = append(remarks, diversion)
		}
	}
	return trialResult{remarks: strings.Join(append(remarks, unforwardedLinks()...), "; "), withoutNames: unneeded}
}

// sendIPv6 probes the path to IPv6 hosts, and returns what blocks it. That keeps no container from the node, since most need only IPv4.
func (d *Driver) sendIPv6(from netip.Addr, rules firewall.Config, patience time.Duration) (remarks []string) {
	d.base.Lock()
	rules.IPv6 = d.ipv6.installed
	d.base.Unlock()
	d.mu.Lock()
	n := d.networks[trialID]
	hasIPv6 := n != nil && n.router != ""
	d.mu.Unlock()
	if !hasIPv6 || rules.IPv6.Uplink == "" {
		return nil
	}
	table, err := d.firewall.StartProbe(address6(from), netip.AddrPort{})
	if err != nil {
		return []string{"IPv6 cannot be tested: " + err.Error()}
	}
	passes := prober{path: d.files.namespace(trialID), deadline: time.Now().Add(patience)}.forwards(table, firewall.Outside6)
	if err := table.Close(); err != nil {
		d.log.Error("cannot remove the rules of the network self-test", "error", err)
	}
	if passes {
		return nil
	}
	causes, _, _ := d.firewall.Blame(rules, firewall.ThroughIPv6) // the caller reports a firewall that cannot be read
	if len(causes) == 0 {
		causes = []string{"look for rules of ip6tables-legacy, routing rules (ip -6 rule) or eBPF programs that affect " + rules.Bridge}
	}
	return append([]string{"a container does not reach IPv6 hosts"}, causes...)
}

// prober connects from a network namespace.
type prober struct {
	path     string
	deadline time.Time
}

func (p prober) dial(network string, to netip.Addr, port uint16) (conn net.Conn, err error) {
	err = netns.Within(p.path, func() error {
		conn, err = (&net.Dialer{Deadline: p.deadline}).Dial(network, netip.AddrPortFrom(to, port).String())
		return err
	})
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // a lingering connection would keep the network namespace alive
	}
	return conn, err
}

// asks reports whether the name server responds, with any response code.
func (p prober) asks(network string) bool {
	conn, err := p.dial(network, firewall.Resolver, firewall.DNSPort)
	if err != nil {
		return false
	}
	defer conn.Close()
	server := &dns.Conn{Conn: conn}
	question := new(dns.Msg).SetQuestion(plugins.ServiceDomain+".", dns.TypeA)
	waits := retry.Backoff{First: probeAgain, Max: time.Until(p.deadline)}
	for time.Now().Before(p.deadline) {
		err := server.WriteMsg(question)
		end := time.Now().Add(waits.Next())
		if network == "tcp4" || end.After(p.deadline) {
			end = p.deadline
		}
		if err = errors.Join(err, conn.SetReadDeadline(end)); err == nil {
			_, err = server.ReadMsg()
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err == nil
		}
	}
	return false
}

// connects reports whether a container can connect to a service that uses the host network.
func (p prober) connects() bool {
	conn, err := p.dial("tcp4", firewall.Outside, probePort)
	return err == nil && conn.Close() == nil
}

// forwards reports whether a container's datagram is forwarded to the interface of the default route.
func (p prober) forwards(table *firewall.Probe, to netip.Addr) bool {
	conn, err := p.dial("udp", to, probePort)
	if err != nil {
		return false
	}
	defer conn.Close()
	for ; time.Now().Before(p.deadline); time.Sleep(probeAgain) {
		if _, err := conn.Write([]byte("steppe")); err != nil {
			return false // an earlier datagram was rejected
		}
		if forwarded, _ := table.Forwarded(); forwarded { // an error is retried in the next round
			return true
		}
	}
	return false
}

// blame builds the error of a failed probe, naming the firewalls that may have caused it.
func (d *Driver) blame(rules firewall.Config, failures map[firewall.Path]string) trialResult {
	var words, all []string
	certain := true
	for _, path := range []firewall.Path{firewall.ToMachine, firewall.Through} {
		if failures[path] == "" {
			continue
		}
		causes, seen, err := d.firewall.Blame(rules, path)
		certain = certain && seen
		for _, cause := range causes {
			seq.AddOnce(&all, cause)
		}
		if len(causes) == 0 && err == nil {
			all = append(all, "no firewall was found that drops its packets: look for routing rules (ip rule) or eBPF programs that affect "+rules.Bridge)
		} else if err != nil {
			all = append(all, "the firewall cannot be read: "+err.Error())
		}
		words = append(words, failures[path])
	}
	remarks := strings.Join(slices.Compact(all), "; ")
	return trialResult{err: fmt.Errorf("a container does not reach %s; %s", strings.Join(words, ", nor "), remarks), remarks: remarks, certain: certain}
}
