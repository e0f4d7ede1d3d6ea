// Package proxy is the host's side of the plugin protocol. It implements the interfaces of package plugins as gRPC
// clients.
//
//	d := proxy.NewDriver(conn) // a plugins.Driver with all optional interfaces
//
// Errors are converted by wire.FromError, so they wrap the sentinel errors: plugins.ErrUnavailable for a lost
// process, and errors.ErrUnsupported for a call that the plugin lacks. Every call ends with its context. The
// channel of a streaming call is closed when the plugin ends the stream, the process dies or the context ends. The
// caller must keep reading it until then.
package proxy

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire"
	"github.com/steppe-project/steppe/plugins/wire/base"
)

// Base is the client for the calls that every plugin has.
type Base struct{ client base.BasePluginClient }

// NewBase returns a client for a plugin whose type is not known yet.
func NewBase(conn grpc.ClientConnInterface) *Base {
	return &Base{base.NewBasePluginClient(conn)}
}

// PluginInfo implements plugins.Base.
func (b *Base) PluginInfo(ctx context.Context) (*plugins.Info, error) {
	r, err := b.client.PluginInfo(ctx, &base.PluginInfoRequest{})
	return wire.FromInfo(r), wire.FromError(err)
}

// ConfigSchema implements plugins.Base.
func (b *Base) ConfigSchema(ctx context.Context) (*plugins.Spec, error) {
	r, err := b.client.ConfigSchema(ctx, &base.ConfigSchemaRequest{})
	return wire.FromSpec(r.GetSpec()), wire.FromError(err)
}

// SetConfig implements plugins.Base.
func (b *Base) SetConfig(ctx context.Context, c *plugins.Config) error {
	_, err := b.client.SetConfig(ctx, wire.ToConfig(c))
	return wire.FromError(err)
}

// pump delivers a stream's messages on a channel. If wait is true, it returns only when the plugin has accepted or
// refused the call, so that a refusal is an error here and not a channel that closes.
func pump[P, A any](ctx context.Context, stream grpc.ServerStreamingClient[P], wait bool, convert func(*P) A) (<-chan A, error) {
	out := make(chan A)
	if wait {
		header, err := stream.Header()
		if header == nil || err != nil {
			// The stream has ended; only Recv knows why.
			if _, err := stream.Recv(); err != nil && !errors.Is(err, io.EOF) {
				return nil, wire.FromError(err)
			}
			close(out)
			return out, nil
		}
	}
	go func() {
		defer close(out)
		for {
			m, err := stream.Recv()
			if err != nil {
				return
			}
			select {
			case out <- convert(m):
			case <-ctx.Done():
				return
			}
		}
	}()
	return out, nil
}
