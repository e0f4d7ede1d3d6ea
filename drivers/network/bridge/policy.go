package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// policy holds the network policy rules (guards) for this machine's networks.
type policy struct {
	// syncing serializes updates. It is taken before any other lock.
	syncing sync.Mutex
	// inUse is set while there is any guard, also a remote one, or closed metadata.
	inUse atomic.Bool
	// strict is set while a policy applies to a network here. Networks must then send all traffic through the host, so that its firewall
	// sees every packet.
	strict atomic.Bool
	// applied is the value of strict that has been applied to all networks, or nil if that is not known. It is guarded by syncing.
	applied *bool

	// mu is taken after network.mu and before Driver.base.
	mu        sync.Mutex
	update    plugins.PolicyUpdate
	table     *firewall.Policy
	table6    *firewall.Policy // in use once its field IPv6 is set
	lastError string
	// synced is what the tables were last built from, besides the update. It is nil after an error.
	synced *policyInput
	// rounds counts the readings of that input, and syncedRound is the number of the last that synced stands for.
	rounds      atomic.Uint64
	syncedRound uint64
}

// policyInput is the part of the driver's state that the rules of policies depend on.
type policyInput struct {
	bridge, tunnel string
	hasWork        bool
	networks       map[string]*record
}

func (d *Driver) policyInput() *policyInput {
	in := &policyInput{bridge: cmp.Or(d.used().Bridge, d.settings().bridge), hasWork: d.hasWork(), networks: d.addressed()}
	if d.lease().Peers {
		in.tunnel = d.mesh.tunnel.Name()
	}
	return in
}

func (in *policyInput) equal(other *policyInput) bool {
	hasSameLinks := other != nil && in.bridge == other.bridge && in.tunnel == other.tunnel
	return hasSameLinks && in.hasWork == other.hasWork && maps.Equal(in.networks, other.networks)
}

var _ plugins.PolicyEnforcer = (*Driver)(nil)

// set takes an update, and returns the new value of strict.
func (p *policy) set(u *plugins.PolicyUpdate) (strict bool) {
	strict = slices.ContainsFunc(u.Guards, func(g plugins.Guard) bool { return g.IsLocal() })
	p.update, p.synced = *u, nil
	p.inUse.Store(!isEmpty(u))
	p.strict.Store(strict)
	return strict
}

func isEmpty(u *plugins.PolicyUpdate) bool { return len(u.Guards)+len(u.Metadata) == 0 }

// SyncPolicy implements plugins.PolicyEnforcer.
func (d *Driver) SyncPolicy(_ context.Context, u *plugins.PolicyUpdate) error {
	if !isRoot() {
		return nil // there are no networks to protect
	}
	if err := checkPolicy(u); err != nil {
		return err
	}
	p := &d.policy
	p.syncing.Lock()
	defer p.syncing.Unlock()
	if isEmpty(u) && !p.inUse.Load() {
		return nil
	}
	if err := d.savePolicy(u); err != nil {
		return fmt.Errorf("recording the network policies: %w", err)
	}
	p.mu.Lock()
	strict := p.set(u)
	err := d.syncTable()
	p.mu.Unlock()
	if err != nil || p.applied != nil && *p.applied == strict {
		return err
	}
	p.applied = nil
	for id := range d.addressed() {
		err = errors.Join(err, d.reconnect(id))
	}
	if err == nil {
		p.applied = &strict
	}
	return err
}

func checkPolicy(u *plugins.PolicyUpdate) error {
	isInvalid := func(r plugins.FilterRule) bool {
		otherFamily := func(p netip.Prefix) bool { return !p.IsValid() || p.Addr().Is6() != isForIPv6(r) }
		return r.Set < 0 || r.Set > len(u.Sets) || r.Set == 0 && !r.Range.IsValid() && !r.Machines || slices.ContainsFunc(r.Except, otherFamily)
	}
	if slices.ContainsFunc(u.Shortcuts, func(s plugins.Shortcut) bool { return !s.From.Addr().Is4() || !s.To.Addr().Is4() }) {
		return errors.New("a shortcut has an address that is not IPv4")
	}
	for _, g := range u.Guards {
		if !validID(g.ID) || slices.ContainsFunc(filterRulesOf(g), isInvalid) {
			return fmt.Errorf("guard %q has an invalid ID, or a rule with neither a known set nor ranges of one family", g.ID)
		}
	}
	return nil
}

