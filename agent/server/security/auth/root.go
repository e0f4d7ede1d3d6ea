package auth

import (
	"context"

	"github.com/steppe-project/steppe/model/acl"
)

type rootKey struct{}

// root is the machine's administrator, under the name that the audit log shows.
var root = &acl.Principal{Kind: acl.KindToken, ID: acl.RootID, Name: "root of the machine", Management: true}

// AsRoot marks a request as coming from the machine's administrator, who needs no token. The mark is not passed on when the
// request is forwarded to another agent.
func AsRoot(ctx context.Context) context.Context { return context.WithValue(ctx, rootKey{}, true) }

// Resolve implements rpc.Guard.
func (g *Guard) Resolve(ctx context.Context, secret string) (*acl.Principal, error) {
	if ctx.Value(rootKey{}) != nil {
		return root, nil
	}
	return g.Source.Resolve(ctx, secret)
}
