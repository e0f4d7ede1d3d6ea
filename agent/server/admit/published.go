package admit

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

// This file finds the ports at which a visitor reaches an instance without its route.

// checkLoginPorts refuses a container whose login could be bypassed. A task on its machine's network has no other way to be reached,
// so it only gets the warning of routeRemarks.
func checkLoginPorts(snap *state.Snapshot, job *model.Job) error {
	for _, g := range job.TaskGroups {
		for _, s := range g.EachService {
			hasLogin := slices.ContainsFunc(s.Routes, func(r *model.Route) bool { return r.Login != nil })
			if hasLogin && g.UsesBridge() && isOpenAtNode(snap.Namespace(job.Namespace), g, s.PortLabel) {
				return model.Errorf(model.CodeInvalid, "job %q has a login for port %s, but also publishes that port on its node, where anybody "+
					"gets past the login. A route needs no published port: remove it from the ports, and give the service or the route the "+
					"container's port number. Or publish it at 127.0.0.1, or on a private host_network", job.ID, listensAt(g, s.PortLabel))
			}
		}
	}
	return nil
}

// isPublished reports whether a route's port is open to everybody at its node.
func isPublished(snap *state.Snapshot, job *model.Job, e *routing.Entry) bool {
	return slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return isOpenAtNode(snap.Namespace(job.Namespace), g, e.Port) })
}

// listensAt returns the number at which a task listens for a port's label or number, or the label if the node chooses the number.
func listensAt(g *model.TaskGroup, port string) string {
	for _, p := range g.Ports() {
		if number := cmp.Or(max(0, p.To), p.Value); p.Label == port && number > 0 {
			return strconv.Itoa(number)
		}
	}
	return port
}

func isOpenAtNode(ns *tenancy.Namespace, g *model.TaskGroup, port string) bool {
	port = listensAt(g, port)
	published := slices.ContainsFunc(g.Ports(), func(p model.GroupPort) bool {
		return listensAt(g, p.Label) == port && cmp.Or(p.HostNetwork, "default") == "default"
	})
	for _, s := range g.EachService {
		published = published || s.NodePort != 0 && listensAt(g, s.PortLabel) == port
	}
	switch {
	case !published || !g.UsesBridge():
		return published
	case g.NetworkPolicy == nil || g.NetworkPolicy.Inbound == nil:
		return ns == nil || !ns.Closed
	}
	return slices.ContainsFunc(g.NetworkPolicy.Inbound.Allow, func(r *model.NetworkRule) bool { return admitsAnybody(r, port) })
}

// admitsAnybody reports whether a rule opens a TCP port without naming who may connect.
func admitsAnybody(r *model.NetworkRule, port string) bool {
	if r.Namespace+r.NamespaceLabels+r.Job+r.Group+r.Service+r.Labels != "" || r.CIDR != "" && !strings.HasSuffix(r.CIDR, "/0") {
		return false
	}
	number, err := strconv.Atoi(port)
	return err != nil || len(r.Ports) == 0 || slices.ContainsFunc(r.Ports, func(text string) bool {
		ranges, _ := policy.ParsePorts(text) // checkPolicies refuses what is no port
		return slices.ContainsFunc(ranges, func(p policy.Ports) bool {
			return p.Protocol == policy.TCP && int(p.First) <= number && number <= int(p.Last)
		})
	})
}
