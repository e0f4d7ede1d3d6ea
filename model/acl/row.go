package acl

import "time"

// Noun is a type of ACL object (token, policy, role and so on), spelled as in API paths and commands.
type Noun string

// The types of ACL object.
const (
	Policies      Noun = "policy"
	Roles         Noun = "role"
	Tokens        Noun = "token"
	AuthMethods   Noun = "auth-method"
	BindingRules  Noun = "binding-rule"
	OneTimeTokens Noun = "one-time token"
)

// Plural returns the plural form of the noun, which names the list of such objects.
func (n Noun) Plural() string {
	if n == Policies {
		return "policies"
	}
	return string(n) + "s"
}

// Row holds one ACL object of any type, so that all types can share their commands, RPC methods and routes. Exactly
// one field is set.
type Row struct {
	Policy  *Policy       `msg:",omitempty"`
	Role    *Role         `msg:",omitempty"`
	Token   *Token        `msg:",omitempty"`
	Method  *AuthMethod   `msg:",omitempty"`
	Binding *BindingRule  `msg:",omitempty"`
	OneTime *OneTimeToken `msg:",omitempty"`
}

// RowOf wraps a pointer to an ACL object in a Row. For any other value it returns the empty Row.
func RowOf(v any) (r Row) {
	r.Policy, _ = v.(*Policy)
	r.Role, _ = v.(*Role)
	r.Token, _ = v.(*Token)
	r.Method, _ = v.(*AuthMethod)
	r.Binding, _ = v.(*BindingRule)
	r.OneTime, _ = v.(*OneTimeToken)
	return r
}

//msgp:ignore Head
//msgp:timezone utc

// Head gives access to the fields that all ACL objects have in common.
type Head struct {
	Noun                     Noun
	Value                    any // nil for the empty Row
	Key                      *string
	CreateIndex, ModifyIndex *uint64
}

// Head returns the common part of the row.
func (r Row) Head() Head {
	switch {
	case r.Policy != nil:
		return Head{Policies, r.Policy, &r.Policy.Name, &r.Policy.CreateIndex, &r.Policy.ModifyIndex}
	case r.Role != nil:
		return Head{Roles, r.Role, &r.Role.ID, &r.Role.CreateIndex, &r.Role.ModifyIndex}
	case r.Token != nil:
		return Head{Tokens, r.Token, &r.Token.AccessorID, &r.Token.CreateIndex, &r.Token.ModifyIndex}
	case r.Method != nil:
		return Head{AuthMethods, r.Method, &r.Method.Name, &r.Method.CreateIndex, &r.Method.ModifyIndex}
	case r.Binding != nil:
		return Head{BindingRules, r.Binding, &r.Binding.ID, &r.Binding.CreateIndex, &r.Binding.ModifyIndex}
	case r.OneTime != nil:
		return Head{OneTimeTokens, r.OneTime, &r.OneTime.Digest, &r.OneTime.CreateIndex, &r.OneTime.ModifyIndex}
	}
	return Head{}
}

// Public returns the row without its secrets.
func (r Row) Public() Row {
	if r.Token != nil {
		r.Token = new(*r.Token)
		r.Token.SecretID, r.Token.Digest = "", ""
	}
	if r.Method != nil && r.Method.Config != nil && r.Method.Config.OIDCClientSecret != "" {
		r.Method = new(*r.Method)
		r.Method.Config = new(*r.Method.Config)
		r.Method.Config.OIDCClientSecret = Redacted
	}
	return r
}

// Stub returns the shortened form of the row that list responses contain.
func (r Row) Stub() Row {
	if r.Policy != nil {
		r.Policy = new(*r.Policy)
		r.Policy.Rules, r.Policy.Parsed = "", nil
	}
	if r.Method != nil {
		r.Method = new(*r.Method)
		r.Method.Config = nil
	}
	return r.Public()
}

// ExpiredAt reports whether the row is a token or one-time token that has expired.
func (r Row) ExpiredAt(now time.Time) bool {
	return r.Token != nil && r.Token.ExpirationTime != nil && !now.Before(*r.Token.ExpirationTime) ||
		r.OneTime != nil && !now.Before(r.OneTime.ExpiresAt)
}

// Origin points to the region that a policy, role or token was copied from. For other rows it points to an empty text.
func (r Row) Origin() *string {
	switch {
	case r.Policy != nil:
		return &r.Policy.Origin
	case r.Role != nil:
		return &r.Role.Origin
	case r.Token != nil:
		return &r.Token.Origin
	}
	return new(string)
}
