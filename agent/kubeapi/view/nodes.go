package view

import (
	"cmp"
	"net"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/devicename"
	"github.com/steppe-project/steppe/model/podname"
	"github.com/steppe-project/steppe/model/standing"
)

const (
	// maxAddresses bounds the nodes' addresses in the status of a Service, an Ingress or a Gateway.
	maxAddresses = 16
	// kubeletVersion is the version of Kubernetes that the API claims to be.
	kubeletVersion = "v1.34.0-steppe"
)

// nodeNames holds the unique Kubernetes name of each node. It is immutable.
type nodeNames struct{ byID, ids map[string]string }

// names assigns each node a unique name. If several nodes share a name, the newest keeps it, since it has usually replaced the
// others. The others get part of their ID appended.
func (r *Reader) names() *nodeNames {
	if r.nodeNames != nil {
		return r.nodeNames
	}
	nodes := slices.Collect(r.snap.Nodes(state.Range{}))
	slices.SortStableFunc(nodes, func(a, b *model.Node) int { return cmp.Compare(b.CreateIndex, a.CreateIndex) })
	names := &nodeNames{make(map[string]string, len(nodes)), make(map[string]string, len(nodes))}
	inPath := strings.NewReplacer("/", "-", "%", "-")
	for _, n := range nodes {
		name := cmp.Or(inPath.Replace(n.Name), n.ID)
		for names.ids[name] != "" {
			name += "-" + n.ID[:min(len(n.ID), podname.ShortID)]
		}
		names.byID[n.ID], names.ids[name] = name, n.ID
	}
	r.nodeNames = names
	return names
}

// Node returns the node that clients know by a name, or nil.
func (r *Reader) Node(name string) *model.Node {
	if name == "" || r.names().ids[name] == "" {
		return nil
	}
	return r.snap.Node(r.names().ids[name])
}

// host holds the node details that appear in a pod.
type host struct{ name, address string }

func (r *Reader) hostOf(a *model.Allocation) host {
	h := remember(&r.hosts, a.NodeID, func() host {
		if n := r.snap.Node(a.NodeID); n != nil {
			return host{r.names().byID[n.ID], addressOf(n)}
		}
		return host{}
	})
	h.name = cmp.Or(h.name, a.NodeName) // the node may have been purged
	return h
}

func addressOf(n *model.Node) string {
	address, _, _ := net.SplitHostPort(n.HTTPAddr)
	return cmp.Or(n.Attributes[model.AttrAddress], address)
}

// servingAddress returns the address of a node that takes connections, or "". n may be nil.
func servingAddress(n *model.Node) string {
	if n == nil || n.Status != model.NodeStatusReady && n.Status != model.NodeStatusAway {
		return ""
	}
	return addressOf(n)
}

// nodeAddresses returns addresses at which node ports and routes are served.
func (r *Reader) nodeAddresses() []string {
	if r.addresses == nil {
		all := []string{}
		for n := range r.snap.Nodes(state.Range{}) {
			if address := servingAddress(n); address != "" {
				all = append(all, address)
			}
		}
		slices.Sort(all)
		all = slices.Compact(all)
		r.addresses = all[:min(len(all), maxAddresses)]
	}
	return r.addresses
}

func nodeSource() source {
	return source{tables: []state.Table{state.TableNodes}, get: (*Reader).node, derived: (*Reader).listNodes, touched: touchedNodes}
}

func (r *Reader) listNodes(_ Query, names *nameSet) {
	for name := range r.names().ids {
		names.add("", name)
	}
}

func touchedNodes(e *entry, names *nameSet) {
	ids := e.movedNodes()
	for n := range changed[model.Node](e, state.TableNodes) {
		ids = append(ids, n.ID)
	}
	for _, id := range ids {
		for _, r := range e.readers() {
			if name := r.names().byID[id]; name != "" {
				names.add("", name)
			}
		}
	}
}

func (r *Reader) node(res *kinds.Resource, name Name) (kinds.Object, error) {
	n := r.Node(name.Name)
	if n == nil {
		return nil, nil
	}
	o := made(res, name, types.UID(n.ID), knownSince(n), n.ModifyIndex).(*corev1.Node)
	o.Labels = nodeLabels(n)
	delete(o.Labels, model.MetaTaints)
	for key, value := range n.Meta {
		if name, ok := strings.CutPrefix(key, annotationMeta); ok {
			seq.Put(&o.Annotations, name, value)
		}
	}
	for _, t := range n.Taints() {
		o.Spec.Taints = append(o.Spec.Taints, corev1.Taint{Key: t.Key, Value: t.Value, Effect: corev1.TaintEffect(t.Effect)})
	}
	o.Spec.Unschedulable = n.SchedulingEligibility == model.NodeIneligible || n.DrainStrategy != nil
	s, attr := &o.Status, n.Attributes
	if address := addressOf(n); address != "" {
		s.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}
	}
	s.Addresses = append(s.Addresses, corev1.NodeAddress{Type: corev1.NodeHostName, Address: cmp.Or(attr["unique.hostname"], n.Name)})
	if have := n.NodeResources; have != nil {
		s.Capacity = nodeResources(n, have.Cpu.CpuShares, have.Memory.MemoryMB, have.Disk.DiskMB)
		cpu, memory, disk := n.Allocatable()
		s.Allocatable = nodeResources(n, cpu, memory, disk)
	}
	if attr[msg.AttrKubeletMetrics] != "" {
		s.DaemonEndpoints.KubeletEndpoint.Port = msg.KubeletPort
	}
	s.Conditions = nodeConditions(n)
	s.NodeInfo = corev1.NodeSystemInfo{
		MachineID: n.ID, KernelVersion: attr["kernel.version"], OSImage: strings.TrimSpace(attr["os.name"] + " " + attr["os.version"]),
		OperatingSystem: attr["kernel.name"], Architecture: attr["cpu.arch"],
		KubeletVersion: kubeletVersion, ContainerRuntimeVersion: "steppe://" + attr[model.AttrSteppeVersion],
	}
	return o, nil
}

