package advice

import (
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched/place"
)

// Apply returns a copy of a job with a remedy's steps applied, exactly as when the remedy was tested. It also returns the steps
// that change something other than this job. The copy is nil if no step changes the job. A step made for another version of the
// job is an error.
func Apply(job *model.Job, steps []*insight.Step) (changed *model.Job, rest []*insight.Step, err error) {
	for _, s := range steps {
		switch s.Do {
		case insight.DoReady, insight.DoDriver, insight.DoAllow, insight.DoRepair, insight.DoAdd, insight.DoScale, insight.DoWait, insight.DoStop:
			rest = append(rest, s)
			continue
		}
		if changed == nil {
			changed = job.Copy()
		}
		if s.To < 0 || !applies(changed, s) {
			return nil, nil, model.Errorf(model.CodeConflict, "the step %.200q does not fit group %.100q of job %q as it is now: explain the job again",
				s.Words(), s.Group, job.ID)
		}
		edit(changed, s)
	}
	return changed, rest, nil
}

// applies reports whether the job still has the setting that a step changes, with the step's original value.
func applies(job *model.Job, s *insight.Step) bool {
	g := job.Group(s.Group)
	if g == nil {
		return false
	}
	var r *model.Resources
	if i := slices.IndexFunc(g.Tasks, func(t *model.Task) bool { return t.Name == s.Task }); i >= 0 {
		r = g.Tasks[i].Resources
	}
	switch s.Do {
	case insight.DoLower:
		if s.What == place.DimDisk {
			return g.EphemeralDisk != nil && int64(g.EphemeralDisk.SizeMB) == s.From
		}
		return r != nil && s.From > 0 && int64(map[string]int{place.DimCPU: r.CPU, place.DimMemory: r.MemoryMB, place.DimCores: r.Cores}[s.What]) == s.From
	case insight.DoCount:
		return int64(g.Count) == s.From
	case insight.DoDrop, insight.DoLimit:
		return slices.ContainsFunc(rules(job, g), func(have rule) bool {
			return have.step.Where == s.Where && have.step.Task == s.Task && have.step.Position == s.Position && have.step.What == s.What
		})
	case insight.DoPort:
		return slices.ContainsFunc(g.Networks, func(n *model.NetworkResource) bool {
			return slices.ContainsFunc(n.ReservedPorts, func(p model.Port) bool { return p.Label == s.What })
		})
	case insight.DoDevice:
		return r != nil && s.Position >= 1 && s.Position <= len(r.Devices) && r.Devices[s.Position-1].Name == s.What
	case insight.DoMemoryNode:
		return r != nil
	}
	return s.Do == insight.DoDatacenter || s.Do == insight.DoPool || s.Do == insight.DoAvoid
}
