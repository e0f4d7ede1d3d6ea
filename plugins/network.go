package plugins

import "context"

// NetworkVersion is the version of the network contract that plugins announce and
// the host requires.
const NetworkVersion = "v1"

// Network gives allocations networks of their own on one machine: a network
// namespace with an address, reachable from the machine and, by published ports,
// from elsewhere. Implementations are safe for concurrent use.
//
// The plugin's process outlives the agent, and what it made outlives the process:
// namespaces, links and rules are labelled with the id of their network, so that
// a new process finds them by the kernel alone.
type Network interface {
	Base
	Fingerprinter
	NetworkAttacher
}

// AttrFirewall is the attribute of a network plugin's fingerprint that says what other firewalls
// keep from networks, and how to open them. With an unhealthy fingerprint they are the cause.
const AttrFirewall = "unique.network.firewall"

// NetworkAttacher makes, checks and removes networks.
type NetworkAttacher interface {
	// Attach makes the network of r.ID, or repairs it: what is there keeps its
	// namespace and its address. After an error nothing new is left. An error that
	// wraps Recoverable may go away by itself, such as a port that is taken.
	Attach(ctx context.Context, r *NetworkRequest) (*NetworkStatus, error)
	// Check tells in words what is missing of a network that Attach has made.
	Check(ctx context.Context, id string) error
	// Detach removes a network and all that belongs to it; none is fine.
	Detach(ctx context.Context, id string) error
	// Attached lists the ids of all networks that are there, whole or not.
	Attached(ctx context.Context) ([]string, error)
}

// NetworkRequest asks for one network.
type NetworkRequest struct {
	// ID names it: letters, digits, dots, dashes and underscores, at most 128.
	ID string
	// Isolated asks for a namespace with nothing but a loopback, and no ports.
	Isolated bool
	Ports    []PublishedPort
	// Namespace is the job's: short names that are asked from inside mean its services.
	Namespace string
	Upstreams []Upstream
	// HostDNS keeps the name server at HostResolver running for the life of an isolated network.
	// The DNS of its status is then for tasks on the machine's network.
	HostDNS bool
	// Search lists domains of the namespace's services. For a name that is asked from inside,
	// the service NAME.DOMAIN of the first domain that has one goes before the service NAME.
	Search []string
	// Forwarders are the addresses of the servers that are asked, from inside the network, for
	// names that are no service's. Without any, the machine's are.
	Forwarders []string
}

// Upstream leads from a local port inside a network to a service.
type Upstream struct {
	// Address and Port are dialled inside; an empty Address is 127.0.0.1.
	Address string
	Port    int
	// Namespace and Service name the destination; its lowest port is meant.
	Namespace, Service string
}

// PublishedPort leads from a port of the machine, TCP and UDP, to one of the network.
type PublishedPort struct {
	Label string
	// HostIP is the machine's address to listen at; empty = all.
	HostIP   string
	HostPort int
	// To is the port inside; 0 = the same as HostPort.
	To int
	// Soft ports are left out where another program has them.
	Soft bool
	// MembersOnly ports accept the cluster's nodes only. With HostPort 0 the plugin chooses a
	// number above the dynamic ports, and keeps it for the network's life.
	MembersOnly bool
	// Loopback has To reach a program that listens at 127.0.0.1 inside, as behind a sidecar.
	Loopback bool
}

// LabelGateway is the label of a NetworkIsolation with the machine's address from inside.
const LabelGateway = "gateway"

// LabelForwarded is set on the NetworkIsolation of a task whose own name servers the node asks
// for it. Its driver then keeps the servers of TaskConfig.DNS.
const LabelForwarded = "dns_forwarded"

// NetworkStatus is a network that is there.
type NetworkStatus struct {
	ID string
	// Path is that of the namespace, for setns(2).
	Path string
	// Interface, Address and Gateway are seen from inside; empty when isolated.
	Interface, Address, Gateway string
	// DNS are the name servers that work from inside; nil when isolated, but see HostDNS.
	DNS *DNSConfig
	// Chosen are the host ports that the plugin chose, by label.
	Chosen map[string]int
}