func isForIPv6(r plugins.FilterRule) bool { return r.Set == 0 && r.Range.Addr().Is6() }

// storedPolicy is an update as its file has it. The version that an operator may go back to would enforce nothing if it found a rule
// for IPv6, so it gets the guards without those.
type storedPolicy struct {
	plugins.PolicyUpdate
	WithIPv6 []plugins.Guard `json:",omitempty"`
}

func hasIPv6Rule(g plugins.Guard) bool {
	return slices.ContainsFunc(filterRulesOf(g), isForIPv6)
}

func filterRulesOf(g plugins.Guard) []plugins.FilterRule {
	return slices.Concat(cmp.Or(g.Inbound, &plugins.Filter{}).Rules, cmp.Or(g.Outbound, &plugins.Filter{}).Rules)
}

func withoutIPv6(g plugins.Guard) plugins.Guard {
	for _, filter := range []**plugins.Filter{&g.Inbound, &g.Outbound} {
		if *filter != nil {
			*filter = &plugins.Filter{Rules: slices.DeleteFunc(slices.Clone((*filter).Rules), isForIPv6)}
		}
	}
	return g
}

func (d *Driver) savePolicy(u *plugins.PolicyUpdate) error {
	if isEmpty(u) {
		return remove(d.files.policy())
	}
	if err := d.files.prepare(); err != nil {
		return err
	}
	stored := storedPolicy{PolicyUpdate: *u}
	if slices.ContainsFunc(u.Guards, hasIPv6Rule) {
		stored.Guards, stored.WithIPv6 = seq.Map(u.Guards, withoutIPv6), u.Guards
	}
	return d.files.write(d.files.policy(), stored)
}

// loadPolicy loads the policy rules that an earlier plugin process enforced.
func (d *Driver) loadPolicy() {
	var stored storedPolicy
	found := d.files.read(d.files.policy(), &stored)
	u := stored.PolicyUpdate
	if stored.WithIPv6 != nil {
		u.Guards = stored.WithIPv6
	}
	if found && checkPolicy(&u) == nil {
		d.policy.set(&u)
	}
}

// reconnect updates a network's link and routes to match policy.strict, which forces all traffic through the host's firewall.
func (d *Driver) reconnect(id string) error {
	n := d.lockNetwork(id)
	defer d.unlockNetwork(n)
	if n.record == nil || !netns.Exists(d.files.namespace(id)) {
		return nil
	}
	b, err := d.ensureUp()
	if err == nil {
		err = d.connectNetwork(n, b)
	}
	if err != nil {
		return fmt.Errorf("network %q: %w", id, err)
	}
	return nil
}

// enforce updates the firewall's policy rules for the current networks, if any policy applies.
func (d *Driver) enforce() error {
	if !d.policy.inUse.Load() {
		return nil
	}
	earlier := d.policy.rounds.Load()
	d.policy.mu.Lock()
	defer d.policy.mu.Unlock()
	if d.policy.synced != nil && d.policy.syncedRound > earlier { // in a burst of starts, one change of the rules serves all that have waited
		return nil
	}
	return d.syncTable()
}

// enforceIPv6 makes the policies hold for IPv6 too, from now on.
func (d *Driver) enforceIPv6() error {
	p := &d.policy
	p.mu.Lock()
	defer p.mu.Unlock()
	p.table6.IPv6, p.synced = true, nil
	err := d.syncTable()
	p.table6.IPv6 = err == nil
	return err
}

