package floating

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

const maxKnocks = 256

// Knock answers msg.ClientKnock.
func (h *Holder) Knock(ctx context.Context, r *msg.KnockRequest) (*msg.KnockResponse, error) {
	if len(r.Addresses) > maxKnocks {
		return nil, model.Errorf(model.CodeInvalid, "at most %d addresses can be tried at once", maxKnocks)
	}
	ctx, cancel := context.WithTimeout(ctx, msg.KnockTimeout)
	defer cancel()
	results := make([]error, len(r.Addresses))
	var knocking sync.WaitGroup
	for i, address := range r.Addresses {
		knocking.Go(func() { results[i] = knock(ctx, address) })
	}
	out := &msg.KnockResponse{Gateway: h.gateway.try(ctx)}
	knocking.Wait()
	for i, err := range results {
		if err == nil {
			out.Open = append(out.Open, r.Addresses[i])
		} else if errors.Is(err, syscall.ECONNREFUSED) {
			out.Refused = append(out.Refused, r.Addresses[i])
		}
	}
	return out, nil
}

func knock(ctx context.Context, address string) error {
	if _, err := netip.ParseAddrPort(address); err != nil {
		return err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}
