package noderelay

import (
	"context"
	"errors"
	"io"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// relay returns a handler that proxies a stream to a node in both directions. The callback "of" returns the allocation or node
// that the first message names. The node ends the stream: a caller that has closed its sending side still receives responses.
func relay[In, Out any](t *Routes, m rpc.StreamMethod[In, Out], of func(*In) (allocID, nodeID string),
) func(context.Context, *rpc.Stream[Out, In]) error {
	return func(ctx context.Context, down *rpc.Stream[Out, In]) error {
		first, err := down.Recv()
		if err != nil {
			return err
		}
		node, err := routeOf(ctx, t, of, first)
		if err != nil {
			return err
		}
		if pull, ok := any(first).(*msg.ImagePullRequest); ok {
			if pull.Login, err = t.cfg.Login(ctx, pull.Ref); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		up, err := m.Open(ctx, node)
		if err != nil {
			return err
		}
		defer up.Close()
		// This goroutine may be blocked in Recv until the handler has returned, so the handler cannot wait for it.
		go feed(down, up, first, cancel)
		for {
			out, err := up.Recv()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			if err := down.Send(out); err != nil {
				return err
			}
		}
	}
}

// feed forwards first and all later messages from the caller to the node. If the caller's stream fails, it cancels
// the node's stream.
func feed[In, Out any](down *rpc.Stream[Out, In], up *rpc.Stream[In, Out], first *In, cancel func()) {
	for m := first; ; {
		if up.Send(m) != nil {
			return // the handler gets the reason from Recv
		}
		var err error
		if m, err = down.Recv(); err != nil {
			if errors.Is(err, io.EOF) {
				_ = up.CloseSend() // a broken stream shows in Recv
			} else {
				cancel()
			}
			return
		}
	}
}
