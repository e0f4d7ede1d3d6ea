package alloc

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps/listening"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// defaultVirtualPort is the port at a service's virtual address if the job file gives no number.
	defaultVirtualPort = 80
	maxServiceName     = 128
	shortIDLength      = 8
)

// serviceSpec is a service block with its variables and ports resolved for this allocation. It is immutable.
type serviceSpec struct {
	model.AllocService // without status and checks
	// owner is the task that runs the service; "" stands for the main tasks.
	owner   string
	weights model.ServiceWeights
	// port is the address to probe in order to see whether the service is listening; nil if the agent cannot reach
	// it.
	port   *network.Target
	checks []*checkSpec
	// schedule is set if the checks are Docker's. They may then take timeToFail longer than healthy_deadline allows.
	schedule   *model.DockerSchedule
	timeToFail time.Duration
	// mustOpen is set if the instance is not healthy until the port is open, however long that takes.
	mustOpen bool
	// watched is set if a route leads to the port, and no check would notice that it is closed.
	watched bool
	// slow is set for a Compose service, whose port is watched beyond openPatience while its container listens nowhere.
	// If the group is published, the service also stays pending for up to listening.Time.
	slow, published bool
	// optional is set if health does not wait for the port once another port of the allocation is open.
	optional bool
	// probed is set if the checks of other blocks, such as the probes of a pod, decide whether it is ready.
	probed bool
	// unready is set for a Service that also leads to pods which are not ready.
	unready bool
	// err is set if the service cannot be registered.
	err error
}

// resolver interpolates the service blocks of one allocation. One goroutine uses it.
type resolver struct {
	r     *Runner
	of    attach.Alloc
	node  *model.Node
	given *attach.Result // nil until the networks are attached
	envs  map[string]*hook.Env
	ids   map[string]bool
	host  string // if set, the address that checks connect to
}

// attachRequest describes the allocation to the providers of networks and volumes.
func (r *Runner) attachRequest(b build) attach.Alloc {
	a := attach.Alloc{Alloc: b.alloc, Job: b.job, Group: b.group}
	if a.HasServices() || b.group.ChecksImages() || network.NamesServers(b.group) || len(b.group.NetworkArgs()) > 0 {
		a.Expand = r.resolver(a, nil).expand
	}
	return a
}

func (r *Runner) resolver(of attach.Alloc, given *attach.Result) *resolver {
	return &resolver{r: r, of: of, node: r.deps.Node(), given: given, envs: map[string]*hook.Env{}, ids: map[string]bool{}}
}

// build returns the input for the environment of a task, or of the group if task is empty. It omits the agent's
// own environment, because anybody can read a registration.
func (v *resolver) build(task string) hook.Build {
	b := hook.Build{
		Alloc: v.of.Alloc, Job: v.of.Job, Group: v.of.Group, Task: &model.Task{}, Node: v.node, Region: v.r.deps.Region,
		Dir: v.r.dir, Caps: &plugins.Capabilities{FSIsolation: plugins.FSImage}, Attached: &attach.Task{Ports: v.given.Task(task).Ports},
		AppEnv: v.r.Assigned().AppEnv,
	}
	for _, t := range v.of.Group.Tasks {
		if t.Name == task {
			b.Task = t
		}
	}
	return b
}

func (v *resolver) expand(task, text string) string {
	if !strings.Contains(text, "${") {
		return text
	}
	if v.envs[task] == nil {
		b := v.build(task)
		v.envs[task] = hook.NewServiceEnv(&b)
	}
	return v.envs[task].Replace(text)
}

func (v *resolver) expandAll(task string, texts []string) []string {
	return seq.Map(texts, func(text string) string { return v.expand(task, text) })
}

func (v *resolver) expandMap(task string, m map[string]string) map[string]string {
	if len(m) == 0 {
		return nil
	}
	out := make(map[string]string, len(m))
	for k, text := range m {
		out[v.expand(task, k)] = v.expand(task, text)
	}
	return out
}

// unique returns id, with a number appended if the allocation already uses it.
func (v *resolver) unique(id string) string {
	out := id
	for n := 2; v.ids[out]; n++ {
		out = id + "-" + strconv.Itoa(n)
	}
	v.ids[out] = true
	return out
}

