package rpc

import (
	"context"

	"github.com/steppe-project/steppe/model"
)

// Packed is a Caller whose calls travel inside another call, whose handler passes them to Server.Unpack.
type Packed func(ctx context.Context, method string, request []byte) (response []byte, err error)

// Invoke implements Caller.
func (p Packed) Invoke(ctx context.Context, spec Spec, req Message, resp func() Message) (Message, error) {
	b, err := appendMessage(nil, req)
	if err == nil {
		b, err = p(ctx, spec.Name, b)
	}
	if err != nil {
		return nil, err
	}
	out := resp()
	if _, err := readMessage(b, out); err != nil {
		return nil, model.Errorf(model.CodeInternal, "malformed answer to %s: %w", spec.Name, err)
	}
	return out, nil
}

// Open implements Caller. A stream cannot be packed.
func (Packed) Open(_ context.Context, spec Spec) (Wire, error) {
	return nil, model.Errorf(model.CodeInvalid, "%s is a stream, which cannot be read in this way", spec.Name)
}

// Unpack answers a call of Packed with this server's own handler, whose permissions are checked as always.
func (s *Server) Unpack(ctx context.Context, method string, request []byte) ([]byte, error) {
	h, err := s.lookup(method)
	if err != nil || h.unary == nil {
		return nil, unknownMethod(method)
	}
	req := h.newReq()
	if _, err := readMessage(request, req); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "malformed request for %s: %w", method, err)
	}
	out, err := h.unary(ctx, req)
	if err != nil {
		return nil, err
	}
	return appendMessage(nil, out)
}
