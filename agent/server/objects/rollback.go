package objects

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/trash"
)

func (h *Handlers) rollback(ctx context.Context, r *msg.RollbackRequest) (*msg.RollbackResponse, error) {
	snap, end, err := h.begin(ctx, r.RequestNamespace())
	if err != nil {
		return nil, err
	}
	defer end()
	namespace := r.RequestNamespace()
	app, err := releases.Find(snap, namespace, r.Name)
	if err != nil {
		return nil, err
	}
	if err := h.catchUp(ctx, namespace, app); err != nil {
		return nil, err
	}
	snap = h.cfg.Store.Snapshot()
	plan := &rollbackPlan{}
	if snap.Request(r.RequestID) == nil { // write answers a retry with the first outcome
		history := releases.HistoryOf(snap, namespace, app)
		if active := history.Active(); active != nil && releases.CanCancel(active) && (r.Rollback.To == 0 || r.Rollback.To == active.Serving) {
			return h.cancel(ctx, snap, r, active)
		}
		if plan, err = h.chooseRollback(ctx, snap, history, r.Rollback.To); err != nil {
			return nil, err
		}
	}
	write := &plan.write
	write.WriteOptions, write.DryRun = r.WriteOptions, r.Rollback.DryRun
	write.Release = &apps.Intent{Namespace: namespace, App: app, Reason: cmp.Or(r.Rollback.Reason, plan.reason), Guarded: true, Supersede: true}
	out, err := h.write(ctx, snap, write, plan.target)
	switch {
	case err != nil:
		return nil, err
	case out.Stale:
		return nil, model.Errorf(model.CodeConflict, "somebody else has changed %q meanwhile; try again", app)
	case out.Release == nil && plan.target != nil:
		plan.notes[0] = fmt.Sprintf("Nothing changes: what runs has the %s.", plan.reason)
	}
	result := apps.Result{Release: out.Release, Notes: plan.notes, Warnings: slices.Concat(plan.losses, plan.warnings, out.Warnings)}
	return &msg.RollbackResponse{WriteMeta: out.WriteMeta, Result: result}, nil
}

// cancel takes back the release that is in progress.
func (h *Handlers) cancel(ctx context.Context, snap *state.Snapshot, r *msg.RollbackRequest, active *apps.Record) (*msg.RollbackResponse, error) {
	doing := releases.Doing(snap, active)
	notes := []string{fmt.Sprintf("v%d is still %s. It ends, and what it has changed is taken back.", active.Number, doing)}
	if releases.RunsCommand(snap, active) {
		if rpc.PrincipalOf(ctx).UndoableOnly() {
			return nil, rpc.Irreversible(fmt.Sprintf("stopping the release command of v%d halfway", active.Number))
		}
		notes = append(notes, "Its release command is stopped, and may have done a part of its work.")
	}
	if !r.Rollback.DryRun {
		why := "it was rolled back" + strings.TrimSuffix(" by "+rpc.PrincipalOf(ctx).Name, " by ")
		why += strings.TrimSuffix(fmt.Sprintf(": %.*s", maxReasonBytes, r.Rollback.Reason), ": ")
		if err := h.advance(ctx, r.RequestID, h.next(ctx, snap, active, why)); err != nil {
			return nil, err
		}
		snap = h.cfg.Store.Snapshot()
	}
	shown := releases.View(cmp.Or(snap.Release(active.Namespace, active.App, active.Number), active))
	return &msg.RollbackResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, Result: apps.Result{Release: shown, Notes: notes}}, nil
}

// rollbackPlan is the write that brings back a release.
type rollbackPlan struct {
	target *apps.Record
	write  msg.ObjectsWriteRequest
	reason string
	notes  []string
	// warnings name what will differ from the release, or from its variables.
	warnings []string
	// differs is set if the release has other code or variables than what runs.
	differs bool
	// losses say what the release would run without, although that stays. It then comes back only by its number.
	losses []string
}

