package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/crc32"
	"net/netip"
	"reflect"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/repos"
)

//msgp:ignore portHolder

// maxServicePorts bounds the work of binding one pod to one Service.
const maxServicePorts = 500

func (b *binder) refuse(code model.Code, s *kube.Service, format string, args ...any) {
	if b.refusal == nil {
		b.refusal = model.Errorf(code, "service %q: %s", s.Name, fmt.Sprintf(format, args...))
	}
}

// deriveService updates the row of a Service, which may be gone, with its address, its backends outside the cluster and its pods.
func (b *binder) deriveService(namespace, name string) {
	before := b.tx.KubeService(namespace, name)
	next := b.readService(namespace, name, before)
	switch {
	case reflect.DeepEqual(before, next):
		return
	case next == nil:
		b.tx.Delete(before)
	default:
		b.tx.Put(next)
		b.requireAddress(next)
	}
	b.registerOutside(namespace, name, next)
	var affected []*model.Allocation
	for job := range b.tx.JobsIn(namespace) {
		for a := range b.tx.AllocsByJob(namespace, job.ID) {
			if a.Pod != nil && !a.Terminal() && (bearsOn(before, a) || bearsOn(next, a)) {
				affected = append(affected, a)
			}
		}
	}
	for _, a := range affected {
		b.bind(a)
	}
}

// bearsOn reports whether a Service, which may be nil, leads to a pod or takes a name that the pod would have without it.
func bearsOn(s *kube.Service, a *model.Allocation) bool {
	return s != nil && (s.Name == cmp.Or(a.Job.ParentID, a.JobID) || s.Name == a.Pod.Subdomain || slices.Contains(a.Pod.Unlisted, s.Name) ||
		len(s.Bind(a.Pod, a.NetworkStatus.OwnAddresses())) > 0)
}

func (b *binder) readService(namespace, name string, before *kube.Service) *kube.Service {
	row := b.tx.Object(kube.Key{Namespace: namespace, Kind: "Service", Name: name})
	if row == nil {
		return nil
	}
	s := kube.ServiceOf(row)
	if len(s.Ports) > maxServicePorts {
		b.refuse(model.CodeInvalid, s, "it has more than %d ports: use a headless Service, which leads to all", maxServicePorts)
		s.Ports = s.Ports[:maxServicePorts]
	}
	for i := 0; i < len(s.Ports) && !b.tx.follows(servicePortsKeepProtocol); i++ {
		s.Ports[i].Protocol = ""
	}
	var exposure kube.Exposure
	if s.Published() && b.tx.follows(servicesHaveExposure) {
		exposure = row.Exposure(b.tx.Txn.IngressSettings().ServedClasses()...)
	}
	preview := repos.OwnerOf(b.tx.Namespace(namespace)) != "" // it leaves the nodes' ports to production, as its jobs do
	if s.Published() && (preview || exposure.Private != "") {
		s.Type = ""
		for i := range s.Ports {
			s.Ports[i].NodePorts = nil
		}
	} else if s.Published() {
		s.Sources = exposure.Tags()
		b.assignNodePorts(s, before)
	}
	if o := b.tx.Object(kube.Key{Namespace: namespace, Kind: "Endpoints", Name: name}); o != nil && s.Selector == nil {
		s.AddBackends(o)
	}
	for o := range b.tx.ObjectsOfKind(kube.Discovery, "EndpointSlice", namespace) {
		if bytes.Contains(o.Manifest, []byte(strconv.Quote(name))) && o.ServiceName() == name {
			s.AddBackends(o)
		}
	}
	b.judgeBackends(s, before)
	return s
}

func (b *binder) requireAddress(s *kube.Service) {
	wanted := []model.ServiceAddress{{Namespace: s.Namespace, Name: s.Name}}
	if b.tx.ServiceNetwork() == nil || b.tx.assignAddresses(wanted) {
		return
	}
	b.tx.sweepAddresses()
	if !b.tx.assignAddresses(wanted) {
		b.refuse(model.CodeConflict, s, "it %s: the range %s is used up; widen service_range on the servers", errtext.NoAddress, b.tx.ServiceNetwork().Range)
	}
}

