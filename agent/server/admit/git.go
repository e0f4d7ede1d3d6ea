package admit

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing/tags"
	"github.com/steppe-project/steppe/model/rules"
	"github.com/steppe-project/steppe/model/tenancy"
)

// checkApp keeps a repository to the jobs of its own app.
func checkApp(ctx context.Context, snap *state.Snapshot, job *model.Job) error {
	who := rpc.PrincipalOf(ctx)
	err := identity.CheckApp(snap, who, job.Namespace, "the job "+strconv.Quote(job.ID), func(other *model.Job) bool { return other.ID == job.ID })
	if err == nil && who.App != "" && (job.ParentID != "" || !identity.InApp(snap, who.App, job)) {
		err = model.Errorf(model.CodeDenied, "Permission denied: job %q names another app or job as its owner, and this repository may change only %q",
			job.ID, who.App)
	}
	return err
}

// fitPreview adapts a job in the namespace of a preview, and refuses what would reach beyond that.
func fitPreview(snap *state.Snapshot, job *model.Job) error {
	ns := snap.Namespace(job.Namespace)
	if repos.OwnerOf(ns) == "" {
		return nil
	}
	if tags.Uses(job) {
		return model.Errorf(model.CodeInvalid, "job %q has routes in tags, whose hosts a preview cannot replace: write route blocks", job.ID)
	}
	for _, g := range job.TaskGroups {
		if slices.ContainsFunc(g.Tasks, func(t *model.Task) bool { return len(t.Artifacts) > 0 }) {
			return model.Errorf(model.CodeInvalid,
				"job %q has artifacts, which a node would download past the preview's network policy: put them into an image", job.ID)
		}
		for _, v := range g.VolumeRequests() {
			if v.IsCSI() || isOffered(snap, v.Source) {
				return model.Errorf(model.CodeInvalid, "the volume %q is a node's own, or from CSI or NFS, and a preview has only volumes that Steppe makes",
					v.Source)
			}
		}
	}
	repos.ForPreview(job, ns, cmp.Or(snap.IngressSettings().Domain, "localhost"))
	if ns.Meta[repos.MetaClosed] != "" && !repos.IsFork(ns) {
		inheritRoles(snap, job, ns)
	}
	return model.ProblemsError(rules.Problems(job))
}

// inheritRoles lets a preview with production's data admit only those whom each of production's logins admits. A branch's file
// decides which of its routes shows what, so all get the same roles.
func inheritRoles(snap *state.Snapshot, job *model.Job, ns *tenancy.Namespace) {
	namespace, app, _ := strings.Cut(repos.OwnerOf(ns), "/")
	var roles []string
	for e := range snap.LoginRoutes(namespace) {
		owner, wanted := snap.Job(namespace, e.JobID), e.Route.Login.Roles
		switch {
		case owner == nil || apps.NameOf(owner) != app || len(wanted) == 0:
		case roles == nil:
			roles = wanted
		default:
			if roles = seq.Select(roles, func(role string) bool { return slices.Contains(wanted, role) }); len(roles) == 0 {
				roles = []string{noRole}
			}
		}
	}
	for _, g := range job.TaskGroups {
		for _, s := range g.EachService {
			for _, r := range seq.Select(s.Routes, func(r *model.Route) bool { return r.Login != nil }) {
				r.Login.Roles = roles
			}
		}
	}
}

// noRole stands for an empty list of roles, which would admit all teammates. It leaves only management tokens.
const noRole = "management-only"

// isOffered reports whether a node's configuration has a volume of a name, or one for each instance.
func isOffered(snap *state.Snapshot, name string) bool {
	return len(snap.NodesOffering(name))+len(snap.NodesOffering(name+"[0]")) > 0
}

// deploysPreview reports whether the caller applies the files of a branch, which must not touch its namespace's policies.
func (h *Handlers) deploysPreview(who *acl.Principal) bool {
	return who.App != "" && repos.OwnerOf(h.cfg.Store.Snapshot().Namespace(who.Workload.Namespace)) != ""
}