// chooseRollback plans the return to a release. Without a number, that is the newest one that was live with other code or
// variables, so that a change of counts or domains does not hide the release before it. What a rollback has left is passed over.
func (h *Handlers) chooseRollback(ctx context.Context, snap *state.Snapshot, history *releases.History, number int) (*rollbackPlan, error) {
	if len(history.Records) == 0 { // its first release has just failed
		return nil, model.Errorf(model.CodeNotFound, "the app has no release any more")
	}
	app := history.Records[0].App
	for _, job := range history.Jobs {
		if o := snap.ObjectOfJob(job.Namespace, job.ID); o != nil {
			return nil, model.Errorf(model.CodeInvalid, "%q has the Kubernetes %s %q, which must match its manifest: "+
				"use kubectl rollout undo or helm rollback, or apply the earlier manifest", app, o.Key.Kind, o.Key.Name)
		}
	}
	newest := math.MaxInt
	for i, r := range slices.Backward(history.Records) {
		if r.Number == number && r.Withdrawn {
			return nil, model.Errorf(model.CodeInvalid, "v%d of %q was taken back: deploy it again, or choose from steppe releases %[2]s", number, app)
		}
		if r.Number == number && !r.WasLive() {
			return nil, model.Errorf(model.CodeInvalid, "v%d of %q has never been live: choose another from steppe releases %[2]s", number, app)
		}
		eligible := r.WasLive() && r.Number <= newest
		if eligible {
			newest = cmp.Or(r.Restores, newest)
		}
		if r.Number != number && (number != 0 || !eligible || r == history.Present || wasRebuilt(history.Records[i:])) {
			continue
		}
		plan, err := h.planRollback(ctx, snap, history.Jobs, history.Records[i:])
		if err != nil {
			return nil, err
		}
		if last := history.Records[len(history.Records)-1]; last.FromEnvSource() && number == 0 && plan.differs {
			plan.losses = append(plan.losses, fmt.Sprintf("v%d came from the env source, whose values no rollback changes: "+
				"correct them in your store. v%d differs in more than those.", last.Number, r.Number))
		}
		if plan.differs && number == 0 && len(plan.losses) > 0 {
			return nil, model.Errorf(model.CodeConflict, "%s To go back all the same: steppe rollback %s %d", strings.Join(plan.losses, " "), app, r.Number)
		}
		if plan.differs || number != 0 {
			return plan, plan.checkImages(snap)
		}
	}
	if number != 0 {
		return nil, model.Errorf(model.CodeNotFound, "%q has no release v%d (any more): see steppe releases %[1]s", app, number)
	}
	return nil, model.Errorf(model.CodeConflict, "%q has no earlier release with other code or variables for a service that runs: "+
		"see steppe releases %[1]s", app)
}

// wasRebuilt reports whether the first of some releases has set a variable, with which the next has built the same commit. The two
// are one change.
func wasRebuilt(since []*apps.Record) bool {
	if len(since) == 1 || !since[0].ChangesBuild || since[0].Commit == "" {
		return false
	}
	next := since[1]
	return next.WasLive() && next.Commit == since[0].Commit && len(next.Unbuilt) == 0 && next.Restores == 0
}

// planRollback plans the return to the first of some releases.
func (h *Handlers) planRollback(ctx context.Context, snap *state.Snapshot, jobs []*model.Job, since []*apps.Record) (*rollbackPlan, error) {
	to := since[0]
	p := &rollbackPlan{target: to, reason: fmt.Sprintf("code and variables of v%d", to.Number)}
	note := func(format string, args ...any) { p.notes = append(p.notes, fmt.Sprintf(format, args...)) }
	warn := func(format string, args ...any) { p.warnings = append(p.warnings, fmt.Sprintf(format, args...)) }
	if stale := to.StaleBuild(); stale != "" {
		warn("%s", stale)
	}
	note("This brings back the %s. Counts, domains and data stay as they are, and no migration is run or undone.", p.reason)
	if slices.ContainsFunc(jobs, apps.HasSourcedValues) {
		note("The variables from the env source keep their present values.")
	}
	for _, then := range to.Jobs {
		switch now := snap.Job(to.Namespace, then.Job.ID); {
		case apps.RunsOnce(then.Job):
		case !slices.Contains(jobs, now):
			warn("%s has left the app since, and does not come back. To get it: steppe undo %s",
				then.Job.ID, hint.InNamespace(to.Namespace, "job "+then.Job.ID))
		case !slices.ContainsFunc(jobs, func(job *model.Job) bool { return !job.Stop }) && !restores.StartsStopped(ctx):
			note("%s is stopped, and stays as it is.", now.ID)
		default:
			then.Job = apps.RolledBack(then.Job, now)
			then.Job.Stop = now.Stop && !restores.StartsStopped(ctx) // it must not start with other code than the rest
			for _, g := range now.TaskGroups {
				if earlier := then.Job.Group(g.Name); earlier != nil && g.Order() == model.OrderAuto { // the way back must be as safe as the way here
					earlier.Update = new(*g.Update)
				}
			}
			then.Job.SettleOrder() // with a volume or a fixed port, the earlier version cannot start first
			if unsealed := apps.Unsealed(then.Job, now); len(unsealed) > 0 && rpc.PrincipalOf(ctx).UndoableOnly() {
				return nil, rpc.Irreversible(fmt.Sprintf("revealing the secret %s, which v%d has as text,", unsealed[0], to.Number))
			}
			p.losses = append(p.losses, seq.Abridge(lossesOf(to, then.Job, now), 5)...)
			apps.SetRevision(then.Job, now.Meta[apps.MetaRevision])
			if apps.Replicated(now) && releases.Replaces(now, then.Job) {
				p.losses = append(p.losses, h.switchLosses(ctx, now)...)
			}
			p.write.Jobs = append(p.write.Jobs, replacing(now, then))
			p.planNetworks(snap, now)
			p.differs = p.differs || releases.Replaces(now, then.Job) || releases.OtherImages(snap, now, to)
		}
	}
	for _, job := range jobs {
		if len(to.Jobs) > 0 && to.Job(job.ID) == nil && !apps.RunsOnce(job) && !job.Stop && !restores.StartsStopped(ctx) {
			warn("%s was added since, and stays with its present code. To end it: steppe job stop %s", job.ID, hint.InNamespace(to.Namespace, job.ID))
		}
	}
	values := apps.FirstValues(since)
	for _, path := range seq.SortedKeys(values) {
		if !apps.FollowsProvider(path) && slices.ContainsFunc(p.write.Jobs, func(r msg.JobRegisterRequest) bool { return apps.Reads(r.Job, path) }) {
			if err := h.planVariable(ctx, snap, p, jobs, values[path]); err != nil {
				return nil, err
			}
		}
	}
	return p, nil
}

