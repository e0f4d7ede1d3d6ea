package model

import (
	"slices"
	"strings"
	"time"
)

// Service is a service block, which registers a task's or group's address in the service catalogue.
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
	// VirtualPort is the port on the service's virtual IP address. It defaults to the port's `to` value, then to its static
	// number, then to 80.
	VirtualPort int `msg:",omitempty" json:",omitempty"`
	// Headless makes the service's DNS name resolve to one address per instance.
	Headless bool `msg:",omitempty" json:",omitempty"`
	// PreferLocal keeps connections on the caller's node as long as it has a ready instance.
	PreferLocal bool `msg:",omitempty" json:",omitempty"`
	// NodePort is a port opened on every node, which balances connections like the virtual address.
	NodePort int `msg:",omitempty" json:",omitempty"`
	// Failover names the regions, in order, whose instances get the connections while this region has no ready one.
	Failover []string `msg:",omitempty" json:",omitempty"`
	// Routes publish the service on the ingress.
	Routes []*Route `msg:",omitempty" json:",omitempty"`
}

// DefaultVirtualPort is the port at a service's address if its job gives no number.
const DefaultVirtualPort = 80

// ServiceWeights are an instance's weights for load balancing and DNS SRV records.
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
	// InitialDelay is the time from the task's start to the first probe.
	InitialDelay time.Duration `msg:",omitempty" json:",omitempty"`
}

// EachService yields the group's services with a nil task, then those of its tasks.
func (g *TaskGroup) EachService(yield func(*Task, *Service) bool) {
	if g == nil {
		return
	}
	for _, s := range g.Services {
		if s != nil && !yield(nil, s) {
			return
		}
	}
	for _, t := range g.Tasks {
		if t == nil {
			continue
		}
		for _, s := range t.Services {
			if s != nil && !yield(t, s) {
				return
			}
		}
	}
}

// AnyService reports whether match accepts a service of the group or of its tasks.
func (g *TaskGroup) AnyService(match func(*Service) bool) bool {
	for _, s := range g.EachService {
		if match(s) {
			return true
		}
	}
	return false
}

// ServiceName returns a service's name with the variables filled in that depend only on the job. final is false if
// it contains other variables, which the node fills in. t is nil for a service of the group.
func (j *Job) ServiceName(g *TaskGroup, t *Task, s *Service) (name string, final bool) {
	return j.Expand(g, t, s.Name)
}

// Expand interpolates the variables in text that depend only on the job. final is false if other variables remain. t is nil if
// the text belongs to the group rather than a task.
func (j *Job) Expand(g *TaskGroup, t *Task, text string) (expanded string, final bool) {
	if !strings.Contains(text, "${") {
		return text, true
	}
	base := j.Name + "-" + g.Name
	pairs := []string{
		"${JOB}", j.Name, "${NOMAD_JOB_NAME}", j.Name, "${NOMAD_JOB_ID}", j.ID,
		"${TASKGROUP}", g.Name, "${NOMAD_GROUP_NAME}", g.Name, "${NOMAD_NAMESPACE}", j.Namespace,
	}
	if t != nil {
		base += "-" + t.Name
		pairs = append(pairs, "${TASK}", t.Name, "${NOMAD_TASK_NAME}", t.Name)
	}
	expanded = strings.NewReplacer(append(pairs, "${BASE}", base)...).Replace(text)
	return expanded, !strings.Contains(expanded, "${")
}

// ServiceNames returns the sorted, distinct names of the job's services, omitting names with variables that only a node can fill in.
func (j *Job) ServiceNames() []string {
	if j == nil {
		return nil
	}
	var names []string
	for _, g := range j.TaskGroups {
		for t, s := range g.EachService {
			if name, final := j.ServiceName(g, t, s); final && !IsPodChecks(name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ConnectPart returns the value at a path of JSON names in the connect block, or nil.
func (s *Service) ConnectPart(path ...string) any {
	var v any = s.Connect
	for _, name := range path {
		block, _ := v.(map[string]any)
		v = block[name]
	}
	return v
}

// SearchDomains returns the domains of MetaSearch.
func (j *Job) SearchDomains() []string {
	if j == nil || j.Meta[MetaSearch] == "" {
		return nil
	}
	return strings.Fields(strings.ReplaceAll(strings.ToLower(j.Meta[MetaSearch]), ",", " "))
}
