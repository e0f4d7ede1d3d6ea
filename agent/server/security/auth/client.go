package auth

import (
	"cmp"
	"context"
	"crypto/sha256"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	// offTTL is how long a client caches the answer that access control is off.
	offTTL = time.Second
	// askTime bounds the wait for a server when there is an earlier answer to fall back on.
	askTime = time.Second
	// maxCached bounds a cache of principals.
	maxCached = 4096
)

// Client is the Source of an agent without the server role. It asks the servers, and uses their last answers while
// they are unreachable.
type Client struct {
	Servers rpc.Caller
	Latch   *Latch
	// Configured is the agent's acl.enabled setting. It applies until the servers have answered.
	Configured bool
	TTL        time.Duration
	Now        func() time.Time
	// Alloc finds an allocation of this node.
	Alloc func(id string) (*model.Allocation, error)

	heard atomic.Pointer[bool] // whether access control was on in the last answer
	known cache[answer]
}

type answer struct {
	who   *acl.Principal
	until time.Time
}

// On implements Source.
func (c *Client) On() bool { return c.Latch.IsSet() || *cmp.Or(c.heard.Load(), &c.Configured) }

// Peek implements Source.
func (c *Client) Peek(secret string) *acl.Principal {
	if last := c.last(secret); c.Now().Before(last.until) && !expired(last.who, c.Now()) {
		return last.who
	}
	return nil
}

func (c *Client) last(secret string) answer {
	if last, _ := c.known.get(secret); last.who != everybody || !c.On() {
		return last
	}
	return answer{}
}

// Resolve implements Source.
func (c *Client) Resolve(ctx context.Context, secret string) (*acl.Principal, error) {
	if who := c.Peek(secret); who != nil {
		return who, nil
	}
	last := c.last(secret).who
	patience := askTime
	account := identity.IsAccountToken(secret)
	if last == nil && (c.On() || account) {
		patience += catchUpTime
	}
	who, err := c.ask(ctx, secret, patience)
	ttl := c.TTL
	switch {
	case ctx.Err() != nil: // no fallback to the cache, or hanging up could keep a revoked token working
		return nil, ctx.Err()
	case model.CodeOf(err) == model.CodeDenied:
		c.known.drop(secret)
		return nil, err
	case !c.On() && !account:
		who = everybody
		if err == nil {
			ttl = offTTL
		}
	case who != nil:
	case last != nil && last != everybody:
		who = last
	case secret == "":
		return &acl.Principal{Kind: acl.KindAnonymous}, nil
	default:
		return nil, model.Errorf(model.CodeUnavailable, "this agent does not know the token, and no server with access control answers")
	}
	if expired(who, c.Now()) {
		return nil, errExpired
	}
	c.known.put(secret, answer{who, c.Now().Add(ttl)})
	return who, nil
}

// ask resolves a secret at the servers. It returns nil if access control is off, except for a service account's token.
func (c *Client) ask(ctx context.Context, secret string, patience time.Duration) (*acl.Principal, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	always := identity.IsAccountToken(secret)
	resp, err := msg.AuthResolve.Call(ctx, c.Servers, &msg.AuthResolveRequest{Secret: secret, Always: always})
	if err != nil {
		return nil, err
	}
	if !always {
		c.heard.Store(new(resp.Principal != nil))
	}
	return resp.Principal, nil
}

// Find implements Source.
func (c *Client) Find(_ context.Context, _ rpc.ObjectKind, id string) (Place, error) {
	a, err := c.Alloc(id)
	if err != nil {
		return Place{}, err
	}
	return Place{a.Namespace, a.NodeID}, nil
}

// cache holds values keyed by the digest of a secret. When full, it evicts an arbitrary entry.
type cache[T any] struct {
	mu   sync.Mutex
	rows map[[sha256.Size]byte]T
}

func (c *cache[T]) get(secret string) (T, bool) {
	key := sha256.Sum256([]byte(secret))
	c.mu.Lock()
	defer c.mu.Unlock()
	v, ok := c.rows[key]
	return v, ok
}

func (c *cache[T]) put(secret string, v T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	putBounded(&c.rows, sha256.Sum256([]byte(secret)), v, maxCached)
}

func (c *cache[T]) drop(secret string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.rows, sha256.Sum256([]byte(secret)))
}

func putBounded[K comparable, V any](m *map[K]V, key K, v V, limit int) {
	seq.Put(m, key, v)
	if len(*m) <= limit {
		return
	}
	for other := range *m {
		if other != key {
			delete(*m, other)
			return
		}
	}
}
