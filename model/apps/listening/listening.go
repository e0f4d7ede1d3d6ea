// Package listening has what nodes and releases agree on while they wait for a service to open its port.
package listening

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

const (
	// PortCheck names the check with which a node reports that nothing listens on a service's port.
	PortCheck = "port"
	// Time is how long a Compose service may take to listen. It has a limit because a file may declare ports that never open.
	Time = time.Minute
)

// IsPublished reports whether a group has a route, a node port or a port of its own node.
func IsPublished(g *model.TaskGroup) bool {
	return len(g.Ports()) > 0 || g.HasRoutes() || g.AnyService(func(s *model.Service) bool { return s.NodePort != 0 })
}
