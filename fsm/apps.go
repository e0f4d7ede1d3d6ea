package fsm

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// PutApp stores the record of an app. It is a step of WriteObjects, so that it is applied together with the app's jobs and
// secrets. It fails with conflict unless the record's ModifyIndex is that of the row, or 0 for a new one. No value.
type PutApp struct{ App apps.Definition }

func (c *PutApp) apply(x *tx) (result, error) {
	next := c.App
	if next.Name == "" {
		return nil, model.Errorf(model.CodeInvalid, "an app needs a name")
	}
	if x.Txn.Namespace(next.Namespace) == nil {
		return nil, model.Errorf(model.CodeNotFound, "namespace %q not found", next.Namespace)
	}
	now := cmp.Or(x.App(next.Namespace, next.Name), &apps.Definition{CreateTime: x.time})
	if now.ModifyIndex != next.ModifyIndex {
		return nil, changedMeanwhile("the app " + next.Name)
	}
	next.CreateTime, next.ModifyIndex = now.CreateTime, x.index
	for _, path := range now.SecretPaths() { // a release has copied them to the app's jobs
		if v := x.Variable(next.Namespace, path); v != nil && !slices.Contains(next.SecretPaths(), path) && x.Lock(v.Namespace, path) == nil {
			x.Delete(v)
		}
	}
	x.Put(&next)
	return nil, nil
}

// dropLinksOfApps is the part of DropLinks for the jobs that apps and their releases keep.
func (x *tx) dropLinksOfApps() {
	for _, d := range slices.Collect(seq.Filter(x.Apps(state.Range{}), func(d *apps.Definition) bool { return d.Waiting.NeedsNewestLevel() })) {
		next := *d
		next.Waiting = d.Waiting.ForPreviousLevel()
		x.Put(&next)
	}
	priorHasLinks := func(p apps.Prior) bool { return p.Job != nil && hasLinks(*p.Job) }
	for _, r := range slices.Collect(x.AllReleases()) {
		next := *r
		if slices.ContainsFunc(r.Jobs, hasLinks) {
			next.Jobs = seq.Map(r.Jobs, withoutLinks)
			x.Put(new(next))
		}
		if r.Work != nil && slices.ContainsFunc(r.Work.Priors, priorHasLinks) {
			next.Work = new(*r.Work)
			next.Work.Priors = seq.Map(r.Work.Priors, func(p apps.Prior) apps.Prior {
				if p.Job != nil {
					p.Job = new(withoutLinks(*p.Job))
				}
				return p
			})
			x.Put(&next)
		}
	}
}
