package access

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// remnants lists what a token leaves behind. snap is the state from before its deletion.
func (h *Handlers) remnants(ctx context.Context, snap *state.Snapshot, t *acl.Token) (list []acl.Remnant) {
	add := func(command, format string, args ...any) {
		list = append(list, acl.Remnant{Text: fmt.Sprintf(format, args...), Command: command})
	}
	if t.Global && h.deps.Unconfirmed != nil {
		for _, region := range h.deps.Unconfirmed(ctx, t.AccessorID) {
			add("steppe region status -region "+region,
				"The region %s has not confirmed the deletion. The token works there until that region has copied it.", region)
		}
	}
	if t.Type == acl.TokenManagement {
		add("sudo steppe rotate -server -stolen NAME", "A management token could read all other tokens and keys.")
	}
	for row := range snap.ACLRows(acl.Tokens, state.Range{}) {
		if other := row.Token; other != t && samePerson(t.Person, other.Person) && !row.ExpiredAt(h.deps.Now()) {
			add("steppe acl token delete "+other.AccessorID,
				"%s has another token, from a login at %s.", t.Person.Name, other.CreateTime.UTC().Format("2006-01-02 15:04 MST"))
		}
	}
	for s := range snap.Sources(state.Range{}) {
		if s.Accessor == t.AccessorID && s.Files != nil {
			add(s.Command(), "The watch %s in namespace %s applies no more commits, until somebody connects it again.", s.Name(), s.Namespace)
		} else if s.Accessor == t.AccessorID {
			add(fmt.Sprintf("steppe deploy %s", hint.InNamespace(s.Namespace, "-name "+s.App+" "+s.Repository)),
				"The app %s in namespace %s is no longer deployed from its repository, until somebody connects that again.", s.App, s.Namespace)
		}
	}
	who := &acl.Principal{Rules: identity.RulesOf(snap, t)}
	who.Management = len(who.Rules) == 0 && len(t.Policies)+len(t.Roles) > 0 // its policies are deleted, so it may have reached any job
	return slices.Concat(list, grantsBy(snap, t, who.Rules), taskTokens(snap, who))
}

// tokensOfMethod lists the people who stay logged in to the API when their auth method is deleted.
func (h *Handlers) tokensOfMethod(snap *state.Snapshot, method string) (list []acl.Remnant) {
	for row := range snap.ACLRows(acl.Tokens, state.Range{}) {
		if t := row.Token; t.Person != nil && t.Person.Method == method && !row.ExpiredAt(h.deps.Now()) {
			list = append(list, acl.Remnant{
				Text:    t.Person.Name + " is logged out of apps, and has a token that works with the API until it expires.",
				Command: "steppe acl token delete " + t.AccessorID,
			})
		}
	}
	return list
}

func samePerson(a, b *acl.Person) bool {
	return a != nil && b != nil && a.Method == b.Method && a.Subject == b.Subject && (a.Subject != "" || a.Name == b.Name)
}

// grantsBy lists the Kubernetes roles and bindings that pass on a token's rights.
func grantsBy(snap *state.Snapshot, t *acl.Token, rules acl.Rules) (list []acl.Remnant) {
	samePerson := func(l acl.Lender) bool { return t.Person != nil && l.Name == t.Holder() }
	for _, kind := range []string{"ClusterRoleBinding", "RoleBinding", "ClusterRole", "Role"} {
		scope := model.AllNamespaces
		if strings.HasPrefix(kind, "Cluster") {
			scope = ""
		}
		for o := range snap.ObjectsOfKind(kube.RBAC, kind, scope) {
			author := "was written with it"
			switch c := o.Ceiling; {
			case c == nil:
				continue
			case len(c.Lenders) == 0 && slices.ContainsFunc(c.Limits, rules.Equal):
				author = "was written with the same rights, perhaps with it" // earlier versions did not record the author
			case c.LentBy(t.AccessorID):
			case slices.ContainsFunc(c.Lenders, samePerson):
				author = "was written in another login of " + t.Person.Name
			default:
				continue
			}
			r := acl.Remnant{Command: fmt.Sprintf("kubectl delete %s %s", strings.ToLower(kind), o.Key.Name), Text: "The " + kind + " " + o.Key.Name}
			if o.Key.Namespace != "" {
				r.Command, r.Text = r.Command+" -n "+o.Key.Namespace, r.Text+" in namespace "+o.Key.Namespace
			}
			r.Text += " " + author + ", and still gives its rights to service accounts."
			list = append(list, r)
		}
	}
	return list
}

// taskTokens names, by namespace, the running jobs whose tokens a principal could have copied.
func taskTokens(snap *state.Snapshot, who *acl.Principal) (list []acl.Remnant) {
	for ns := range snap.Namespaces(state.Range{}) {
		if !who.May(acl.Namespace, ns.Name, acl.AllocExec) && !who.May(acl.Namespace, ns.Name, acl.SubmitJob) {
			continue
		}
		var jobs []string
		for job := range snap.JobsIn(ns.Name) {
			if job.Status == model.JobStatusRunning && !job.IsTemplate() && hasTokens(job) {
				jobs = append(jobs, hint.Word(job.ID))
			}
		}
		if len(jobs) > 0 {
			list = append(list, acl.Remnant{
				Text: fmt.Sprintf("It could copy the tokens of jobs in namespace %s, which work until their instances are replaced.", ns.Name),
				Command: fmt.Sprintf("for job in %s; do steppe job restart -reschedule -yes %s; done",
					strings.Join(jobs, " "), hint.InNamespace(ns.Name, `"$job"`)),
			})
		}
	}
	return list
}

func hasTokens(job *model.Job) bool {
	return slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
		return slices.ContainsFunc(g.Tasks, func(t *model.Task) bool { return len(t.ExposedIdentities()) > 0 })
	})
}
