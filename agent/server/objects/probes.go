package objects

import (
	"context"
	"net"

	"github.com/steppe-project/steppe/agent/rpc/allocport"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/probe"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/usage"
)

// probes implements releases.Probes.
type probes struct {
	*probe.Prober
	answers func(*routing.Entry) []usage.Answers
}

func newProbes(cfg Config) probes {
	return probes{answers: cfg.Answers, Prober: probe.New(probe.Config{
		Dial: func(ctx context.Context, start *msg.ForwardStart) (net.Conn, error) {
			return allocport.Dial(ctx, cfg.Caller, start)
		},
		Ping: func(ctx context.Context, allocID string) error {
			// The leader has no token, so this must be a call that is open to servers. Only the node itself can refuse the port.
			conn, err := allocport.Dial(ctx, cfg.Caller, &msg.ForwardStart{AllocID: allocID, Port: "no port"})
			if err == nil {
				return conn.Close()
			}
			if code := model.CodeOf(err); code == model.CodeInvalid || code == model.CodeNotFound {
				return nil
			}
			return err
		},
	})}
}

// Answers implements releases.Probes.
func (p probes) Answers(e *routing.Entry) []usage.Answers { return p.answers(e) }
