package api

import (
	"context"

	"github.com/steppe-project/steppe/model/acl"
)

// ACL is the access control API.
type ACL struct{ c *Client }

// ACL returns the access control API.
func (c *Client) ACL() ACL { return ACL{c} }

// Policies returns the API for policies, which are keyed by name.
func (a ACL) Policies() ACLRows[acl.Policy] { return ACLRows[acl.Policy]{a.c, acl.Policies} }

// Roles returns the API for roles, which are keyed by id.
func (a ACL) Roles() ACLRows[acl.Role] { return ACLRows[acl.Role]{a.c, acl.Roles} }

// Tokens returns the API for tokens, which are keyed by accessor id.
func (a ACL) Tokens() ACLRows[acl.Token] { return ACLRows[acl.Token]{a.c, acl.Tokens} }

// AuthMethods returns the API for auth methods, which are keyed by name.
func (a ACL) AuthMethods() ACLRows[acl.AuthMethod] {
	return ACLRows[acl.AuthMethod]{a.c, acl.AuthMethods}
}

// BindingRules returns the API for binding rules, which are keyed by id.
func (a ACL) BindingRules() ACLRows[acl.BindingRule] {
	return ACLRows[acl.BindingRule]{a.c, acl.BindingRules}
}

// ACLRows is the API for one kind of ACL object, such as policies or tokens.
type ACLRows[T any] struct {
	c    *Client
	noun acl.Noun
}

// List lists the objects, without their secrets, rules and configurations.
func (r ACLRows[T]) List(ctx context.Context, q *Query) ([]*T, Meta, error) {
	return get[[]*T](ctx, r.c, "/v1/acl/"+r.noun.Plural(), q)
}

// Get reads one object.
func (r ACLRows[T]) Get(ctx context.Context, key string, q *Query) (*T, Meta, error) {
	return get[*T](ctx, r.c, "/v1/acl/"+string(r.noun)+"/"+esc(key), q)
}

// Put creates or updates an object, and returns it as stored. To create one, leave its id empty.
func (r ACLRows[T]) Put(ctx context.Context, row *T) (*T, error) {
	return putACL[*T](ctx, r.c, string(r.noun), nil, row)
}

// Delete deletes an object, which must exist.
func (r ACLRows[T]) Delete(ctx context.Context, key string) error {
	_, err := r.c.Delete(ctx, "/v1/acl/"+string(r.noun)+"/"+esc(key), params("strict", "true"), nil)
	return err
}

// DeleteToken deletes a token, and returns what it leaves behind.
func (a ACL) DeleteToken(ctx context.Context, accessor string) ([]acl.Remnant, error) {
	return a.remove(ctx, acl.Tokens, accessor)
}

// DeleteAuthMethod deletes an auth method, and returns the tokens of people that outlive it.
func (a ACL) DeleteAuthMethod(ctx context.Context, name string) ([]acl.Remnant, error) {
	return a.remove(ctx, acl.AuthMethods, name)
}

func (a ACL) remove(ctx context.Context, noun acl.Noun, key string) ([]acl.Remnant, error) {
	var out struct{ Remnants []acl.Remnant }
	_, err := a.c.Delete(ctx, "/v1/acl/"+string(noun)+"/"+esc(key), nil, &out)
	return out.Remnants, err
}

func putACL[T any](ctx context.Context, c *Client, path string, q *Query, in any) (out T, err error) {
	_, err = c.Put(ctx, "/v1/acl/"+path, q, in, &out)
	return out, err
}

// Bootstrap makes the first management token. secret is a UUID, or "" for a random one. If enable is true, it also
// turns access control on permanently.
func (a ACL) Bootstrap(ctx context.Context, secret string, enable bool) (*acl.Token, error) {
	return putACL[*acl.Token](ctx, a.c, "bootstrap", params("enable", boolText(enable)), map[string]string{"BootstrapSecret": secret})
}

// Self reads the client's own token.
func (a ACL) Self(ctx context.Context, q *Query) (*acl.Token, Meta, error) {
	return a.Tokens().Get(ctx, "self", q)
}

// OwnPolicies lists the policies of the client's token or workload identity.
func (a ACL) OwnPolicies(ctx context.Context, q *Query) ([]*acl.Policy, Meta, error) {
	return get[[]*acl.Policy](ctx, a.c, "/v1/acl/policy/self", q)
}

// RoleNamed reads a role by its name.
func (a ACL) RoleNamed(ctx context.Context, name string, q *Query) (*acl.Role, Meta, error) {
	return get[*acl.Role](ctx, a.c, "/v1/acl/role/name/"+esc(name), q)
}

// OneTimeToken makes a secret that Exchange turns into the client's token, once.
func (a ACL) OneTimeToken(ctx context.Context) (*acl.OneTimeToken, error) {
	out, err := putACL[struct{ OneTimeToken *acl.OneTimeToken }](ctx, a.c, "token/onetime", nil, nil)
	return out.OneTimeToken, err
}

// Exchange uses up a one-time token.
func (a ACL) Exchange(ctx context.Context, secret string) (*acl.Token, error) {
	out, err := putACL[struct{ Token *acl.Token }](ctx, a.c, "token/onetime/exchange", nil, map[string]string{"OneTimeSecretID": secret})
	return out.Token, err
}

// Login exchanges a JWT for a token.
func (a ACL) Login(ctx context.Context, method, jwt string) (*acl.Token, error) {
	return putACL[*acl.Token](ctx, a.c, "login", nil, acl.Login{AuthMethodName: method, LoginToken: jwt})
}

// AuthURL begins a login by browser. l has the method, the redirect URI and a random nonce.
func (a ACL) AuthURL(ctx context.Context, l acl.Login) (string, error) {
	out, err := putACL[struct{ AuthURL string }](ctx, a.c, "oidc/auth-url", nil, l)
	return out.AuthURL, err
}

// CompleteAuth finishes a browser login. l must also contain the parameters that the issuer sent to the redirect
// URI.
func (a ACL) CompleteAuth(ctx context.Context, l acl.Login) (*acl.Token, error) {
	return putACL[*acl.Token](ctx, a.c, "oidc/complete-auth", nil, l)
}
