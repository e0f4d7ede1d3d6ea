package declare

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/server/effects"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/verdict"
)

// changedJobs returns the jobs that have another version in after, and those that are gone.
func changedJobs(before, after *state.Snapshot) (written, purged []model.NamespacedID) {
	for _, c := range state.Diff(before, after, state.TableJobs) {
		switch was, now := state.Rows[model.Job](&c); {
		case now == nil:
			purged = append(purged, model.NamespacedID{Namespace: was.Namespace, ID: was.ID})
		case was == nil || was.JobModifyIndex != now.JobModifyIndex:
			written = append(written, model.NamespacedID{Namespace: now.Namespace, ID: now.ID})
		}
	}
	return written, purged
}

// listStarted adds the jobs that the change registers at once to the result.
func (c *change) listStarted() {
	for _, step := range c.steps {
		steps := []fsm.Body{step}
		if write, isNested := step.(*fsm.WriteObjects); isNested {
			steps = seq.Map(write.Steps, func(s fsm.Step) fsm.Body {
				body, _ := s.Decode() // the fork has applied it
				return body
			})
		}
		for _, body := range steps {
			if r, registers := body.(*fsm.RegisterJob); registers && c.starts(r.Job) {
				c.result.Jobs = append(c.result.Jobs, kinds.Started{Namespace: r.Job.Namespace, App: apps.NameOf(r.Job), ID: r.Job.ID, EvalID: r.Eval.ID})
			}
		}
	}
}

func (c *change) starts(job *model.Job) bool {
	now := c.snapshot().Job(job.Namespace, job.ID)
	return job.ActsFor == nil && !job.IsTemplate() && now != nil && !now.Stop
}

// laterCommands returns what the change's releases commit once their databases run and their release commands have succeeded.
func (c *change) laterCommands() (commands []fsm.Command, err error) {
	for _, body := range c.steps {
		steps := []fsm.Body{body}
		if write, isNested := body.(*fsm.WriteObjects); isNested && len(write.Steps) > 0 { // a release's record comes last
			last, _ := write.Steps[len(write.Steps)-1].Decode() // the fork has applied it
			steps = []fsm.Body{last}
		}
		put, isRelease := steps[0].(*fsm.PutRelease)
		if !isRelease || put.Work == nil || !put.Release.Status.Active() {
			continue
		}
		for _, stage := range put.Work.Stages {
			cmd, err := fsm.NewCommand(&fsm.WriteObjects{Steps: seq.Map(stage.Commands, func(c apps.Command) fsm.Step { return fsm.Step(c) })})
			if err != nil {
				return nil, err
			}
			commands = append(commands, cmd)
		}
	}
	return commands, nil
}

// outcome returns the state once all releases have written their jobs.
func (c *change) outcome() (*state.Snapshot, error) {
	later, err := c.laterCommands()
	if err != nil || len(later) == 0 {
		return c.snapshot(), err
	}
	fork := c.fork()
	for _, cmd := range later {
		if err := fork.try(cmd); err != nil {
			return nil, fmt.Errorf("the releases of this change are in each other's way: %w", proposal.Conceal(c.who, err))
		}
	}
	return fork.snapshot(), nil
}

// checkWhole applies the gates that look at several apps at once. A renamed job is removed by one step, and added by another.
func (c *change) checkWhole() error {
	after, err := c.outcome()
	if err != nil || c.Force {
		return err
	}
	written, purged := changedJobs(c.base, after)
	for _, step := range c.result.Steps {
		if step.Kind == kinds.KindJob && step.Verb == kinds.Keep {
			purged = append(purged, model.NamespacedID{Namespace: step.Namespace, ID: step.Name})
		}
	}
	for _, id := range written {
		if err := c.checkProviders(after, after.Job(id.Namespace, id.ID)); err != nil {
			return err
		}
	}
	isNew := func(id model.NamespacedID) bool { return c.base.Job(id.Namespace, id.ID) == nil }
	return effects.CheckVolumes(c.base, after, seq.Select(written, isNew), purged)
}

// checkProviders refuses, as the command does, an app block's new link to something that its namespace neither has nor gets.
func (c *change) checkProviders(after *state.Snapshot, job *model.Job) error {
	for _, u := range apps.Units(job) {
		had := c.base.Job(job.Namespace, job.ID).Group(u.Group.Name)
		for _, use := range u.Group.Uses {
			l := links.OfUse(job, u.Group, use)
			isNew := had.Use(use.Name) == nil && u.Setting(apps.KindUses, use.Name) != nil
			comes := l.Namespace != job.Namespace || c.apps[appKey(l.Namespace, use.Name)] != nil
			if isNew && !comes && len(l.Providers(after)) == 0 {
				return invalid("%s: uses %q: the namespace has no such service or database: add its block", appKey(job.Namespace, apps.NameOf(job)), use.Name)
			}
		}
	}
	return nil
}

