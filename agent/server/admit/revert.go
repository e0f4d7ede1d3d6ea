package admit

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// revertCode makes a revert do for one job what a rollback does for an app. It returns warnings about what it cannot do.
func revertCode(ctx context.Context, snap *state.Snapshot, c *fsm.RevertJob, target *model.Job) (warnings []string) {
	job := snap.Job(target.Namespace, target.ID)
	d := seq.Find(snap.DeploymentsByJob(job.Namespace, job.ID), func(d *model.Deployment) bool { return d.IsOf(job) })
	c.KeepCounts = !d.CountsAwaitPromotion(job, target)
	return revertValues(ctx, snap, c, target)
}

// revertValues makes a revert bring back the values that the target's release had in variables.
func revertValues(ctx context.Context, snap *state.Snapshot, c *fsm.RevertJob, target *model.Job) (warnings []string) {
	history := snap.Releases(target.Namespace, apps.NameOf(target))
	var values map[string]*model.SealedVariable
	for i, r := range history {
		if then := r.Job(target.ID); r.WasLive() && !releases.Replaces(then, target) {
			values = apps.FirstValues(history[i:])
		}
	}
	present := snap.Job(target.Namespace, target.ID)
	for _, path := range seq.SortedKeys(values) {
		switch then, now := values[path], snap.Variable(target.Namespace, path); {
		case !apps.Reads(target, path) || apps.FollowsProvider(path) || now != nil && model.SameSecret(now.Data, then.Data):
		case !rpc.PrincipalOf(ctx).MayVariable(target.Namespace, path, acl.Write):
			warnings = append(warnings, fmt.Sprintf("the variable %s keeps its present values, because this token may not write it", path))
		case apps.HoldsSourcedValues(path, present, target): // the earlier values may be revoked
			warnings = append(warnings, fmt.Sprintf("the variable %s keeps its present values, because an env source has set some of them: "+
				"to get the others back, use steppe rollback", path))
		default:
			c.Variables = append(c.Variables, fsm.PutVariable{Namespace: target.Namespace, Path: path, KeyID: then.KeyID, Data: then.Data})
		}
	}
	return warnings
}

// checkRevert refuses a revert to an image that is gone. One that would end a domain or a database's attachment gets a warning, or
// is made to keep them if only code and variables were meant to go back.
func checkRevert(snap *state.Snapshot, c *fsm.RevertJob, now, target *model.Job, onlyCode bool) (warnings []string, err error) {
	if target == nil {
		return nil, nil
	}
	for _, r := range snap.Releases(target.Namespace, apps.NameOf(target)) {
		if then := r.Job(target.ID); then != nil && then.Version <= target.Version && !releases.Replaces(then, target) {
			err = releases.CheckImages(snap, r, target.ID) // the newest such release counts
		}
	}
	if host := apps.LostLogin(target, now); err == nil && host != "" {
		return []string{fmt.Sprintf("version %d lacks the login of %s, so the job keeps its present hosts, logins and counts", target.Version, host)}, nil
	}
	if err == nil && apps.ReopensOffer(target, now) {
		return []string{fmt.Sprintf("what version %d has offered beyond the present one stays withdrawn, and the job keeps its counts", target.Version)}, nil
	}
	lost := seq.Select(now.Settings, func(s *model.Setting) bool {
		same := func(other *model.Setting) bool {
			return other.Kind == s.Kind && other.Name == s.Name && other.Database == s.Database
		}
		return (s.Kind == apps.KindDomain || s.Database != "") && !slices.ContainsFunc(target.Settings, same)
	})
	if err != nil || len(lost) == 0 {
		return nil, err
	}
	if onlyCode {
		c.OnlyCode = true
		return nil, nil
	}
	text := fmt.Sprintf("version %d lacks the setting of %s", target.Version, strings.Join(seq.Map(lost, apps.Describe), ", "))
	return []string{text + ": set it again with steppe domain or steppe db attach"}, nil
}
