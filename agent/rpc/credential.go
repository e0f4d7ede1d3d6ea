package rpc

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/steppe-project/steppe/model/acl"
)

// Request headers that identify the user on whose behalf a call is made.
const (
	tokenKey     = "steppe-token-bin"
	addressKey   = "steppe-from-bin"
	reasonKey    = "steppe-reason-bin"
	principalKey = "steppe-principal-bin" // the user's resolved permissions, sent to nodes instead of the token
	leaderKey    = "steppe-leader"        // marks the leader's own work for a server that passes a call on to a node
)

// Credential is the token and address of a user. It is sent with every call whose context carries it.
type Credential struct {
	Secret string
	// From is the user's address, as the first agent saw it.
	From string
	// Reason is why the user makes a change, in their own words.
	Reason string
}

// Credited is implemented by requests that carry their credential in the body. Only those can take a credential
// over a lane (a stream shared by many calls), which has no per-call headers.
type Credited interface {
	Credential() Credential
}

type credentialCtx struct{}

// WithCredential returns a context whose calls are made on behalf of the user c.
func WithCredential(ctx context.Context, c Credential) context.Context {
	return context.WithValue(ctx, credentialCtx{}, c)
}

type leaderCtx struct{}

// AsLeader returns a context for work that the leader does by itself, on behalf of an author who is long gone. It has the rights of
// a management token: in this server's own methods, and on every node, whichever server that is connected to.
func AsLeader(ctx context.Context, author string) context.Context {
	who := leaderFor(author)
	return WithPrincipal(context.WithValue(ctx, leaderCtx{}, who), who)
}

func leaderFor(author string) *acl.Principal {
	return &acl.Principal{Kind: acl.KindToken, Name: author, Management: true}
}

// CredentialOf returns the credential of the request that ctx belongs to.
func CredentialOf(ctx context.Context) Credential {
	if c, ok := ctx.Value(credentialCtx{}).(Credential); ok {
		return c
	}
	return Credential{Secret: header(ctx, tokenKey), From: header(ctx, addressKey), Reason: bounded(header(ctx, reasonKey))}
}

// maxWords bounds the bytes of an author and of a reason, which go into the log with every command.
const maxWords = 512

func bounded(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxWords)], "") }

// CleanReason returns a user's reason as one line of bounded length.
func CleanReason(text string) string { return bounded(strings.Join(strings.Fields(text), " ")) }

// AuthorOf names who the request of ctx is made for. It is empty for the cluster's own work and for the reports of nodes.
func AuthorOf(ctx context.Context) string {
	who, c := PrincipalOf(ctx), CredentialOf(ctx)
	switch {
	case who == nobody, who.Kind != acl.KindWorkload && c == Credential{}:
		return ""
	case who.Kind == acl.KindAnonymous && who.Name == "":
		return string(acl.KindAnonymous)
	case who.Name == "" && who.ID != "":
		return fmt.Sprintf("%s %.8s", who.Kind, who.ID)
	}
	return bounded(who.Label())
}

func header(ctx context.Context, key string) string {
	if v := metadata.ValueFromIncomingContext(ctx, key); len(v) > 0 {
		return v[0]
	}
	return ""
}

// selfContained reports whether req can be sent without credential headers: ctx has no credential, or req carries
// the same one.
func selfContained(ctx context.Context, req any) bool {
	c := CredentialOf(ctx)
	r, ok := req.(Credited)
	return c == Credential{} || ok && r.Credential() == c
}

// credit adds the credential headers to ctx. A node is sent the user's resolved permissions, never the token's
// secret.
func (c *conn) credit(ctx context.Context) context.Context {
	if !c.tunnel {
		if cred := CredentialOf(ctx); cred != (Credential{}) {
			if cred.Reason != "" {
				ctx = outgoing(ctx, reasonKey, cred.Reason)
			}
			return outgoing(ctx, tokenKey, cred.Secret, addressKey, cred.From)
		}
	} else if who, ok := ctx.Value(principalCtx{}).(*acl.Principal); ok {
		if data, err := who.MarshalMsg(nil); err == nil {
			return outgoing(ctx, principalKey, string(data))
		}
	}
	return ctx
}

// vouched returns the identity and permissions of a call that has no token, or nil. That is the leader's own call within its process,
// or one that a server has made to this node.
func vouched(ctx context.Context) *acl.Principal {
	if who, own := ctx.Value(leaderCtx{}).(*acl.Principal); own {
		return who
	}
	if PeerOf(ctx).Addr != (tunnelAddr{}).String() {
		return nil
	}
	who := new(acl.Principal)
	if _, err := who.UnmarshalMsg([]byte(header(ctx, principalKey))); err != nil {
		return nil
	}
	return who
}
