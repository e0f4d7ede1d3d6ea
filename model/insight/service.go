package insight

import "github.com/steppe-project/steppe/model"

// Catalog is the state of some services, with the range that their addresses come from.
type Catalog struct {
	Range         string // "" before the first service
	AddressesUsed int
	AddressesFree int
	Services      []*Service
}

// Service holds everything that the servers know about a service.
type Service struct {
	Namespace string
	Name      string   // may contain variables until a node has interpolated them
	Address   string   // the virtual address; "" if the service has none
	Ports     []int    // the ports at the virtual address
	Names     []string // the service's DNS names
	Jobs      []string
	Headless  bool
	Ready     int // how many of the instances get connections
	Instances []*ServiceInstance
	// Failover is the region whose instances get the connections while Ready is 0, and FailoverReady their number.
	Failover      string `json:",omitempty"`
	FailoverReady int    `json:",omitempty"`
	// Problems say why instances or nodes are left out.
	Problems []*ServiceProblem
}

// ACLScope is the namespace by which policies grant access to the service.
func (s *Service) ACLScope() string { return s.Namespace }

// ServiceInstance is an instance that a node reports, in the catalogue or not.
type ServiceInstance struct {
	model.AllocService
	JobID    string
	AllocID  string
	NodeID   string
	NodeName string
	Ready    bool
	// Out says why the instance is not in the catalogue: deleted, stopping or unreachable. It is "" if the instance is listed.
	Out string `json:",omitempty"`
	// VirtualAddress is the instance's own address, if it is stateful or headless.
	VirtualAddress string `json:",omitempty"`
}

// ServiceProblem is a reason why a service lacks endpoints, with a suggested fix.
type ServiceProblem struct {
	Reason string
	Remedy string
}
