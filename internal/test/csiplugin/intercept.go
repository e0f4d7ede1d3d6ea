package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// violation is the error for a call that breaks the CSI specification. A correct caller never gets one.
type violation struct{ status *status.Status }

func (v violation) Error() string              { return v.status.Message() }
func (v violation) GRPCStatus() *status.Status { return v.status }

func violate(code codes.Code, format string, args ...any) error {
	return violation{status.Newf(code, format, args...)}
}

// missing returns the error for a call that lacks a required field.
func missing(fields string) error { return violate(codes.InvalidArgument, "the call needs %s", fields) }

type stateKey struct{}

// stateOf returns the state that intercept has locked for a call.
func stateOf(ctx context.Context) *state { return ctx.Value(stateKey{}).(*state) }

// intercept wraps each gRPC call to inject faults. For calls about volumes or snapshots, it also locks and loads the shared
// state, and logs the call.
func (p *plugin) intercept(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	call := path.Base(info.FullMethod)
	fault, file := p.fault(call)
	if fault == "hang" {
		p.record("calls", "%s %s - Hangs", p.node, call)
	}
	for fault == "hang" {
		select {
		case <-ctx.Done():
			return nil, status.FromContextError(ctx.Err()).Err()
		case <-time.After(50 * time.Millisecond):
		}
		fault, file = p.fault(call)
	}
	var reply any
	var err error
	switch {
	case fault == "fail", fault == "crash":
	case strings.Contains(call, "Volume"), strings.Contains(call, "Snapshot"):
		reply, err = p.handle(ctx, call, req, handler)
	default:
		reply, err = handler(ctx, req)
	}
	if strings.HasPrefix(fault, "crash") {
		_ = os.Remove(file)
		log.Fatalf("injected crash in %s", call)
	}
	if strings.HasPrefix(fault, "fail") {
		return nil, status.Errorf(codes.Internal, "injected failure of %s", call)
	}
	return reply, err
}

func (p *plugin) fault(call string) (fault, file string) {
	for _, name := range []string{call + "@" + p.node, call} {
		file := filepath.Join(p.root, "faults", name)
		if text, err := os.ReadFile(file); err == nil {
			return strings.TrimSpace(string(text)), file
		}
	}
	return "", ""
}

func (p *plugin) handle(ctx context.Context, call string, req any, handler grpc.UnaryHandler) (reply any, err error) {
	s, err := p.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer s.unlock()
	if err = p.checkSecrets(req); err == nil {
		reply, err = handler(context.WithValue(ctx, stateKey{}, s), req)
	}
	if err == nil {
		err = s.save()
	}
	id := "-"
	if r, ok := req.(interface{ GetVolumeId() string }); ok {
		id = r.GetVolumeId()
	}
	p.record("calls", "%s %s %s %s", p.node, call, id, status.Code(err))
	if errors.As(err, new(violation)) {
		p.record("violations", "%s %s %s: %v", p.node, call, id, err)
	}
	return reply, err
}

func (p *plugin) checkSecrets(req any) error {
	r, ok := req.(interface{ GetSecrets() map[string]string })
	key, value, _ := strings.Cut(p.secret, "=")
	if ok && key != "" && r.GetSecrets()[key] != value {
		return violate(codes.InvalidArgument, "the secret %q is missing or wrong", key)
	}
	return nil
}

// record appends a line to a file in the shared directory. Errors must not be ignored, because a missing line could let a test pass wrongly.
func (p *plugin) record(file, format string, args ...any) {
	f, err := os.OpenFile(filepath.Join(p.root, file), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		log.Fatal(err)
	}
	defer f.Close()
	if _, err := fmt.Fprintln(f, time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...)); err != nil {
		log.Fatal(err)
	}
}
