package acl

import (
	"encoding/json"
	"fmt"
	"time"
)

// Duration is text in JSON, such as "8h". A number is read as nanoseconds.
type Duration int64

// String writes the duration as time.Duration does.
func (d Duration) String() string { return time.Duration(d).String() }

// MarshalJSON writes text.
func (d Duration) MarshalJSON() ([]byte, error) { return json.Marshal(d.String()) }

// UnmarshalJSON reads text or a number.
func (d *Duration) UnmarshalJSON(raw []byte) error {
	var text string
	if json.Unmarshal(raw, &text) != nil {
		return json.Unmarshal(raw, (*int64)(d))
	}
	parsed, err := time.ParseDuration(text)
	if err != nil && text != "" {
		return fmt.Errorf(`%q is not a duration such as "30m" or "8h"`, text)
	}
	*d = Duration(parsed)
	return nil
}

// The types of auth method.
const (
	MethodJWT  = "JWT"
	MethodOIDC = "OIDC"
)

// AuthMethod configures an external identity provider whose users may log in.
type AuthMethod struct {
	Name            string
	Type            string
	TokenLocality   string // "local" or "global"
	TokenNameFormat string
	MaxTokenTTL     Duration
	Default         bool
	Config          *AuthConfig `json:",omitempty"`
	CreateTime      time.Time
	ModifyTime      time.Time
	CreateIndex     uint64
	ModifyIndex     uint64
}

// AuthConfig says how an identity provider's tokens are validated, and which of their claims are used.
type AuthConfig struct {
	JWTValidationPubKeys []string
	JWKSURL              string
	JWKSCACert           string
	OIDCDiscoveryURL     string
	DiscoveryCaPem       []string
	OIDCClientID         string
	OIDCClientSecret     string
	OIDCEnablePKCE       bool
	OIDCDisableUserInfo  bool
	OIDCScopes           []string
	AllowedRedirectURIs  []string
	BoundAudiences       []string
	BoundIssuer          []string
	SigningAlgs          []string
	ExpirationLeeway     Duration
	NotBeforeLeeway      Duration
	ClockSkewLeeway      Duration
	// The mappings make claims, given by name or JSON pointer, available as value.NAME and list.NAME.
	ClaimMappings     map[string]string
	ListClaimMappings map[string]string
	VerboseLogging    bool
}

// Redacted replaces a client secret in API responses. Writing this value back keeps the stored secret.
const Redacted = "redacted"

// The values of BindingRule.BindType.
const (
	BindRole       = "role"
	BindPolicy     = "policy"
	BindManagement = "management"
)

// BindingRule gives rights to the users of an auth method whose claims match Selector.
type BindingRule struct {
	ID          string
	Description string
	AuthMethod  string
	Selector    string
	BindType    string
	BindName    string
	CreateTime  time.Time
	ModifyTime  time.Time
	CreateIndex uint64
	ModifyIndex uint64
}

// OneTimeToken is exchanged once for the token with AccessorID. The state keeps only its digest.
type OneTimeToken struct {
	OneTimeSecretID string
	Digest          string `json:"-"`
	AccessorID      string
	ExpiresAt       time.Time
	CreateIndex     uint64
	ModifyIndex     uint64
}

// Login is the request body of all three login endpoints. Each uses some of the fields.
type Login struct {
	AuthMethodName string
	LoginToken     string
	RedirectURI    string
	ClientNonce    string
	State          string
	Code           string
	Iss            string
}