// annotationMeta begins the keys of a node's meta that are annotations. They are no valid labels, and no part of its class.
const annotationMeta = "unique.annotation:"

// NodeMeta returns the meta that has a Node's labels, annotations and taints.
func NodeMeta(n *corev1.Node) map[string]string {
	meta := with(n.Labels)
	for key, value := range n.Annotations {
		meta[annotationMeta+key] = value
	}
	for _, t := range n.Spec.Taints {
		meta[model.MetaTaints] = strings.TrimPrefix(meta[model.MetaTaints]+","+t.ToString(), ",")
	}
	return meta
}

// knownSince returns the oldest timestamp in a node's row, as a substitute for its creation time, which is not stored.
func knownSince(n *model.Node) int64 {
	if len(n.Events) > 0 {
		return nanos(n.Events[0].Timestamp)
	}
	return n.StatusUpdatedAt * int64(time.Second)
}

// nodeLabels returns a node's Kubernetes labels. They are the ones that a nodeSelector can match when a workload is converted to a job.
func nodeLabels(n *model.Node) map[string]string {
	return validLabels(n.Meta, map[string]string{
		corev1.LabelHostname: n.Name, corev1.LabelOSStable: n.Attributes["kernel.name"], corev1.LabelArchStable: n.Attributes["cpu.arch"],
		corev1.LabelTopologyZone: n.Datacenter,
	})
}

func nodeResources(n *model.Node, cpu, memory, disk int64) corev1.ResourceList {
	out := corev1.ResourceList{corev1.ResourceCPU: millicores(cpu), corev1.ResourceMemory: megabytes(memory), corev1.ResourceEphemeralStorage: megabytes(disk)}
	if n.NodeMaxAllocs > 0 {
		out[corev1.ResourcePods] = *resource.NewQuantity(int64(n.NodeMaxAllocs), resource.DecimalSI)
	}
	for _, d := range n.NodeResources.Devices {
		if name := deviceResource(d); name != "" {
			out[name] = *resource.NewQuantity(out.Name(name, resource.DecimalSI).Value()+int64(len(d.Instances)), resource.DecimalSI)
		}
	}
	return out
}

// deviceResource returns the name under which pods ask for a group of devices, or "".
func deviceResource(d *model.NodeDeviceResource) corev1.ResourceName {
	if kind := d.Attributes[devicename.KindAttribute]; kind != nil && kind.StringVal != nil && devicename.Extended(*kind.StringVal) {
		return corev1.ResourceName(*kind.StringVal)
	}
	if d.Type == "gpu" {
		return corev1.ResourceName(d.Vendor + ".com/gpu")
	}
	return ""
}

func nodeConditions(n *model.Node) []corev1.NodeCondition {
	since := at(n.StatusUpdatedAt * int64(time.Second))
	ready := corev1.NodeCondition{Type: corev1.NodeReady, Message: standing.OfNode(n).String(), LastHeartbeatTime: since, LastTransitionTime: since}
	switch n.Status {
	case model.NodeStatusReady:
		ready.Status, ready.Reason = corev1.ConditionTrue, "AgentReady"
	case model.NodeStatusDown, model.NodeStatusDisconnected:
		ready.Status, ready.Reason = corev1.ConditionUnknown, "NodeStatusUnknown"
	default:
		ready.Status, ready.Reason = corev1.ConditionFalse, "AgentNotReady"
	}
	full, short := n.DiskProblem() != "", n.MemoryProblem() != ""
	return []corev1.NodeCondition{{
		Type: corev1.NodeMemoryPressure, Status: truth(short), Reason: choose(short, "MemoryShort", "MemoryAvailable"), Message: n.MemoryProblem(),
		LastHeartbeatTime: since, LastTransitionTime: since,
	}, {
		Type: corev1.NodeDiskPressure, Status: truth(full), Reason: choose(full, "DiskFull", "DiskHasRoom"), Message: n.DiskProblem(),
		LastHeartbeatTime: since, LastTransitionTime: since,
	}, ready}
}
