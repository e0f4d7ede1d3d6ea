package fsm

import (
	"cmp"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
)

// PutSource stores or deletes an app's repository, together with the steps that start and purge its jobs. It fails with
// conflict unless the source's ModifyIndex is that of the row, or 0 for a new one. No value.
type PutSource struct {
	Source repos.Source
	Delete bool
	Steps  []Step
}

func (c *PutSource) needsNewestLevel() bool { return c.Source.Files != nil }

func (c *PutSource) apart() string { return "source " + c.Source.Key() }

func (c *PutSource) apply(x *tx) (result, error) {
	next := &c.Source
	if next.App == "" || x.Txn.Namespace(next.Namespace) == nil {
		return nil, model.Errorf(model.CodeInvalid, "a repository needs an app and a namespace")
	}
	if cmp.Or(x.SourceOrWatch(next.Namespace, next.App), &repos.Source{}).ModifyIndex != next.ModifyIndex {
		return nil, changedMeanwhile("the repository of " + next.App)
	}
	for _, step := range c.Steps {
		if _, err := x.step(step); err != nil {
			return nil, err
		}
	}
	for _, b := range next.Branches() {
		if b.Job != "" && b.JobIndex == 0 {
			b.JobIndex = x.index
		}
	}
	next.ModifyIndex = x.index
	if c.Delete {
		x.Delete(next)
	} else {
		x.Put(next.Copy())
	}
	return nil, nil
}

// keepSources keeps the repositories. An old row would bring back a deleted key, and deploy the newest commit over what was restored.
func (r *rewinder) keepSources() {
	if !r.past {
		return
	}
	r.carry(state.TableSources)
	for s := range r.Live.Sources(state.Range{}) {
		r.keepNamespace(s.Namespace)
	}
}
