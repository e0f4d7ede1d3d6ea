package bridge

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
)

const (
	// interval is how often the rules of services are compared: every lookup depends on them.
	interval = time.Second
	// perCompare and perLook are the intervals between two comparisons of all networks, and two fingerprints.
	perCompare = 3
	perLook    = 30
)

// watch compares until ctx ends, whether an agent is there or not.
func (d *Driver) watch(ctx context.Context) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var janitor firewall.Janitor
	defer janitor.Close()
	for n := 0; ; n++ {
		repaired := d.repairServices()
		if len(repaired) > 0 || n%perCompare == 0 {
			repaired = append(repaired, d.reconcile()...)
			d.removeStale(&janitor)
		}
		for _, words := range repaired {
			d.log.Warn("repaired a network", "what", words)
		}
		if n%perLook == 0 || d.trialDue() {
			d.look()
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// removeStale removes the rules that a saved ruleset has brought back, and that no agent looks after.
func (d *Driver) removeStale(janitor *firewall.Janitor) {
	if !isRoot() {
		return
	}
	removed, err := janitor.Sweep(d.isServed, func(addr netip.Addr) bool { return d.isServed(outer(addr)) })
	if err != nil && err.Error() != d.staleComplaint {
		d.log.Warn("cannot remove stale firewall rules", "error", err)
	}
	d.staleComplaint = fmt.Sprint(err)
	if len(removed) > 0 {
		d.log.Info("removed stale firewall rules, probably of a saved ruleset", "of", strings.Join(removed, ", "))
	}
}

// isServed tells whether some agent may be keeping the rules of a link. Links are made before
// their rules and removed after them, except for a bridge that the operator has made.
func (d *Driver) isServed(name string) bool {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return !errors.As(err, &netlink.LinkNotFoundError{})
	}
	return name != d.settings().bridge || name == d.used().Bridge || strings.HasPrefix(link.Attrs().Alias, ownerPrefix) || hasNetworks(link)
}

// look lets fingerprints be taken anew.
func (d *Driver) look() {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.changed)
	d.changed = make(chan struct{})
}

// looked is closed when a fingerprint may have changed.
func (d *Driver) looked() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.changed
}

// reconcile repairs what others have removed, and lists it. What cannot be repaired
// is in the log, and in the words of Check.
func (d *Driver) reconcile() []string {
	if !d.hasWork() {
		return nil
	}
	repaired := d.repairBase()
	d.followUpstreams()
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		d.log.Error("cannot compare the links of networks", "error", err)
		return repaired
	}
	index := d.bridgeIndex()
	whole := map[string]bool{}
	for _, l := range links {
		if a := l.Attrs(); a.MasterIndex == index && a.Flags&unix.IFF_UP != 0 {
			whole[a.Name] = true
		}
	}
	for _, id := range d.broken(whole) {
		words, err := d.repair(id)
		if err != nil {
			d.complain(id, err)
		} else if words != "" {
			repaired = append(repaired, words)
		}
	}
	return repaired
}

// complain logs what keeps a network from being whole, once.
func (d *Driver) complain(id string, err error) {
	d.mu.Lock()
	n := d.networks[id]
	again := n == nil || n.complaint == err.Error()
	if n != nil {
		n.complaint = err.Error()
	}
	d.mu.Unlock()
	if !again {
		d.log.Error("a network is not whole", "id", id, "error", err)
	}
}

// repairBase repairs bridge, settings and rules.
func (d *Driver) repairBase() []string {
	d.base.Lock()
	defer d.base.Unlock()
	if !d.hasWork() {
		return nil // since a moment ago
	}
	if !d.isUp {
		// It is being made, or could not be: nobody has taken anything away.
		if err := d.raise(); err != nil {
			d.log.Error("cannot make the bridge", "error", err)
		}
		return nil
	}
	missing, err := d.differences()
	if err != nil {
		d.log.Error("cannot compare the bridge with what it should be", "error", err)
		return nil
	}
	if len(missing) == 0 {
		return nil
	}
	d.isUp = false
	if err := d.raise(); err != nil {
		d.log.Error("cannot repair the bridge", "missing", strings.Join(missing, "; "), "error", err)
		return nil
	}
	return missing
}

