// Package rbac reads Kubernetes' roles and bindings from a snapshot, and says what they give to a user.
//
// Contract and invariants:
//
//   - Rules come with the ceiling of every stored object that they passed through: binding, role and aggregated role.
//     The caller must hold the user to that ceiling.
//   - Rules that passed through an object without a ceiling give nothing.
package rbac

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	authenticationv1 "k8s.io/api/authentication/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/json"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// Masters is the group that may do everything.
const Masters = "system:masters"

// Request is something that a rule may allow: a verb on a resource such as pods/log, or else on a path.
type Request struct{ Verb, Group, Resource, Name, Path string }

// String describes the request in the words of Kubernetes' refusals.
func (r Request) String() string {
	if r.Path != "" {
		return fmt.Sprintf("%s path %q", r.Verb, r.Path)
	}
	return fmt.Sprintf("%s resource %q in API group %q", r.Verb, r.Resource, r.Group)
}

// Matches reports whether a rule allows the request.
func (r Request) Matches(rule rbacv1.PolicyRule) bool {
	has := func(list []string, word string) bool {
		return slices.Contains(list, word) || slices.Contains(list, "*")
	}
	if !has(rule.Verbs, r.Verb) {
		return false
	}
	if r.Path != "" {
		return slices.ContainsFunc(rule.NonResourceURLs, func(pattern string) bool {
			prefix, starred := strings.CutSuffix(pattern, "*")
			return pattern == r.Path || starred && strings.HasPrefix(r.Path, prefix)
		})
	}
	_, sub, nested := strings.Cut(r.Resource, "/")
	named := len(rule.ResourceNames) == 0 || r.Name != "" && slices.Contains(rule.ResourceNames, r.Name)
	return named && has(rule.APIGroups, r.Group) && (has(rule.Resources, r.Resource) || nested && has(rule.Resources, "*/"+sub))
}

// NamesOf returns the names that a rule is about. The name "" stands for all.
func NamesOf(rule rbacv1.PolicyRule) []string {
	if len(rule.ResourceNames) == 0 {
		return []string{""}
	}
	return rule.ResourceNames
}

// MaxRequests bounds the combinations of verb, group, resource and name in one role.
const MaxRequests = 20_000

// Requests spells out what rules allow. A star stays a star, which only a star matches. ok is false beyond MaxRequests.
func Requests(rules []rbacv1.PolicyRule) (all []Request, ok bool) {
	for _, rule := range rules {
		names := NamesOf(rule)
		for _, verb := range rule.Verbs {
			if len(all)+len(rule.NonResourceURLs)+len(rule.APIGroups)*len(rule.Resources)*len(names) > MaxRequests {
				return nil, false
			}
			for _, path := range rule.NonResourceURLs {
				all = append(all, Request{Verb: verb, Path: path})
			}
			for _, resource := range rule.Resources {
				for _, group := range rule.APIGroups {
					for _, name := range names {
						all = append(all, Request{Verb: verb, Group: group, Resource: resource, Name: name})
					}
				}
			}
		}
	}
	return all, true
}

// Grant is the rules of one role, as they reach a user.
type Grant struct {
	Rules   []rbacv1.PolicyRule
	Ceiling acl.Ceiling
	// Unlimited is set if all its authors had management tokens.
	Unlimited bool
	// Dormant, if set, is the role or binding because of which the rules have no effect.
	Dormant *kube.Key
}

// Allows reports whether the grant is in effect, and has a rule for a request.
func (g Grant) Allows(r Request) bool {
	return g.Dormant == nil && slices.ContainsFunc(g.Rules, r.Matches)
}

// through returns the grant as it is after passing through an object, which is nil if it is built in.
func (g Grant) through(row *kube.Object) Grant {
	if row != nil && row.Ceiling == nil {
		g.Dormant = &row.Key
	} else if row != nil {
		g.Ceiling = g.Ceiling.And(*row.Ceiling)
	}
	return g
}

// boundIn returns the grant as a binding gives it now. namespace is that of a RoleBinding, which gives nothing outside it, or "".
func (g Grant) boundIn(snap *state.Snapshot, namespace string) Grant {
	g.Unlimited, g.Ceiling.Limits = len(g.Ceiling.Limits) == 0, seq.Map(g.Ceiling.Limits, snap.InForce)
	if namespace != "" {
		g.Ceiling = g.Ceiling.And(acl.Within(namespace))
	}
	return g
}

// Object has the fields of all four kinds.
type Object struct {
	Metadata        metav1.ObjectMeta       `json:"metadata"`
	Rules           []rbacv1.PolicyRule     `json:"rules"`
	AggregationRule *rbacv1.AggregationRule `json:"aggregationRule"`
	Subjects        []rbacv1.Subject        `json:"subjects"`
	RoleRef         rbacv1.RoleRef          `json:"roleRef"`

	row *kube.Object
}

