package replicas

import (
	"context"
	"errors"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// link reaches the node that tends a member's server.
type link struct {
	node  rpc.Caller
	alloc *model.Allocation
}

// Watch passes reports on until ctx ends or the link breaks.
func (l link) Watch(ctx context.Context, use func(failover.Report) error) error {
	st, err := msg.ClientDatabaseWatch.Open(ctx, l.node)
	if err != nil {
		return err
	}
	defer st.Close()
	_ = st.Send(&msg.ServerRequest{NodeID: l.alloc.NodeID, AllocID: l.alloc.ID}) // if this fails, Recv returns the error
	for {
		r, err := st.Recv()
		if err != nil {
			return err
		}
		if err := use(*r); err != nil {
			return err
		}
	}
}

// Obey has the node carry out an order.
func (l link) Obey(ctx context.Context, r *failover.Request) (*failover.Answer, error) {
	return msg.ClientDatabaseOrder.Call(ctx, l.node, &msg.ServerRequest{NodeID: l.alloc.NodeID, AllocID: l.alloc.ID, Request: *r})
}

// TrySettings says why the server of an allocation would not start again with its present settings. It returns "" if it would, or if
// its node cannot tell.
func TrySettings(ctx context.Context, node rpc.Caller, a *model.Allocation) string {
	ctx, cancel := context.WithTimeout(rpc.AsLeader(ctx, "steppe"), surveyLimit)
	defer cancel()
	out, err := link{node: node, alloc: a}.Obey(ctx, &failover.Request{Order: failover.Order{Action: failover.Try}})
	if err != nil {
		return ""
	}
	return out.Failure
}

// isRefusal reports whether an order has reached its member, and has failed there.
func isRefusal(err error) bool {
	return err != nil && model.CodeOf(err) != model.CodeUnavailable && !errors.Is(err, context.DeadlineExceeded)
}
