package model

import "time"

// Service announces an address in the catalogue.
type Service struct {
	Name              string
	Tags              []string
	CanaryTags        []string
	EnableTagOverride bool
	PortLabel         string
	AddressMode       string
	Address           string
	Checks            []*ServiceCheck
	CheckRestart      *CheckRestart
	Connect           map[string]any // in the shape of the public JSON
	Meta              map[string]string
	CanaryMeta        map[string]string
	TaggedAddresses   map[string]string
	TaskName          string
	OnUpdate          string
	Identity          *WorkloadIdentity
	Weights           *ServiceWeights
	Provider          string
	Cluster           string
	Kind              string
	// VirtualPort is the port at the virtual address, where the port has no `to` and is not static.
	VirtualPort int `msg:",omitempty" json:",omitempty"`
	// Headless has the name answer with an address for each instance.
	Headless bool `msg:",omitempty" json:",omitempty"`
	// PreferLocal keeps connections on their node while it has a ready instance.
	PreferLocal bool `msg:",omitempty" json:",omitempty"`
}

// ServiceWeights weigh connections and SRV records.
type ServiceWeights struct {
	Passing int
	Warning int
}

// CheckRestart restarts a task whose check keeps failing.
type CheckRestart struct {
	Limit          int
	Grace          time.Duration
	IgnoreWarnings bool
}

// ServiceCheck probes a service.
type ServiceCheck struct {
	Name                   string
	Type                   string
	Command                string
	Args                   []string
	Path                   string
	Protocol               string
	PortLabel              string
	Expose                 bool
	AddressMode            string
	Advertise              string
	Interval               time.Duration
	Timeout                time.Duration
	InitialStatus          string
	Notes                  string
	TLSServerName          string
	TLSSkipVerify          bool
	Header                 map[string][]string
	Method                 string
	CheckRestart           *CheckRestart
	GRPCService            string
	GRPCUseTLS             bool
	TaskName               string
	SuccessBeforePassing   int
	FailuresBeforeCritical int
	FailuresBeforeWarning  int
	Body                   string
	OnUpdate               string
}
