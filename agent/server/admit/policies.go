package admit

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
)

func (h *Handlers) policyPut(ctx context.Context, r *msg.NetworkPolicyPutRequest) (*msg.NetworkPolicyPutResponse, error) {
	p := r.Policy
	p.Namespace = r.RequestNamespace()
	if err := p.Validate(); err != nil {
		return nil, err
	}
	out, err := h.write(ctx, r.RequestID, &fsm.PutNetworkPolicy{Policy: p})
	if err != nil {
		return nil, err
	}
	return &msg.NetworkPolicyPutResponse{WriteMeta: *out}, nil
}

func (h *Handlers) policyDelete(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	return h.write(ctx, r.RequestID, &fsm.DeleteNetworkPolicy{Namespace: r.RequestNamespace(), Name: r.Name})
}
