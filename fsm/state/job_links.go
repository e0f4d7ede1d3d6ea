package state

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// jobLink leads from something that a job names or has to that job. A job has several, which a table's indexes cannot express. They
// follow from the rows, and are neither hashed nor saved.
type jobLink struct {
	kind                linkKind
	name, namespace, id string
}

type linkKind uint8

const (
	linkApp linkKind = iota
	linkUnit
	linkSet
	linkService
	linkProvider
	linkVolume
	linkTrait
)

// Trait is a property that few jobs have.
type Trait string

// The traits by which JobsWith finds jobs.
const (
	// Database is that of the databases that Steppe manages, and User that of the jobs that have a stated link.
	Database    Trait = "database"
	User        Trait = "user"
	OnEveryNode Trait = "on every node"
	Scalable    Trait = "scalable"
	// NamesLate is that of jobs with services whose names only a node or a Kubernetes Service can give.
	NamesLate Trait = "names late"
	// Tagged jobs have tags for Traefik or Fabio.
	Tagged     Trait = "tagged"
	VolumeUser Trait = "volume user"
	Offerer    Trait = "offerer"
)

func compareLinks(a, b *jobLink) int {
	return cmp.Or(cmp.Compare(a.kind, b.kind), strings.Compare(a.name, b.name), comparePair(a.namespace, a.id, b.namespace, b.id))
}

// linksOf returns the links of a job, which may be nil.
func linksOf(job *model.Job) (all []jobLink) {
	if job == nil {
		return nil
	}
	add := func(kind linkKind, names ...string) {
		for _, name := range names {
			all = append(all, jobLink{kind, name, job.Namespace, job.ID})
		}
	}
	addTrait := func(t Trait, has bool) {
		if has {
			add(linkTrait, string(t))
		}
	}
	addAppLinks(job, add)
	if set := job.Meta[model.MetaSet]; set != "" {
		add(linkSet, set)
	}
	add(linkService, seq.Map(job.ServiceNames(), strings.ToLower)...)
	add(linkProvider, seq.Map(links.Of(job), func(l links.Link) string { return targetName(l.Target) })...)
	addTrait(User, links.HasStated(job))
	addTrait(OnEveryNode, job.OnEveryNode())
	addTrait(Tagged, tags.Uses(job))
	for _, g := range job.TaskGroups {
		volumes := seq.Map(g.VolumeRequests(), func(r *model.VolumeRequest) string { return withoutIndex(r.Source) })
		add(linkVolume, volumes...)
		addTrait(VolumeUser, len(volumes) > 0)
		addTrait(Offerer, len(g.Offers) > 0)
		addTrait(Scalable, g.Scaling != nil)
		for t, s := range g.EachService {
			name, final := job.ServiceName(g, t, s)
			addTrait(NamesLate, !final || model.IsPodChecks(name))
		}
	}
	slices.SortFunc(all, func(a, b jobLink) int { return compareLinks(&a, &b) })
	return slices.Compact(all)
}

// withoutIndex returns the name that the volumes of all instances of a group share.
func withoutIndex(volume string) string {
	name, _, _ := strings.Cut(volume, "[")
	return name
}

// linkJob updates the links after a change of a job.
func (x *Txn) linkJob(before, after *model.Job) {
	was, is := linksOf(before), linksOf(after)
	if slices.Equal(was, is) {
		return
	}
	order := tree.Order[jobLink]{Compare: compareLinks}
	for i := range was {
		x.links.Remove(&was[i], order, x.epoch)
	}
	for i := range is {
		x.links.Put(&is[i], order, x.epoch)
	}
}

// linked yields the jobs that have a link, by namespace and ID. The namespaces "" and "*" mean all.
func (s *Snapshot) linked(kind linkKind, name, namespace string) iter.Seq[*model.Job] {
	within := func(l *jobLink) int {
		order := cmp.Or(cmp.Compare(l.kind, kind), strings.Compare(l.name, name))
		if (Range{Namespace: namespace}).all() {
			return order
		}
		return cmp.Or(order, strings.Compare(l.namespace, namespace))
	}
	// Like any other iterator, it does not see later writes of a transaction.
	found, jobs := s.links.Scan(within, nil, false), *jobSchema.tree(s, byKey)
	return func(yield func(*model.Job) bool) {
		for l := range found {
			job := jobs.Get(func(j *model.Job) int { return comparePair(j.Namespace, j.ID, l.namespace, l.id) })
			if !yield(job) {
				return
			}
		}
	}
}

// JobsWith yields the jobs of a namespace, or with "" of all, that have a trait.
func (s *Snapshot) JobsWith(t Trait, namespace string) iter.Seq[*model.Job] {
	return s.linked(linkTrait, string(t), namespace)
}

// JobsOfSet yields the jobs of all namespaces whose model.MetaSet is a label.
func (s *Snapshot) JobsOfSet(label string) iter.Seq[*model.Job] { return s.linked(linkSet, label, "") }

// JobsWithService yields the jobs that have a service of a name, in any letter case.
func (s *Snapshot) JobsWithService(namespace, name string) iter.Seq[*model.Job] {
	return s.linked(linkService, strings.ToLower(name), namespace)
}

// JobsMounting yields the jobs that ask for a volume of a name, or for one that differs from it only in its index.
func (s *Snapshot) JobsMounting(namespace, volume string) iter.Seq[*model.Job] {
	return s.linked(linkVolume, withoutIndex(volume), namespace)
}

// JobsWithVolumes is JobsWith for the trait VolumeUser, which the packages of the model cannot name.
func (s *Snapshot) JobsWithVolumes(namespace string) iter.Seq[*model.Job] {
	return s.JobsWith(VolumeUser, namespace)
}

func targetName(t links.Target) string { return t.Namespace + "/" + t.Service + "/" + t.Job }

// JobsLinkedTo implements links.Index.
func (s *Snapshot) JobsLinkedTo(t links.Target) iter.Seq[*model.Job] {
	return s.linked(linkProvider, targetName(t), "")
}
