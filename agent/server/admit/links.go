package admit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/links"
)

// concernsDatabases reports whether a job, which may be nil, or its present version has a uses block for a database.
func concernsDatabases(snap *state.Snapshot, job *model.Job) bool {
	if job == nil || job.Principal() != "" {
		return false
	}
	namespace := cmp.Or(job.Namespace, model.DefaultNamespace)
	groups := slices.Concat(job.TaskGroups, cmp.Or(snap.Job(namespace, job.ID), &model.Job{}).TaskGroups)
	return slices.ContainsFunc(groups, func(g *model.TaskGroup) bool {
		return g != nil && slices.ContainsFunc(g.Uses, func(u *model.Use) bool { return u != nil && snap.DatabaseOf(namespace, u) != nil })
	})
}

// checkLinks refuses what the previous release would not understand, and a new count that takes a group's majority. now may be nil.
func checkLinks(snap *state.Snapshot, job, now *model.Job) error {
	if !job.NeedsNewestLevel() {
		return nil
	}
	if job.Multiregion != nil {
		return model.Errorf(model.CodeInvalid, "job %q has a multiregion block, which does not go with uses, offer or self_replicating", job.ID)
	}
	for _, g := range job.TaskGroups {
		if g.ReplicatesItself() && now != nil && !now.Stop {
			if err := now.Group(g.Name).CheckMembers(g.Count); err != nil {
				return err
			}
		}
		for _, o := range g.Offers {
			if i := slices.IndexFunc(o.Namespaces, func(name string) bool { return snap.Namespace(name) == nil }); i >= 0 {
				return model.Errorf(model.CodeInvalid, "offer %q: there is no namespace %s: create that first", o.Name, o.Namespaces[i])
			}
		}
		for _, u := range g.Uses {
			if u.Parts && snap.DatabaseOf(job.Namespace, u) == nil {
				return model.Errorf(model.CodeInvalid, "uses %q: parts is for a database, and the namespace %s has none of this name", u.Name, job.Namespace)
			}
		}
	}
	return fsm.RequireNewest(snap)
}

// maxDependents bounds the groups that a warning names.
const maxDependents = 10

// dependentsOf returns a warning that names the groups of other jobs that depend on a job being stopped.
func dependentsOf(ctx context.Context, snap *state.Snapshot, job *model.Job) []string {
	who := rpc.PrincipalOf(ctx)
	var list []string
	for _, l := range links.To(snap, job) {
		isOther := l.From.Job != job && !l.From.Job.Stop
		if l.Orders() && isOther && len(list) < maxDependents && who.May(acl.Namespace, l.User.Namespace, acl.ReadJob) {
			seq.AddOnce(&list, l.User.Text(job))
		}
	}
	if len(list) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("other jobs depend on %q, and go on without it; what of them is started anew waits for it: %s",
		job.ID, strings.Join(list, ", "))}
}

// checkNotOffered keeps a namespace to which another one offers a service, because a later one of its name would get that.
func checkNotOffered(snap *state.Snapshot, namespace string) error {
	for job := range snap.JobsWith(state.Offerer, "") {
		for _, g := range job.TaskGroups {
			o := seq.Find(slices.Values(g.Offers), func(o *model.Offer) bool { return slices.Contains(o.Namespaces, namespace) })
			if o != nil && job.Namespace != namespace {
				return model.Errorf(model.CodeConflict, "job %q in %s offers its service %s to namespace %q, and would to a new one of that name: "+
					"first take it out of the offer block, or run steppe set -namespace %[2]s %[1]s -remove-offer %[4]s",
					job.ID, job.Namespace, o.Name, namespace)
			}
		}
	}
	return nil
}
