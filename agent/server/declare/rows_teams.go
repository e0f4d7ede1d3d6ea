package declare

import (
	"cmp"
	"context"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/verdict"
)

var quotas = rules[kinds.Quota]{
	reads: needs(rpc.Can(acl.Quota, acl.Read)), writes: needs(msg.QuotaUpsert.Needs), remove: byName(&msg.QuotaDelete), isAlone: true,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.Quotas(everything), func(q *tenancy.Quota) (string, string, bool) { return "", q.Name, true })
	},
	read: func(_ context.Context, s *stage, key kinds.Key) (*kinds.Quota, error) {
		block := described[kinds.Quota](s.snapshot().Quota(key.Name))
		for _, limit := range cmp.Or(block, &kinds.Quota{}).Limits {
			if limit.Region == s.cfg.Region {
				limit.Region = ""
			}
		}
		return block, nil
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.Quota) error {
		return call(ctx, s, &msg.QuotaUpsert, &msg.QuotaUpsertRequest{Quota: want.Row(key.Name), DropLimits: true})
	},
}

var nodePools = rules[kinds.NodePool]{
	reads: needs(rpc.Can(acl.NodePool, acl.Read)), writes: needs(msg.NodePoolUpsert.Needs), remove: byName(&msg.NodePoolDelete), isAlone: true,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.NodePools(everything), func(p *model.NodePool) (string, string, bool) { return "", p.Name, p.ModifyIndex != state.SeedIndex })
	},
	read: func(_ context.Context, s *stage, key kinds.Key) (*kinds.NodePool, error) {
		return described[kinds.NodePool](s.snapshot().NodePool(key.Name)), nil
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.NodePool) error {
		return call(ctx, s, &msg.NodePoolUpsert, &msg.NodePoolUpsertRequest{Pool: want.Row(key.Name)})
	},
}

var namespaces = rules[kinds.Namespace]{
	writes: management, stays: "it may have data: steppe namespace delete removes it", isAlone: true,
	reads: func(who *acl.Principal, key kinds.Key) error {
		if who.May(acl.Namespace, key.Name, "") {
			return nil
		}
		return management(who, key)
	},
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.Namespaces(everything), func(n *tenancy.Namespace) (string, string, bool) {
			isAsSeeded := n.Name == model.DefaultNamespace && len(kinds.Named(kinds.KindNamespace).Tree(namespaceBlock(n))) == 0
			return "", n.Name, !isAsSeeded && !isTemporary(n) && n.Origin == ""
		})
	},
	read: func(_ context.Context, s *stage, key kinds.Key) (*kinds.Namespace, error) {
		if n := s.snapshot().Namespace(key.Name); n != nil {
			return namespaceBlock(n), nil
		}
		return nil, nil
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.Namespace) error {
		next := want.Row(key.Name)
		if key.Name == model.DefaultNamespace {
			next.Description = cmp.Or(next.Description, state.DefaultDescription)
		}
		if err := call(ctx, s, &msg.NamespaceUpsert, &msg.NamespaceUpsertRequest{Tenant: next, DropRules: true, DropContainerRules: true}); err != nil {
			return err
		}
		s.warnings = append(s.warnings, admit.StoredViolations(s.snapshot(), next)...)
		return nil
	},
}

func namespaceBlock(n *tenancy.Namespace) *kinds.Namespace {
	block := kinds.NamespaceOf(n)
	if n.Name == model.DefaultNamespace && n.Description == state.DefaultDescription {
		block.Description = ""
	}
	return block
}

func variableAccess(c acl.Capability) access {
	return func(who *acl.Principal, key kinds.Key) error {
		return secrets.Authorize(rpc.WithPrincipal(context.Background(), who), key.Namespace, key.Name, c)
	}
}

var variables = rules[kinds.Variable]{
	reads: variableAccess(acl.Read), writes: variableAccess(acl.Write),
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.Variables(everything), func(v *model.SealedVariable) (string, string, bool) {
			return v.Namespace, v.Path, s.keeperOf(v.Namespace, v.Path) == "" && s.base.Lock(v.Namespace, v.Path) == nil
		})
	},
	read: func(ctx context.Context, s *stage, key kinds.Key) (*kinds.Variable, error) {
		v, err := s.variable(ctx, key.Namespace, key.Name)
		return described[kinds.Variable](v), err
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.Variable) error {
		if keeper := s.keeperOf(key.Namespace, key.Name); keeper != "" {
			return invalid("the variable of this path is kept for %s: choose another", keeper)
		}
		if len(want.Items) == 0 {
			return invalid("a variable needs at least one item")
		}
		return s.putVariable(ctx, key.Namespace, key.Name, kinds.Copy(&model.Variable{}, want).Items)
	},
	remove: func(ctx context.Context, s *stage, key kinds.Key) error {
		return s.putVariable(ctx, key.Namespace, key.Name, nil)
	},
}

