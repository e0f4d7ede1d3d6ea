package kinds

// Quota is the type of KindQuota.
type Quota struct {
	Description string        `json:"description" doc:"A text for people."`
	Limits      []*QuotaLimit `json:"limit" doc:"The limits of one region."`
}

// QuotaLimit is a block of a Quota.
type QuotaLimit struct {
	Region      string          `json:"region" doc:"Without it, the region that is asked."`
	RegionLimit *QuotaResources `json:"region_limit" is:"required" doc:"Of each, 0 allows any amount, and -1 none."`
}

// QuotaResources is a block of a QuotaLimit.
type QuotaResources struct {
	CPU          int `json:"cpu" doc:"MHz."`
	Cores        int `json:"cores" doc:"Reserved cores."`
	MemoryMB     int `json:"memory" doc:"Reserved MB."`
	MemoryMaxMB  int `json:"memory_max" doc:"MB of memory limits."`
	DiskMB       int `json:"disk" doc:"MB."`
	Count        int `json:"count" doc:"Instances."`
	Objects      int `json:"objects" doc:"Kubernetes objects."`
	Variables    int `json:"variables" doc:"Variables."`
	Volumes      int `json:"volumes" doc:"Volumes."`
	VolumeSizeMB int `json:"volume_size" doc:"MB of volumes."`
	StateMB      int `json:"state" doc:"MB that the servers store."`
	ImagesMB     int `json:"images" doc:"MB of built and pushed images."`
}

// NodePool is the type of KindNodePool.
type NodePool struct {
	Description            string            `json:"description" doc:"A text for people."`
	Meta                   map[string]string `json:"meta" doc:"Labels."`
	SchedulerConfiguration *Placement        `json:"scheduler_config" doc:"What differs from the cluster's scheduler."`
}

// Placement has the scheduler's settings that a node pool may change.
type Placement struct {
	SchedulerAlgorithm            string `json:"scheduler_algorithm" doc:"binpack or spread."`
	MemoryOversubscriptionEnabled *bool  `json:"memory_oversubscription_enabled" doc:"Whether tasks may use memory up to their memory_max."`
}

// Namespace is the type of KindNamespace.
type Namespace struct {
	Description            string            `json:"description" doc:"A text for people."`
	Quota                  string            `json:"quota" doc:"The name of its quota."`
	Closed                 *bool             `json:"closed" doc:"true also closes its pods and public ports. false opens it to all namespaces."`
	ReachesAll             bool              `json:"reaches_all" doc:"Lets its instances connect to all namespaces, as monitoring must."`
	CloudMetadata          bool              `json:"cloud_metadata" doc:"Lets its containers reach the cloud's metadata service."`
	PublicNames            []string          `json:"public_names" doc:"Names that end in the namespace's, and stay the internet's."`
	Meta                   map[string]string `json:"meta" doc:"Labels."`
	Capabilities           *Capabilities     `json:"capabilities" doc:"What its jobs may do. In the last four lists, [] allows nothing."`
	NodePoolConfiguration  *PoolRules        `json:"node_pool_config" doc:"Where its jobs may run."`
	SchedulerConfiguration *SchedulingRules  `json:"scheduler_config" doc:"What differs from the node pool's scheduler."`
}

// Capabilities is a block of a Namespace.
type Capabilities struct {
	EnabledTaskDrivers   []string      `json:"enabled_task_drivers" doc:"Only these drivers."`
	DisabledTaskDrivers  []string      `json:"disabled_task_drivers" doc:"Not these drivers."`
	EnabledNetworkModes  []string      `json:"enabled_network_modes" doc:"Only these network modes."`
	DisabledNetworkModes []string      `json:"disabled_network_modes" doc:"Not these network modes."`
	StaticPorts          string        `json:"static_ports" doc:"Ports and ranges, separated by commas, or none."`
	NodePorts            string        `json:"node_ports" doc:"The same for ports on all nodes."`
	NoRoot               bool          `json:"no_root" doc:"Refuses tasks that may start as root."`
	UserNamespaces       bool          `json:"user_namespaces" doc:"Puts each container into a user namespace."`
	RouteHosts           *[]string     `json:"route_hosts" doc:"The host names and patterns that its routes may have."`
	OutsideBackends      *[]string     `json:"outside_backends" doc:"The outside addresses that its services may lead to."`
	Registries           *[]string     `json:"registries" doc:"The prefixes of its images."`
	NFSExports           *[]string     `json:"nfs_exports" doc:"The NFS shares of its volumes."`
	SignedImages         *SignedImages `json:"signed_images" doc:"Admits only signed images."`
}

// SignedImages is a block of Capabilities.
type SignedImages struct {
	Keys        []string `json:"keys" doc:"Public keys in PEM form."`
	TrustBuilds bool     `json:"trust_builds" doc:"Counts the cluster's own builds as signed."`
}

// PoolRules is a block of a Namespace.
type PoolRules struct {
	Default string    `json:"default" doc:"The pool of jobs that name none."`
	Allowed *[]string `json:"allowed" doc:"Only these other pools."`
	Denied  *[]string `json:"denied" doc:"Not these pools."`
}

// SchedulingRules is a block of a Namespace.
type SchedulingRules struct {
	Placement
	MaxPriority int      `json:"max_priority" doc:"The highest priority of its jobs."`
	Weight      *float64 `json:"weight" doc:"Its fair share, beside others that have 1."`
}

// Policy is the type of KindPolicy.
type Policy struct {
	Description string `json:"description" doc:"A text for people."`
	Namespace   string `json:"namespace" doc:"Gives the policy to the tasks of this namespace."`
	JobID       string `json:"job" doc:"Only to those of this job."`
	Group       string `json:"group" doc:"Only to those of this group."`
	Task        string `json:"task" doc:"Only to this task."`
	Rules       string `json:"rules" is:"required,lines" doc:"The rules, in HCL. A change holds at once for every token that has the policy."`
}

