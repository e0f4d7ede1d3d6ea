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

// senses implements releases.Senses.
type senses struct {
	*probe.Prober
	answers func(*routing.Entry) []usage.Answers
}

func newSenses(cfg Config) senses {
	return senses{answers: cfg.Answers, Prober: probe.New(probe.Config{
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

// Answers implements releases.Senses.
func (s senses) Answers(e *routing.Entry) []usage.Answers { return s.answers(e) }
