package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/loss"
)

// NodeLost replaces data in every namespace, and may remove a server.
var NodeLost = rpc.Method[NodeLostRequest, loss.Plan]{Name: "Node.Lost", Forward: rpc.Leader, Keyed: true, Needs: rpc.Management}

// NodeLostRequest declares a machine lost. Machine is its name, its ID or the beginning of that.
type NodeLostRequest struct {
	WriteOptions
	Machine string
	Request loss.Request
}

// LossOutlook has only the apps whose jobs the caller may read, and the risks of the whole cluster if it may read nodes.
var LossOutlook = rpc.Method[StatusRequest, loss.Outlook]{Name: "Forecast.Outlook", Forward: rpc.Leader, Idempotent: true, Needs: rpc.AnyToken.Unaudited()}