// planNetworks brings back the policy that stands for a Compose service's networks.
func (p *rollbackPlan) planNetworks(snap *state.Snapshot, job *model.Job) {
	name := policy.ServicePrefix + job.ID
	now := snap.NetworkPolicy(job.Namespace, name)
	i := slices.IndexFunc(p.target.Policies, func(then policy.Policy) bool { return then.Name == name })
	switch {
	case !p.target.HasPolicies && now != nil:
		p.warnings = append(p.warnings, fmt.Sprintf("v%d has no record of the networks of %s, so they stay as they are. "+
			"To get those back, apply its file.", p.target.Number, job.ID))
	case i < 0 && now != nil:
		p.differs = true
		p.write.DeletePolicies = append(p.write.DeletePolicies, msg.NameRequest{WriteOptions: msg.WriteOptions{Namespace: job.Namespace}, Name: name})
	case i < 0 || !snap.MeshConfig().InUse():
	case now == nil || !reflect.DeepEqual(now.Rules, p.target.Policies[i].Rules):
		p.differs = true
		p.write.Policies = append(p.write.Policies, p.target.Policies[i])
	}
}

// lossesOf describes the volumes and the URLs of databases that a job has now, and would lack in the version back of a release.
func lossesOf(to *apps.Record, back, now *model.Job) (losses []string) {
	had := releases.VolumeNames(back)
	for _, name := range releases.VolumeNames(now) {
		if !slices.Contains(had, name) {
			losses = append(losses, fmt.Sprintf("%s does not mount the volume %s in v%d, so it would not see that data, and could lose what it writes there.",
				now.ID, name, to.Number))
		}
	}
	for _, s := range to.Job(now.ID).Settings {
		present, found := apps.UnitOf(now, s.Group, s.Task)
		earlier, _ := apps.UnitOf(back, s.Group, s.Task)
		if s.Database != "" && found && present.HasVariable(s.Name) && earlier.Task != nil && !earlier.HasVariable(s.Name) {
			losses = append(losses, fmt.Sprintf("%s would have no %s, because v%d got it from %s, which is no longer attached.",
				now.ID, s.Name, to.Number, s.Database))
		}
	}
	for _, name := range apps.Unsealed(back, now) {
		losses = append(losses, fmt.Sprintf("%s has %s as text in v%d, so it would no longer be encrypted, and readers of the job would come to see it.",
			back.ID, name, to.Number))
	}
	return losses
}

// switchLosses describes what a database with a replica would lose when its servers are replaced.
func (h *Handlers) switchLosses(ctx context.Context, database *model.Job) []string {
	out, err := msg.DatabaseUnreplicated.Call(ctx, h.cfg.Caller, &msg.IDQuery{QueryOptions: msg.QueryOptions{Namespace: database.Namespace}, ID: database.ID})
	switch {
	case err != nil:
		return []string{fmt.Sprintf("A rollback switches to the replica, and %v.", err)}
	case len(out.Unreplicated) > 0:
		return []string{"A rollback switches to the replica, and " + apps.SwitchLoss(database.ID, out.Unreplicated) + "."}
	}
	return nil
}

// planVariable adds an earlier value to a rollback, unless the variable has it.
func (h *Handlers) planVariable(ctx context.Context, snap *state.Snapshot, p *rollbackPlan, jobs []*model.Job, sealed *model.SealedVariable) error {
	then, err := h.cfg.Secrets.Open(ctx, sealed)
	now := &model.Variable{}
	if present := snap.Variable(sealed.Namespace, sealed.Path); present != nil && err == nil {
		now, err = h.cfg.Secrets.Open(ctx, present)
	}
	if err != nil {
		return err
	}
	// What an env source has set stays as it is, because the earlier values may be revoked.
	for name := range apps.SourcedItems(seq.Map(p.target.Jobs, func(v trash.JobVersion) *model.Job { return v.Job }), then) {
		delete(then.Items, name)
	}
	maps.Copy(then.Items, apps.SourcedItems(jobs, now))
	if !maps.Equal(then.Items, now.Items) {
		p.differs = true
		p.write.Variables = append(p.write.Variables, msg.VariableRequest{
			WriteOptions: msg.WriteOptions{Namespace: sealed.Namespace}, Path: sealed.Path, Items: then.Items, CAS: &now.ModifyIndex,
		})
	}
	return nil
}

func (p *rollbackPlan) checkImages(snap *state.Snapshot) (err error) {
	for _, r := range p.write.Jobs {
		err = cmp.Or(err, releases.CheckImages(snap, p.target, r.Job.ID))
	}
	return err
}
