package rpc

import (
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/steppe-project/steppe/model/acl"
)

// Request headers that say for whom a call is made.
const (
	tokenKey     = "steppe-token-bin"
	addressKey   = "steppe-from-bin"
	principalKey = "steppe-principal-bin" // through a tunnel, instead of the token
)

// Credential is what a user sent. Every call made with its context carries it.
type Credential struct {
	Secret string
	// From is the user's address, as the first agent saw it.
	From string
}

// Credited is implemented by requests that hold their credential. A lane has no headers.
type Credited interface {
	Credential() Credential
}

type credentialCtx struct{}

// WithCredential makes the calls of ctx a user's.
func WithCredential(ctx context.Context, c Credential) context.Context {
	return context.WithValue(ctx, credentialCtx{}, c)
}

// CredentialOf returns the credential of the request that ctx belongs to.
func CredentialOf(ctx context.Context) Credential {
	if c, ok := ctx.Value(credentialCtx{}).(Credential); ok {
		return c
	}
	return Credential{Secret: header(ctx, tokenKey), From: header(ctx, addressKey)}
}

func header(ctx context.Context, key string) string {
	if v := metadata.ValueFromIncomingContext(ctx, key); len(v) > 0 {
		return v[0]
	}
	return ""
}

// selfContained tells whether req needs no header for the credential of ctx.
func selfContained(ctx context.Context, req any) bool {
	c := CredentialOf(ctx)
	r, ok := req.(Credited)
	return c == Credential{} || ok && r.Credential() == c
}

// credit adds the headers. A node gets the user's rights, and never the secret.
func (c *conn) credit(ctx context.Context) context.Context {
	if !c.tunnel {
		if cred := CredentialOf(ctx); cred != (Credential{}) {
			return outgoing(ctx, tokenKey, cred.Secret, addressKey, cred.From)
		}
	} else if who, ok := ctx.Value(principalCtx{}).(*acl.Principal); ok {
		if data, err := who.MarshalMsg(nil); err == nil {
			return outgoing(ctx, principalKey, string(data))
		}
	}
	return ctx
}

// vouched returns the principal that a server has sent through this node's tunnel, or nil.
func vouched(ctx context.Context) *acl.Principal {
	if PeerOf(ctx).Addr != (tunnelAddr{}).String() {
		return nil
	}
	who := new(acl.Principal)
	if _, err := who.UnmarshalMsg([]byte(header(ctx, principalKey))); err != nil {
		return nil
	}
	return who
}
