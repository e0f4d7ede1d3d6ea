package replicas

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/allocport"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/postgres/tend"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// maxCommandBytes bounds what a command in a member's container prints.
const maxCommandBytes = 1 << 20

// link reaches whoever tends a member's server.
type link interface {
	// Watch passes reports on until ctx ends or the link breaks.
	Watch(ctx context.Context, use func(failover.Report) error) error
	Obey(context.Context, *failover.Request) (*failover.Answer, error)
}

// tendsItself reports whether a node, which may be nil, tends its servers. Those of 0.4.0 do not.
func tendsItself(n *model.Node) bool {
	if n == nil {
		return true
	}
	level, _ := strconv.Atoi(n.Attributes[model.AttrLevel])
	return feature.Level(level) >= feature.Stacks
}

func (k *Keeper) linkTo(a *model.Allocation, n *model.Node) link {
	if tendsItself(n) {
		return nodeLink{node: k.cfg.Node(a.NodeID), alloc: a}
	}
	return newOwnLink(k.cfg.Node(a.NodeID), a)
}

// nodeLink reaches a node that tends the server.
type nodeLink struct {
	node  rpc.Caller
	alloc *model.Allocation
}

// Watch implements link.
func (l nodeLink) Watch(ctx context.Context, use func(failover.Report) error) error {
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

// Obey implements link.
func (l nodeLink) Obey(ctx context.Context, r *failover.Request) (*failover.Answer, error) {
	return msg.ClientDatabaseOrder.Call(ctx, l.node, &msg.ServerRequest{NodeID: l.alloc.NodeID, AllocID: l.alloc.ID, Request: *r})
}

// ownLink tends a server in place of its node, through commands and a forwarded port.
type ownLink struct{ *tend.Server }

func newOwnLink(node rpc.Caller, a *model.Allocation) ownLink {
	task := apps.MainTask(a.Job.TaskGroups[0])
	run := func(ctx context.Context, command []string, input []byte) ([]byte, error) {
		out := remoteexec.Output{Limit: maxCommandBytes}
		err := remoteexec.Run(ctx, node, a, remoteexec.Command{Task: task.Name, Args: command, In: remoteexec.Text(string(input)), Out: &out})
		return out.Bytes, err
	}
	return ownLink{tend.New(tend.Config{
		Paired: true, Hook: task.PostStart, Run: run,
		Port: func(ctx context.Context) (net.Conn, error) {
			start := &msg.ForwardStart{AllocID: a.ID, Task: task.Name, Port: strconv.Itoa(postgres.Port)}
			start.Namespace = a.Namespace
			return allocport.Dial(ctx, node, start)
		},
		Password: func(ctx context.Context) (string, error) {
			password, err := run(ctx, remoteexec.Shell(`printf %s "$POSTGRES_PASSWORD"`), nil)
			return string(password), err
		},
	})}
}

// Watch implements link. From here, a server that is slow to answer cannot be told from a node that is gone.
func (l ownLink) Watch(ctx context.Context, use func(failover.Report) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { l.Run(ctx) })
	return l.Server.Watch(ctx, func(r failover.Report) error {
		if r.Age >= reportLife {
			r = failover.Report{}
		}
		return use(r)
	})
}

// isRefusal reports whether an order has reached its member, and has failed there.
func isRefusal(err error) bool {
	return err != nil && model.CodeOf(err) != model.CodeUnavailable && !errors.Is(err, context.DeadlineExceeded)
}
