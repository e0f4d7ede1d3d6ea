// Package reach says who reaches a port or a host. The nodes' rules, the ingress, ps, explain and the console all ask it.
//
// Nothing is public unless its author has named an outside: a domain, a published or static port, a node port or a host network.
package reach

import "strings"

// Scope is the widest circle of callers that a port or a host admits.
type Scope string

// The scopes.
const (
	// App has the services that share a Compose network, the apps of a database, or the callers of a Connect service.
	App Scope = "app"
	// Namespace has the instances of one namespace, and the programs on the cluster's machines.
	Namespace Scope = "namespace"
	// Closed has only the instances of one namespace.
	Closed Scope = "closed"
	// Cluster has the instances of all namespaces, and the programs on the cluster's machines.
	Cluster Scope = "cluster"
	// Machines has the programs on the cluster's machines, and no containers.
	Machines Scope = "machines"
	// Network has all who reach the address of a private host network, besides those whom the instance admits anyway.
	Network Scope = "network"
	// Unfiltered is the scope of a task on its machine's network or on a CNI network, where only the machine's own firewall decides.
	Unfiltered Scope = "unfiltered"
	// Policy has the callers that a written network policy allows.
	Policy Scope = "policy"
	// Everybody has all who can send a packet to the address.
	Everybody Scope = "everybody"
)

// OfHost returns who is served under the host name of a route.
func OfHost(host string) Scope {
	if host == "localhost" || strings.HasSuffix(host, ".localhost") {
		return Machines
	}
	return Everybody
}