// broken lists the networks of which a link or a port is missing.
func (d *Driver) broken(whole map[string]bool) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []string
	for id, n := range d.networks {
		if r := n.record; r != nil && !r.Isolated && id != trialID && (!whole[outer(r.Address)] || len(n.held) < len(r.Ports)) {
			out = append(out, id)
		}
	}
	return out
}

// repair makes what is missing of a network whose namespace is there. One whose
// namespace is gone has no processes that would use it: it is left to Attach.
func (d *Driver) repair(id string) (string, error) {
	n := d.take(id)
	defer d.release(n)
	if n.record == nil || n.record.Isolated || !isNamespace(d.files.namespace(id)) {
		return "", nil
	}
	var words []string
	if held := len(n.held); held < len(n.record.Ports) {
		has, err := d.holdAll(n, n.record.Ports)
		if err != nil {
			return "", err
		}
		next := *n.record
		next.Ports = has
		d.set(n, &next)
		words = append(words, "its ports are its own again")
	}
	b, err := d.up()
	if err != nil {
		return "", err
	}
	link, err := netlink.LinkByName(outer(n.record.Address))
	if err != nil || link.Attrs().MasterIndex != b.index || link.Attrs().Flags&unix.IFF_UP == 0 {
		if err := d.connect(id, n.record.Address, b); err != nil {
			return "", err
		}
		words = append(words, "its link was gone, down or off the bridge")
	}
	if len(words) == 0 {
		return "", nil
	}
	return fmt.Sprintf("network %q: %s", id, strings.Join(words, "; ")), nil
}

func (d *Driver) bridgeIndex() int {
	d.base.Lock()
	defer d.base.Unlock()
	return d.bridge.index
}

// compare lists what is missing of what all networks need.
func (d *Driver) compare() []string {
	d.base.Lock()
	defer d.base.Unlock()
	missing, err := d.differences()
	if err != nil {
		missing = append(missing, err.Error())
	}
	return missing
}

// differences compares bridge, address, route, settings and rules. base is held.
func (d *Driver) differences() ([]string, error) {
	if !d.isUp {
		return []string{fmt.Sprintf("bridge %s is not made yet", d.common.Bridge)}, nil
	}
	c := d.common
	link, err := netlink.LinkByName(c.Bridge)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return []string{fmt.Sprintf("bridge %s is gone", c.Bridge)}, nil
	}
	if err != nil {
		return nil, err
	}
	var out []string
	if link.Attrs().Flags&unix.IFF_UP == 0 {
		out = append(out, fmt.Sprintf("bridge %s is down", c.Bridge))
	}
	// The way to a container shows both the bridge's address and its route.
	way, err := netlink.RouteGet(c.gateway().Next().AsSlice())
	if err != nil || len(way) == 0 || way[0].LinkIndex != link.Attrs().Index || !way[0].Src.Equal(c.gateway().AsSlice()) {
		out = append(out, fmt.Sprintf("the address or the route of bridge %s is gone", c.Bridge))
	}
	settings := settingsOf(c)
	settings[forwarding] = "1"
	for name, want := range settings {
		if got, err := os.ReadFile("/proc/sys/" + name); err == nil && strings.TrimSpace(string(got)) != want {
			out = append(out, fmt.Sprintf("the setting %s is not %s", name, want))
		}
	}
	rules, err := d.firewall.Differences()
	return append(out, rules...), err
}

// settingsOf are the bridge's own settings.
func settingsOf(c common) map[string]string {
	return map[string]string{
		"net/ipv4/conf/" + c.Bridge + "/forwarding":     "1",
		"net/ipv4/conf/" + c.Bridge + "/route_localnet": "1",
		"net/ipv6/conf/" + c.Bridge + "/disable_ipv6":   "1",
	}
}
