package plugins

import "context"

// NetworkVersion is the version of the network contract that plugins announce and
// the host requires.
const NetworkVersion = "v1"

// Network gives allocations their own networks on one machine. Each is a network namespace with an address,
// reachable from the machine and, through published ports, from elsewhere. Implementations must be safe for
// concurrent use.
//
// The plugin's process outlives the agent, and its networks outlive the process. Namespaces, links and rules are
// labelled with their network's ID, so that a new process can find them from the kernel's state alone.
type Network interface {
	Base
	Fingerprinter
	NetworkAttacher
}

// AttrFirewall is the fingerprint attribute in which a network plugin describes what other firewalls block, and
// how to allow it. If the fingerprint is unhealthy, those firewalls are the cause.
const AttrFirewall = "unique.network.firewall"

// NetworkAttacher makes, checks and removes networks.
type NetworkAttacher interface {
	// Attach creates the network r.ID, or repairs it, in which case it keeps its namespace and address. A failed
	// call leaves nothing new behind. An error marked with Recoverable is temporary, such as a port that is in
	// use.
	Attach(ctx context.Context, r *NetworkRequest) (*NetworkStatus, error)
	// Check returns an error that describes the missing parts of an attached network, or nil if it is intact.
	Check(ctx context.Context, id string) error
	// Detach removes a network and everything that belongs to it. An unknown ID is not an error.
	Detach(ctx context.Context, id string) error
	// Attached lists the IDs of all existing networks, including broken ones.
	Attached(ctx context.Context) ([]string, error)
}

// NetworkRequest asks for one network.
type NetworkRequest struct {
	// ID identifies the network. It has at most 128 letters, digits, dots, dashes and underscores.
	ID string
	// Isolated asks for a namespace with nothing but a loopback, and no ports.
	Isolated bool
	Ports    []PublishedPort
	// Namespace is the job's namespace. Short DNS names resolve to its services.
	Namespace string
	Upstreams []Upstream
	// HostDNS keeps the name server at HostResolver running as long as this isolated network exists.
	// NetworkStatus.DNS then holds the settings for tasks on the host network.
	HostDNS bool
	// Search lists domains within the namespace. A lookup of NAME from inside the network returns the service
	// NAME.DOMAIN of the first domain that has one, and otherwise the service NAME.
	Search []string
	// Networks are those on which the caller looks up bare names. If it is empty, they are Search and SharedNetwork. With UsedService
	// before it, an entry is the name of a service that the caller finds on whatever network.
	Networks []string
	// Pod is set for a Kubernetes pod, for which a service's name always wins over a public domain.
	Pod bool
	// Forwarders are the name servers for names that are not services. They are queried from inside the network.
	// If the list is empty, the machine's servers are used.
	Forwarders []string
	// Name is the NAME of a mode such as "cni/NAME" or "plugin/NAME"; empty for the bridge.
	Name string
	// Args holds the arguments of the job's cni block, plus NOMAD_REGION, NOMAD_NAMESPACE, NOMAD_JOB_ID, NOMAD_GROUP_NAME and
	// NOMAD_ALLOC_ID. It is set only if Name is.
	Args map[string]string
	// Adopt, if set, is the path of a network namespace that a task's driver has created. The plugin connects it instead of a new one.
	Adopt string
}

// Upstream forwards a local port inside a network to a service.
type Upstream struct {
	// Address and Port are what tasks connect to inside the network. An empty Address means 127.0.0.1.
	Address string
	Port    int
	// Namespace and Service name the destination. Connections go to the service's lowest port.
	Namespace, Service string
}

// PublishedPort forwards a TCP and UDP port of the machine to a port of the network.
type PublishedPort struct {
	Label string
	// HostIP is the machine's address to listen at; empty = all. The built-in bridge takes "::" for all those of IPv6.
	HostIP   string
	HostPort int
	// To is the port inside; 0 = the same as HostPort.
	To int
	// Soft ports are skipped if another program uses them.
	Soft bool
	// MembersOnly ports accept the cluster's nodes only. With HostPort 0 the plugin chooses a
	// number above the dynamic ports, and keeps it for the network's life.
	MembersOnly bool
	// Loopback forwards the port to 127.0.0.1 inside the network, for a program that expects to be behind a
	// sidecar.
	Loopback bool
	// Protocol is "tcp" or "udp" if only that may be forwarded. Family is "ipv4" or "ipv6" if only such clients may connect.
	Protocol, Family string `json:",omitempty"`
}

// LabelGateway is the NetworkIsolation label that holds the machine's address as seen from inside the network.
const LabelGateway = "gateway"

// LabelMode is the NetworkIsolation label that holds the mode of a named network, such as "cni/lan".
const LabelMode = "mode"

// LabelForwarded is a NetworkIsolation label. If it is set, the node forwards queries to the task's own name
// servers, so the driver must keep the servers of TaskConfig.DNS.
const LabelForwarded = "dns_forwarded"

// NetworkStatus describes an attached network.
type NetworkStatus struct {
	ID string
	// Path is the path of the network namespace, for setns(2).
	Path string
	// Interface, Address and Gateway are as seen from inside the namespace. They are empty for an isolated (loopback-only) network.
	Interface, Address, Gateway string
	// DNS holds the name servers to use inside the namespace. It is nil for an isolated network, unless NetworkRequest.HostDNS was set.
	DNS *DNSConfig
	// Chosen are the host ports that the plugin chose, by label.
	Chosen map[string]int
	// Direct says that the network publishes no ports, because other machines reach Address itself.
	Direct bool
}

// UsedService is for NetworkRequest.Networks.
const UsedService = "uses/"
