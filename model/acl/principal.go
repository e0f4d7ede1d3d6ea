package acl

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

// Kind is how a caller proved who it is.
type Kind string

// The kinds of principal.
const (
	KindAnonymous Kind = "anonymous"
	KindToken     Kind = "token"
	KindWorkload  Kind = "workload"
	KindAccount   Kind = "service account"
	KindNode      Kind = "node"
	KindServer    Kind = "server"
)

// RootID stands for the accessor of a token if root of the machine calls.
const RootID = "local"

// Principal is a caller with its rights. The zero value may do nothing.
type Principal struct {
	Kind Kind
	// ID is a token's accessor id, or the id of an allocation or agent. Name is for display.
	ID, Name string
	// Management grants all permissions. Every caller has it while access control is off.
	Management bool
	Rules      Rules
	Workload   *Workload
	Expires    int64 // unix ns; 0 = never
	// App, if set, is the only app whose jobs, variables and images the caller may change.
	App string `msg:",omitempty"`
	// Account is set for the token of a Kubernetes ServiceAccount. Its roles count in the Kubernetes API only.
	Account *Account `msg:",omitempty"`
	// Limits must each allow whatever Rules allow. They are set while the caller acts on a role with several authors.
	Limits []Rules `msg:",omitempty"`
	// Lenders are those authors.
	Lenders []Lender `msg:",omitempty"`
	// Within is set while the caller acts on a RoleBinding, and names its namespace.
	Within string `msg:",omitempty"`
}

// Lender is a token whose rights a Kubernetes role or binding passes on.
type Lender struct{ AccessorID, Name string }

// Account is the Kubernetes ServiceAccount that a token stands for.
type Account struct {
	Namespace, Name string
	// TokenID identifies the token, and AllocID is the pod that it ends with, if any.
	TokenID, AllocID string
}

//msgp:ignore Requester

// Requester is who has asked for an account's token. That token ends with the ACL token AccessorID and with the allocation AllocID,
// where these are set, and at the latest at Expires, unless that is 0.
type Requester struct {
	AccessorID, AllocID string
	Expires             int64
	// Secret and SecretUID name the Kubernetes Secret that holds the token, which ends with it.
	Secret, SecretUID string
}

// AccountPrefix begins the user name of a ServiceAccount.
const AccountPrefix = "system:serviceaccount:"

// User returns the name by which Kubernetes knows the account.
func (a *Account) User() string { return AccountPrefix + a.Namespace + ":" + a.Name }

// Ceiling is the most that a Kubernetes role or binding can give: what each of its authors was allowed. A management token adds no limit.
type Ceiling struct {
	Limits  []Rules
	Lenders []Lender `msg:",omitempty"`
	within  string
}

// Ceiling returns what the principal can pass on.
func (p *Principal) Ceiling() Ceiling {
	own := Ceiling{Lenders: p.Lenders, within: p.Within}
	if p.Kind == KindToken {
		own.Lenders = []Lender{{p.ID, p.Name}}
	}
	if p.Management {
		return own
	}
	own.Limits = []Rules{p.Rules}
	return own.And(Ceiling{Limits: p.Limits})
}

// And returns the ceiling that allows only what both allow.
func (c Ceiling) And(other Ceiling) Ceiling {
	for _, rules := range other.Limits {
		if !slices.ContainsFunc(c.Limits, func(have Rules) bool { return reflect.DeepEqual(have, rules) }) {
			c.Limits = append(slices.Clip(c.Limits), rules)
		}
	}
	for _, l := range other.Lenders {
		if !c.LentBy(l.AccessorID) {
			c.Lenders = append(slices.Clip(c.Lenders), l)
		}
	}
	c.within = cmp.Or(c.within, other.within)
	return c
}

// LentBy reports whether the token with an accessor is among the authors.
func (c Ceiling) LentBy(accessor string) bool {
	return slices.ContainsFunc(c.Lenders, func(l Lender) bool { return l.AccessorID == accessor })
}

// Authors returns the names of the lenders, separated by commas.
func (c Ceiling) Authors() string {
	names := seq.Map(c.Lenders, func(l Lender) string { return cmp.Or(l.Name, l.AccessorID) })
	return strings.Join(names, ", ")
}

