package route

import (
	"context"
	"errors"
	"io"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// relay is a handler that hands a stream on in both directions: of says which allocation
// or node the first message is about. The node ends the stream; a caller that ends its
// direction may still get answers.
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
		// Recv of a handler returns at the latest when the handler has: so this goroutine
		// ends after it and is not waited for.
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

// feed sends first and all that follows it to the node. A caller that breaks off ends the
// stream there.
func feed[In, Out any](down *rpc.Stream[Out, In], up *rpc.Stream[In, Out], first *In, cancel func()) {
	for m := first; ; {
		if up.Send(m) != nil {
			return // why is what Recv tells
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
