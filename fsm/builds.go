package fsm

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
)

// PutBuild records a build or its progress, and drops the oldest records of its namespace. It fails with conflict if the build
// has ended. No value.
type PutBuild struct{ Build builds.Build }

func (c *PutBuild) apart() string { return "build " + c.Build.ID }

func (c *PutBuild) apply(x *tx) (result, error) {
	next := c.Build
	if next.ID == "" || x.Txn.Namespace(next.Namespace) == nil {
		return nil, model.Errorf(model.CodeInvalid, "a build needs an ID and a namespace")
	}
	next.CreateIndex, next.CreateTime = x.index, x.time
	if now := x.Build(next.Namespace, next.ID); now != nil {
		if err := x.checkBuilding(next.Namespace, next.ID); err != nil {
			return nil, err
		}
		next.CreateIndex, next.CreateTime = now.CreateIndex, now.CreateTime
	}
	next.ModifyIndex = x.index
	if next.Ended() {
		next.EndTime = x.time
	}
	x.Put(&next)
	ended := slices.Collect(seq.Filter(x.Builds(state.Range{Namespace: next.Namespace}), (*builds.Build).Ended))
	slices.SortStableFunc(ended, func(a, b *builds.Build) int { return cmp.Compare(b.ModifyIndex, a.ModifyIndex) })
	for _, old := range ended[min(len(ended), builds.MaxKept):] {
		x.Delete(old)
	}
	return nil, nil
}

// checkBuilding refuses a build that has ended, so that one which gave way cannot take the name from its successor.
func (x *tx) checkBuilding(namespace, id string) error {
	if b := x.Build(namespace, id); b == nil || b.Ended() {
		return model.Errorf(model.CodeConflict, "build %s has ended", id)
	}
	return nil
}
