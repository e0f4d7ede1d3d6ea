package region

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict/rollout"
)

// awaitPace is how often a region is looked at while its job is not settled.
const awaitPace = 500 * time.Millisecond

// Names is the option -regions.
type Names []string

// Flag registers the option.
func (n *Names) Flag(fs *flag.FlagSet) {
	fs.Func("regions", "Roll out to these `regions` in turn, with commas between them. The app keeps its other regions, which stay as they are.", n.set)
}

func (n *Names) set(text string) error {
	for name := range strings.SplitSeq(text, ",") {
		if name = strings.TrimSpace(name); name == "" || slices.Contains(*n, name) {
			return errors.New("name each region once, as in eu,us")
		}
		*n = append(*n, name)
	}
	return nil
}

// Step does a command's work in the region of o, with spread in its session. While that is rehearsing, it must write nothing.
// Otherwise it returns when its jobs run or have failed.
type Step func(ctx context.Context, o *base.IO, spread *apply.Spread) error

// Rollout takes a change through several regions.
type Rollout struct {
	// Block is the job's, or nil. Only are the regions of -regions.
	Block *model.Multiregion
	Only  Names
	// Namespace is where the token must be able to submit jobs. Without it, the step's rehearsal must check that.
	Namespace string
	// DryRun shows the rehearsal, and ends after it.
	DryRun, Detach bool

	o        *base.IO
	spread   *apply.Spread
	strategy model.MultiregionStrategy
	numbers  map[model.NamespacedID]int
}

// Run checks all regions, rehearses in each, and then makes the change region by region.
func (r *Rollout) Run(ctx context.Context, o *base.IO, step Step) error {
	r.o = o
	if err := r.prepare(ctx); err != nil {
		return err
	}
	if r.DryRun {
		shares := seq.Map(r.spread.Regions, func(name string) *Share { return &Share{IO: o.InRegion(name)} })
		return Each(ctx, shares, func(s *Share) error { return step(ctx, s.IO, r.spread) })
	}
	for _, name := range r.spread.Regions {
		var said bytes.Buffer // the real step says it all again
		quiet := *o.InRegion(name)
		quiet.Out, quiet.Err = &said, &said
		if err := step(ctx, &quiet, r.spread); err != nil {
			loud := o.InRegion(name)
			_, _ = said.WriteTo(loud.Err)
			defer o.Say("No region was changed.")
			return reported(loud, err)
		}
	}
	r.numbers = r.spread.EndRehearsal()
	err := r.roll(ctx, step)
	if ctx.Err() != nil {
		o.Say("The regions that have begun go on, and the others wait. Run the command again to resume.")
		return ctx.Err()
	}
	for _, id := range slices.SortedFunc(maps.Keys(r.numbers), func(a, b model.NamespacedID) int { return strings.Compare(a.ID, b.ID) }) {
		o.Say("\nJob %q, rollout %d:", base.Clean(id.ID), r.numbers[id])
		all := copiesOf(ctx, o, id, r.spread.Regions)
		table(ctx, o, o.Err, all)
		remembered := cmp.Or(all[0].Job, &model.Job{}).Multiregion.Names()
		if rest := seq.Select(remembered, func(name string) bool { return !slices.Contains(r.spread.Regions, name) }); len(rest) > 0 {
			o.Say("This rollout has left out %s. To bring all regions to it: -regions %s",
				base.Clean(strings.Join(rest, ", ")), base.Clean(strings.Join(remembered, ",")))
		}
	}
	return err
}

func (r *Rollout) prepare(ctx context.Context) error {
	block := r.Block
	if block == nil {
		block = &model.Multiregion{Strategy: &model.MultiregionStrategy{MaxParallel: 1}}
		block.Regions = seq.Map(r.Only, func(name string) *model.MultiregionRegion { return &model.MultiregionRegion{Name: name} })
	}
	names := block.Names()
	if i := slices.IndexFunc(r.Only, func(name string) bool { return !slices.Contains(names, name) }); i >= 0 {
		return model.Errorf(model.CodeInvalid, "-regions: the multiregion block does not name region %.64q", r.Only[i])
	}
	names = seq.Select(names, func(name string) bool { return r.Only == nil || slices.Contains(r.Only, name) })
	r.strategy = *block.Strategy
	r.strategy.MaxParallel = cmp.Or(r.strategy.MaxParallel, len(names))
	if r.Detach && (r.strategy.MaxParallel < len(names) || r.strategy.OnFailure == model.FailAll) {
		return model.Errorf(model.CodeInvalid, "this command takes the change from one region to the next, so it has to wait: leave out -detach")
	}
	needs := []acl.Capability{acl.SubmitJob, acl.RegisterJob}
	if r.DryRun || r.Namespace == "" {
		needs = nil
	}
	all, err := check(ctx, r.o, names, r.Namespace, needs)
	if err != nil {
		return fmt.Errorf("%w. To leave a region out, name the others with -regions", err)
	}
	for _, s := range all {
		if first := all[0]; s.Version != first.Version || s.Level != first.Level {
			return model.Errorf(model.CodeConflict, "region %q runs %s at feature level %d, and region %q %s at level %d: upgrade both, "+
				"or name regions that agree with -regions. %s", first.Name, first.Version, first.Level, s.Name, s.Version, s.Level, apply.NothingChanged)
		}
	}
	r.spread = &apply.Spread{Block: block, Regions: names, Sources: names, Log: r.o.Err}
	if home, err := r.o.Client.Regions().Status(ctx, r.Namespace, needs...); err == nil { // an image that the user has just loaded is here
		r.spread.Sources = append([]string{home.Name}, seq.Select(names, func(name string) bool { return name != home.Name })...)
	}
	return nil
}

// outcome is the end of one region's step.
type outcome struct {
	position int
	err      error
}

