package plugins

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

const (
	// HostResolver is where programs on the machine's network ask for the names of services.
	// It is a loopback address, so that they go on to their next server at once while none runs.
	HostResolver = "127.0.0.153"
	// BridgeResolver is where tasks with a network of their own ask.
	BridgeResolver = "169.254.53.53"
	// DockerResolver is where Docker's containers ask. It leads to BridgeResolver.
	DockerResolver = "127.0.0.11"
	// ServiceDomain ends the full name of a service: web.default.svc.steppe.
	ServiceDomain = "svc.steppe"
	// ProjectTag and the name of a Compose project are a tag of its services. The name and ProjectDomain
	// are its search domain. With both, the name server finds Compose's container names.
	ProjectTag, ProjectDomain = "project-", "_default"
	// NetworkTag and the name of a network, with _ for each dot, are a tag of NAME.PROJECT_default.
	// For the containers on that network, the service stands in for a NAME that no job has.
	NetworkTag = "network-"
	// TagAllPorts has the ports that a service does not list lead to a local endpoint's address.
	TagAllPorts = "all-ports"
)

// ParseForwarder reads the address, with or without a port, of a server for names that are no service's.
func ParseForwarder(text string) (netip.AddrPort, error) {
	server, _ := netip.ParseAddrPort(text)
	if addr, err := netip.ParseAddr(text); err == nil {
		server = netip.AddrPortFrom(addr, 53)
	}
	if server.Port() == 0 {
		return server, fmt.Errorf("%q is no address such as 192.0.2.53 or 192.0.2.53:5353", text)
	}
	if addr := server.Addr().Unmap().String(); server.Port() == 53 && (addr == BridgeResolver || addr == HostResolver) {
		return server, fmt.Errorf("%s is the node's own name server, so questions would loop: name another", text)
	}
	return server, nil
}

// SearchAlso returns the search domains with more: after the domain of services, before the others.
func (c *DNSConfig) SearchAlso(more []string) []string {
	first := 0
	if len(c.Searches) > 0 && strings.HasSuffix(c.Searches[0], "."+ServiceDomain) {
		first = 1
	}
	return slices.Concat(c.Searches[:first], more, c.Searches[first:])
}

// ServiceBalancer makes the cluster's services reachable on a machine, by virtual address
// and by name. What it was told last stays in force while the agent is away.
type ServiceBalancer interface {
	// SyncServices returns when new connections and lookups follow the update. After an error,
	// and to a new process, the agent sends a full one.
	SyncServices(ctx context.Context, u *ServiceUpdate) error
}

// NodePortsClosed begins the error of an update that is in force except for some node ports.
const NodePortsClosed = "closed node ports: "

// ServiceUpdate is the catalogue, or a change of it.
type ServiceUpdate struct {
	// Full replaces all services. Without any, nothing of them stays on the machine.
	Full bool
	// Range holds the virtual addresses; it is valid where there are services.
	Range netip.Prefix
	// Services replace those of their name.
	Services []*Service
	Removed  []ServiceName
	// Members are the addresses of all nodes; in a change, none means as before.
	Members []netip.Addr
}

// ServiceName names a service.
type ServiceName struct{ Namespace, Name string }

// Service is a name with its virtual addresses and instances.
type Service struct {
	ServiceName
	// Address balances over the ready endpoints. It is invalid when the range is used up.
	Address netip.Addr
	// Instances are the addresses of single instances: each leads to the endpoints with that
	// Instance, ready or not, so that peers can find each other before they are ready.
	Instances map[string]netip.Addr
	// Headless has the name answer with the addresses of the ready instances.
	Headless bool
	// PreferLocal chooses among the ready local endpoints while there are some.
	PreferLocal bool
	Endpoints   []Endpoint
	// Unused says that no job has the service any more, and its address is kept in case one returns.
	Unused bool
}

// Endpoint is one port of one instance, TCP and UDP.
type Endpoint struct {
	// Port is dialled at the virtual address; 0 of a service without a port.
	Port int
	// NodePort is dialled at the addresses of this machine; 0 for none.
	NodePort int
	// Target is where this machine sends the connection; invalid where there is no way.
	Target netip.AddrPort
	// Announced is what SRV records say; invalid where the job announces a host name.
	Announced    netip.AddrPort
	Local, Ready bool
	Weight       int
	Instance     string
	// Tags are those that can be a label of a name.
	Tags []string
}
