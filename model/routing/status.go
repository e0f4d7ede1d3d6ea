package routing

import (
	"cmp"
	"strconv"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
)

// The ports that an ingress has unless its node's configuration says otherwise.
const (
	DefaultHTTPPort  = 80
	DefaultHTTPSPort = 443
)

// List describes routes, and the nodes that serve them.
type List struct {
	Routes []*Status
	Nodes  Nodes
	// ACME is set if the cluster orders certificates.
	ACME bool
	// Domain is the one below which routes without a host get a name.
	Domain string `json:",omitempty"`
	// Authority is the certificate of the ingress's own authority in PEM format, once there is one.
	Authority string `json:",omitempty"`
}

// Status is a route with the state of its service and its certificate.
type Status struct {
	Entry
	// URL is empty for a route without a host.
	URL string
	// Instances counts the registered instances, Ready those that pass their checks, and Local the ready ones that are
	// reachable only from their own node.
	Instances int
	Ready     int
	Local     int `json:",omitempty"`
	// Foreign counts the Instances whose address belongs to another namespace. They get no requests.
	Foreign int `json:",omitempty"`
	// Idle is set while the service's group is scaled to zero until a request arrives.
	Idle bool `json:",omitempty"`
	// UsersProblem says what is wrong with the variable that holds the users for basic authentication.
	UsersProblem string `json:",omitempty"`
	// AuthDown is set if forward authentication asks a service that has no ready instance.
	AuthDown bool `json:",omitempty"`
	// Certificate is nil if the route is not served over HTTPS, or not yet.
	Certificate *CertificateStatus `json:",omitempty"`
}

// CertificateStatus is the public part of a Certificate.
type CertificateStatus struct {
	Source   string
	Issuer   string
	NotAfter int64
	Lapsed   int64  `json:",omitempty"`
	RenewAt  int64  `json:",omitempty"`
	Problem  string `json:",omitempty"`
	RetryAt  int64  `json:",omitempty"`
}

// Trusted reports whether browsers can be expected to accept the certificate while it is valid. c may be nil.
func (c *CertificateStatus) Trusted() bool {
	return c != nil && (&Certificate{Source: c.Source}).Trusted()
}

// Nodes sums up the ready nodes whose ingress is enabled.
type Nodes struct {
	Count int
	// Impaired counts the nodes that report an ingress problem.
	Impaired int
	// HTTPPort and HTTPSPort are the most common ports among the nodes, or 0 if most nodes have turned the port off.
	HTTPPort  int
	HTTPSPort int
	// Problems and Addresses are shown only to callers that may read nodes. Problems has at most a few examples.
	Problems []NodeProblem `json:",omitempty"`
	// Addresses maps each node's address to the reason why its ingress does not serve routes like the other nodes, or to "" if it does.
	Addresses map[string]string `json:",omitempty"`
}

// NodeProblem is the AttrProblem of a node.
type NodeProblem struct {
	Node    string
	Problem string
}

// URL returns the address at which a route is best reached.
func (n *Nodes) URL(e *Entry, certificate *CertificateStatus) string {
	if e.Host == "" {
		return ""
	}
	scheme, port, usual := "http", n.HTTPPort, DefaultHTTPPort
	prefersHTTPS := certificate.Trusted() || certificate != nil && certificate.Lapsed != 0 || e.Route.HTTPS == model.HTTPSRequired || n.HTTPPort == 0 ||
		e.Route.Login != nil && reach.OfHost(e.Host) != reach.Machines
	if prefersHTTPS && n.HTTPSPort != 0 && e.Route.HTTPS != model.HTTPSOff {
		scheme, port, usual = "https", n.HTTPSPort, DefaultHTTPSPort
	}
	host := e.Host
	if cmp.Or(port, usual) != usual {
		host += ":" + strconv.Itoa(port)
	}
	return scheme + "://" + host + e.Route.Path
}
