package tenancy

//go:generate go tool msgp -file types.go -o codec_gen.go -tests=false -io=false

// Namespace separates the jobs of different owners. Its optional fields are omitted from the encoding when they are not set.
type Namespace struct {
	Name        string
	Description string
	Meta        map[string]string
	CreateIndex uint64
	ModifyIndex uint64

	// Quota names the quota that bounds what the jobs ask for; "" for none.
	Quota                  string           `msg:",omitempty"`
	Capabilities           *Capabilities    `msg:",omitempty"`
	NodePoolConfiguration  *NodePoolRules   `msg:",omitempty"`
	SchedulerConfiguration *SchedulingRules `msg:",omitempty" json:",omitempty"`
	// Closed blocks connections to the namespace's instances, except from its own instances and routes, or where a policy
	// allows them.
	Closed bool `msg:",omitempty" json:",omitempty"`
	// Open admits the instances of all namespaces. If neither is set, only pods and public ports do.
	Open bool `msg:",omitempty" json:",omitempty"`
	// ReachesAll lets its instances into all other namespaces and Compose projects, though not past Closed or a written policy.
	ReachesAll bool `msg:",omitempty" json:",omitempty"`
	// CloudMetadata lets its containers reach the addresses at which clouds hand out a machine's credentials.
	CloudMetadata bool `msg:",omitempty" json:",omitempty"`
	// PublicNames are the names such as web.dev that stay the internet's, although the namespace is called dev.
	PublicNames []string `msg:",omitempty" json:",omitempty"`
	// Origin is the region that it was copied from. The servers set it.
	Origin string `msg:",omitempty" json:",omitempty"`

	// ID tells the namespace from others that have had its name. The servers set it. It is empty for the namespaces that every cluster has.
	ID string `msg:",omitempty" json:",omitempty"`
	// Merged has the IDs of the namespaces that an operator has declared to be this one.
	Merged []string `msg:",omitempty" json:"-"`
	// Since is the log index at which it came back, if another namespace may have had its name in between.
	Since uint64 `msg:",omitempty" json:"-"`
}

// ACLScope is the name by which policies grant access to the namespace.
func (n *Namespace) ACLScope() string { return n.Name }

// Capabilities restrict what the tasks of a namespace may use. An empty Enabled list enables everything, and the
// Disabled list always takes precedence.
type Capabilities struct {
	EnabledTaskDrivers   []string
	DisabledTaskDrivers  []string
	EnabledNetworkModes  []string
	DisabledNetworkModes []string
	// StaticPorts and NodePorts are the ports that jobs may request: a list such as "80,8000-8100", or "none". An empty
	// StaticPorts allows all ports. An empty NodePorts allows all but those reserved for the machine.
	StaticPorts string `msg:",omitempty" json:",omitempty"`
	NodePorts   string `msg:",omitempty" json:",omitempty"`

	// In the remaining fields, an empty list allows everything, and ["none"] allows nothing.

	// RouteHosts are the names and patterns, such as *.example.com, that routes may have. Other namespaces may not take them.
	RouteHosts []string `msg:",omitempty" json:",omitempty"`
	// OutsideBackends lists the external hosts, addresses and ranges that may be used as a service's address or as a forward
	// authentication server.
	OutsideBackends []string `msg:",omitempty" json:",omitempty"`
	// Registries lists the allowed prefixes of image names. A prefix matches whole path segments.
	Registries []string `msg:",omitempty" json:",omitempty"`
	// NFSExports lists the NFS locations, as "server:/directory", that volumes may use, including their subdirectories.
	NFSExports []string `msg:",omitempty" json:",omitempty"`
	// NoRoot refuses tasks that may start as root.
	NoRoot bool `msg:",omitempty" json:",omitempty"`

	SignedImages *SignedImages `msg:",omitempty" json:",omitempty"`
	// UserNamespaces puts every container into a user namespace, and refuses other tasks.
	UserNamespaces bool `msg:",omitempty" json:",omitempty"`
}

// SignedImages lets a namespace's tasks start only from images that are signed with cosign.
type SignedImages struct {
	// Keys are public keys in PEM form. A signature by any one of them is enough.
	Keys []string
	// TrustBuilds makes the images that the cluster has built for the namespace count as signed.
	TrustBuilds bool
}

// NodePoolRules restrict the node pools in which a namespace's jobs may run. Allowed and Denied hold patterns in
// which * matches any text, and only one of them may be set. An Allowed list that is empty but not nil allows only
// the default pool.
type NodePoolRules struct {
	Default string   // for jobs that name no pool; "" means the pool "default"
	Allowed []string `msg:",allownil"`
	Denied  []string `msg:",allownil"`
}

// SchedulingRules are a namespace's overrides of the node pool's and the cluster's scheduler settings.
type SchedulingRules struct {
	SchedulerAlgorithm            string // "" uses the node pool's setting
	MemoryOversubscriptionEnabled *bool  // nil uses the node pool's setting
	MaxPriority                   int    // highest job priority allowed; 0 for no extra limit
	// Weight scales the namespace's fair share; nil counts as 1.
	Weight *float64 `msg:",omitempty" json:",omitempty"`
}

// MaxWeight is the highest weight of a namespace.
const MaxWeight = 1000

// Weight returns the factor of the namespace's fair share. The namespace may be nil.
func (n *Namespace) Weight() float64 {
	if n == nil || n.SchedulerConfiguration == nil || n.SchedulerConfiguration.Weight == nil {
		return 1
	}
	return *n.SchedulerConfiguration.Weight
}

// Quota limits the total demand of the jobs in all namespaces that refer to it.
type Quota struct {
	Name        string
	Description string
	Limits      []*Limit // one for each region
	CreateIndex uint64
	ModifyIndex uint64
}

// Limit is what a quota allows in one region.
type Limit struct {
	Region      string
	RegionLimit *Resources
}

// Resources holds the amounts of a quota. As a limit, 0 means unlimited and a negative value allows nothing.
type Resources struct {
	CPU         int // MHz, not counting reserved cores
	Cores       int
	MemoryMB    int
	MemoryMaxMB int
	DiskMB      int
	Count       int // allocations

	// These fields measure stored data (see Stored).
	Objects      int `msg:",omitempty" json:",omitempty"`
	Variables    int `msg:",omitempty" json:",omitempty"`
	Volumes      int `msg:",omitempty" json:",omitempty"`
	VolumeSizeMB int `msg:",omitempty" json:",omitempty"`
	StateMB      int `msg:",omitempty" json:",omitempty"`
	// ImagesMB is the size of built and pushed images.
	ImagesMB int `msg:",omitempty" json:",omitempty"`
}

// Usage is how much of a quota is in use, by region.
type Usage struct {
	Name        string
	Used        map[string]*Limit
	Jobs        map[string]int // number of jobs with a non-zero demand
	CreateIndex uint64
	ModifyIndex uint64
}
