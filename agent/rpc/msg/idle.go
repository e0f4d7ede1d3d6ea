package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/routing"
)

// MaxWakeGroups limits the groups of one IngressWakeRequest.
const MaxWakeGroups = 1024

// IngressWake says that a node's ingress has requests for groups. The leader starts those that are idle, and keeps
// the others running.
var IngressWake = rpc.Method[IngressWakeRequest, Empty]{Name: "Ingress.Wake", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly}

// IngressWakeRequest names the groups to wake.
type IngressWakeRequest struct {
	NodeProof
	Groups []routing.Group
}
