package model

import (
	"fmt"
	"net/netip"
	"time"
)

// DefaultServiceRange is the default range of virtual addresses. No network routes 240.0.0.0/4, so it conflicts
// with none.
const DefaultServiceRange = "240.96.0.0/16"

// AttrServicesSearch is one of ReleaseAttributes. A constraint on it marks a job that relies on MetaSearch.
const AttrServicesSearch = "steppe.services.search"

// MetaSearch is a job meta key that holds a comma-separated list of search domains. When a container of the job
// looks up NAME, the first existing service NAME.DOMAIN takes precedence over the service NAME.
const MetaSearch = "steppe.search"

// MetaSet is the job meta key that names a job's set: the jobs and variables that one `steppe apply` manages.
const MetaSet = "steppe.set"

// MetaDatabase is the job meta key that names the engine of a managed database.
const MetaDatabase = "steppe.database"

// MetaServices is a job meta key that lists the Compose services the job runs, separated by commas. It is only set
// if the job's id is not the name of its only service.
const MetaServices = "steppe.services"

// MetaOptional is a job meta key that lists labels of depends_on blocks, separated by commas. The job waits for such a dependency
// only until that has failed, and not at all if it does not run.
const MetaOptional = "steppe.optional"

// AttrServicesProblem is the node attribute that describes why a node cannot balance connections to services.
const AttrServicesProblem = "unique.steppe.services.problem"

// ServiceAddressRetention is how long a service keeps its address once no job or registration refers to it.
const ServiceAddressRetention = 7 * 24 * time.Hour

// Statuses of a check. A service instance has the status of its worst check.
const (
	CheckPassing  = "passing"
	CheckWarning  = "warning"
	CheckCritical = "critical"
	CheckPending  = "pending" // no result yet
)

// CheckStatuses returns all statuses of a check.
func CheckStatuses() []string {
	return []string{CheckPassing, CheckWarning, CheckCritical, CheckPending}
}

// AllocService is a service block as the node runs it, with everything interpolated. A node
// reports it from the start of its tasks until they are about to stop.
type AllocService struct {
	ID              string // id of its ServiceRegistration
	Name            string
	Task            string `msg:",omitempty" json:",omitempty"` // "" for a service of the group
	Tags            []string
	Meta            map[string]string `msg:",omitempty" json:",omitempty"`
	TaggedAddresses map[string]string `msg:",omitempty" json:",omitempty"`
	// Address and Port are the advertised endpoint, chosen by the address mode.
	Address string
	Port    int
	Route   ServiceRoute
	Status  string
	Checks  []*CheckState `msg:",omitempty" json:",omitempty"`
	// Note describes how the service differs from the job file, such as a connect block that runs without TLS.
	Note string `msg:",omitempty" json:",omitempty"`
	// Deleted is set by the servers: an operator took the instance out of the catalogue.
	Deleted bool `msg:",omitempty" json:",omitempty"`
	// Bound is set if the service is from AllocPod.Services and not from the job.
	Bound bool `msg:",omitempty" json:",omitempty"`
}

// ServiceRoute says how connections to a virtual address reach one instance.
type ServiceRoute struct {
	// VirtualPort is the port at the virtual address, or 0 for a service without a port.
	VirtualPort int
	// Local and Remote are the "address:port" at which the instance is reached from its own node and from other
	// nodes. They are empty if it is not reachable from there.
	Local, Remote string
	Weight        int
	// Instance is the ordinal in a stateful group, the allocation's short id for a headless service, and otherwise
	// "". If it is set, the instance gets its own virtual address.
	Instance    string `msg:",omitempty" json:",omitempty"`
	Headless    bool   `msg:",omitempty" json:",omitempty"`
	PreferLocal bool   `msg:",omitempty" json:",omitempty"`
	NodePort    int    `msg:",omitempty" json:",omitempty"`
	// Sole is set by the servers for a database's primary. Connections to the service that lead to another instance are reset.
	Sole bool `msg:",omitempty" json:",omitempty"`
}

