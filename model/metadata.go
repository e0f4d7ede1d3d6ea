package model

import (
	"net/netip"
	"slices"
)

// MetadataRanges6 returns the IPv6 ranges at which clouds hand out a machine's credentials, as they all do at 169.254.169.254.
func MetadataRanges6() []string {
	return []string{
		"fe80::/10",                // OpenStack
		"fd00:ec2::/32",            // Amazon
		"fd20:ce::254/128",         // Google
		"fd00:c1::a9fe:a9fe/128",   // Oracle
		"fd00:a9fe:a9fe::1/128",    // Akamai
		"fd00:42::42/128",          // Scaleway
		"64:ff9b::169.254.0.0/112", // any of them through a provider's NAT64
	}
}

func isMetadata6(address netip.Addr) bool {
	return address.Is6() && slices.ContainsFunc(MetadataRanges6(), func(text string) bool { return netip.MustParsePrefix(text).Contains(address.WithZone("")) })
}
