package bridge

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// trialID is the ID of the self-test's temporary network. It is deliberately invalid, so that no real network has it and a
	// new process does not adopt it.
	trialID = "(trial)"
	// A failed network self-test is repeated after a pause that doubles from firstRetry to lastRetry.
	firstRetry = time.Second
	lastRetry  = 30 * time.Second
	// recheck is the interval at which a successful self-test is repeated while networks are in use. That catches firewall
	// changes which the hash of the rules does not cover, such as changed set elements.
	recheck = 5 * time.Minute
)

// trials is the state of a driver's self-tests. Each trial creates a real network, probes it and removes it.
type trials struct {
	running sync.Mutex // held during a self-test; taken before any other lock
	ended   bool       // guarded by running
	active  atomic.Bool
	// probeTime is the base timeout of a probe. It defaults to the constant probeTime, and tests shorten it.
	probeTime time.Duration

	mu     sync.Mutex
	last   trialResult
	wanted bool
	done   time.Time // when the last trial ended; zero before the first
	pause  time.Duration
	digest string // hash of other programs' firewall rules before the last self-test
}

// trialResult is the result of a network self-test.
type trialResult struct {
	err error
	// remarks describe problems with other firewalls. If err is set, they are its cause.
	remarks string
	// certain is set if a firewall was seen to cause err.
	certain bool
	// withoutNames is set if the name server was not tried.
	withoutNames bool
}

func (f trialResult) failure() *plugins.Fingerprint {
	out := &plugins.Fingerprint{Health: plugins.Unhealthy, Description: f.err.Error()}
	if f.remarks != "" {
		out.Attributes = map[string]plugins.Attribute{plugins.AttrFirewall: {String: &f.remarks}}
	}
	return out
}

func (d *Driver) isTrying() bool { return d.trials.active.Load() }

func (d *Driver) wantTrial() {
	d.trials.mu.Lock()
	defer d.trials.mu.Unlock()
	d.trials.wanted = true
}

// endTrials waits for a running self-test to clean up, and prevents further ones.
func (d *Driver) endTrials() {
	d.trials.running.Lock()
	defer d.trials.running.Unlock()
	d.trials.ended = true
}

// trialDue reports whether the result of the last self-test may be outdated.
func (d *Driver) trialDue() bool {
	t := &d.trials
	t.mu.Lock()
	last := t.last
	done := t.done
	pause := t.pause
	tried := t.digest
	wanted := t.wanted
	t.mu.Unlock()
	switch {
	case !isRoot():
		return false
	case wanted, last.err != nil && time.Since(done) > pause, time.Since(done) > recheck && d.hasWork():
		return true
	}
	digest, err := d.firewall.Digest()
	return err == nil && digest != tried
}