// CheckState is a check's last change of status. Results that do not change the status are not sent to the servers.
type CheckState struct {
	Name   string
	Status string
	Output string `msg:",omitempty" json:",omitempty"` // one short line; empty if the check passes
	Since  int64  // unix ns
	// Unmet is set if the check keeps the allocation from counting as healthy, according to its on_update setting.
	// It is never set for a check that is Ignored.
	Unmet   bool `msg:",omitempty" json:",omitempty"`
	Ignored bool `msg:",omitempty" json:",omitempty"`
}

// FailingCheck describes a critical check of a running allocation; "" if it has none.
func (a *Allocation) FailingCheck() string {
	if a.Terminal() || a.ClientStatus != ClientRunning {
		return ""
	}
	for _, s := range a.Services {
		for _, c := range s.Checks {
			if c.Status == CheckCritical && !c.Ignored {
				return fmt.Sprintf("check %q of service %q fails: %s", c.Name, s.Name, c.Output)
			}
		}
	}
	return ""
}

// ServiceRegistration is one instance in the catalogue. It is derived from an AllocService of an allocation that is
// running, has not been told to stop, and is on a node that is not down. One that a Kubernetes Service has outside the cluster
// has no allocation, job or node.
type ServiceRegistration struct {
	ID          string
	ServiceName string
	Namespace   string
	NodeID      string
	Datacenter  string
	JobID       string
	AllocID     string
	Tags        []string
	Address     string
	Port        int
	Route       ServiceRoute
	Status      string
	CreateIndex uint64
	ModifyIndex uint64

	Meta            map[string]string `msg:",omitempty" json:",omitempty"`
	TaggedAddresses map[string]string `msg:",omitempty" json:",omitempty"`
	Note            string            `msg:",omitempty" json:",omitempty"`
	// Canary is set while the instance is a canary that waits for promotion.
	Canary bool `msg:",omitempty" json:",omitempty"`
}

// Ready reports whether the instance gets new connections.
func (r *ServiceRegistration) Ready() bool {
	return r.Status == CheckPassing || r.Status == CheckWarning
}

// ServiceAddress is the virtual address of a service, or of one instance of it.
type ServiceAddress struct {
	Namespace   string
	Name        string
	Instance    string `msg:",omitempty" json:",omitempty"` // see ServiceRoute
	Address     string
	CreateIndex uint64
	// AllocID is set for a headless instance, whose address ends with its allocation.
	AllocID string `msg:",omitempty" json:",omitempty"`
	// UnusedSince (unix ns) is set while no job and no registration names the service.
	UnusedSince int64 `msg:",omitempty" json:",omitempty"`
}

// ServiceNetwork is the cluster's range of virtual addresses.
type ServiceNetwork struct {
	Range string
}

// Prefix returns the range; it is invalid for a nil network.
func (n *ServiceNetwork) Prefix() netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	p, _ := netip.ParsePrefix(n.Range) // cannot fail: the range was validated before it was stored
	return p
}

// ParseServiceRange reads a range of virtual addresses.
func ParseServiceRange(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	switch {
	case err != nil || !p.Addr().Is4():
		return p, Errorf(CodeInvalid, "%q is not an IPv4 range such as %q", text, DefaultServiceRange)
	case p.Bits() < 8 || p.Bits() > 30:
		return p, Errorf(CodeInvalid, "%q must have a size from /8 to /30", text)
	case p != p.Masked():
		return p, Errorf(CodeInvalid, "%q does not begin at the start of its range: write %q", text, p.Masked())
	}
	for _, special := range []string{"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/4", "255.255.255.255/32"} {
		if p.Overlaps(netip.MustParsePrefix(special)) {
			return p, Errorf(CodeInvalid, "%q overlaps %s, which has a special meaning: choose a range such as %q", text, special, DefaultServiceRange)
		}
	}
	return p, nil
}

// NamespaceServices lists the services of a namespace that have a ready instance.
type NamespaceServices struct {
	Namespace string
	Services  []*ServiceStub
}

// ServiceStub is a service's name with the tags of all its ready instances.
type ServiceStub struct {
	ServiceName string
	Tags        []string
}
