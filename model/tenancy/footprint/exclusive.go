package footprint

import (
	"slices"
	"strings"
)

// SharesNothing reports whether two copies of a task are known to run side by side without harm. They are not if either would have
// the whole machine, a device, a path of the machine for writing, the machine's ports, or an address that a plugin gives out.
// What only the node can tell counts as such, and so does a third-party driver.
func SharesNothing(t Task) bool {
	driver := Driver(t.Driver)
	if drivers[driver] == nil {
		return false
	}
	f := Of(t)
	choosesItsPorts := driver == Container && f.Network == HostNetwork
	mayHaveFixedAddress := strings.Contains(f.Network, "/")
	writesOutside := slices.ContainsFunc(writtenSources(t), func(source string) bool { return IsNodePath(source) || strings.Contains(source, "${") })
	return !f.Has(Machine, Devices) && !choosesItsPorts && !mayHaveFixedAddress && !writesOutside
}