// forecast says what follows from the change, as far as its author may know.
func (c *change) forecast(ctx context.Context) (*kinds.Effects, error) {
	after, err := c.outcome()
	if err != nil {
		return nil, err
	}
	written, purged := changedJobs(c.base, after)
	changed := seq.Select(slices.Concat(written, purged), func(id model.NamespacedID) bool { return c.mayReadJobs(id.Namespace) })
	out := &kinds.Effects{}
	for _, id := range changed {
		of := func(what string) string { return fmt.Sprintf("%s (job %s in %s)", what, id.ID, id.Namespace) }
		out.Opens = append(out.Opens, seq.Map(effects.Opened(c.base, after, id), of)...)
		out.Left = append(out.Left, seq.Map(effects.LeftBehind(c.base, after, id), of)...)
	}
	whole, err := fsm.NewCommand(c.command())
	if err != nil {
		return nil, err
	}
	later, _ := c.laterCommands() // outcome has encoded them
	evictions, err := c.evictions(after)
	if err != nil {
		return nil, err
	}
	answer, end, err := c.cfg.Follow(ctx, slices.Concat([]fsm.Command{whole}, later, evictions))
	if err != nil {
		out.Incomplete = "the instances were not simulated: " + proposal.Conceal(c.who, err).Error()
		return out, ctx.Err()
	}
	out.Incomplete = answer.Unended
	if len(c.changedNodes()) > 0 { // labels and pools bear on all jobs
		for _, fate := range seq.Select(answer.Allocs, func(f *insight.Fate) bool { return c.mayReadJobs(f.Namespace) }) {
			changed = append(changed, model.NamespacedID{Namespace: fate.Namespace, ID: fate.JobID})
		}
	}
	c.addInstances(out, answer, end.Snapshot(), changed)
	out.Rereads, out.AtRisk = c.rereads(after, out.Instances), c.atRisk(ctx, end)
	return out, nil
}

// atRisk names the apps that survive the loss of any one machine now, and would not in the state after the change.
func (c *change) atRisk(ctx context.Context, end *state.Store) (list []string) {
	after := c.downWithLoss(ctx, end)
	if len(after) == 0 {
		return nil
	}
	before := c.downWithLoss(ctx, c.cfg.Store.Fork(c.base))
	for _, key := range seq.SortedKeysFunc(after, kinds.Compare) {
		runs := func(job *model.Job) bool { return !job.Stop && verdict.Works(c.base, job) }
		users := append(c.base.UsersOf(key.Namespace, key.Name), key.Name) // a database's risks are those of its apps
		wasAtRisk := slices.ContainsFunc(users, func(app string) bool { return before[appKey(key.Namespace, app)] != "" })
		if !wasAtRisk && slices.ContainsFunc(c.base.Target(key.Namespace, key.Name).Jobs, runs) {
			list = append(list, after[key])
		}
	}
	return list
}

// downWithLoss says of each app that the author may read, and that a machine's loss would take down, how that is.
func (c *change) downWithLoss(ctx context.Context, fork *state.Store) map[kinds.Key]string {
	down := map[kinds.Key]string{}
	for _, m := range cmp.Or(c.cfg.Outlook(ctx, fork), &loss.Outlook{}).Machines {
		for _, r := range m.Risks {
			if key := appKey(r.Namespace, r.App); r.Down && r.App != "" && down[key] == "" && c.mayReadJobs(r.Namespace) {
				down[key] = fmt.Sprintf("if %s is lost, %s", m.Name, r.Text)
			}
		}
	}
	return down
}

// addInstances takes the part of a simulation that the change has caused: all about its own jobs, and the evictions of others.
func (c *change) addInstances(out *kinds.Effects, answer *insight.Answer, end *state.Snapshot, changed []model.NamespacedID) {
	concerned := map[model.NamespacedID]bool{}
	for _, id := range changed {
		concerned[id] = true
	}
	for _, fate := range answer.Allocs {
		if a := end.Alloc(fate.AllocID); a == nil || a.PreemptedByAllocation == "" {
			continue
		}
		if !c.mayReadJobs(fate.Namespace) {
			out.Evicted++
			continue
		}
		fate.Reason, concerned[model.NamespacedID{Namespace: fate.Namespace, ID: fate.JobID}] = kinds.Evicted, true
	}
	out.Instances = seq.Select(answer.Allocs, func(f *insight.Fate) bool { return concerned[model.NamespacedID{Namespace: f.Namespace, ID: f.JobID}] })
	out.Groups = seq.Select(answer.Groups, func(g *insight.Outcome) bool {
		return concerned[model.NamespacedID{Namespace: g.Namespace, ID: g.JobID}]
	})
}

// rereads names the jobs whose instances stay, and whose templates read a variable that the change rewrites or removes.
func (c *change) rereads(after *state.Snapshot, fates []*insight.Fate) (list []string) {
	replaced := map[model.NamespacedID]bool{}
	for _, f := range seq.Select(fates, func(f *insight.Fate) bool { return f.What == insight.FateUpdates }) {
		replaced[model.NamespacedID{Namespace: f.Namespace, ID: f.JobID}] = true
	}
	for _, change := range state.Diff(c.base, after, state.TableVariables) {
		was, now := state.Rows[model.SealedVariable](&change)
		if was == nil || !c.mayReadJobs(was.Namespace) {
			continue
		}
		for job := range after.JobsIn(was.Namespace) {
			isReplaced := now != nil && replaced[model.NamespacedID{Namespace: job.Namespace, ID: job.ID}]
			runs := !job.Stop && job.ParentID == "" && !job.IsTemplate()
			if runs && !isReplaced && apps.Reads(job, was.Path) {
				list = append(list, fmt.Sprintf("job %s in %s reads the variable %s", job.ID, job.Namespace, was.Path))
			}
		}
	}
	return list
}
