package config

import (
	"cmp"
	"time"

	"github.com/steppe-project/steppe/model/acl"
)

// The package writes these files into the configuration directory: settings that turn access control on, and the first management token.
const (
	PackageFile = "00-package.hcl"
	TokenFile   = "token"
)

// ACL configures access control. Clients adopt their servers' setting.
type ACL struct {
	// Enabled makes this server turn access control on when it is the leader; it then stays on. A client with
	// Enabled requires tokens even before it has heard from a server.
	Enabled bool `hcl:"enabled,optional"`
	// Chosen is set by the option -acl-enabled, also if that is false.
	Chosen bool
	// TokenTTL is how long a client agent remembers the rights of a token. Default 5s.
	TokenTTL string `hcl:"token_ttl,optional"`
	// TokenMinTTL and TokenMaxTTL bound the life of tokens that expire. Default 1m and a year.
	TokenMinTTL string `hcl:"token_min_expiration_ttl,optional"`
	TokenMaxTTL string `hcl:"token_max_expiration_ttl,optional"`
}

// Bounds returns the shortest and longest life of a token that expires.
func (a *ACL) Bounds() (least, most time.Duration) {
	return cmp.Or(Duration(a.TokenMinTTL), acl.DefaultMinTTL), cmp.Or(Duration(a.TokenMaxTTL), longestToken)
}

// longestToken is the default of token_max_expiration_ttl. With a shorter one, people give their teammates tokens that never expire.
const longestToken = 365 * 24 * time.Hour

// ChoosesACL reports whether the operator has said that access control is to be on, or off.
func (c *Config) ChoosesACL() bool { return c.ACL.Enabled || c.ACL.Chosen || c.written("acl.enabled") }
