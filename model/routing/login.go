package routing

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
)

const (
	// LoginID is the JobID and the Service of the route to the cluster's login page. Like the registry's, it leads to each node's agent.
	LoginID = "cluster login"
	// LoginPrefix begins the paths of that page at the agent.
	LoginPrefix = "/login"
	// ClosedToOlderNodes is the Closed of a route with a login, as nodes get it. A node that does not know logins then serves nobody.
	ClosedToOlderNodes = "it has a login, which needs a newer agent"
)

// Logins is what a proxy needs to check logins without the servers. It is immutable.
type Logins struct {
	// Keys are the cluster's signing keys, without their private halves.
	Keys []*model.SigningKey
	// Members has, by accessor ID, a digest of the rights of each token. A login is valid while its token has the same rights.
	Members map[string]string
}

// LoginHost returns the host name of the login page.
func (s *Settings) LoginHost() string {
	if s.Login != nil && *s.Login != "" {
		return *s.Login
	}
	return "steppe-login." + cmp.Or(s.Domain, "localhost")
}

// LoginEntries returns the route of the login page.
func (s *Settings) LoginEntries() []*Entry {
	route := &model.Route{Path: "/", Rewrite: LoginPrefix, HTTPS: model.HTTPSRequired, MaxBodyBytes: 16 << 10}
	if reach.OfHost(s.LoginHost()) == reach.Machines { // browsers treat HTTP to their own machine as secure
		route.HTTPS = model.HTTPSOptional
	}
	return []*Entry{{Service: LoginID, Host: s.LoginHost(), Route: route}}
}

// IsLoginPage reports whether the entry is that of the cluster's login page.
func (e *Entry) IsLoginPage() bool { return e.JobID == LoginID }

// LeadsToAgent reports whether the entry leads to the node's own agent, instead of a service.
func (e *Entry) LeadsToAgent() bool { return e.IsRegistry() || e.IsLoginPage() }

// ForNodes returns the entry as the catalogue carries it.
func (e *Entry) ForNodes() *Entry {
	if e.Route.Login == nil || e.Closes() {
		return e
	}
	out, route := *e, *e.Route
	route.Closed, out.Route = ClosedToOlderNodes, &route
	return &out
}

// RefusesAll reports whether a proxy is to serve nobody at the entry.
func (e *Entry) RefusesAll() bool {
	return !e.Served() || e.Route.Closed != "" && (e.Route.Login == nil || e.Route.Closed != ClosedToOlderNodes)
}

func (s *Settings) checkLogin() error {
	host := s.LoginHost()
	switch {
	case s.Login == nil:
		return nil
	case IsWildcard(host) || !strings.Contains(host, "."):
		return fmt.Errorf("login: %.80q is not a host name such as login.example.com", host)
	case host == s.RegistryHost():
		return fmt.Errorf("login: %s belongs to the registry, and the login page needs a host name to itself", host)
	}
	if err := model.CheckHost(host); err != nil {
		return fmt.Errorf("login: %w", err)
	}
	return nil
}
