package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/policy"
)

// ClientAllocRefused asks a node for the traffic of an allocation that network policies have dropped since its networks were created.
var ClientAllocRefused = rpc.Method[AllocFileRequest, AllocRefusedResponse]{Name: "Client.AllocRefused", Needs: object(acl.ReadJob)}

// AllocRefusedResponse answers ClientAllocRefused.
type AllocRefusedResponse struct {
	QueryMeta
	Refused policy.Refused
}
