package declare

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

// removals returns the tasks for the members of the set that no file has. Jobs and apps go early, because their successors may
// want their hosts and ports. The others go last, when nothing uses them any more.
func (c *change) removals() (early, late []*task) {
	if c.Edit != nil && c.Edit.Remove {
		return nil, []*task{{about: &declaration{Key: c.Edit.Key}, run: c.removeEdited}}
	}
	if c.Set == (kinds.Key{}) {
		return nil, nil
	}
	members := slices.SortedFunc(c.base.Members(c.Set), func(a, b *kinds.Record) int { return kinds.Compare(b.Key, a.Key) })
	for _, r := range members {
		d := c.declared[r.Key]
		isInFiles := d != nil && d.spec != nil || c.sources[r.Key] != nil
		if isInFiles || r.Key.IsManifest() || rows[r.Key.Kind].reads(c.who, r.Key) != nil { // the sender prunes Kubernetes objects
			continue
		}
		t := &task{about: &declaration{Key: r.Key}, run: func(ctx context.Context) error { return c.remove(ctx, r.Key) }}
		if slices.Contains([]string{kinds.KindApp, kinds.KindJob, kinds.KindCompose}, r.Key.Kind) {
			early = append(early, t)
		} else {
			late = append(late, t)
		}
	}
	return early, late
}

func (c *change) remove(ctx context.Context, key kinds.Key) error {
	row := rows[key.Kind]
	have, err := row.read(ctx, c.stage, key)
	if err != nil {
		return err
	}
	isInOtherFile := c.declared[key] != nil || c.apps[key] != nil
	if f := c.apps[appKey(key.Namespace, key.Name)]; key.Kind == kinds.KindCompose && f != nil {
		isInOtherFile = len(f.jobs) > 0 || f.converted != nil
	}
	step := kinds.Step{Key: key, Verb: kinds.Keep}
	switch {
	case have == nil || isInOtherFile || key.Kind == kinds.KindApp && !c.isOfItsBlock(key):
		c.release(key)
		return nil
	case row.remove == nil:
		step.Note = "no file has it, and " + row.stays
	case c.isStoppedInPart(key):
		step.Note = "no file has it, but export leaves out an app that is stopped in part: steppe app delete removes it"
	case !c.Prune:
		step.Note = "no file has it, and -prune removes it"
	default:
		if err := row.writes(c.who, key); err != nil {
			return err
		}
		err := row.remove(ctx, c.stage, key)
		if manual, is := err.(byCommand); is {
			step.Note = "no file has it, but " + string(manual)
			break
		}
		if err != nil {
			return err
		}
		step.Verb = kinds.Remove
		c.release(key)
	}
	c.result.Steps = append(c.result.Steps, step)
	return nil
}

// release takes an object out of the set.
func (c *change) release(key kinds.Key) {
	if rows[key.Kind].writes(c.who, key) == nil && c.mayApplySet() {
		c.forget = append(c.forget, key)
	}
}

// isStoppedInPart reports whether an object is an app of which only some processes are stopped, or a job of such an app.
func (c *change) isStoppedInPart(key kinds.Key) bool {
	if job := c.base.Job(key.Namespace, key.Name); key.Kind == kinds.KindJob && job != nil {
		key = appKey(key.Namespace, apps.NameOf(job))
	} else if key.Kind == kinds.KindCompose {
		key.Kind = kinds.KindApp
	}
	stopped, all := c.stoppedOf(key)
	return key.Kind == kinds.KindApp && stopped > 0 && stopped < all
}