// tables returns those that are in use. The caller holds policy.mu.
func (p *policy) tables() []*firewall.Policy {
	if p.table6.IPv6 {
		return []*firewall.Policy{p.table6, p.table} // the second relies on the first
	}
	return []*firewall.Policy{p.table}
}

// syncTable installs the policy rules (guards) that apply to an existing network. The caller holds policy.mu.
func (d *Driver) syncTable() error {
	round := d.policy.rounds.Add(1)
	in := d.policyInput()
	if !in.equal(d.policy.synced) {
		d.policy.synced = nil
		if err := d.buildTables(in); err != nil {
			return err
		}
	}
	d.policy.synced, d.policy.syncedRound = in, round
	return nil
}

func (d *Driver) buildTables(in *policyInput) error {
	config := firewall.PolicyConfig{Bridge: in.bridge, Tunnel: in.tunnel, Translated: d.policy.table6.IPv6}
	u := &d.policy.update
	if in.hasWork {
		config.Metadata = u.Metadata
	}
	if config.Tunnel != "" {
		config.Shortcuts = u.Shortcuts
	}
	addresses := map[string][]netip.Addr{}
	var withMetadata []netip.Addr
	for id, r := range in.networks {
		guard, _, _ := strings.Cut(id, ".")
		addresses[guard] = append(addresses[guard], r.Address)
		if slices.Contains(u.MetadataNamespaces, r.Namespace) {
			withMetadata = append(withMetadata, r.Address)
		}
	}
	for _, g := range u.Guards {
		switch own := addresses[g.ID]; {
		case len(g.Remote) > 0 && config.Tunnel != "", len(g.Published) > 0 && in.hasWork:
			config.Guards = append(config.Guards, firewall.Guarded{Guard: g, Addresses: g.Remote})
		case len(own) > 0:
			config.Guards = append(config.Guards, firewall.Guarded{Guard: g, Addresses: sorted(own)})
		}
	}
	locals := [][]netip.Addr{sorted(withMetadata)}
	all := slices.Clone(locals)
	for i, members := range u.Sets {
		var own []netip.Addr
		if i < len(u.Locals) {
			own = slices.Concat(seq.Map(u.Locals[i], func(id string) []netip.Addr { return addresses[id] })...)
		}
		locals, all = append(locals, sorted(own)), append(all, sorted(slices.Concat(members, own)))
	}
	return errors.Join(seq.Map(d.policy.tables(), func(t *firewall.Policy) error {
		if t.IPv6 {
			return t.Sync(config, locals)
		}
		return t.Sync(config, all)
	})...)
}

func sorted(addresses []netip.Addr) []netip.Addr {
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(addresses)
}

// Refused implements plugins.PolicyEnforcer.
func (d *Driver) Refused(_ context.Context, guardID string) (inbound, outbound uint64, err error) {
	d.policy.mu.Lock()
	defer d.policy.mu.Unlock()
	if !d.policy.strict.Load() || !validID(guardID) {
		return 0, 0, nil
	}
	for _, t := range d.policy.tables() {
		in, out := t.Refused(guardID)
		inbound, outbound = inbound+in, outbound+out
	}
	return inbound, outbound, nil
}

// repairPolicy repairs the firewall rules of network policies, and removes stale ones. It returns a list of what was wrong.
func (d *Driver) repairPolicy() (repaired []string) {
	if !d.hasWork() {
		return nil
	}
	p := &d.policy
	p.mu.Lock()
	defer p.mu.Unlock()
	err := d.syncTable()
	for _, t := range p.tables() {
		if err != nil {
			break
		}
		var changed bool
		if changed, err = t.Reconcile(); changed {
			repaired = []string{"the rules of network policies are gone or were changed"}
		}
	}
	if err != nil {
		p.synced = nil
	}
	if err != nil && err.Error() != p.lastError {
		d.log.Error("cannot repair the rules of network policies", "error", err)
	}
	p.lastError = fmt.Sprint(err)
	return repaired
}
