package routing

import (
	"net/netip"
	"strings"
)

//msgp:ignore DNSStatus ZoneStatus NameStatus FloatingStatus APIAddresses

// The providers of a Zone.
const (
	ProviderCloudflare = "cloudflare"
	ProviderRFC2136    = "rfc2136"
	ProviderCommand    = "command" // the program that the servers' configuration names
)

// Zone is a DNS zone in which the leader keeps records.
type Zone struct {
	Name     string
	Provider string
	// Server, KeyName and Algorithm are for ProviderRFC2136: the primary name server, and its TSIG key.
	Server    string `msg:",omitempty" json:",omitempty"`
	KeyName   string `msg:",omitempty" json:",omitempty"`
	Algorithm string `msg:",omitempty" json:",omitempty"`
	// Secret is the API token or the TSIG key. It is sealed in the state, and in no answer.
	Secret string `msg:",omitempty" json:",omitempty"`
	// Private is set if the records have the nodes' private addresses instead of their public ones.
	Private bool `msg:",omitempty" json:",omitempty"`
	// Owner marks the records of this cluster, and of those that are restored from it. The leader sets it.
	Owner string `json:",omitempty"`

	ModifyIndex uint64
}

// SecretLabel binds the sealed Secret to its zone.
func (z *Zone) SecretLabel() string { return "DNS zone " + z.Name }

// Contains reports whether a name is the zone's or below it.
func (z *Zone) Contains(name string) bool {
	return name == z.Name || strings.HasSuffix(name, "."+z.Name)
}

// DNSStatus is the leader's view of the connected zones and the floating address.
type DNSStatus struct {
	Zones    []ZoneStatus
	Floating *FloatingStatus `json:",omitempty"`
	// Avoided are the nodes to which neither the floating address nor the records lead, because of a broken link.
	Avoided []NodeProblem `json:",omitempty"`
}

// ZoneStatus is a zone with the result of the leader's last comparison.
type ZoneStatus struct {
	Zone
	// CheckedAt is in unix nanoseconds, and 0 before the first comparison.
	CheckedAt int64
	Problem   string       `json:",omitempty"`
	Names     []NameStatus `json:",omitempty"`
}

// NameStatus says where a name points, and why the leader does not keep it, if so.
type NameStatus struct {
	Name    string
	Values  []string `json:",omitempty"`
	Problem string   `json:",omitempty"`
}

// FloatingStatus names the node that holds the floating address, or says why none does.
type FloatingStatus struct {
	Address string
	Node    string `json:",omitempty"`
	Problem string `json:",omitempty"`
}

// APIAddresses says where else a program can reach the cluster's API. The hosts have no port.
type APIAddresses struct {
	// ServerName is a name in the certificate of every server.
	ServerName string
	// Stable are the hosts that follow the live servers: the floating address, and a name in each zone.
	Stable  []string
	Servers []string
}

// PublicAddress reports whether an address can be reached from the internet.
func PublicAddress(a netip.Addr) bool {
	return a.IsGlobalUnicast() && !a.IsPrivate() && !netip.MustParsePrefix("100.64.0.0/10").Contains(a)
}

// DefaultAlgorithm is that of a TSIG key whose zone names none.
const DefaultAlgorithm = "hmac-sha256"
