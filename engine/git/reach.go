package git

import (
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// EnvRanges is the variable in which the task that fetches a commit gets the cluster's address ranges, separated by spaces.
const EnvRanges = "STEPPE_CLUSTER_RANGES"

// CheckAddress refuses an IP:PORT that is local, or in one of the cluster's ranges.
func CheckAddress(address string, ranges []string) error {
	to, _ := netip.ParseAddrPort(address)
	ip := to.Addr().Unmap().WithZone("")
	inside := slices.ContainsFunc(slices.Concat(ranges, model.MetadataRanges()), func(text string) bool {
		r, _ := netip.ParsePrefix(text)
		return r.Contains(ip)
	})
	if inside || !ip.IsGlobalUnicast() {
		return invalid("%s is a local address, or one inside the cluster's network: give the address that other machines use", ip)
	}
	return nil
}
