package frontdoor

import (
	"fmt"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/alert"
)

// closedNodePorts adds a cause for each host with a login whose instances a node port would lead to. The nodes keep such a port closed.
// Admission refuses a job that has both, but a Kubernetes Service can come later.
func closedNodePorts(snap *state.Snapshot, causes map[string]string) {
	if snap.LoginPage() == "" || len(snap.NodePorts()) == 0 {
		return
	}
	type port struct{ node, address string }
	published := map[port]string{}
	for r := range snap.AllRegistrations() {
		if r.Route.NodePort != 0 {
			published[port{r.NodeID, r.Route.Local}] = fmt.Sprintf("node port %d of the service %s", r.Route.NodePort, r.ServiceName)
		}
	}
	for e := range snap.ServedRoutes() {
		if e.Route.Login == nil {
			continue
		}
		for r := range snap.Registrations(e.Namespace, e.Service) {
			if name := published[port{r.NodeID, r.Route.Local}]; name != "" && e.Selects(r.ID, r.JobID) {
				causes[alert.NodePortClosed+"/"+e.Host] = name + " is closed, because it would lead past the login: remove the node port or the login"
			}
		}
	}
}
