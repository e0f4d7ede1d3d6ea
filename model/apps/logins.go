package apps

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// WithLogins returns an earlier version of a job that asks for the present one's logins, and for the passwords that were set by
// command. One that lacks any of them comes back as in a rollback. It fails if the earlier version has no place for a login.
func WithLogins(earlier, now *model.Job) (*model.Job, error) {
	if LostLogin(earlier, now) == "" {
		return earlier, nil
	}
	job := RolledBack(earlier, now)
	job.SettleOrder()
	if host := LostLogin(job, now); host != "" {
		return nil, model.Errorf(model.CodeConflict,
			"version %d has other groups, so the login of %s would end: run its file with a login, or end the login first", earlier.Version, host)
	}
	return job, nil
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

// Publishes reports whether a group opens a port, which is a result of ListensAt, on its node's default network.
func Publishes(g *model.TaskGroup, port string) bool {
	for _, s := range g.EachService {
		if s.NodePort != 0 && ListensAt(g, s.PortLabel) == port {
			return true
		}
	}
	return slices.ContainsFunc(g.Ports(), func(p model.GroupPort) bool {
		return ListensAt(g, p.Label) == port && cmp.Or(p.HostNetwork, "default") == "default"
	})
}

// LoginPorts returns the ports of a group's containers to which a route with a login leads.
func LoginPorts(g *model.TaskGroup) (ports []string) {
	for _, s := range g.EachService {
		if g.UsesBridge() && slices.ContainsFunc(s.Routes, func(r *model.Route) bool { return r.Login != nil }) {
			ports = append(ports, ListensAt(g, s.PortLabel))
		}
	}
	return ports
}

// hideLoginPorts keeps an earlier version of a group from publishing a port again that has got a login since.
func hideLoginPorts(earlier, now *model.TaskGroup) {
	for _, port := range seq.Select(LoginPorts(earlier), func(port string) bool { return !Publishes(now, port) }) {
		for _, s := range earlier.EachService {
			if ListensAt(earlier, s.PortLabel) == port {
				s.NodePort = 0
			}
		}
		for _, n := range earlier.Networks {
			for _, list := range [][]model.Port{n.ReservedPorts, n.DynamicPorts} {
				for i, p := range list {
					if ListensAt(earlier, p.Label) == port && cmp.Or(p.HostNetwork, "default") == "default" {
						list[i].HostNetwork = "loopback"
					}
				}
			}
		}
	}
}
