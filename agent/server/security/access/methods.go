package access

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-bexpr"
	"github.com/hashicorp/go-bexpr/grammar"
	"github.com/mitchellh/pointerstructure"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
)

// maxSelectorSteps bounds the work of parsing a selector, which parentheses make exponential.
const maxSelectorSteps = 100_000

// algorithms are the accepted JWT signature algorithms. All are asymmetric, so a token cannot be forged with
// "none", or with a public key used as an HMAC secret.
var algorithms = []string{"RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "EdDSA"}

// admitMethod validates an auth method and fills in its defaults, without contacting the issuer. In an update,
// empty fields keep their stored values.
func (h *Handlers) admitMethod(snap *state.Snapshot, m *acl.AuthMethod) error {
	m.ModifyTime = h.deps.Now()
	now := cmp.Or(snap.ACLRow(acl.AuthMethods, m.Name).Method, &acl.AuthMethod{
		TokenLocality: "local", TokenNameFormat: "${auth_method_type}-${auth_method_name}", Config: &acl.AuthConfig{}, CreateTime: m.ModifyTime,
	})
	m.Type, m.TokenLocality = strings.ToUpper(cmp.Or(m.Type, now.Type)), cmp.Or(m.TokenLocality, now.TokenLocality)
	m.TokenNameFormat, m.MaxTokenTTL = cmp.Or(m.TokenNameFormat, now.TokenNameFormat), cmp.Or(m.MaxTokenTTL, now.MaxTokenTTL)
	m.Config, m.CreateTime = new(*cmp.Or(m.Config, now.Config)), now.CreateTime
	if m.Config.OIDCClientSecret == acl.Redacted {
		if now.Config.OIDCClientSecret == "" || now.Config.OIDCDiscoveryURL != m.Config.OIDCDiscoveryURL {
			return invalid("OIDCClientSecret is %q, and none is stored for this issuer: give the secret", acl.Redacted)
		}
		m.Config.OIDCClientSecret = now.Config.OIDCClientSecret
	}
	switch {
	case m.Type != acl.MethodJWT && m.Type != acl.MethodOIDC:
		return invalid("the type of an auth method is JWT or OIDC, not %q", m.Type)
	case m.TokenLocality != "local" && m.TokenLocality != "global":
		return invalid("the token locality is local or global, not %q", m.TokenLocality)
	case m.TokenLocality == "global" && snap.Follows() != "":
		return errGlobal(snap)
	}
	return cmp.Or(checkName(acl.AuthMethods, m.Name), h.checkTTL("MaxTokenTTL", time.Duration(m.MaxTokenTTL)),
		checkTemplate(m, "TokenNameFormat", m.TokenNameFormat), checkIssuer(m))
}

func checkIssuer(m *acl.AuthMethod) error {
	c, sources := m.Config, min(len(m.Config.JWTValidationPubKeys), 1)
	for _, address := range []string{c.JWKSURL, c.OIDCDiscoveryURL} {
		if address == "" {
			continue
		}
		sources++
		if u, err := url.Parse(address); err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
			return invalid("%q is not a URL that begins with https://", address)
		}
	}
	switch {
	case m.Type == acl.MethodOIDC && (c.OIDCDiscoveryURL == "" || c.OIDCClientID == ""):
		return invalid("an OIDC method needs OIDCDiscoveryURL and OIDCClientID")
	case sources != 1:
		return invalid("an auth method needs exactly one of JWTValidationPubKeys, JWKSURL and OIDCDiscoveryURL")
	case strings.Contains(c.OIDCDiscoveryURL, "/.well-known/openid-configuration"):
		return invalid("OIDCDiscoveryURL is the issuer's address: remove /.well-known/openid-configuration")
	}
	for _, alg := range c.SigningAlgs {
		if !slices.Contains(algorithms, alg) {
			return invalid("SigningAlgs: %q is not one of %s", alg, strings.Join(algorithms, ", "))
		}
	}
	for _, mapping := range []map[string]string{c.ClaimMappings, c.ListClaimMappings} {
		if names := slices.Sorted(maps.Values(mapping)); len(slices.Compact(names)) < len(mapping) {
			return invalid("two claims are mapped to one name: give each its own")
		}
	}
	_, err := newIssuer(c)
	return err
}