// roll keeps max_parallel regions busy. After a failure it starts no more, and fails those that on_failure names.
func (r *Rollout) roll(ctx context.Context, step Step) (first error) {
	names := r.spread.Regions
	ended := make(chan outcome)
	var cancels []context.CancelFunc
	doomed := map[int]bool{}
	for busy, halted := 0, false; ; busy-- {
		for ; !halted && ctx.Err() == nil && busy < r.strategy.MaxParallel && len(cancels) < len(names); busy++ {
			own, cancel := context.WithCancel(ctx)
			defer cancel()
			position := len(cancels)
			cancels = append(cancels, cancel)
			go func() { ended <- outcome{position, r.update(own, names[position], step)} }()
		}
		if busy == 0 {
			break
		}
		end := <-ended
		if end.err == nil || doomed[end.position] || ctx.Err() != nil {
			continue
		}
		first = cmp.Or(first, end.err)
		if r.strategy.OnFailure == model.FailLocal {
			continue
		}
		halted = true
		if !r.hasFailed(ctx, names[end.position]) { // a region that is only cut off or full says nothing of the change
			continue
		}
		for i, cancel := range cancels {
			if i > end.position || i < end.position && r.strategy.OnFailure == model.FailAll {
				doomed[i] = true
				cancel()
			}
		}
	}
	for i, name := range names {
		o := r.o.InRegion(name)
		if doomed[i] {
			_ = reported(o, r.takeBack(ctx, o)) // the command fails anyway
		} else if i >= len(cancels) && ctx.Err() == nil {
			o.Say("Not started, because of the failure above.")
		}
	}
	return first
}

// update does the step in one region, and waits for its jobs. A step that resumes may have had nothing to write or to follow.
func (r *Rollout) update(ctx context.Context, region string, step Step) error {
	o := r.o.InRegion(region)
	err := step(ctx, o, r.spread)
	for id, number := range r.numbers {
		if err == nil && !r.Detach {
			err = await(ctx, o, id, number)
		}
	}
	return reported(o, err)
}

func await(ctx context.Context, o *base.IO, id model.NamespacedID, number int) error {
	reads := base.Poll(o, awaitPace, func(ctx context.Context) (*Copy, error) {
		c := inspect(ctx, o.Client, id)
		return c, c.err
	})
	for said := ""; ; {
		c, err := reads.Next(ctx)
		switch {
		case err != nil:
			return err
		case c.reverted.Rollout() == number:
			return model.Errorf(model.CodeConflict, "job %q has failed here, and was reverted", id.ID)
		case c.Job == nil || c.Job.Stop || c.Job.Rollout() != number && c.Job.Rollout() != 0:
			return model.Errorf(model.CodeConflict, "job %q is not at rollout %d here: it was reverted, stopped or changed meanwhile", id.ID, number)
		case c.Word == standing.Failed:
			return model.Errorf(model.CodeConflict, "job %q has failed: %s", id.ID, c.Detail)
		case c.Job.IsTemplate() || c.Word == standing.Complete || c.Word == standing.Idle || c.Word == standing.Stopped:
			return nil
		case c.Word == model.JobStatusRunning && !c.Job.RunsToCompletion(), rollout.IsPerNode(c.Job) && c.deployment == nil && len(c.allocs) == 0:
			return nil
		}
		if text := strings.TrimSuffix(c.Word+": "+c.Detail, ": "); text != said {
			said = text
			o.Say("Job %q is %s", base.Clean(id.ID), base.Clean(text))
		}
	}
}

// hasFailed reports whether a region has tried the rollout, and found it unhealthy.
func (r *Rollout) hasFailed(ctx context.Context, region string) bool {
	for id, number := range r.numbers {
		c := copiesOf(ctx, r.o, id, []string{region})[0]
		if c.Word == standing.Failed && c.Job.Rollout() == number || c.reverted.Rollout() == number {
			return true
		}
	}
	return false
}

// takeBack fails the rollout in a region. As after any failed deployment, the job is reverted only if it has auto_revert.
func (r *Rollout) takeBack(ctx context.Context, o *base.IO) error {
	for id, number := range r.numbers {
		c := inspect(ctx, o.Client, id)
		q := &api.Query{Namespace: id.Namespace}
		switch {
		case c.err != nil:
			return fmt.Errorf("job %q may still run rollout %d: %w", id.ID, number, c.err)
		case c.Job.Rollout() != number || c.Word == standing.Failed:
			continue
		case c.deployment.Active():
			o.Say("Failing the deployment of job %q, because of the failure in another region.", base.Clean(id.ID))
			if _, err := o.Client.Deployments().Fail(ctx, c.deployment.ID, q); err != nil {
				return err
			}
			continue
		}
		versions, _, err := o.Client.Jobs().Versions(ctx, id.ID, q)
		if err != nil {
			return err
		}
		before := seq.Find(slices.Values(versions), func(v *model.Job) bool { return v.Stable && v.Rollout() < number })
		reverts := func(g *model.TaskGroup) bool {
			return cmp.Or(c.Job.DeploymentStrategy(g), &model.UpdateStrategy{}).AutoRevert
		}
		if before == nil || !slices.ContainsFunc(c.Job.TaskGroups, reverts) {
			o.Say("Job %q keeps rollout %d: it has no auto_revert, or no earlier stable version.", base.Clean(id.ID), number)
			continue
		}
		o.Say("Reverting job %q to version %d, because of the failure in another region.", base.Clean(id.ID), before.Version)
		if _, err := o.Client.Jobs().Revert(ctx, &api.Revert{JobID: id.ID, JobVersion: before.Version, EnforcePriorVersion: &c.Job.Version}, q); err != nil {
			return err
		}
	}
	return nil
}
