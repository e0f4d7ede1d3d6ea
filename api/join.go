package api

import (
	"context"

	"github.com/steppe-project/steppe/model/join"
)

// CreateJoinToken makes a token for steppe join. Its secret cannot be read again.
func (c Cluster) CreateJoinToken(ctx context.Context, o join.Options) (*join.Created, error) {
	var out join.Created
	_, err := c.c.Put(ctx, "/v1/operator/join-tokens", nil, o, &out)
	return &out, err
}

// JoinTokens lists the join tokens, oldest first.
func (c Cluster) JoinTokens(ctx context.Context) (out []*join.Token, err error) {
	_, err = c.c.Get(ctx, "/v1/operator/join-tokens", nil, &out)
	return out, err
}

// RevokeJoinToken withdraws a token, named by the beginning of its id or by its text.
func (c Cluster) RevokeJoinToken(ctx context.Context, id string) error {
	if t, err := join.Parse(id); err == nil {
		id = t.Digest() // paths are logged
	} else if len(id) > len("00000000-0000-0000-0000-000000000000") {
		return err
	}
	_, err := c.c.Delete(ctx, "/v1/operator/join-token/"+esc(id), nil, nil)
	return err
}

// Certificates lists the agents that join tokens admitted.
func (c Cluster) Certificates(ctx context.Context) (out []*join.Agent, err error) {
	_, err = c.c.Get(ctx, "/v1/operator/certificates", nil, &out)
	return out, err
}

// RevokeCertificate locks a client out, named by the beginning of its id.
func (c Cluster) RevokeCertificate(ctx context.Context, id string) error {
	_, err := c.c.Delete(ctx, "/v1/operator/certificate/"+esc(id), nil, nil)
	return err
}

// Secure moves all agents from the shared key to an authority of the cluster's own. With
// prepare they only get certificates, and plain http still works. It may be repeated.
func (c Cluster) Secure(ctx context.Context, prepare bool) (*join.Secured, error) {
	var out join.Secured
	_, err := c.c.Put(ctx, "/v1/operator/secure", params("prepare", boolText(prepare)), nil, &out)
	return &out, err
}