// service resolves a service block. The argument in names the task that contains the block, and is empty for a block
// of the group.
func (v *resolver) service(in string, s *model.Service) *serviceSpec {
	a, need := v.of.Alloc, network.NeedOf(v.of, in, s)
	task := need.Task
	tags := s.Tags
	meta := s.Meta
	if a.IsCanary() && len(s.CanaryTags) > 0 {
		tags = s.CanaryTags
	}
	if a.IsCanary() && len(s.CanaryMeta) > 0 {
		meta = s.CanaryMeta
	}
	out := &serviceSpec{weights: *cmp.Or(s.Weights, &model.ServiceWeights{}), AllocService: model.AllocService{
		Name: v.expand(task, s.Name), Task: in, Address: v.expand(task, s.Address),
		Tags: v.expandAll(task, tags), Meta: v.expandMap(task, meta), TaggedAddresses: v.expandMap(task, s.TaggedAddresses),
		Route: model.ServiceRoute{Headless: s.Headless, PreferLocal: s.PreferLocal, NodePort: s.NodePort},
	}}
	out.slow, out.published = verdict.IsCompose(v.of.Job), listening.IsPublished(v.of.Group)
	routed := slices.ContainsFunc(s.Routes, func(r *model.Route) bool { return r.Closed == "" && r.Redirect == nil })
	out.watched = routed && !slices.ContainsFunc(s.Checks, func(c *model.ServiceCheck) bool { return c.Type != "script" })
	strict, hasCanaries := v.of.Group.Order() != "" || out.slow, v.of.Group.Update != nil && v.of.Group.Update.Canary > 0
	out.optional = strict && !routed
	out.mustOpen = out.watched && (strict || hasCanaries)
	out.ID = v.unique(strings.Join([]string{"_nomad-task", a.ID, cmp.Or(in, "group-"+a.TaskGroup), out.Name, v.expand(task, s.PortLabel)}, "-"))
	switch {
	case v.of.Group.Stateful != nil:
		out.Route.Instance = strconv.Itoa(a.Index())
	case s.Headless:
		out.Route.Instance = a.ID[:min(shortIDLength, len(a.ID))]
	}
	if v.of.Group.ReplicatesItself() {
		seq.AddOnce(&out.Tags, plugins.TagAllPorts)
	}
	if len(s.Connect) > 0 {
		out.note("connect: connections are direct, without mutual TLS")
	}
	out.owner = task
	switch {
	case v.envs[task] != nil && v.envs[task].Err() != nil:
		out.err = v.envs[task].Err()
	case strings.Contains(out.Name+out.Address, "${"):
		out.err = fmt.Errorf("%q names a variable that this node does not have", strings.TrimSpace(out.Name+" "+out.Address))
	case !model.PlainName(out.Name, maxServiceName, "._-"):
		out.err = fmt.Errorf("a name has letters, digits, -, _ and ., at most %d", maxServiceName)
	case need.External && out.Address != v.nodeAddress():
		out.err = out.external(s, need.Port)
	default:
		need.External = false
		out.err = v.route(out, s, need)
	}
	v.bind(out)
	for _, c := range s.Checks {
		out.checks = append(out.checks, v.check(out, need, c))
	}
	if out.schedule = model.DockerScheduleOf(out.Meta); out.schedule != nil {
		for _, c := range s.Checks {
			out.timeToFail = max(out.timeToFail, out.schedule.TimeToFail(c))
		}
		out.Meta[model.MetaTimeToFail] = out.timeToFail.String()
	}
	return out
}

func (s *serviceSpec) note(text string) { s.Note = strings.TrimPrefix(s.Note+"; "+text, "; ") }

// external sets the routes of a service whose address is outside the allocation.
func (s *serviceSpec) external(block *model.Service, port string) error {
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return fmt.Errorf("no port has the label %q: declare it in the group's network block", port)
	}
	s.Port, s.Route.VirtualPort = int(number), cmp.Or(block.VirtualPort, int(number))
	if s.Route.Local, s.Route.Remote = endpoint(s.Address, s.Port), remote(s.Address, s.Port); s.Route.Local == "" {
		s.note("the virtual address does not lead to a host name: give address an IP address")
	}
	return nil
}