// judgeBackends decides which written addresses are outside the cluster, and holds those to the namespace's rules. Any other
// address works only while a pod of the same namespace has it, so it never leads to another team's instance.
func (b *binder) judgeBackends(s, before *kube.Service) {
	if len(s.Backends) > kube.MaxBackends {
		b.refuse(model.CodeInvalid, s, "its endpoints have more than %d addresses, counted for each port: write fewer", kube.MaxBackends)
	}
	judged := map[kube.Backend]bool{}
	for _, old := range cmp.Or(before, &kube.Service{}).Backends {
		judged[kube.Backend{Address: old.Address, Target: old.Target}] = old.Outside
	}
	var held map[string]bool
	for i := range s.Backends {
		to := &s.Backends[i]
		ip, _ := netip.ParseAddr(to.Address)
		switch outside, known := judged[kube.Backend{Address: to.Address, Target: to.Target}]; {
		case b.tx.MeshConfig().Active() && b.tx.MeshConfig().Prefix().Contains(ip):
		case known:
			to.Outside = outside
		case !ip.Is4() || !ip.IsGlobalUnicast() || b.tx.ServiceNetwork().Prefix().Contains(ip):
			b.refuse(model.CodeInvalid, s, "the endpoint %.64q is not the IPv4 address of a pod or a machine: for a name, write type: ExternalName", to.Address)
		default:
			if held == nil {
				held = b.tx.instanceAddresses()
			}
			violation := b.tx.Namespace(s.Namespace).BackendViolation(to.Address)
			to.Outside = !held[to.Address] && violation == ""
			if !held[to.Address] && violation != "" {
				b.refuse(model.CodeInvalid, s, "namespace %q refuses the endpoint: %s", s.Namespace, violation)
			}
		}
	}
}

func (x *tx) instanceAddresses() map[string]bool {
	held := map[string]bool{}
	for a := range x.Allocs(state.Range{}) {
		for _, address := range a.NetworkStatus.OwnAddresses() {
			held[address] = true
		}
	}
	return held
}

// registerOutside replaces those registrations of a Service that belong to no allocation. s is nil for a deleted Service.
func (b *binder) registerOutside(namespace, name string, s *kube.Service) {
	wanted := map[string]bool{}
	for _, r := range outsideRegistrations(cmp.Or(s, &kube.Service{})) {
		r.Namespace, r.ServiceName, r.Status = namespace, name, model.CheckPassing
		r.CreateIndex, r.ModifyIndex = b.tx.index, b.tx.index
		wanted[r.ID] = true
		if now := b.tx.Registration(namespace, name, r.ID); now == nil || !sameRegistration(now, r) {
			b.tx.Put(r)
		}
	}
	for _, r := range slices.Collect(b.tx.Registrations(namespace, name)) {
		if r.AllocID == "" && !wanted[r.ID] {
			b.tx.Delete(r)
		}
	}
}

func outsideRegistrations(s *kube.Service) (out []*model.ServiceRegistration) {
	if s.Alias != "" {
		return []*model.ServiceRegistration{{ID: "_alias-" + s.Name, Address: s.Alias, Tags: []string{model.TagAlias}}}
	}
	for _, to := range seq.Select(s.Backends, func(to kube.Backend) bool { return to.Outside && to.Ready }) {
		at := to.Address + ":" + strconv.Itoa(to.Target)
		for _, p := range s.AppendPort(nil, to.Port, to.Target) {
			out = append(out, &model.ServiceRegistration{
				ID:      fmt.Sprintf("_endpoint-%s-%d-%d-%s-%d", to.Address, p.Port, p.NodePort, s.Name, to.Target),
				Address: to.Address, Port: to.Target, Tags: slices.Concat(s.Traffic.Tags(to.Hostname), s.Sources, s.ProtocolTags(to.Port)),
				Route: model.ServiceRoute{VirtualPort: p.Port, Local: at, Remote: at, Weight: 1, Headless: s.Traffic.Headless, NodePort: p.NodePort},
			})
		}
	}
	return out
}

// portHolder is the job or service that has a port of the nodes.
type portHolder struct{ namespace, kind, name string }

// describe names the holder to the users of a namespace, who may not be allowed to see others.
func (h portHolder) describe(namespace string) string {
	if h.namespace != namespace {
		return "another namespace"
	}
	return fmt.Sprintf("%s %q", h.kind, h.name)
}

// portHolders returns who else has each fixed port. It also returns the node ports that jobs have for the Service, by its ports.
func (x *tx) portHolders(s *kube.Service) (others map[int]portHolder, compiled map[int][]int) {
	others, compiled = map[int]portHolder{}, map[int][]int{}
	for job := range x.Jobs(state.Range{}) {
		if job.Stop || job.Status == model.JobStatusDead {
			continue
		}
		for _, port := range StaticPorts(job) {
			others[port] = portHolder{job.Namespace, "job", job.ID}
		}
	}
	for job := range x.JobsWithNodePorts() {
		for _, g := range job.TaskGroups {
			for t, block := range g.EachService {
				target, _ := strconv.Atoi(block.PortLabel)
				port := cmp.Or(block.VirtualPort, target)
				if name, _ := job.ServiceName(g, t, block); name != s.Name || job.Namespace != s.Namespace {
					others[block.NodePort] = portHolder{job.Namespace, "service", name}
				} else if block.NodePort != 0 {
					compiled[port] = append(compiled[port], block.NodePort)
				}
			}
		}
	}
	for other := range x.PublishedServices() {
		if other.Name == s.Name && other.Namespace == s.Namespace {
			continue
		}
		for _, port := range other.NodePorts() {
			others[port] = portHolder{other.Namespace, "service", other.Name}
		}
	}
	return others, compiled
}

