package config

import (
	"cmp"
	"time"

	"github.com/steppe-project/steppe/model/acl"
)

// ACL configures access control. Only servers act on it: clients follow their servers.
type ACL struct {
	// Enabled has this server turn access control on when it leads. It then stays on.
	Enabled bool `hcl:"enabled,optional"`
	// TokenMinTTL and TokenMaxTTL bound the life of tokens that expire. Default 1m and 24h.
	TokenMinTTL string `hcl:"token_min_expiration_ttl,optional"`
	TokenMaxTTL string `hcl:"token_max_expiration_ttl,optional"`
}

// Bounds returns the shortest and longest life of a token that expires.
func (a *ACL) Bounds() (least, most time.Duration) {
	return cmp.Or(Duration(a.TokenMinTTL), acl.DefaultMinTTL), cmp.Or(Duration(a.TokenMaxTTL), acl.DefaultMaxTTL)
}
