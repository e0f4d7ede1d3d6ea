package client

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// watchDatabase answers msg.ClientDatabaseWatch.
func (c *Client) watchDatabase(ctx context.Context, st *rpc.Stream[failover.Report, msg.ServerRequest]) error {
	r, err := st.Recv()
	if err != nil {
		return err
	}
	server, err := c.allocs.Database(r.AllocID)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(server.Life, cancel)()
	return ignoreDisconnect(server.Watch(ctx, func(report failover.Report) error { return st.Send(&report) }))
}

// orderDatabase answers msg.ClientDatabaseOrder.
func (c *Client) orderDatabase(ctx context.Context, r *msg.ServerRequest) (*failover.Answer, error) {
	server, err := c.allocs.Database(r.AllocID)
	if err != nil {
		return nil, err
	}
	return server.Obey(ctx, &r.Request)
}