// tried returns the result of the last network self-test. It runs a new one first if that is due.
func (d *Driver) tried() trialResult {
	t := &d.trials
	t.running.Lock()
	defer t.running.Unlock()
	if t.ended || !d.trialDue() {
		return t.last
	}
	digest, _ := d.firewall.Digest() // error ignored: the self-test below would report it too
	found := d.try()
	if now, _ := d.firewall.Digest(); found.err != nil && now != digest {
		found = d.try()
		digest = now // retried because a firewall that is being reloaded drops packets briefly
	}
	if found.err != nil && fmt.Sprint(t.last.err) != found.err.Error() {
		d.log.Error("container networking does not work on this node", "error", found.err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pause = retry.Double(t.pause, firstRetry, lastRetry)
	if t.last.err == nil {
		t.pause = firstRetry
	}
	t.last = found
	t.done = time.Now()
	t.digest = digest
	t.wanted = false
	return found
}

// try runs one self-test: it creates a network like a task's, probes its connectivity, and removes it.
func (d *Driver) try() trialResult {
	d.repairServices()
	d.repairBase()
	n := d.lockNetwork(trialID)
	defer d.unlockNetwork(n)
	d.trials.active.Store(true)
	found := d.tryNetwork(n)
	d.trials.active.Store(false)
	if err := d.detach(n); err != nil {
		d.log.Error("cannot remove the network of the self-test", "error", err)
	}
	return found
}

func (d *Driver) tryNetwork(n *network) trialResult {
	free, err := d.reserveLast(n)
	if err != nil {
		return trialResult{err: err}
	}
	if !free {
		return trialResult{} // every address is in use, so networks evidently work
	}
	began := time.Now()
	if err := d.attach(n, &plugins.NetworkRequest{ID: trialID}); err != nil {
		if cause := netns.OnThread(func() error { return checkKernel(d.settings()) }); cause != nil {
			return trialResult{err: cause}
		}
		return trialResult{err: fmt.Errorf("a network cannot be made: %w", err)}
	}
	return d.probe(n.record.Address, d.used(), time.Since(began))
}

// reserveLast reserves the subnet's highest free address for a self-test, so that the order in which real networks get
// addresses is not disturbed.
func (d *Driver) reserveLast(n *network) (bool, error) {
	d.base.Lock()
	defer d.base.Unlock()
	if err := d.chooseBridge(); err != nil {
		return false, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	used := d.addresses()
	addr := lastFree(d.shared, func(a netip.Addr) bool { return used[a] })
	if addr.IsValid() {
		n.record = &record{Address: addr}
	}
	return addr.IsValid(), nil
}

// lastFree returns the subnet's highest unused address, or the zero Addr if there is none.
func lastFree(c sharedState, used func(netip.Addr) bool) netip.Addr {
	broadcast := after(c.Subnet).Prev()
	for addr := broadcast.Prev(); addr != c.gateway(); addr = addr.Prev() {
		if !used(addr) {
			return addr
		}
	}
	return netip.Addr{}
}

// Trial runs the network self-test on a machine without a running agent, and returns the resulting fingerprint. name and subnet
// configure the bridge; "" selects the default. If the bridge already exists, because tasks have outlived their agent, Trial
// only adds a temporary network to it.
func Trial(ctx context.Context, name, subnet string, forwarders []netip.AddrPort) (*plugins.Fingerprint, error) {
	c, err := config{bridge: name, hairpin: true, forwarders: forwarders}.withSubnet(subnet)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "steppe-trial-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	d := New(dir)
	defer d.Close()
	d.config = c
	d.log = slog.New(slog.DiscardHandler)
	d.alone = true
	awaitDoctor(c.bridge)
	if sign, err := net.ListenPacket("unixgram", doctorSocket+c.bridge); err == nil { // optional: it only makes other processes wait instead of fail
		defer sign.Close()
	}
	link, err := netlink.LinkByName(c.bridge)
	if err != nil || !isRoot() || !strings.HasPrefix(link.Attrs().Alias, ownerPrefix) && !hasNetworks(link) {
		d.wantTrial()
		return d.fingerprint(), nil
	}
	shared := sharedState{Bridge: c.bridge, Subnet: c.subnet}
	found := d.tryBeside(bridge{sharedState: shared, index: link.Attrs().Index, mtu: link.Attrs().MTU, hairpin: c.hairpin})
	if found.err != nil {
		return found.failure(), nil
	}
	return d.healthy(found), nil
}

// doctorSocket, followed by the bridge's name, is an abstract socket that exists while Trial runs.
const doctorSocket = "@steppe-trial-"

// awaitDoctor waits while another process runs Trial with this bridge name.
func awaitDoctor(bridge string) {
	for end := time.Now().Add((2 + patienceFactor) * probeTime); time.Now().Before(end); time.Sleep(probeAgain) {
		sign, err := net.Dial("unixgram", doctorSocket+bridge)
		if err != nil {
			return
		}
		sign.Close()
	}
}

// hasNetworks reports whether some agent's networks are on a bridge.
func hasNetworks(bridge netlink.Link) bool {
	links, _ := netlink.LinkList() // an interrupted list is nearly complete
	for _, l := range links {
		if l.Attrs().MasterIndex == bridge.Attrs().Index && strings.HasPrefix(l.Attrs().Alias, aliasPrefix) {
			return true
		}
	}
	return false
}

// hasTaskNetworks reports whether the machine has a container network other than those for self-tests and connectivity probes.
func hasTaskNetworks() bool {
	links, _ := netlink.LinkList() // an interrupted list is nearly complete
	return slices.ContainsFunc(links, func(l netlink.Link) bool {
		id, ours := strings.CutPrefix(l.Attrs().Alias, aliasPrefix)
		return ours && validID(id)
	})
}

// tryBeside runs a self-test on a bridge that another process manages.
func (d *Driver) tryBeside(b bridge) trialResult {
	addr := lastFree(b.sharedState, func(a netip.Addr) bool {
		_, err := netlink.LinkByName(hostLinkName(a))
		return err == nil
	})
	if !addr.IsValid() {
		return trialResult{}
	}
	began := time.Now()
	err := d.files.prepare()
	if err == nil {
		err = d.connect(trialID, addr, b)
	}
	found := trialResult{err: err}
	if err == nil {
		found = d.probe(addr, b.sharedState, time.Since(began))
	}
	found.err = errors.Join(found.err, removeLinks(map[netip.Addr]bool{addr: true}), netns.Remove(d.files.namespace(trialID)))
	return found
}
