// Package ipv6 says at which IPv6 addresses a node is reached. They come and go while an agent runs, so unlike the addresses that the
// scheduler assigns, they are an attribute.
package ipv6

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Attr lists a node's IPv6 addresses, separated by commas, if its containers have IPv6. The first is the best one to give to clients.
// The network plugin sets it.
const Attr = "unique.network.ipv6"

// Of returns the addresses in a node's Attr.
func Of(n *model.Node) []string {
	return slices.DeleteFunc(strings.Split(n.Attributes[Attr], ","), func(text string) bool {
		addr, _ := netip.ParseAddr(text)
		return !addr.Is6() || addr.Is4In6() || !addr.IsGlobalUnicast()
	})
}

// WithOthers returns all addresses of a node in both families, sorted.
func WithOthers(n *model.Node) []string {
	all := append(n.Addresses(), Of(n)...)
	slices.Sort(all)
	return slices.Compact(all)
}
