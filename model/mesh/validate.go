package mesh

import (
	"encoding/base64"
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// The bounds of Config.MTU. The largest is what a link with jumbo frames of 9,000 bytes carries inside the tunnel.
const (
	MinMTU = 576
	MaxMTU = 8920
)

// MaxBlocks limits the address blocks that one node can lease.
const MaxBlocks = 16

const (
	// bridgeRange is the default subnet of every node's local bridge. It stays in use alongside the cluster network's addresses.
	bridgeRange = "172.26.64.0/20"
	keyBytes    = 32
	maxPort     = 65535
	maxPacket   = 65535
)

var specialRanges = []string{"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4", "255.255.255.255/32"}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

// ParseRange reads the range of the network.
func ParseRange(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	switch {
	case err != nil || !p.Addr().Is4():
		return p, invalid("%q is not an IPv4 range such as %q", text, DefaultRange)
	case p.Bits() < 8 || p.Bits() >= BlockBits:
		return p, invalid("the range %s must have a size from /8 to /%d, because each node takes a /%d of it", p, BlockBits-1, BlockBits)
	case p != p.Masked():
		return p, invalid("%q does not begin at the start of its range: write %q", text, p.Masked())
	case p.Overlaps(netip.MustParsePrefix(bridgeRange)):
		return p, invalid("the range %s overlaps %s, which the nodes' bridges use: choose a range such as %s", p, bridgeRange, DefaultRange)
	}
	for _, special := range specialRanges {
		if p.Overlaps(netip.MustParsePrefix(special)) {
			return p, invalid("the range %s overlaps %s, which has a special meaning: choose a range such as %s", p, special, DefaultRange)
		}
	}
	return p, nil
}

// Validate returns an error for the first setting that is out of bounds.
func (c *Config) Validate() error {
	switch {
	case c.Mode != Off && !c.Active():
		return invalid("the network's mode is %q, %q or %q, not %q", Off, Trial, On, c.Mode)
	case c.Port < 1 || c.Port > maxPort:
		return invalid("the network's port is a number from 1 to %d, not %d", maxPort, c.Port)
	case c.MTU != 0 && (c.MTU < MinMTU || c.MTU > MaxMTU):
		return invalid("the network's MTU is a number from %d to %d, or 0 to have it found, not %d", MinMTU, MaxMTU, c.MTU)
	}
	_, err := ParseRange(c.Range)
	return err
}

// OrDefault returns the settings, or the defaults if c is nil.
func (c *Config) OrDefault() Config {
	if c == nil {
		return Config{Mode: Off, Range: DefaultRange, Port: DefaultPort}
	}
	return *c
}

// CheckServiceRange returns an error if the network is active and overlaps a range of virtual addresses. c may be nil.
func (c *Config) CheckServiceRange(services netip.Prefix) error {
	if !c.Active() || !c.Prefix().Overlaps(services) {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the network's range %s overlaps the service_range %s: choose another range for one of them", c.Range, services)
}

// Validate checks the peer settings that a node reports, except for Aliases; see ValidateAliases.
func (p *Peer) Validate() error {
	// Accept only the canonical base64 encoding, so that two nodes cannot use the same key with different spellings.
	key, err := base64.StdEncoding.DecodeString(p.PublicKey)
	switch {
	case err != nil || len(key) != keyBytes || base64.StdEncoding.EncodeToString(key) != p.PublicKey:
		return invalid("the node's public key is not %d bytes in base64", keyBytes)
	case !isHost(p.Address):
		return invalid("the node's address %.64q is not the IP address of a machine: correct its advertise block", p.Address)
	case p.NAT != "" && !isHost(p.NAT):
		return invalid("the node's address behind NAT, %.64q, is not the IP address of a machine", p.NAT)
	case p.MTU < MinMTU || p.MTU > maxPacket:
		return invalid("the node's link leaves an MTU of %d inside the tunnel, and that must be from %d to %d", p.MTU, MinMTU, maxPacket)
	}
	return nil
}

func isHost(text string) bool {
	ip, err := netip.ParseAddr(text)
	return err == nil && ip.Zone() == "" && !ip.IsUnspecified() && !ip.IsMulticast()
}

// ValidateAliases checks the aliases: cluster network addresses given to instances that were started without one. Each must be
// unique, and be an allocation address in one of the peer's leased subnets.
func (p *Peer) ValidateAliases() error {
	used := map[string]bool{}
	for _, own := range seq.SortedKeys(p.Aliases) { // sorted, so that every server reports the same error
		alias := p.Aliases[own]
		ip, _ := netip.ParseAddr(own)
		switch {
		case !ip.Is4():
			return invalid("%.64q has an alias, but is not an IPv4 address", own)
		case !p.leases(alias):
			return invalid("the alias %.64q of %s is not an address for allocations in the node's blocks %v", alias, own, p.Blocks)
		case used[alias]:
			return invalid("the alias %s is used twice", alias)
		}
		used[alias] = true
	}
	return nil
}

// leases reports whether an address is one of those that the peer can give to allocations.
func (p *Peer) leases(address string) bool {
	ip, _ := netip.ParseAddr(address)
	if !ip.Is4() {
		return false
	}
	const first = 2
	host := int(ip.As4()[3])
	block := netip.PrefixFrom(ip, BlockBits).Masked()
	return host >= first && host < first+BlockSize && slices.Contains(p.Blocks, block.String())
}