// Within returns the ceiling of a RoleBinding: everything in its namespace, and nothing that reaches beyond it. Quota is for the
// namespace's own ResourceQuotas.
func Within(namespace string) Ceiling {
	inside := slices.DeleteFunc(grantable(Namespace), func(c Capability) bool { return c == AllocNodeExec || c == CSIRegisterPlugin })
	return Ceiling{within: namespace, Limits: []Rules{{
		{Resource: Namespace, Name: namespace, Capabilities: inside},
		{Resource: Variables, Name: namespace, Path: "*", Capabilities: grantable(Variables)},
		{Resource: HostVolume, Name: "*", Capabilities: grantable(HostVolume)},
		{Resource: Quota, Capabilities: grantable(Quota)},
	}}}
}

// With returns the principal with the rights of a ceiling in place of its own.
func (p *Principal) With(c Ceiling) *Principal {
	out := &Principal{
		Kind: KindAccount, ID: p.ID, Name: p.Name, Expires: p.Expires, Account: p.Account,
		Management: len(c.Limits) == 0, Lenders: c.Lenders, Within: c.within,
	}
	if !out.Management {
		out.Rules, out.Limits = c.Limits[0], c.Limits[1:]
	}
	return out
}

// Label returns the name under which the principal's actions are recorded. For a pod, that includes who has given it its role.
func (p *Principal) Label() string {
	if len(p.Lenders) == 0 || p.Account == nil || p.Name != p.Account.User() {
		return p.Name
	}
	return p.Name + " (bound by " + Ceiling{Lenders: p.Lenders}.Authors() + ")"
}

// IsFormer reports whether the principal has a rule for an earlier namespace of a name.
func (p *Principal) IsFormer(namespace string) bool {
	return slices.ContainsFunc(p.Rules, func(r Rule) bool { return r.NamespaceID != "" && r.Name == namespace && len(r.Capabilities) == 0 })
}

// Workload identifies a task by the claims of its identity. For a periodic or dispatched child, JobID is the
// parent's.
type Workload struct {
	Namespace, JobID, Group, Task string
}

// May reports whether the caller has a capability on a resource. An empty capability matches any. name is "" for resources that
// are not selected by name.
func (p *Principal) May(resource Resource, name string, c Capability) bool {
	if p.Management || p.Workload != nil && resource == Namespace && c == ReadServices && name == p.Workload.Namespace {
		return true
	}
	refuses := func(rules Rules) bool { return !rules.evaluate(resource, name, "", c).allowed }
	return !refuses(p.Rules) && !slices.ContainsFunc(p.Limits, refuses)
}

// JobVariables is the path below which each job has its own variables.
const JobVariables = "nomad/jobs"

// OwnedVariables returns the prefix of the variables that Steppe writes for a job, and deletes with it.
func OwnedVariables(jobID string) string { return JobVariables + "/" + jobID + "/~" }

// MayVariable reports whether the principal has a capability on a variable. A workload may read its own paths below
// JobVariables. It may also read the other paths of its namespace, unless one of its policies has rules for
// variables there. Registry logins belong to the whole cluster, and need a management token.
func (p *Principal) MayVariable(namespace, path string, c Capability) bool {
	if p.Management {
		return true
	}
	if strings.HasPrefix(path, model.RegistryLogins) || p.Rules.evaluate(Namespace, namespace, "", "").denied {
		return false
	}
	if slices.ContainsFunc(p.Limits, func(rules Rules) bool { return !(&Principal{Rules: rules}).MayVariable(namespace, path, c) }) {
		return false
	}
	v := p.Rules.evaluate(Variables, namespace, path, c)
	w := p.Workload
	if v.matched || w == nil || w.Namespace != namespace || c != Read && c != List {
		return v.allowed
	}
	job := JobVariables + "/" + w.JobID
	if subpath.Within(path, JobVariables) {
		own := path == job || path == job+"/"+w.Group || path == job+"/"+w.Group+"/"+w.Task || strings.HasPrefix(path, OwnedVariables(w.JobID))
		// Without the check for a slash, job "a/b" could read the variables of group b of job a.
		return path == JobVariables || !strings.Contains(w.JobID, "/") && own
	}
	return !slices.ContainsFunc(p.Rules, func(r Rule) bool { return r.Resource == Variables && closeness(r.Name, namespace) >= 0 })
}