// assignNodePorts gives each port of a Service its node ports: its own number if it is a LoadBalancer, and the one that it names.
// A port that has neither keeps the one that it had, or gets a free one.
func (b *binder) assignNodePorts(s, before *kube.Service) {
	others, had := b.tx.portHolders(s)
	for _, p := range cmp.Or(before, &kube.Service{}).Ports {
		had[p.Port] = append(had[p.Port], p.NodePorts...)
	}
	given := map[int][]int{}
	take := func(port, n int) (obstacle string) {
		if slices.Contains(given[port], n) {
			return ""
		}
		if holder, taken := others[n]; taken {
			return fmt.Sprintf("node port %d belongs to %s: choose another port", n, holder.describe(s.Namespace))
		}
		if violation := b.tx.Namespace(s.Namespace).NodePortViolation(n); violation != "" && !slices.Contains(had[port], n) {
			return violation
		}
		others[n], given[port] = portHolder{s.Namespace, "service", s.Name}, append(given[port], n)
		return ""
	}
	for _, p := range s.Ports {
		wanted := p.NodePorts
		if s.Balanced() && others[p.Port].namespace != s.Namespace {
			wanted = slices.Concat([]int{p.Port}, wanted)
		}
		for _, n := range wanted {
			if obstacle := take(p.Port, n); obstacle != "" {
				b.refuse(model.CodeConflict, s, "%s", obstacle)
			}
		}
	}
	exhausted := false
	for i, p := range s.Ports {
		for _, n := range had[p.Port] {
			if given[p.Port] == nil && n != p.Port {
				take(p.Port, n)
			}
		}
		start := int(crc32.ChecksumIEEE(fmt.Appendf(nil, "%s/%s:%d", s.Namespace, s.Name, p.Port)) % kube.NodePortCount)
		for n := 0; given[p.Port] == nil && !exhausted; n++ {
			obstacle := take(p.Port, kube.FirstNodePort+(start+n)%kube.NodePortCount)
			if n == kube.NodePortCount {
				b.refuse(model.CodeConflict, s, "no node port is left (%s): set nodePort for its port %d", obstacle, p.Port)
				exhausted = true
			}
		}
		s.Ports[i].NodePorts = given[p.Port]
	}
}

// yields reports whether a LoadBalancer leaves a port to a job of its own namespace, as to a proxy that also has a hostPort.
func yields(s *kube.Service, j *model.Job, port int) bool {
	return s.Balanced() && s.Namespace == j.Namespace && slices.ContainsFunc(s.Ports, func(p kube.ServicePort) bool { return p.Port == port })
}

// yieldPorts makes a namespace's LoadBalancers follow the ports that a job has taken, for itself or for one of them.
func (x *tx) yieldPorts(j *model.Job) {
	ports := StaticPorts(j)
	for _, port := range state.NodePortsOf(j) {
		ports = append(ports, port)
	}
	for _, port := range ports {
		rivals := slices.Collect(seq.Filter(x.PublishedServices(), func(s *kube.Service) bool { return yields(s, j, port) }))
		for _, s := range slices.Concat(rivals, rivals) { // one may have to give up the port before another can take it
			(&binder{tx: x}).deriveService(s.Namespace, s.Name)
		}
	}
}

// requireServicePorts refuses a job that wants the node port of a Kubernetes Service. wanted names the job's services by node port.
func (x *tx) requireServicePorts(j *model.Job, wanted map[int]string, static []int) error {
	// The converter has divided the namespace's ports among its Services, whose rows follow only after the job.
	converted := x.ObjectOfJob(j.Namespace, j.ID) != nil
	for s := range x.PublishedServices() {
		for _, port := range s.NodePorts() {
			other := wanted[port] != "" && (wanted[port] != s.Name && !converted || j.Namespace != s.Namespace)
			if other || slices.Contains(static, port) && !yields(s, j, port) {
				return model.Errorf(model.CodeConflict, "port %d is a node port of %s: choose another port",
					port, portHolder{s.Namespace, "the Kubernetes Service", s.Name}.describe(j.Namespace))
			}
		}
	}
	return nil
}