// Role is the type of KindRole.
type Role struct {
	Description string   `json:"description" doc:"A text for people."`
	PolicyNames []string `json:"policies" is:"required" doc:"The names of its policies."`
}

// AuthMethod is the type of KindAuthMethod.
type AuthMethod struct {
	Type            string         `json:"type" is:"required" doc:"OIDC or JWT."`
	MaxTokenTTL     Duration       `json:"max_token_ttl" is:"required" doc:"How long a login lasts."`
	Default         bool           `json:"default" doc:"Makes it the method of a login that names none."`
	TokenLocality   string         `json:"token_locality" doc:"local or global."`
	TokenNameFormat string         `json:"token_name_format" doc:"The name of its tokens."`
	Config          *AuthConfig    `json:"config" is:"required" doc:"The identity provider."`
	Rules           []*BindingRule `json:"binding_rule" doc:"Gives rights to some of its users."`
}

func newAuthMethod() any {
	return &AuthMethod{TokenLocality: "local", TokenNameFormat: "${auth_method_type}-${auth_method_name}"}
}

// AuthConfig is a block of an AuthMethod.
type AuthConfig struct {
	OIDCDiscoveryURL     string            `json:"oidc_discovery_url" doc:"The issuer's address."`
	DiscoveryCaPem       []string          `json:"discovery_ca_pem" doc:"Authorities for that address."`
	OIDCClientID         string            `json:"oidc_client_id" doc:"The cluster's ID at the issuer."`
	OIDCClientSecret     Secret            `json:"oidc_client_secret" doc:"Its secret."`
	OIDCEnablePKCE       bool              `json:"oidc_enable_pkce" doc:"Uses PKCE."`
	OIDCDisableUserInfo  bool              `json:"oidc_disable_user_info" doc:"Takes claims from the ID token alone."`
	OIDCScopes           []string          `json:"oidc_scopes" doc:"Scopes beside openid."`
	AllowedRedirectURIs  []string          `json:"allowed_redirect_uris" doc:"Where a login may return to."`
	JWKSURL              string            `json:"jwks_url" doc:"The address of the issuer's keys."`
	JWKSCACert           string            `json:"jwks_ca_cert" is:"lines" doc:"The authority for that address."`
	JWTValidationPubKeys []string          `json:"jwt_validation_pub_keys" doc:"The issuer's keys in PEM form."`
	BoundAudiences       []string          `json:"bound_audiences" doc:"A token must be for one of these."`
	BoundIssuer          []string          `json:"bound_issuer" doc:"A token must be from one of these."`
	SigningAlgs          []string          `json:"signing_algs" doc:"The accepted algorithms."`
	ExpirationLeeway     Duration          `json:"expiration_leeway" doc:"Tolerance after a token's end."`
	NotBeforeLeeway      Duration          `json:"not_before_leeway" doc:"Tolerance before its start."`
	ClockSkewLeeway      Duration          `json:"clock_skew_leeway" doc:"Tolerance for both."`
	ClaimMappings        map[string]string `json:"claim_mappings" doc:"Makes claims available as value.NAME."`
	ListClaimMappings    map[string]string `json:"list_claim_mappings" doc:"Makes claims available as list.NAME."`
	VerboseLogging       bool              `json:"verbose_logging" doc:"Logs the claims of each login."`
}

// BindingRule is a block of an AuthMethod.
type BindingRule struct {
	Description string `json:"description" doc:"A text for people."`
	Selector    string `json:"selector" doc:"An expression on value.NAME and list.NAME. Without one, every user matches."`
	BindType    string `json:"bind_type" is:"required" doc:"role, policy or management."`
	BindName    string `json:"bind_name" doc:"The name of the role or policy."`
}

// Variable is the type of KindVariable.
type Variable struct {
	Items map[string]Secret `json:"items" is:"required" doc:"The values by name."`
}

// NetworkPolicy is the type of KindNetworkPolicy.
type NetworkPolicy struct {
	Job      string        `json:"job" doc:"It is for the instances of this job. Without any of these four, it is for the whole namespace."`
	Group    string        `json:"group" doc:"Only for this group."`
	Service  string        `json:"service" doc:"For the groups with this service."`
	Labels   string        `json:"labels" doc:"For the groups whose meta matches this selector."`
	Inbound  *NetworkRules `json:"inbound" doc:"Closes them to all but the allowed."`
	Outbound *NetworkRules `json:"outbound" doc:"Keeps them from all but the allowed."`
}

// NetworkRules is a block of a NetworkPolicy.
type NetworkRules struct {
	Allow []*NetworkRule `json:"allow" doc:"The other side of the connections that pass."`
}

// NetworkRule is a block of NetworkRules.
type NetworkRule struct {
	Namespace       string   `json:"namespace" is:"filled" doc:"Its namespace, or *. Without it, the policy's own."`
	NamespaceLabels string   `json:"namespace_labels" is:"filled" doc:"A selector for the meta of its namespace."`
	Job             string   `json:"job" is:"filled" doc:"Its job, or *."`
	Group           string   `json:"group" is:"filled" doc:"Its group."`
	Service         string   `json:"service" is:"filled" doc:"A service of its group."`
	Labels          string   `json:"labels" is:"filled" doc:"A selector for the meta of its job and group."`
	CIDR            string   `json:"cidr" is:"filled" doc:"A range of addresses."`
	Except          []string `json:"except" doc:"Parts of that range that do not pass."`
	Ports           []string `json:"ports" is:"filled" doc:"Such as 80, 53/udp or 8000-8100. Without it, all."`
}
