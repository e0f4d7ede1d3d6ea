package timeline

import (
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/timeline"
)

func (d *deriver) pair(before, after *replica.Pair) {
	if before == nil || after == nil || d.snap.Job(after.Namespace, after.Name) == nil {
		return
	}
	e, t := ofJob(timeline.Operation, d.snap.Job(after.Namespace, after.Name)), after.Takeover
	switch promoted := t != nil && (before.Takeover == nil || *before.Takeover != *t); {
	case promoted && t.Cause != "":
		d.problem(e, because("failed over from "+t.From+" to "+t.To, t.Cause))
	case promoted:
		d.add(e, "switched its primary from "+t.From+" to "+t.To)
	case after.Mode == replica.InSync && before.Mode != replica.InSync:
		d.add(e, "has a replica in sync")
	case after.Mode != replica.InSync && before.Mode == replica.InSync:
		d.add(e, "commits without its replica")
	}
}
