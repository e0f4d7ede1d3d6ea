package declare

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kinds"
)

func (s *stage) putACL(ctx context.Context, r acl.Row) error {
	return call(ctx, s, &msg.ACLPut, &msg.ACLPutRequest{Row: r})
}

func (s *stage) deleteACL(ctx context.Context, noun acl.Noun, key string) error {
	out, err := msg.ACLDelete.Call(ctx, s.Caller, &msg.ACLDeleteRequest{Noun: noun, Key: key})
	if err == nil {
		s.warnings = append(s.warnings, seq.Map(out.Remnants, func(r acl.Remnant) string { return r.Text + " To end that: " + r.Command })...)
	}
	return err
}

var policies = rules[kinds.Policy]{
	reads: management, writes: management, isAlone: true,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.ACLPolicies(), func(p *acl.Policy) (string, string, bool) { return "", p.Name, p.Origin == "" })
	},
	read: func(_ context.Context, s *stage, key kinds.Key) (*kinds.Policy, error) {
		p := s.snapshot().ACLPolicy(key.Name)
		if p == nil {
			return nil, nil
		}
		return kinds.Copy(described[kinds.Policy](p), cmp.Or(p.JobACL, &acl.Workload{})), nil
	},
	complete: func(want, have *kinds.Policy) { // a heredoc ends with a line break, and Windows has others
		plain := func(text string) string { return strings.TrimSpace(strings.ReplaceAll(text, "\r\n", "\n")) }
		if plain(want.Rules) == plain(have.Rules) {
			want.Rules = have.Rules
		}
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.Policy) error {
		return s.putACL(ctx, acl.Row{Policy: kinds.Copy(&acl.Policy{Name: key.Name, JobACL: described[acl.Workload](want)}, want)})
	},
	remove: func(ctx context.Context, s *stage, key kinds.Key) error {
		return s.deleteACL(ctx, acl.Policies, key.Name)
	},
}

var roles = rules[kinds.Role]{
	reads: management, writes: management, isAlone: true,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.ACLRows(acl.Roles, everything), func(r acl.Row) (string, string, bool) { return "", r.Role.Name, r.Role.Origin == "" })
	},
	read: func(_ context.Context, s *stage, key kinds.Key) (*kinds.Role, error) {
		r := s.snapshot().ACLRoleNamed(key.Name)
		if r == nil {
			return nil, nil
		}
		return &kinds.Role{Description: r.Description, PolicyNames: seq.Map(r.Policies, func(l *acl.PolicyLink) string { return l.Name })}, nil
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.Role) error {
		next := &acl.Role{ID: cmp.Or(s.snapshot().ACLRoleNamed(key.Name), &acl.Role{}).ID, Name: key.Name, Description: want.Description}
		next.Policies = seq.Map(want.PolicyNames, func(name string) *acl.PolicyLink { return &acl.PolicyLink{Name: name} })
		return s.putACL(ctx, acl.Row{Role: next})
	},
	remove: func(ctx context.Context, s *stage, key kinds.Key) error {
		return s.deleteACL(ctx, acl.Roles, s.snapshot().ACLRoleNamed(key.Name).ID)
	},
}

var authMethods = rules[kinds.AuthMethod]{
	reads: management, writes: management, isAlone: true,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.ACLRows(acl.AuthMethods, everything), func(r acl.Row) (string, string, bool) { return "", r.Method.Name, true })
	},
	read: func(ctx context.Context, s *stage, key kinds.Key) (*kinds.AuthMethod, error) {
		stored, err := s.Secrets.OpenRow(ctx, s.snapshot().ACLRow(acl.AuthMethods, key.Name))
		if err != nil || stored.Method == nil {
			return nil, err
		}
		block := described[kinds.AuthMethod](stored.Method)
		block.Rules = seq.Map(s.bindingRules(key.Name), described[kinds.BindingRule, acl.BindingRule])
		slices.SortFunc(block.Rules, compareRules)
		return block, nil
	},
	complete: func(want, _ *kinds.AuthMethod) { slices.SortFunc(want.Rules, compareRules) },
	write:    writeAuthMethod,
	remove: func(ctx context.Context, s *stage, key kinds.Key) error {
		if s.loginMethod() == key.Name {
			return byCommand("you are logged in through it: steppe acl auth-method delete removes it")
		}
		return s.deleteACL(ctx, acl.AuthMethods, key.Name)
	},
}

// compareRules orders binding rules, which have no names. All that match apply, so their order means nothing.
func compareRules(a, b *kinds.BindingRule) int {
	return slices.Compare([]string{a.BindType, a.BindName, a.Selector, a.Description}, []string{b.BindType, b.BindName, b.Selector, b.Description})
}

func (s *stage) bindingRules(method string) (list []*acl.BindingRule) {
	for r := range s.snapshot().ACLRows(acl.BindingRules, everything) {
		if r.Binding.AuthMethod == method {
			list = append(list, r.Binding)
		}
	}
	return list
}

// loginMethod returns the auth method that has given the author their token, or "".
func (s *stage) loginMethod() string {
	if t := s.base.ACLToken(s.who.ID); t != nil && t.Person != nil {
		return t.Person.Method
	}
	return ""
}

func writeAuthMethod(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.AuthMethod) error {
	if err := s.putACL(ctx, acl.Row{Method: kinds.Copy(&acl.AuthMethod{Name: key.Name}, want)}); err != nil {
		return err
	}
	missing := slices.Clone(want.Rules)
	for _, stored := range s.bindingRules(key.Name) {
		if i := slices.IndexFunc(missing, func(r *kinds.BindingRule) bool { return *r == *described[kinds.BindingRule](stored) }); i >= 0 {
			missing = slices.Delete(missing, i, i+1)
			continue
		}
		staysAdministrator := func(r *kinds.BindingRule) bool {
			return r.BindType == acl.BindManagement && r.Selector == stored.Selector
		}
		if stored.BindType == acl.BindManagement && s.loginMethod() == key.Name && !slices.ContainsFunc(want.Rules, staysAdministrator) {
			return conflict("your next login may need the binding rule for management that this removes: "+
				"first add its successor beside it, log in again, and then run steppe acl binding-rule delete %s", stored.ID)
		}
		if err := s.deleteACL(ctx, acl.BindingRules, stored.ID); err != nil {
			return err
		}
	}
	for _, rule := range missing {
		if rule.Selector == "" {
			s.warnings = append(s.warnings, "a binding rule has no selector, so it is for every user of the issuer")
		}
		if err := s.putACL(ctx, acl.Row{Binding: kinds.Copy(&acl.BindingRule{AuthMethod: key.Name}, rule)}); err != nil {
			return err
		}
	}
	return nil
}