// admitBinding validates a binding rule and fills in its defaults. In an update, an empty method, bind type or
// bind name keeps its stored value.
func (h *Handlers) admitBinding(snap *state.Snapshot, b *acl.BindingRule) error {
	b.ModifyTime = h.deps.Now()
	now := cmp.Or(snap.ACLRow(acl.BindingRules, b.ID).Binding, &acl.BindingRule{CreateTime: b.ModifyTime})
	b.ID, b.CreateTime = cmp.Or(b.ID, proposal.RandomID()), now.CreateTime
	b.AuthMethod, b.BindType = cmp.Or(b.AuthMethod, now.AuthMethod), cmp.Or(b.BindType, now.BindType)
	if b.BindType != acl.BindManagement {
		b.BindName = cmp.Or(b.BindName, now.BindName)
	}
	m := snap.ACLRow(acl.AuthMethods, b.AuthMethod).Method
	switch {
	case m == nil:
		return invalid("ACL auth method %q not found: create it first", b.AuthMethod)
	case b.BindType != acl.BindRole && b.BindType != acl.BindPolicy && b.BindType != acl.BindManagement:
		return invalid("the bind type is role, policy or management, not %q", b.BindType)
	case (b.BindType == acl.BindManagement) != (b.BindName == ""):
		return invalid("the bind types role and policy need a bind name, and management has none")
	}
	// an unmapped claim is accepted, because its mapping may be added later
	if _, err := mapClaims(m, nil).matches(b.Selector); err != nil && !errors.Is(err, errUnmapped) {
		return invalid(`the selector is not one such as '"ops" in list.groups' or 'value.team == "ops"': %w`, err)
	}
	return cmp.Or(checkText("description", b.Description), checkTemplate(m, "the bind name", b.BindName))
}

// user holds the mapped claims of a user who logs in, for use in selectors and templates. A missing claim is
// empty.
type user struct {
	method *acl.AuthMethod
	values map[string]string
	lists  map[string][]string
}

func mapClaims(m *acl.AuthMethod, claims map[string]any) user {
	u := user{m, map[string]string{}, map[string][]string{}}
	for claim, name := range m.Config.ClaimMappings {
		u.values[name] = scalar(findClaim(claims, claim))
	}
	for claim, name := range m.Config.ListClaimMappings {
		found := findClaim(claims, claim)
		list, ok := found.([]any)
		if !ok && found != nil {
			list = []any{found}
		}
		u.lists[name] = []string{}
		for _, v := range list {
			u.lists[name] = append(u.lists[name], scalar(v))
		}
	}
	return u
}

func findClaim(claims map[string]any, name string) any {
	if strings.HasPrefix(name, "/") {
		found, _ := pointerstructure.Get(claims, name)
		return found
	}
	return claims[name]
}

func scalar(v any) string {
	switch v.(type) {
	case string, bool, json.Number:
		return fmt.Sprint(v)
	}
	return ""
}

func (u user) matches(selector string) (bool, error) {
	if selector == "" {
		return true, nil
	}
	e, err := bexpr.CreateEvaluator(selector, bexpr.WithMaxExpressions(maxSelectorSteps))
	if err != nil {
		return false, err
	}
	tree, _ := grammar.Parse("", []byte(selector)) // cannot fail: the evaluator has parsed it, but does not expose its tree
	if err := u.checkNames(tree); err != nil {
		return false, err
	}
	return e.Evaluate(map[string]any{"value": u.values, "list": u.lists})
}

var errUnmapped = errors.New("is not in the method's ClaimMappings or ListClaimMappings")

// checkNames refuses a selector that uses unmapped claim names, because "guests not in list.misspelled" would
// match every user.
func (u user) checkNames(node any) error {
	var path []string
	switch n := node.(type) {
	case *grammar.UnaryExpression:
		return u.checkNames(n.Operand)
	case *grammar.BinaryExpression:
		return cmp.Or(u.checkNames(n.Left), u.checkNames(n.Right))
	case *grammar.MatchExpression:
		path = n.Selector.Path
	case *grammar.CollectionExpression:
		path = n.Selector.Path
	}
	if len(path) < 2 {
		return nil
	}
	if _, mapped := u.values[path[1]]; path[0] == "value" && !mapped || path[0] == "list" && u.lists[path[1]] == nil {
		return fmt.Errorf("%s.%s %w", path[0], path[1], errUnmapped)
	}
	return nil
}

var placeholder = lazy.Regexp(`\$\{[^}]*\}`)

// fill replaces the placeholders of a template with the user's claims. missing names a placeholder that has no value, if there is one.
func (u user) fill(template string) (text, missing string) {
	vars := map[string]string{"auth_method_type": u.method.Type, "auth_method_name": u.method.Name}
	for name, v := range u.values {
		vars["value."+name] = v
	}
	text = placeholder().ReplaceAllStringFunc(template, func(p string) string {
		v := vars[strings.TrimSpace(p[2:len(p)-1])]
		if v == "" {
			missing = p
		}
		return v
	})
	return text, missing
}

func checkTemplate(m *acl.AuthMethod, field, template string) error {
	u := mapClaims(m, nil)
	for name := range u.values {
		u.values[name] = "x"
	}
	if text, missing := u.fill(template); missing != "" || strings.Contains(text, "${") {
		return invalid("%s: %s is unknown; ${value.NAME} takes the names in the method's ClaimMappings: %q",
			field, cmp.Or(missing, template), seq.SortedKeys(u.values))
	}
	return checkText(strings.TrimPrefix(field, "the "), template)
}
