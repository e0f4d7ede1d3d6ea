package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/routing"
)

// MaxWakeGroups limits the groups of one IngressWakeRequest.
const MaxWakeGroups = 1024

// IngressWake tells the leader that a node's ingress has received requests for some task groups. The leader starts those that
// were scaled to zero, and keeps the others from being stopped as idle.
var IngressWake = rpc.Method[IngressWakeRequest, Empty]{Name: "Ingress.Wake", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly}

// IngressWakeRequest names the groups to wake.
type IngressWakeRequest struct {
	NodeProof
	Groups []routing.Group
}