// keeperOf says what Steppe keeps a variable for, or returns "" for a user's own.
func (s *stage) keeperOf(namespace, path string) string {
	object, mayBeOfObject := kube.KeyOfVariable(namespace, path)
	switch {
	case sets.IsRecord(path):
		return "the records of steppe apply"
	case strings.HasPrefix(path, model.RegistryLogins):
		return "a registry block"
	case apps.HoldsSettings(path):
		return "the secrets of an app block"
	case s.Settings.IsPassword(namespace, path):
		return "a database's password"
	case mayBeOfObject && s.snapshot().Object(object) != nil:
		return "a Kubernetes object"
	}
	return ""
}

// variable decrypts a variable, or returns nil if there is none.
func (s *stage) variable(ctx context.Context, namespace, path string) (*model.Variable, error) {
	if sealed := s.snapshot().Variable(namespace, path); sealed != nil {
		return s.Secrets.Open(ctx, sealed)
	}
	return nil, nil
}

// putVariable writes a variable, or without items deletes it.
func (s *stage) putVariable(ctx context.Context, namespace, path string, items map[string]string) error {
	index := cmp.Or(s.snapshot().Variable(namespace, path), &model.SealedVariable{}).ModifyIndex
	put := msg.VariableRequest{WriteOptions: msg.WriteOptions{Namespace: namespace}, Path: path, Items: items, CAS: &index}
	return s.writeObjects(ctx, &msg.ObjectsWriteRequest{Variables: []msg.VariableRequest{put}})
}

// writeObjects is the way of jobs, variables and network policies.
func (s *stage) writeObjects(ctx context.Context, r *msg.ObjectsWriteRequest) error {
	out, err := s.Objects.Write(ctx, r)
	if err != nil {
		return err
	}
	if out.Stale {
		return conflict("somebody else has changed these jobs, variables or Kubernetes objects meanwhile")
	}
	s.remark(out.Warnings, out.Notes)
	for _, job := range out.Jobs {
		s.warnings = append(s.warnings, strings.Split(job.Warnings, "\n* ")[1:]...)
	}
	return nil
}

var networkPolicies = rules[kinds.NetworkPolicy]{
	reads: readsJobs, writes: needs(msg.NetworkPolicyPut.Needs), remove: byName(&msg.NetworkPolicyDelete), isAlone: true,
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.NetworkPolicies(everything), func(p *policy.Policy) (string, string, bool) {
			object := kube.Key{Namespace: p.Namespace, Group: kube.Networking, Kind: "NetworkPolicy", Name: p.Name}
			return p.Namespace, p.Name, !p.Derived() && !p.OfService() && s.base.Object(object) == nil
		})
	},
	read: func(_ context.Context, s *stage, key kinds.Key) (*kinds.NetworkPolicy, error) {
		if p := s.snapshot().NetworkPolicy(key.Namespace, key.Name); p != nil {
			return kinds.Copy(described[kinds.NetworkPolicy](&p.Subject), &p.Rules), nil
		}
		return nil, nil
	},
	write: func(ctx context.Context, s *stage, key kinds.Key, want, _ *kinds.NetworkPolicy) error {
		next := policy.Policy{Name: key.Name, Owner: cmp.Or(s.snapshot().NetworkPolicy(key.Namespace, key.Name), &policy.Policy{}).Owner}
		kinds.Copy(&next.Subject, want)
		kinds.Copy(&next.Rules, want)
		return call(ctx, s, &msg.NetworkPolicyPut, &msg.NetworkPolicyPutRequest{WriteOptions: in(key), Policy: next})
	},
}

var databases = rules[kinds.Database]{
	reads: readsJobs, writes: writesJobs, stays: "it has data: steppe db delete removes it",
	list: func(s *stage) iter.Seq[kinds.Key] {
		return keysOf(s.base.Jobs(everything), func(job *model.Job) (string, string, bool) {
			return job.Namespace, job.ID, verdict.IsDatabase(job) && job.ParentID == "" && job.ActsFor == nil && !job.Stop
		})
	},
	read: func(ctx context.Context, s *stage, key kinds.Key) (*kinds.Database, error) {
		return s.Settings.DatabaseBlock(ctx, key.Namespace, key.Name)
	},
	complete: settings.CompleteDatabase,
	write: func(ctx context.Context, s *stage, key kinds.Key, want, have *kinds.Database) error {
		out, err := s.Settings.DeclareDatabase(ctx, key.Namespace, key.Name, want, have)
		if err == nil {
			s.remark(out.Warnings, out.Notes)
		}
		return err
	},
}
