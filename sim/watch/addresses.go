package watch

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Names of the counters that show which situations the checks of service addresses have seen.
const (
	AddressUpdated   = "addresses kept through an update"
	AddressRestarted = "addresses kept through a stop and a start"
	AddressReturned  = "addresses kept while no job defined their service"
	AddressReused    = "unused addresses given to another service"
	OrdinalAddress   = "addresses given to stateful instances"
)

// addresses compares the virtual addresses before and after the newest entry. No address is assigned twice or
// changes, and none is taken from a service that is in use. An unused one is taken only if the range is full,
// because no run lasts as long as model.ServiceAddressRetention.
func (c *Watch) addresses(before *state.Snapshot) {
	after := c.store.Snapshot()
	for was := range before.AllServiceAddresses() {
		switch now := after.ServiceAddress(was.Namespace, was.Name, was.Instance); {
		case now != nil && now.Address == was.Address:
		case now != nil:
			c.fail("the address of %s changes from %s to %s", serviceName(was), was.Address, now.Address)
		case inUse(before, was) && inUse(after, was):
			c.fail("%s is in use, and loses its address %s", serviceName(was), was.Address)
		case after.FreeAddresses() > 0:
			c.fail("%s loses its address %s early, although the range has room", serviceName(was), was.Address)
		default:
			c.seen[AddressReused]++
		}
	}
	owners := map[string]*model.ServiceAddress{}
	for a := range after.AllServiceAddresses() {
		if other := owners[a.Address]; other != nil {
			c.fail("%s and %s both have the address %s", serviceName(other), serviceName(a), a.Address)
		}
		owners[a.Address] = a
		if a.Instance != "" && before.ServiceAddress(a.Namespace, a.Name, a.Instance) == nil {
			c.seen[OrdinalAddress]++
		}
	}
}

// countKeptAddresses counts the services of a new job version that already had an address.
func (c *Watch) countKeptAddresses(prior *state.Snapshot, before, after *model.Job) {
	for _, name := range after.ServiceNames() {
		switch address := prior.ServiceAddress(after.Namespace, name, ""); {
		case address == nil:
		case !inUse(prior, address):
			c.seen[AddressReturned]++
		case !slices.Contains(before.ServiceNames(), name): // another job defines it
		case before.Stop:
			c.seen[AddressRestarted]++
		default:
			c.seen[AddressUpdated]++
		}
	}
}

// inUse reports whether a job, even a stopped one, defines the service of an address, or an instance of it is
// registered.
func inUse(snap *state.Snapshot, a *model.ServiceAddress) bool {
	for j := range snap.Jobs(state.Range{}) {
		if j.Namespace == a.Namespace && slices.Contains(j.ServiceNames(), a.Name) {
			return true
		}
	}
	return seq.Any(snap.AllRegistrations(), func(r *model.ServiceRegistration) bool { return r.Namespace == a.Namespace && r.ServiceName == a.Name })
}

func serviceName(a *model.ServiceAddress) string {
	if a.Instance != "" {
		return "instance " + a.Instance + " of service " + a.Name
	}
	return "service " + a.Name
}

// WithoutAddress describes a service that has no address although the range has room, or returns "".
func WithoutAddress(snap *state.Snapshot) string {
	if snap.ServiceNetwork() != nil && snap.FreeAddresses() == 0 {
		return ""
	}
	for j := range snap.Jobs(state.Range{}) {
		for _, name := range j.ServiceNames() {
			if snap.ServiceAddress(j.Namespace, name, "") == nil {
				return "service " + name + " of job " + j.ID + " has no address"
			}
		}
	}
	return ""
}
