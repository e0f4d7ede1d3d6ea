package apps

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// WithLogins returns an earlier version of a job that asks for the present one's logins, and for the passwords that were set by
// command. One that lacks any of them, or has a withdrawn offer, comes back as in a rollback. It fails if that has no place for a login.
func WithLogins(earlier, now *model.Job) (*model.Job, error) {
	if LostLogin(earlier, now) == "" && !ReopensOffer(earlier, now) {
		return earlier, nil
	}
	job := RolledBack(earlier, now)
	job.SettleOrder()
	if host := LostLogin(job, now); host != "" {
		return nil, model.Errorf(model.CodeConflict,
			"version %d has other groups, so the login of %s would end: run its file with a login, or end the login first", earlier.Version, host)
	}
	return job, CheckLoginNetworks(job)
}

// LostLogin returns a host whose login, or password by command, an earlier version of a job lacks, or "".
func LostLogin(earlier, now *model.Job) string {
	for _, u := range Units(now) {
		for _, host := range u.Hosts() {
			if u.Rule(KindTeam, host) == "" && u.Setting(KindLogin, host) == nil {
				continue
			}
			keeps := func(old Unit) bool {
				return !slices.ContainsFunc(u.guards(host), func(guard string) bool { return !slices.Contains(old.guards(host), guard) })
			}
			if !slices.ContainsFunc(Units(earlier), keeps) {
				return host
			}
		}
	}
	return ""
}

// Publishes reports whether a group opens a port, which is a result of ListensAt, on its node's default or public network.
func Publishes(g *model.TaskGroup, port string) bool {
	return hasNodePort(g, port) || slices.ContainsFunc(g.Ports(), func(p model.GroupPort) bool { return opens(g, p.Port, port) })
}

// Exposes is like Publishes, but leaves out the dynamic ports that only the cluster's own machines reach.
func Exposes(job *model.Job, g *model.TaskGroup, port string) bool {
	asked := reach.Ports(&model.Allocation{TaskGroup: g.Name}, job)
	for i, p := range g.Ports() {
		if asked[i].Asks != reach.Cluster && opens(g, p.Port, port) {
			return true
		}
	}
	return hasNodePort(g, port)
}

func hasNodePort(g *model.TaskGroup, port string) bool {
	return g.AnyService(func(s *model.Service) bool { return s.NodePort != 0 && ListensAt(g, s.PortLabel) == port })
}

// opens reports whether one of a group's ports leads from a public address to port, which is a result of ListensAt.
func opens(g *model.TaskGroup, p model.Port, port string) bool {
	inside := func(label string) string {
		for _, t := range g.Tasks {
			for _, portMap := range seq.Flatten[map[string]any](t.Config["port_map"]) {
				if portMap[label] != nil {
					return fmt.Sprint(portMap[label])
				}
			}
		}
		return ListensAt(g, label)
	}
	leadsThere := func(other model.GroupPort) bool {
		return ListensAt(g, other.Label) == port && inside(other.Label) == inside(p.Label)
	}
	return isPublic(p.HostNetwork) && (inside(p.Label) == port || slices.ContainsFunc(g.Ports(), leadsThere))
}

// isPublic reports whether a host network is one of the two that a node has at its public address.
func isPublic(hostNetwork string) bool {
	return hostNetwork == "" || hostNetwork == "default" || hostNetwork == "public"
}

func hasLogin(s *model.Service) bool {
	return slices.ContainsFunc(s.Routes, func(r *model.Route) bool { return r.Login != nil })
}

// CheckLoginNetworks refuses a login for a task on its machine's network or on a CNI network. Such a task chooses for itself where it
// listens, whatever its port's host_network is, and nothing filters who connects.
func CheckLoginNetworks(job *model.Job) error {
	for _, g := range job.TaskGroups {
		for owner, s := range g.EachService {
			if !hasLogin(s) {
				continue
			}
			if t := OutsideBridge(g, owner); t != nil {
				f := tenancy.Footprint(g, t)
				return model.Errorf(model.CodeInvalid, "service %q has a login, but task %q is on the network %q (%s), where anybody gets past "+
					"the login by connecting to its port. Put the task on the bridge network, or remove the login", s.Name, t.Name, f.Network, f.NetworkCause)
			}
		}
	}
	return nil
}

// OutsideBridge returns a task of a service that is on its machine's network or on a CNI network, or nil. owner is nil for a group's service.
func OutsideBridge(g *model.TaskGroup, owner *model.Task) *model.Task {
	return seq.Find(slices.Values(g.Tasks), func(t *model.Task) bool {
		network := tenancy.Footprint(g, t).Network
		return (owner == nil || t == owner) && network != footprint.BridgeNetwork && network != footprint.NoNetwork
	})
}

// LoginPorts returns the ports of a group to which a route with a login leads.
func LoginPorts(g *model.TaskGroup) (ports []string) {
	for _, s := range g.EachService {
		if hasLogin(s) {
			ports = append(ports, ListensAt(g, s.PortLabel))
		}
	}
	return ports
}

// hideLoginPorts keeps an earlier version of a group from publishing a port again that has got a login since.
func hideLoginPorts(earlier, now *model.TaskGroup) {
	networks := slices.Clone(earlier.Networks)
	for _, t := range earlier.Tasks {
		if t.Resources != nil {
			networks = append(networks, t.Resources.Networks...)
		}
	}
	for _, port := range seq.Select(LoginPorts(earlier), func(port string) bool { return !Publishes(now, port) }) {
		for _, s := range earlier.EachService {
			if ListensAt(earlier, s.PortLabel) == port {
				s.NodePort = 0
			}
		}
		for _, n := range networks {
			for _, list := range [][]model.Port{n.ReservedPorts, n.DynamicPorts} {
				for i, p := range list {
					if opens(earlier, p, port) {
						list[i].HostNetwork = "loopback"
					}
				}
			}
		}
	}
}
