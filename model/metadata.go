package model

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// MetadataRanges returns the ranges at which clouds hand out a machine's credentials.
func MetadataRanges() []string {
	return []string{
		"169.254.0.0/16",           // nearly all of them
		"100.100.100.200/32",       // Alibaba
		"168.63.129.16/32",         // Azure's agent
		"fe80::/10",                // OpenStack
		"fd00:ec2::/32",            // Amazon
		"fd20:ce::254/128",         // Google
		"fd00:c1::a9fe:a9fe/128",   // Oracle
		"fd00:a9fe:a9fe::1/128",    // Akamai
		"fd00:42::42/128",          // Scaleway
		"64:ff9b::169.254.0.0/112", // any of them through a provider's NAT64
	}
}

// IsMetadata reports whether an address is in MetadataRanges.
func IsMetadata(address netip.Addr) bool {
	return slices.ContainsFunc(metadataPrefixes, func(p netip.Prefix) bool { return p.Contains(address.WithZone("")) })
}

var metadataPrefixes = seq.Map(MetadataRanges(), netip.MustParsePrefix)

// AttrMetadataRanges is the node attribute with the further ranges of its agent's configuration, separated by spaces.
const AttrMetadataRanges = "network.metadata_ranges"

// HasMetadataAt reports whether an address is in the node's AttrMetadataRanges.
func (n *Node) HasMetadataAt(address netip.Addr) bool {
	return slices.ContainsFunc(strings.Fields(n.Attributes[AttrMetadataRanges]), func(text string) bool {
		block, err := netip.ParsePrefix(text)
		return err == nil && block.Contains(address)
	})
}
