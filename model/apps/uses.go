package apps

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/links"
)

// usesMark begins the names of the variables that UsesPath returns.
const usesMark = "uses-"

// UsesPath returns the variable in which the leader keeps what a uses block gives to the tasks of a job. A changed block gets another,
// so that the instances of the earlier version keep theirs.
func UsesPath(jobID string, use *model.Use) string {
	return fmt.Sprintf("%s%s%08x", acl.OwnedVariables(jobID), usesMark, crc32.ChecksumIEEE([]byte(jsonText(use))))
}

// usesLines returns the part of the unit's template that passes the variables of its group's services.
func (u Unit) usesLines() []string {
	const format = "{{ with nomadVar %q }}{{ range .Tuples }}{{ .K }}={{ .V | toJSON }}\n{{ end }}{{ end }}\n"
	return seq.Map(links.ServiceUses(u.Job, u.Group), func(use *model.Use) string { return fmt.Sprintf(format, UsesPath(u.Job.ID, use)) })
}

// WriteUses gives the tasks of a job the variables of the services that it uses. Cron jobs and release commands have their service's.
func WriteUses(job *model.Job) {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			if len(g.Uses) > 0 && job.ActsFor == nil {
				Unit{job, g, t}.WriteTemplate()
			}
		}
	}
}

// SetUse gives the unit's group a uses block for a service.
func (u Unit) SetUse(use *model.Use) { u.put(u.Mark(KindUses, use.Name), blockText(use)) }

// SetOffer gives the unit's group an offer block.
func (u Unit) SetOffer(offer *model.Offer) { u.put(u.Mark(KindOffer, offer.Name), blockText(offer)) }

// blockText returns the value of a setting for a block, which may be nil.
func blockText[T any](block *T) string {
	if block == nil {
		return ""
	}
	return jsonText(block)
}

// withBlock returns a list in which one block, which may be nil, has the value of a setting.
func withBlock[T any](list []*T, old *T, value string) []*T {
	var block *T
	_ = json.Unmarshal([]byte(value), &block) // "" leaves it nil
	switch i := slices.Index(list, old); {
	case block == nil:
		return seq.Select(list, func(other *T) bool { return other != old })
	case i >= 0:
		list[i] = block
		return list
	}
	return append(list, block)
}

// ReopensOffer reports whether an earlier version of a job offers something that the present one does not.
func ReopensOffer(earlier, now *model.Job) bool {
	return slices.ContainsFunc(earlier.TaskGroups, func(g *model.TaskGroup) bool {
		return slices.ContainsFunc(g.Offers, func(o *model.Offer) bool {
			kept := narrowed(o, now)
			return len(kept.Namespaces)+len(kept.Variables) < len(o.Namespaces)+len(o.Variables)
		})
	})
}

// narrowed returns what a job still has of an offer.
func narrowed(o *model.Offer, now *model.Job) *model.Offer {
	present := &model.Offer{}
	for _, g := range now.TaskGroups {
		present = cmp.Or(g.Offer(o.Name), present)
	}
	common := func(a, b []string) []string {
		return seq.Select(a, func(name string) bool { return slices.Contains(b, name) })
	}
	return &model.Offer{Name: o.Name, Namespaces: common(o.Namespaces, present.Namespaces), Variables: common(o.Variables, present.Variables)}
}
