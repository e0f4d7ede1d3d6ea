package namespace

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
)

// changedRules names the restrictions that a namespace has lost or changed. A file removes those that it leaves out.
func changedRules(before, after *tenancy.Namespace) (lines []string) {
	now := map[string]string{}
	for rule := range slices.Chunk(append(rules(after), "Quota", after.Quota), 2) {
		now[rule[0]] = rule[1]
	}
	for rule := range slices.Chunk(append(rules(before), "Quota", before.Quota), 2) {
		switch name, was := rule[0], rule[1]; {
		case was == "" || was == now[name]:
		case now[name] == "":
			lines = append(lines, fmt.Sprintf("Lifted: %s (was %s)", name, was))
		default:
			lines = append(lines, fmt.Sprintf("Changed: %s is %s (was %s)", name, now[name], was))
		}
	}
	return lines
}

// trustsLess reports whether a change of the rule signed_images may refuse an image that could run before.
func trustsLess(before, after *tenancy.SignedImages) bool {
	kept := signers(after)
	return after != nil && (before == nil || slices.ContainsFunc(signers(before), func(s string) bool { return !slices.Contains(kept, s) }))
}

// warnOfRunning names the jobs whose running containers are older than a rule that nodes apply at a start.
func warnOfRunning(ctx context.Context, o *base.IO, before, after *tenancy.Namespace) {
	signing, mapping := trustsLess(before.SignedImages(), after.SignedImages()), after.UserNamespaces() && !before.UserNamespaces()
	if !signing && !mapping {
		return
	}
	for _, each := range withPreviews(ctx, o, after) {
		warnOfInstances(ctx, o, each, signing, mapping)
	}
}

func warnOfInstances(ctx context.Context, o *base.IO, after *tenancy.Namespace, signing, mapping bool) {
	q := &api.Query{Namespace: after.Name}
	allocs, _, err := o.Client.Allocations().List(ctx, q)
	if err != nil {
		o.Say("Could not check whether its running instances follow the rules: %s", base.Clean(err.Error()))
	}
	seen := map[string]bool{}
	for _, a := range allocs {
		if seen[a.JobID] || !standing.Live(a) || !runsImage(a) {
			continue
		}
		seen[a.JobID] = true
		job := base.InNamespace(a.Namespace, a.JobID)
		if signing {
			o.Say("Warning: job %q runs on, but starts again only if its images are signed with these keys. Its nodes check that now: see steppe job status %s",
				a.JobID, job)
		}
		if mapping && lacksUserNamespaces(ctx, o, after, a) {
			o.Say("Warning: job %q has no user namespaces until its instances are replaced: steppe job restart -reschedule %s", a.JobID, job)
		}
	}
}

func runsImage(a *model.AllocListStub) bool {
	return seq.Any(maps.Values(a.TaskStates), func(st *model.TaskState) bool { return st != nil && st.Image != "" })
}

// lacksUserNamespaces reports whether the rule gives an instance's replacement a user namespace that its job does not ask for.
func lacksUserNamespaces(ctx context.Context, o *base.IO, n *tenancy.Namespace, a *model.AllocListStub) bool {
	job, _, err := o.Client.Jobs().Get(ctx, a.JobID, &api.Query{Namespace: a.Namespace})
	return err != nil || n.MapsUsers(job) && slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
		return slices.ContainsFunc(g.Tasks, func(t *model.Task) bool { return !tenancy.AsksUserNamespace(t) })
	})
}
