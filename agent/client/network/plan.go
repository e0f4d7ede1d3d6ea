package network

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/plugins"
)

// Net is one network of an allocation.
type Net struct {
	Request plugins.NetworkRequest
	Mode    plugins.NetMode
	// Tasks are the names of the tasks that join the network.
	Tasks []string
	// Inside are the container-side port numbers from port_map, by label.
	Inside map[string]int

	created *plugins.NetworkIsolation // set once a driver has created the namespace
}

// Plan returns the networks that an allocation needs. contained reports whether a driver's tasks get their own
// network by default. Errors are worded for the job's author.
func Plan(a attach.Alloc, contained func(driver string) bool) ([]*Net, error) {
	shared := &Net{Request: plugins.NetworkRequest{ID: a.Alloc.ID}, Mode: plugins.NetGroup}
	switch mode := groupMode(a.Group); mode {
	case model.NetworkHost:
		shared = nil
	case model.NetworkBridge:
		shared.Request.Ports = publish(ports(a.Alloc), nil)
	case model.NetworkNone:
		shared.Request.Isolated = true
	case a.Group.NamedNetwork():
		shared.Request.Ports = publish(ports(a.Alloc), nil)
		_, shared.Request.Name = model.SplitNetworkMode(mode)
		shared.Request.Args = arguments(a)
	default:
		return nil, fmt.Errorf("the network mode %q is not known: write bridge, host, none, cni/NAME or plugin/NAME", mode)
	}
	var nets []*Net
	if shared != nil {
		nets = append(nets, shared)
	}
	owner := map[int]string{} // task name, by index of the granted port
	for _, t := range a.Group.Tasks {
		if !contained(t.Driver) {
			if shared != nil {
				shared.Tasks = append(shared.Tasks, t.Name)
			}
			continue
		}
		own, err := ownNet(a, t, shared, owner)
		if err != nil {
			return nil, fmt.Errorf("task %q: %w", t.Name, err)
		}
		if own != nil {
			nets = append(nets, own)
		}
	}
	for _, n := range nets {
		n.Request.Namespace = a.Alloc.Namespace
	}
	if a.Group.NamedNetwork() != "" {
		return nets, nil // skip DNS, upstreams and service ports: only the built-in bridge has them
	}
	for _, n := range nets {
		n.Request.Forwarders = forwarders(a, n)
		n.Request.Search, n.Request.Networks, n.Request.Pod = reach.Search(a.Job), reach.Networks(a.Job), a.Alloc.Pod != nil
		for _, use := range seq.Select(a.Group.Uses, func(u *model.Use) bool { return cmp.Or(u.Namespace, a.Job.Namespace) == a.Job.Namespace }) {
			n.Request.Networks = append(n.Request.Networks, plugins.UsedService+strings.ToLower(use.Name))
		}
	}
	if len(nets) > 0 {
		planServices(a, nets)
	}
	return nets, nil
}

// ownNet returns the network that a container gets for itself; nil if it joins the group's, or
// the machine's.
func ownNet(a attach.Alloc, t *model.Task, shared *Net, owner map[int]string) (*Net, error) {
	want, err := readRequest(t.Config)
	if err != nil {
		return nil, err
	}
	switch {
	case want.mode == model.NetworkHost:
		return nil, nil
	case shared != nil && (want.mode == "" || want.mode == groupMode(a.Group)):
		shared.Tasks = append(shared.Tasks, t.Name)
		return nil, nil
	case want.mode != "" && want.mode != model.NetworkBridge && want.mode != model.NetworkNone && want.mode != "default":
		return nil, fmt.Errorf(`network_mode = %q: there are no networks by name; tasks of a group share one with network { mode = "bridge" } in the group`,
			want.mode)
	case shared != nil:
		return nil, fmt.Errorf(`network_mode = %q does not go with the group's network mode %q: delete it`, want.mode, groupMode(a.Group))
	}
	granted := ports(a.Alloc)
	for _, label := range want.labels {
		if !slices.ContainsFunc(granted, func(p model.PortMapping) bool { return p.For(t.Name) && p.Label == label }) {
			return nil, fmt.Errorf("the port %q is not in a network block of the group", label)
		}
	}
	n := &Net{
		Request: plugins.NetworkRequest{ID: taskID(a.Alloc.ID, t.Name), Isolated: want.mode == model.NetworkNone},
		Mode:    plugins.NetTask, Tasks: []string{t.Name}, Inside: want.inside,
	}
	for _, i := range wanted(granted, t.Name, want.labels) {
		switch other := owner[i]; {
		case n.Request.Isolated:
			return nil, fmt.Errorf("the port %q cannot be published with network_mode = \"none\"", granted[i].Label)
		case other != "":
			return nil, fmt.Errorf(`the port %q is published by task %q already: only one of them can have it, or the group needs network { mode = "bridge" }`,
				granted[i].Label, other)
		}
		owner[i] = t.Name
		n.Request.Ports = append(n.Request.Ports, publish(granted[i:i+1], want.inside)...)
	}
	return n, nil
}

// wanted returns the indexes in the slice granted of the ports that a container publishes: the ports of its own resources
// block, and the group ports whose labels it lists.
func wanted(granted []model.PortMapping, task string, labels []string) []int {
	var out []int
	for i, p := range granted {
		if p.Task == task || p.Task == "" && slices.Contains(labels, p.Label) {
			out = append(out, i)
		}
	}
	return out
}

// taskID returns the id of a task's own network. Task names may be too long for a network id, or contain characters that it does not allow.
func taskID(allocID, task string) string {
	h := fnv.New32a()
	h.Write([]byte(task))
	return allocID + "." + strconv.FormatUint(uint64(h.Sum32()), 16)
}

// allocOf returns the allocation that a network belongs to.
func allocOf(id string) string { return id[:min(len(id), len("00000000-0000-0000-0000-000000000000"))] }

// groupMode returns the mode of a group's network.
func groupMode(g *model.TaskGroup) string {
	if len(g.Networks) == 0 {
		return model.NetworkHost
	}
	return cmp.Or(g.Networks[0].Mode, model.NetworkHost)
}

func ports(a *model.Allocation) []model.PortMapping {
	if a.AllocatedResources == nil {
		return nil
	}
	return a.AllocatedResources.Shared.Ports
}

// publish converts the ports that the scheduler assigned to the network plugin's type. inside holds the container's port_map.
// Each port is also published on localhost, because that is where people try it first.
func publish(granted []model.PortMapping, inside map[string]int) []plugins.PublishedPort {
	out := make([]plugins.PublishedPort, 0, len(granted))
	for _, p := range granted {
		port := plugins.PublishedPort{Label: p.Label, HostIP: p.HostIP, HostPort: p.Value, To: cmp.Or(inside[p.Label], max(0, p.To))}
		out = append(out, port)
		if addr, err := netip.ParseAddr(p.HostIP); err == nil && !addr.IsLoopback() {
			port.HostIP, port.Soft = "127.0.0.1", true
			out = append(out, port)
		}
	}
	return out
}