// route sets the advertised address of a service inside the allocation, and the addresses at which this node and
// others reach it.
func (v *resolver) route(out *serviceSpec, s *model.Service, need network.Need) error {
	at, advertise, err := v.locate(need.Task, need.Port)
	if err != nil {
		return err
	}
	out.owner = cmp.Or(out.Task, at.Task, need.Task)
	inside := s.AddressMode == "driver" || strings.HasPrefix(s.AddressMode, "alloc") || s.AddressMode != "host" && (advertise || at.Direct)
	if out.Address == "" && at.Address != "" && inside {
		out.Address, out.Port = at.Address, at.Port
	} else {
		out.Address, out.Port = cmp.Or(out.Address, at.HostIP), cmp.Or(at.HostPort, at.Port)
	}
	if s.AddressMode == "alloc_ipv6" && !strings.Contains(at.Address, ":") {
		out.note("nothing can connect to the allocation's IPv6 address: its IPv4 address is announced")
	}
	if need.Port == "" {
		if at.Address != "" && (slices.Contains(out.Tags, plugins.TagAllPorts) || s.Headless && v.of.Pod() != nil) {
			out.Route.Local = net.JoinHostPort(at.Address, "0")
		}
		return nil
	}
	if need.Sidecar { // callers know the service's port, not local_service_port
		if own, _, err := v.locate(need.Task, v.of.Expand(need.Task, s.PortLabel)); err == nil {
			at.Fixed = cmp.Or(own.Fixed, at.Fixed)
		}
	}
	route := &out.Route
	route.VirtualPort, route.Remote = cmp.Or(s.VirtualPort, at.Fixed, defaultVirtualPort), remote(at.HostIP, at.HostPort)
	switch {
	case at.Path != "":
		route.Local, out.port = endpoint(at.Address, at.Port), insideTarget(at, need.Sidecar)
		if at.Direct || inside && at.HostPort == 0 && v.of.Group.NamedNetwork() != "" {
			route.Remote = route.Local // other nodes reach this address directly over the operator's network
		}
	case at.Address != "" && (advertise || at.HostPort == 0): // the driver has given the task its own network
		route.Local = endpoint(at.Address, at.Port)
		if advertise {
			route.Remote = route.Local
		}
	default:
		route.Local, out.port = endpoint(at.HostIP, at.HostPort), &network.Target{Hosts: []string{at.HostIP}, Port: at.HostPort}
	}
	switch {
	case route.Local == "":
		out.note("no connection reaches it: its network has no address")
	case route.Remote == "" && at.HostPort == 0:
		out.note("other nodes do not reach it: no port of its node leads to it")
	}
	return nil
}

// locate finds a port by label or number, including in a network that the task's driver has created. advertise is true if the
// driver asks for the address in its network to be advertised.
func (v *resolver) locate(task, port string) (at attach.Port, advertise bool, err error) {
	if v.given.Locate == nil {
		return at, false, fmt.Errorf("this node does not manage networks")
	}
	if at, err = v.given.Locate(task, port); err != nil {
		return at, false, err
	}
	granted := at.HostIP != ""
	if !granted || net.ParseIP(at.HostIP).IsUnspecified() {
		at.HostIP = v.nodeAddress()
	}
	for _, t := range v.r.tasks {
		if n := t.network; n != nil && n.IP != "" && at.Path == "" && (t.task.Name == task || len(v.r.tasks) == 1) {
			at.Fixed = cmp.Or(n.PortMap[port], at.Fixed)
			at.Address = n.IP
			at.Port = cmp.Or(at.Fixed, at.Port)
			advertise = n.AutoAdvertise
			if !granted {
				at.HostPort = 0
			}
		}
	}
	return at, advertise, nil
}

func (v *resolver) nodeAddress() string { return v.node.Attributes["unique.network.ip-address"] }

// insideTarget returns the address of a port from inside its own network namespace.
func insideTarget(at attach.Port, loopback bool) *network.Target {
	t := &network.Target{Path: at.Path, Port: at.Port}
	if loopback || at.Address == "" {
		t.Hosts = []string{"127.0.0.1"}
	}
	if at.Address != "" {
		t.Hosts = append(t.Hosts, at.Address)
	}
	return t
}

// endpoint formats "address:port". It returns "" unless address is an IP address and port is set.
func endpoint(address string, port int) string {
	ip, err := netip.ParseAddr(address)
	if err != nil || port == 0 {
		return ""
	}
	return netip.AddrPortFrom(ip, uint16(port)).String()
}

// remote is like endpoint, but returns "" for a loopback address, which other nodes cannot use.
func remote(address string, port int) string {
	if net.ParseIP(address).IsLoopback() {
		return ""
	}
	return endpoint(address, port)
}