// Decode reads a role or binding. One that cannot be read is empty.
func Decode(row *kube.Object) *Object {
	o := &Object{row: row}
	// By way of a map, a key that is repeated or in another case means what it does to kube.SameGrant.
	var fields map[string]any
	_ = json.Unmarshal(row.Manifest, &fields)
	text, _ := json.Marshal(fields)
	if json.Unmarshal(text, o) != nil {
		return &Object{row: row}
	}
	o.Metadata.Annotations = nil // they may have a copy of the whole object
	return o
}

// Role returns the key of a binding's role.
func (o *Object) Role() kube.Key {
	key := kube.Key{Group: kube.RBAC, Kind: o.RoleRef.Kind, Name: o.RoleRef.Name}
	if key.Kind != "ClusterRole" {
		key.Namespace, key.Kind = o.row.Key.Namespace, "Role"
	}
	return key
}

func (o *Object) binds(user authenticationv1.UserInfo) bool {
	return slices.ContainsFunc(o.Subjects, func(s rbacv1.Subject) bool {
		switch s.Kind {
		case rbacv1.ServiceAccountKind:
			return user.Username == acl.AccountPrefix+cmp.Or(s.Namespace, o.row.Key.Namespace)+":"+s.Name
		case rbacv1.GroupKind:
			return slices.Contains(user.Groups, s.Name)
		}
		return s.Kind == rbacv1.UserKind && s.Name == user.Username
	})
}

// Roles answers questions about roles, and remembers the objects that it has decoded. The zero value is ready for concurrent use.
type Roles struct {
	mu      sync.Mutex
	decoded map[kube.Key]*Object
	sweepAt int // the size at which deleted objects are forgotten
}

func (r *Roles) decode(snap *state.Snapshot, row *kube.Object) *Object {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o := r.decoded[row.Key]; o != nil && o.row == row {
		return o
	}
	if r.decoded == nil {
		r.decoded = map[kube.Key]*Object{}
	}
	if len(r.decoded) > r.sweepAt {
		maps.DeleteFunc(r.decoded, func(key kube.Key, o *Object) bool { return snap.Object(key) != o.row })
		r.sweepAt = 2 * len(r.decoded)
	}
	r.decoded[row.Key] = Decode(row)
	return r.decoded[row.Key]
}

// Grants returns what a user has in a namespace, or in the whole cluster for "". Those with the fewest limits come first.
func (r *Roles) Grants(snap *state.Snapshot, user authenticationv1.UserInfo, namespace string) (all []Grant) {
	if slices.Contains(user.Groups, Masters) {
		return []Grant{{Rules: Everything(), Unlimited: true}}
	}
	bindings := slices.Collect(snap.ObjectsOfKind(kube.RBAC, "ClusterRoleBinding", ""))
	if namespace != "" && namespace != model.AllNamespaces {
		bindings = slices.AppendSeq(bindings, snap.ObjectsOfKind(kube.RBAC, "RoleBinding", namespace))
	}
	for _, row := range bindings {
		if b := r.decode(snap, row); b.binds(user) && (row.Key.Namespace == "") == (row.Key.Kind == "ClusterRoleBinding") {
			for _, g := range r.expand(snap, b.Role(), Grant{}.through(row), map[kube.Key]bool{}) {
				all = append(all, g.boundIn(snap, row.Key.Namespace))
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Grant) int { return len(a.Ceiling.Limits) - len(b.Ceiling.Limits) })
	return all
}

// Rules returns the rules of a role with those that it aggregates, whether or not they are in effect.
func (r *Roles) Rules(snap *state.Snapshot, role kube.Key) (rules []rbacv1.PolicyRule, exists bool) {
	for _, g := range r.expand(snap, role, Grant{}, map[kube.Key]bool{}) {
		rules = append(rules, g.Rules...)
	}
	return rules, r.role(snap, role) != nil
}

func (r *Roles) role(snap *state.Snapshot, key kube.Key) *Object {
	if row := snap.Object(key); row != nil {
		return r.decode(snap, row)
	}
	return Builtin()[key]
}

func (r *Roles) expand(snap *state.Snapshot, key kube.Key, g Grant, seen map[kube.Key]bool) (all []Grant) {
	role := r.role(snap, key)
	if role == nil || seen[key] {
		return nil
	}
	seen[key] = true
	g = g.through(role.row)
	if role.AggregationRule == nil || key.Namespace != "" {
		g.Rules = role.Rules
		return []Grant{g}
	}
	candidates := slices.SortedFunc(maps.Keys(Builtin()), kube.Key.Compare)
	for row := range snap.ObjectsOfKind(kube.RBAC, "ClusterRole", "") {
		candidates = append(candidates, row.Key)
	}
	for _, written := range role.AggregationRule.ClusterRoleSelectors {
		selector, err := metav1.LabelSelectorAsSelector(&written)
		for _, other := range candidates {
			if err == nil && other.Namespace == "" && selector.Matches(labels.Set(r.role(snap, other).Metadata.Labels)) {
				all = append(all, r.expand(snap, other, g, seen)...)
			}
		}
	}
	return all
}
