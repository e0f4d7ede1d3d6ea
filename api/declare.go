package api

import (
	"context"

	"github.com/steppe-project/steppe/model/kinds"
)

// Declared is the API that plans, applies and exports objects of all kinds.
type Declared struct{ c *Client }

// Declared returns the API for objects of all kinds.
func (c *Client) Declared() Declared { return Declared{c} }

// Change has all that some files describe.
type Change struct {
	Options kinds.Options
	Objects []kinds.Object `json:",omitempty"`
	Jobs    []DeclaredJob  `json:",omitempty"`
	// Files are those that have the blocks, which export is to write again.
	Files []kinds.File `json:",omitempty"`
	// Converted are the plans for the Compose and Kubernetes files among them, and Sources what export needs of those files.
	Converted []ObjectsWrite `json:",omitempty"`
	Sources   []kinds.Source `json:",omitempty"`
}

// DeclaredJob is a job block.
type DeclaredJob struct {
	ObjectJob
	// From is its file and line, with which errors begin.
	From string `json:",omitempty"`
}

// SealingKey has the key with which anybody can seal values for a cluster.
type SealingKey struct{ PublicKey string }

// SealedValue is a sealed text of a Compose project or a Kubernetes object.
type SealedValue struct {
	Key    kinds.Key
	Sealed string
}

// OpenedValue is a SealedValue in clear.
type OpenedValue struct{ Value []byte }

// Plan says what Apply would do. It writes nothing.
func (d Declared) Plan(ctx context.Context, change *Change, q *Query) (*kinds.Result, error) {
	return put[kinds.Result](ctx, d.c, "/v1/declared/plan", q, change)
}

// Apply makes all of a change, or nothing.
func (d Declared) Apply(ctx context.Context, change *Change, q *Query) (*kinds.Result, error) {
	return put[kinds.Result](ctx, d.c, "/v1/declared/apply", q, change)
}

// Export returns the objects of the query's namespace, or all for "*". It is a write, because the servers remember how they have
// sealed each secret.
func (d Declared) Export(ctx context.Context, q *Query) (*kinds.Export, error) {
	return put[kinds.Export](ctx, d.c, "/v1/declared/export", q, nil)
}

// Key returns the key for sealing.
func (d Declared) Key(ctx context.Context) (*SealingKey, error) {
	key, _, err := getObject[SealingKey](ctx, d.c, "/v1/declared/key", nil)
	return key, err
}

// Open returns a value in clear, if the token may apply its object and read that back.
func (d Declared) Open(ctx context.Context, value *SealedValue) (*OpenedValue, error) {
	return put[OpenedValue](ctx, d.c, "/v1/declared/open", nil, value)
}
