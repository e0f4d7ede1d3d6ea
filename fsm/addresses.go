package fsm

import (
	"net/netip"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// SettleAddresses assigns a virtual address to each service and instance that lacks one, marks addresses that no
// job or registration refers to as unused, and frees those that have been unused for long enough. Range, if set,
// first replaces the cluster's range. It fails with conflict if that range is too small, overlaps the cluster's
// network, or excludes an assigned address while Renumber is not set. No value.
type SettleAddresses struct {
	Range    string
	Renumber bool
}

func (c *SettleAddresses) apply(x *tx) (result, error) {
	if now := x.ServiceNetwork(); c.Range != "" && (now == nil || now.Range != c.Range) {
		if err := c.move(x); err != nil {
			return nil, err
		}
	}
	x.assignAddresses(x.sweepAddresses())
	return nil, nil
}

// move changes the range of virtual addresses. Assigned addresses that lie within the new range are kept.
func (c *SettleAddresses) move(x *tx) error {
	p, err := model.ParseServiceRange(c.Range)
	if err != nil {
		return err
	}
	if err := x.MeshConfig().CheckServiceRange(p); err != nil {
		return err
	}
	x.sweepAddresses()
	var moved []model.ServiceAddress
	for _, a := range slices.Collect(x.AllServiceAddresses()) {
		if ip, _ := netip.ParseAddr(a.Address); p.Contains(ip.Prev()) && p.Contains(ip.Next()) {
			continue
		}
		if !c.Renumber {
			return model.Errorf(model.CodeConflict, "the range %s leaves out %s, the address of service %q", p, a.Address, a.Name)
		}
		x.Delete(a)
		if a.UnusedSince == 0 {
			moved = append(moved, *a)
		}
	}
	x.Put(&model.ServiceNetwork{Range: c.Range})
	if !x.assignAddresses(moved) {
		return model.Errorf(model.CodeConflict, "the range %s is too small for the addresses in use: choose a wider service_range", p)
	}
	return nil
}

// AddressesDue reports whether SettleAddresses would change anything at time now (Unix nanoseconds). It reads all
// jobs.
func AddressesDue(snap *state.Snapshot, now int64) bool {
	missing, marked, expired := surveyAddresses(snap, now)
	room := snap.ServiceNetwork() == nil || snap.FreeAddresses() > 0 || snap.LongestUnusedAddress() != nil
	return len(marked)+len(expired) > 0 || len(missing) > 0 && room
}

// surveyAddresses compares the assigned virtual addresses with those that jobs and service registrations need.
func surveyAddresses(snap *state.Snapshot, now int64) (missing []model.ServiceAddress, marked, expired []*model.ServiceAddress) {
	named := map[[2]string]bool{}
	want := func(list []model.ServiceAddress) {
		for _, a := range list {
			named[[2]string{a.Namespace, a.Name}] = true
			if snap.ServiceAddress(a.Namespace, a.Name, a.Instance) == nil {
				missing = append(missing, a)
			}
		}
	}
	for r := range snap.AllRegistrations() {
		want(addressesOf(snap, r))
	}
	for j := range snap.Jobs(state.Range{}) {
		want(jobAddresses(j))
	}
	for s := range snap.KubeServices("") {
		want([]model.ServiceAddress{{Namespace: s.Namespace, Name: s.Name}})
	}
	for a := range snap.AllServiceAddresses() {
		switch {
		case a.AllocID != "":
			if owner := snap.Alloc(a.AllocID); owner == nil || owner.Terminal() {
				expired = append(expired, a)
			}
		case named[[2]string{a.Namespace, a.Name}]:
		case a.UnusedSince == 0:
			next := *a
			next.UnusedSince = now
			marked = append(marked, &next)
		case now-a.UnusedSince >= int64(model.ServiceAddressRetention):
			expired = append(expired, a)
		}
	}
	return missing, marked, expired
}

// sweepAddresses marks unreferenced virtual addresses as unused, and frees those that have been unused for long enough. It
// returns the entries that still need an address.
func (x *tx) sweepAddresses() []model.ServiceAddress {
	missing, marked, expired := surveyAddresses(&x.Snapshot, x.time)
	for _, a := range marked {
		x.Put(a)
	}
	for _, a := range expired {
		x.Delete(a)
	}
	return missing
}

// jobAddresses returns the addresses that a job reserves, even while it is stopped. Children of periodic and
// parameterized jobs reserve none, because thousands of finished ones may await garbage collection.
func jobAddresses(j *model.Job) []model.ServiceAddress {
	if j.ParentID != "" {
		return nil
	}
	return seq.Map(j.ServiceNames(), func(name string) model.ServiceAddress {
		return model.ServiceAddress{Namespace: j.Namespace, Name: name}
	})
}

// addressesOf returns the addresses that a registration needs: its service's, and its own if it has an instance
// name.
func addressesOf(snap *state.Snapshot, r *model.ServiceRegistration) []model.ServiceAddress {
	out := []model.ServiceAddress{{Namespace: r.Namespace, Name: r.ServiceName}}
	if r.Route.Instance == "" {
		return out
	}
	own := model.ServiceAddress{Namespace: r.Namespace, Name: r.ServiceName, Instance: r.Route.Instance}
	if a := snap.Alloc(r.AllocID); a == nil || own.Instance != strconv.Itoa(a.Index()) {
		own.AllocID = r.AllocID
	}
	return append(out, own)
}

func (x *tx) claimJobAddresses(j *model.Job) bool { return x.assignAddresses(jobAddresses(j)) }

// requireAddresses refuses a new version of a job when a service that it adds got no address.
func (x *tx) requireAddresses(next, before *model.Job) error {
	network := x.ServiceNetwork()
	if network == nil || x.claimJobAddresses(next) {
		return nil
	}
	x.sweepAddresses() // free addresses now; the leader may not have since the last purge
	x.claimJobAddresses(next)
	had := before.ServiceNames()
	for _, name := range next.ServiceNames() {
		if x.ServiceAddress(next.Namespace, name, "") == nil && !slices.Contains(had, name) {
			return model.Errorf(model.CodeConflict, "service %q "+string(errtext.NoAddress)+": the range %s is used up; "+
				"widen service_range on the servers, or delete jobs whose services are not needed (steppe job delete)", name, network.Range)
		}
	}
	return nil
}

// assignAddresses assigns an address to each entry of wanted that has none, and reports whether all have one now. If the
// range is full, unused addresses are reclaimed early.
func (x *tx) assignAddresses(wanted []model.ServiceAddress) bool {
	// Handle services that had an address before first, so that new services do not take it.
	for _, w := range wanted {
		if now := x.ServiceAddress(w.Namespace, w.Name, ""); now == nil || now.UnusedSince != 0 {
			x.markUsed(w.Namespace, w.Name)
		}
	}
	for _, w := range wanted {
		if x.ServiceAddress(w.Namespace, w.Name, w.Instance) != nil {
			continue
		}
		if unused := x.LongestUnusedAddress(); unused != nil && x.FreeAddresses() == 0 {
			x.Delete(unused)
		}
		ip := x.NextAddress()
		if !ip.IsValid() {
			return false
		}
		w.Address, w.CreateIndex = ip.String(), x.index
		x.Put(&w)
		x.Put(&state.AddressCursor{Last: w.Address})
	}
	return true
}

func (x *tx) markUsed(namespace, name string) {
	for _, a := range slices.Collect(x.ServiceAddresses(namespace, name)) {
		if a.UnusedSince != 0 {
			next := *a
			next.UnusedSince = 0
			x.Put(&next)
		}
	}
}
