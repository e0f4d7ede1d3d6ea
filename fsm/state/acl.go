package state

import (
	"iter"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// The tables of access control.
const (
	TableACLSettings Table = "acl_settings"
	TableACLPolicies Table = "acl_policies"
	TableACLRoles    Table = "acl_roles"
	TableACLTokens   Table = "acl_tokens"
	TableACLMethods  Table = "acl_auth_methods"
	TableACLBindings Table = "acl_binding_rules"
	TableACLOneTime  Table = "acl_one_time_tokens"
)

const tokensByDigest, rolesByName = 1, 1

// byText returns an index that orders rows by a unique string.
func byText[T any](text func(*T) string) index[T] {
	return index[T]{order: func(a, b *T) int { return strings.Compare(text(a), text(b)) }}
}

// keyed is the schema of a table that is ordered by its key.
func keyed[T any](name Table, section byte, key func(*T) string, more ...index[T]) schema[T] {
	return schema[T]{name: name, section: section, key: key, indexes: append([]index[T]{byText(key)}, more...)}
}

// namespaced is the schema of a table that is ordered by namespace, and then by a name.
func namespaced[T any](table Table, section byte, key func(*T) (namespace, name string)) schema[T] {
	order := func(a, b *T) int {
		a1, a2 := key(a)
		b1, b2 := key(b)
		return comparePair(a1, a2, b1, b2)
	}
	return schema[T]{name: table, section: section, pair: key, key: func(row *T) string { return JobKey(key(row)) }, indexes: []index[T]{{order: order}}}
}

// get finds a row of a keyed table.
func (sc *schema[T]) get(s *Snapshot, key string) *T {
	return sc.tree(s, byKey).Get(func(row *T) int { return strings.Compare(sc.key(row), key) })
}

// getIn finds a row of a namespaced table.
func (sc *schema[T]) getIn(s *Snapshot, namespace, name string) *T {
	return sc.tree(s, byKey).Get(func(row *T) int {
		ns, n := sc.pair(row)
		return comparePair(ns, n, namespace, name)
	})
}

// only returns the row of a table that has at most one.
func (sc *schema[T]) only(s *Snapshot) *T { return sc.tree(s, byKey).Get(func(*T) int { return 0 }) }

// all yields the rows by key.
func (sc *schema[T]) all(s *Snapshot) iter.Seq[*T] { return sc.tree(s, byKey).Scan(nil, nil, false) }

var (
	aclSettingsSchema = declare(keyed(TableACLSettings, 36, func(*acl.Settings) string { return "acl" }))
	aclPolicySchema   = declare(keyed(TableACLPolicies, 37, func(p *acl.Policy) string { return p.Name }).called("ACL policy"))
	aclRoleSchema     = declare(
		keyed(TableACLRoles, 38, func(r *acl.Role) string { return r.ID }, byText(func(r *acl.Role) string { return r.Name })).called("ACL role"))
	aclTokenSchema = declare(keyed(TableACLTokens, 39, func(t *acl.Token) string {
		return t.AccessorID
	}, byText(func(t *acl.Token) string { return t.Digest })).called("token"))
)

// ACLSettings returns nil while access control is off.
func (s *Snapshot) ACLSettings() *acl.Settings { return aclSettingsSchema.get(s, "acl") }

// ACLPolicy returns a policy, or nil.
func (s *Snapshot) ACLPolicy(name string) *acl.Policy { return aclPolicySchema.get(s, name) }

// ACLPolicies yields the policies by name.
func (s *Snapshot) ACLPolicies() iter.Seq[*acl.Policy] { return aclPolicySchema.all(s) }

// ACLRole returns a role, or nil.
func (s *Snapshot) ACLRole(id string) *acl.Role { return aclRoleSchema.get(s, id) }

// ACLToken returns a token, or nil.
func (s *Snapshot) ACLToken(accessor string) *acl.Token { return aclTokenSchema.get(s, accessor) }

// ACLTokenOf returns the token with this secret, or nil.
func (s *Snapshot) ACLTokenOf(secret string) *acl.Token {
	return s.ACLTokenByDigest(acl.Digest(secret))
}

// ACLTokenByDigest returns the token whose secret has this digest, or nil.
func (s *Snapshot) ACLTokenByDigest(digest string) *acl.Token {
	return aclTokenSchema.tree(s, tokensByDigest).Get(func(t *acl.Token) int { return strings.Compare(t.Digest, digest) })
}

// ACLRoleNamed returns a role, or nil.
func (s *Snapshot) ACLRoleNamed(name string) *acl.Role {
	return aclRoleSchema.tree(s, rolesByName).Get(func(r *acl.Role) int { return strings.Compare(r.Name, name) })
}

// aclTable gives untyped access to the table for one acl.Noun.
type aclTable struct {
	name Table
	get  func(*Snapshot, string) acl.Row
	scan func(*Snapshot, Range, func(acl.Row) bool)
}

func aclTableOf[T any](sc *schema[T]) aclTable {
	return aclTable{
		name: sc.name,
		get:  func(s *Snapshot, key string) acl.Row { return acl.RowOf(sc.get(s, key)) },
		scan: func(s *Snapshot, r Range, yield func(acl.Row) bool) {
			scanID(sc.tree(s, byKey), sc.key, r)(func(row *T) bool { return yield(acl.RowOf(row)) })
		},
	}
}

var aclTables = map[acl.Noun]aclTable{
	acl.Policies:      aclTableOf(aclPolicySchema),
	acl.Roles:         aclTableOf(aclRoleSchema),
	acl.Tokens:        aclTableOf(aclTokenSchema),
	acl.AuthMethods:   aclTableOf(declare(keyed(TableACLMethods, 40, func(m *acl.AuthMethod) string { return m.Name }).called("auth method"))),
	acl.BindingRules:  aclTableOf(declare(keyed(TableACLBindings, 41, func(b *acl.BindingRule) string { return b.ID }).called("binding rule"))),
	acl.OneTimeTokens: aclTableOf(declare(keyed(TableACLOneTime, 42, func(t *acl.OneTimeToken) string { return t.Digest }))),
}

// ACLTable returns the table for a noun, or "" if it is unknown. ACLRow and ACLRows must not be called with an
// unknown noun.
func ACLTable(n acl.Noun) Table { return aclTables[n].name }

// ACLRow returns a row, or the zero Row if there is none.
func (s *Snapshot) ACLRow(n acl.Noun, key string) acl.Row { return aclTables[n].get(s, key) }

// ACLRows yields rows by key.
func (s *Snapshot) ACLRows(n acl.Noun, r Range) iter.Seq[acl.Row] {
	return func(yield func(acl.Row) bool) { aclTables[n].scan(s, r, yield) }
}

// KeepAccess copies the running cluster's access control tables into a restored state in which
// access control is off. It reports whether it did.
func KeepAccess(scratch *Store, ours *Snapshot) bool {
	if ours.ACLSettings() == nil || scratch.Snapshot().ACLSettings() != nil {
		return false
	}
	x := scratch.Begin(scratch.Snapshot().Index())
	for _, sec := range sections {
		if strings.HasPrefix(sec.name, "acl_") {
			_ = sec.visit(ours, copier{x}) // copier never returns an error
		}
	}
	x.Publish()
	return true
}

// KeepToken copies a token of the running cluster into a state that is being restored, unless that already has it.
// It reports whether it did.
func KeepToken(scratch *Store, ours *Snapshot, accessor string) bool {
	token := ours.ACLToken(accessor)
	theirs := scratch.Snapshot()
	if token == nil || theirs.ACLSettings() == nil {
		return false
	}
	same := theirs.ACLTokenByDigest(token.Digest)
	if same != nil && same.Type == token.Type {
		return false
	}
	x := scratch.Begin(theirs.Index())
	if same != nil {
		x.Delete(same)
	}
	x.Put(token)
	x.Publish()
	return true
}

type copier struct{ to *Txn }

func (copier) section(*section, int) error    { return nil }
func (copier) alloc(*model.Allocation) error  { return nil }
func (c copier) row(row msgp.Marshaler) error { c.to.Put(row); return nil }
