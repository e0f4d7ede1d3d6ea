package api

import (
	"context"
	"net/url"

	"github.com/steppe-project/steppe/model"
)

// SigningKeys lists the keys of workload identities, without their private halves.
func (c Cluster) SigningKeys(ctx context.Context) (out []*model.SigningKey, err error) {
	_, err = c.c.Get(ctx, "/v1/operator/keyring/keys", nil, &out)
	return out, err
}

// RotateSigningKey makes a new key the active one. An empty algorithm keeps the present one.
func (c Cluster) RotateSigningKey(ctx context.Context, algorithm string) (*model.SigningKey, error) {
	var out struct{ Key *model.SigningKey }
	q := &Query{}
	if algorithm != "" {
		q.Params = map[string]string{"algo": algorithm}
	}
	_, err := c.c.Put(ctx, "/v1/operator/keyring/rotate", q, nil, &out)
	return out.Key, err
}

// DeleteSigningKey removes a key that is not active. The tokens that it signed stop working.
func (c Cluster) DeleteSigningKey(ctx context.Context, id string) error {
	_, err := c.c.Delete(ctx, "/v1/operator/keyring/key/"+url.PathEscape(id), nil, nil)
	return err
}
