package plugins

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

const (
	// HostResolver is the name server address for programs on the host network. It is a loopback address so that,
	// while no server runs, queries fail at once and resolvers try their next server.
	HostResolver = "127.0.0.153"
	// BridgeResolver is the name server address for tasks that have their own network.
	BridgeResolver = "169.254.53.53"
	// DockerResolver is the address of Docker's embedded name server. It is redirected to BridgeResolver.
	DockerResolver = "127.0.0.11"
	// KubernetesAPI is where the agent serves the Kubernetes API inside a task's own network. Port 443 of the address is redirected
	// to it, because listening there would keep the task from listening on port 443 itself. Port 4 is not assigned to any protocol.
	KubernetesAPI = "127.96.0.1:4"
	// ServiceDomain is the suffix of a service's full name, as in web.default.svc.steppe.
	ServiceDomain = "svc.steppe"
	// The services of a Compose project have the tag ProjectTag+name, and its search domain is name+ProjectDomain.
	// The name server uses both to resolve Compose's container names.
	ProjectTag, ProjectDomain = "project-", "_default"
	// NetworkTag is a service tag prefix, followed by a Compose network's name with dots replaced by underscores. If the
	// service NAME.PROJECT_default has this tag, containers on that network can also resolve it as plain NAME, unless a job
	// declares a service with that name.
	NetworkTag = "network-"
	// TagAllPorts makes a service also forward the ports that it does not list, to the endpoints that are on this machine or are Direct.
	TagAllPorts = "all-ports"
	// TagSticky makes a service choose among its endpoints by the client's address.
	TagSticky = "steppe-sticky"
	// SourceTag is a tag prefix, followed by a range such as 192-0-2-0_24. An endpoint's node port must then drop all other clients.
	SourceTag = "steppe-from_"
	// PortTag is a tag prefix, followed by the name that a Kubernetes Service gives the endpoint's port.
	PortTag = "steppe-port_"
	// AliasTag is a tag prefix, followed by the host for which the service's name is another name.
	AliasTag = "alias="
)

// SourceRanges reads the tags with SourceTag. limited is false if there is none.
func SourceRanges(tags []string) (ranges []netip.Prefix, limited bool) {
	for _, tag := range tags {
		if text, ok := strings.CutPrefix(tag, SourceTag); ok {
			limited = true
			if block, err := netip.ParsePrefix(strings.NewReplacer("-", ".", "_", "/").Replace(text)); err == nil {
				ranges = append(ranges, block)
			}
		}
	}
	return ranges, limited
}

// ParseForwarder parses the address of an upstream name server. The port defaults to 53.
func ParseForwarder(text string) (netip.AddrPort, error) {
	server, _ := netip.ParseAddrPort(text)
	if addr, err := netip.ParseAddr(text); err == nil {
		server = netip.AddrPortFrom(addr, 53)
	}
	if server.Port() == 0 {
		return server, fmt.Errorf("%q is not an address such as 192.0.2.53 or 192.0.2.53:5353", text)
	}
	if addr := server.Addr().Unmap().String(); server.Port() == 53 && (addr == BridgeResolver || addr == HostResolver) {
		return server, fmt.Errorf("%s is the node's own name server, so queries would loop: name another", text)
	}
	return server, nil
}

// SearchAlso returns the search domains with the given ones inserted after the service domain and before the
// others.
func (c *DNSConfig) SearchAlso(more []string) []string {
	first := 0
	if len(c.Searches) > 0 && strings.HasSuffix(c.Searches[0], "."+ServiceDomain) {
		first = 1
	}
	return slices.Concat(c.Searches[:first], more, c.Searches[first:])
}

// ServiceBalancer makes the cluster's services reachable on a machine, by virtual address and by name. The last
// update stays in effect while the agent is down.
type ServiceBalancer interface {
	// SyncServices returns once new connections and lookups reflect the update. The agent sends a full update
	// after an error, and to a new plugin process.
	SyncServices(ctx context.Context, u *ServiceUpdate) error
}

// NodePortsClosed is the prefix of the error for an update that was applied except for some node ports.
const NodePortsClosed = "closed node ports: "

// ServiceUpdate is the full service catalogue, or an incremental change to it.
type ServiceUpdate struct {
	// Full replaces all services. A full update without services removes all related state from the machine.
	Full bool
	// Range is the range of the virtual addresses. It is valid if there are services.
	Range netip.Prefix
	// Services are added, or replace the services with the same name.
	Services []*Service
	Removed  []ServiceName
	// Members are the addresses of all nodes. In an incremental update, an empty list means no change.
	Members []netip.Addr
	// Zones is set only with Full.
	Zones []Zone
}

// Zone is a namespace whose name is a top-level domain too. A short name in it, such as api.shop, is never forwarded, except for pods.
type Zone struct {
	Name string
	// In other namespaces, such a name leads to its service only if Open is set or the caller's namespace is in Trusted.
	Open    bool
	Trusted []string
	// Public has the names that are forwarded all the same.
	Public []string
}

// ServiceName names a service.
type ServiceName struct{ Namespace, Name string }

// Service is a name with its virtual addresses and instances.
type Service struct {
	ServiceName
	// Address is the virtual address that balances over the ready endpoints. It is invalid if the range has no
	// free address.
	Address netip.Addr
	// Instances holds the virtual address of each instance. It forwards to the endpoints with that Instance even
	// if they are not ready, so that peers can find each other during startup.
	Instances map[string]netip.Addr
	// Headless makes the name resolve to the addresses of the ready instances, instead of Address.
	Headless bool
	// PreferLocal sends traffic only to ready endpoints on this machine, if there are any.
	PreferLocal bool
	Endpoints   []Endpoint
	// Unused is true if no job declares the service any more. Its address is retained in case it returns.
	Unused bool
	// Networks, unless it is empty, hides the plain name from the callers of its namespace that are on none of them. See NetworkRequest.Networks.
	Networks []string
}

// SharedNetwork is the network of all jobs of a namespace that are not closed into Compose networks.
const SharedNetwork = "*"

// BareLabel begins the search domain of a caller that is not on SharedNetwork. By it, the name server tells a bare name from a full one.
const BareLabel = "compose"

// Endpoint is one port of one instance, TCP and UDP.
type Endpoint struct {
	// Port is the port at the virtual address. It is 0 for a service without a port.
	Port int
	// NodePort is the port on this machine's own addresses that forwards to the endpoint, or 0 for none.
	NodePort int
	// Target is where this machine sends connections. It is invalid if the endpoint is unreachable from here.
	Target netip.AddrPort
	// Announced is the address in SRV records. It is invalid if the job advertises a host name.
	Announced    netip.AddrPort
	Local, Ready bool
	Weight       int
	Instance     string
	// Tags are the service's tags that are valid DNS labels.
	Tags []string
	// Direct is true if Target uses the instance's own address in the cluster's network, at which all of its ports are reachable.
	Direct bool
	// Alias is the address that other machines use for the instance. It is set if Target is valid only on this machine.
	Alias netip.Addr
	// Sole is true if the instance has replaced all others, as a database's primary has. TCP connections to the service's Address
	// that lead to another instance must be reset, even if this one is not ready.
	Sole bool
}
