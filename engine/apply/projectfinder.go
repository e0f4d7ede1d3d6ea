package apply

import (
	"fmt"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/compose"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/verdict"
)

// projectFinder determines which of a namespace's existing Compose projects, if any, the files belong to.
//
// A project with an explicit name is identified by it. One that is only named after its directory is
// identified by the directory's path, since many are called docker. If the path does not help, because the
// files come from another machine or version 0.1 applied them, the services are compared with the jobs.
type projectFinder struct {
	namespace, host string
	outline         compose.Outline
	set             string          // the value of -set
	files           map[string]bool // ids of the job files that come with the project
	takesAll        bool            // assume that the set's jobs belong to the project unless they show otherwise

	survey *survey
	neighbours
	// fetch returns a whole job, or nil if it is gone.
	fetch func(id string) *model.Job
}

// add takes a job whose specification is known.
func (c *projectFinder) add(job *model.Job) {
	c.jobs = append(c.jobs, job.Outline())
	seq.Put(&c.whole, job.ID, job)
}

// where returns the whole jobs whose outlines meet a condition.
func (c *projectFinder) where(keep func(*model.JobOutline) bool) (jobs []*model.Job) {
	for _, o := range seq.Select(c.jobs, keep) {
		if _, isKnown := c.whole[o.ID]; !isKnown {
			seq.Put(&c.whole, o.ID, c.fetch(o.ID))
		}
		if job := c.whole[o.ID]; job != nil {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

// likeness says whether a group of jobs was created from the same project as the files.
type likeness int

const (
	different likeness = iota
	unsure
	same
)

// locate finds the existing project that the files belong to, or sets up a new one.
func (c *projectFinder) locate() (*projectPlace, error) {
	find := c.byName
	if c.set != "" {
		find = c.bySet
	}
	p, err := find()
	if err != nil {
		return nil, err
	}
	p.declared = c.outline.Name
	p.host = c.host
	p.dir = c.outline.Dir
	for _, job := range c.inSet(p.set) {
		owner := c.owner(job)
		switch {
		case owner != nil && owner.prefix != p.prefix, owner == nil && c.isOfOtherProject(job, p.name):
			p.foreign = append(p.foreign, job)
		case owner != nil, c.takesAll, c.belongsTo(job, p):
			p.own = append(p.own, job)
		default:
			p.doubtful = append(p.doubtful, job)
		}
	}
	if p.name == c.outline.Name { // adopt jobs without a set that use the project's volumes
		p.own = append(p.own, c.where(func(o *model.JobOutline) bool { return o.Meta[setMeta] == "" && c.hasOurVolume(o) && c.isService(o.ID) })...)
	}
	return p, nil
}

// belongsTo reports whether a job that no project record lists can be shown to belong to the project. Volume names
// prove that only for a project with an explicit name, since all directories with the same name, such as "docker",
// give the same prefix.
func (c *projectFinder) belongsTo(job *model.Job, p *projectPlace) bool {
	if domains := job.SearchDomains(); len(domains) > 0 && domains[0] == compose.Domain(p.prefix) {
		return true
	}
	isListed := c.files[job.ID] || slices.Contains(p.files, keyOf(c.namespace, job.ID))
	return c.isService(job.ID) || isListed || c.outline.Named && c.hasOurVolume(job.Outline())
}

func (c *projectFinder) inSet(set string) []*model.Job {
	label := sets.Label(c.namespace, set)
	return c.where(func(o *model.JobOutline) bool { return o.Meta[setMeta] == label })
}

// owner returns the record that lists a job, or nil.
func (c *projectFinder) owner(job *model.Job) *projectRecord {
	return c.record(func(r *projectRecord) bool {
		return job.Meta[setMeta] == sets.Label(c.namespace, r.set) && r.jobs[job.ID] != ""
	})
}

// ofRecord returns the jobs of a set that record r lists or, if r is nil, those that no record lists.
func (c *projectFinder) ofRecord(set string, r *projectRecord) []*model.Job {
	return slices.DeleteFunc(c.inSet(set), func(j *model.Job) bool { return c.owner(j) != r })
}

func (c *projectFinder) record(is func(*projectRecord) bool) *projectRecord {
	if i := slices.IndexFunc(c.records, is); i >= 0 {
		return c.records[i]
	}
	return nil
}

// isHere reports whether a project was last applied from these very files.
func (c *projectFinder) isHere(r *projectRecord) bool {
	if r.declared != c.outline.Name || r.host != c.host || c.host == uploadHost { // an upload's directory does not identify its project
		return false
	}
	then, _ := os.Stat(r.dir)
	now, _ := os.Stat(c.outline.Dir)
	return r.dir == c.outline.Dir || os.SameFile(then, now)
}

// known returns the projectPlace of a project that has a record.
func (c *projectFinder) known(r *projectRecord) *projectPlace {
	p := &projectPlace{projectRecord: *r, before: r.items()}
	if !c.isHere(r) && (r.host != uploadHost || c.host != uploadHost) {
		p.remark = fmt.Sprintf("These files belong to the project %q, which was last applied from %s on %s.", r.name, r.dir, r.host)
	}
	return p
}

// unrecorded returns the projectPlace of a project that has no record yet.
func (c *projectFinder) unrecorded(name, set string) *projectPlace {
	p := &projectPlace{projectRecord: projectRecord{name: name, set: set, prefix: name}}
	for n := 2; c.record(func(r *projectRecord) bool { return r.prefix == p.prefix }) != nil; n++ {
		p.prefix = fmt.Sprint(name, "-", n)
	}
	return p
}

// bySet locates the project in the set that the user named with -set.
func (c *projectFinder) bySet() (*projectPlace, error) {
	name := c.outline.Name
	if r := c.record(func(r *projectRecord) bool { return r.set == c.set && r.declared == name }); r != nil {
		return c.known(r), nil
	}
	if len(c.inSet(c.set)) > 0 {
		for _, r := range c.records { // the project was renamed, but keeps its set and its jobs
			if r.set == c.set && len(c.ofRecord(c.set, nil)) == 0 {
				p := c.known(r)
				p.name = name
				return p, nil
			}
		}
		return c.unrecorded(c.nameIn(c.set), c.set), nil
	}
	if r := c.record(c.isHere); r != nil { // -set is new: the existing jobs are rejected later, unless -force is given
		p := c.known(r)
		p.set, p.own = c.set, c.ofRecord(r.set, r)
		return p, nil
	}
	if c.isNameUsed(name) {
		name = c.freeName(projectName(c.set))
	}
	return c.unrecorded(name, c.set), nil
}

func (c *projectFinder) byName() (*projectPlace, error) {
	o := c.outline
	if r := c.record(c.isHere); r != nil {
		return c.known(r), nil
	}
	if r := c.record(func(r *projectRecord) bool { return r.name == o.Name }); r != nil && o.Named {
		return c.known(r), nil
	}
	r, doubted := c.moved()
	if r != nil {
		return c.known(r), nil
	}
	for _, set := range c.candidates() {
		jobs := c.ofRecord(set, nil)
		ours := slices.DeleteFunc(slices.Clone(jobs), func(j *model.Job) bool { return c.isOfOtherProject(j, o.Name) })
		switch likeness := c.compare(ours); {
		case likeness == same, o.Named && set == o.Name && c.isNamesake(jobs):
			return c.adopt(set), nil
		case likeness == unsure:
			doubted = append(doubted, set)
		}
	}
	slices.Sort(doubted)
	doubted = slices.Compact(doubted)
	if len(doubted) > 1 {
		return nil, model.Errorf(model.CodeConflict, "the sets %s run some of these services, and one of them may be this project. "+
			"Say which: -set with its name updates it, and -set with a new name runs this one beside them", strings.Join(doubted, ", "))
	}
	if len(doubted) == 1 {
		return nil, model.Errorf(model.CodeConflict, "the set %q runs some of these services, and may be this project or another one. "+
			"Say which: -set %[1]s updates it, and -set with a new name runs this one beside it", doubted[0])
	}
	return c.fresh(), nil
}

// moved looks for a project without an explicit name whose directory has moved: among the records whose directory no
// longer exists or is on another machine. If there is no certain match, it returns the names of the candidate sets.
func (c *projectFinder) moved() (found *projectRecord, doubted []string) {
	o := c.outline
	var alike []*projectRecord
	for _, r := range c.records {
		if o.Named || r.declared != o.Name || r.host == c.host && c.host != uploadHost && isProjectDir(r.dir) {
			continue
		}
		switch jobs := c.ofRecord(r.set, r); {
		case len(jobs) == 0 && (r.name == o.Name || r.name == c.besideName()), c.compare(jobs) == same:
			alike, doubted = append(alike, r), append(doubted, r.set)
		case c.compare(jobs) == unsure:
			doubted = append(doubted, r.set)
		}
	}
	if len(alike) > 1 { // several may have moved together, so compare the parent directories' names
		parent := func(dir string) string { return filepath.Base(filepath.Dir(dir)) }
		alike = slices.DeleteFunc(alike, func(r *projectRecord) bool { return parent(r.dir) != parent(o.Dir) })
	}
	if len(alike) == 1 {
		return alike[0], nil
	}
	return nil, doubted
}

// candidates returns the names of the applied sets that may contain this Compose project's jobs although no project record says so.
func (c *projectFinder) candidates() []string {
	o := c.outline
	sets := []string{o.Name, setOfDir(o.Dir)}
	if !o.Named {
		sets = append([]string{c.besideName()}, sets...)
	}
	for _, job := range c.jobs { // the directory may have had another name
		if o.Named && job.Meta[setMeta] != "" && c.hasOurVolume(job) {
			sets = append(sets, path.Base(job.Meta[setMeta]))
		}
	}
	return sets
}

// adopt returns the projectPlace of a project that already runs in a set but has no record. The set keeps its
// name.
func (c *projectFinder) adopt(set string) *projectPlace {
	p := c.unrecorded(c.nameIn(set), set)
	p.remark = fmt.Sprintf("These files belong to the set %q, which runs these services.", set)
	return p
}

// nameIn returns the project's name in a set without a record, as happens when the token may not write variables.
// If the jobs show that the project was named after the set, it keeps that name.
func (c *projectFinder) nameIn(set string) string {
	name := projectName(set)
	for _, job := range c.ofRecord(set, nil) {
		if domains := job.SearchDomains(); len(domains) > 0 && domains[0] == compose.Domain(name) {
			return name
		}
	}
	return c.outline.Name
}

// fresh returns the projectPlace of a new project.
func (c *projectFinder) fresh() *projectPlace {
	name := c.outline.Name
	if c.outline.Named || !c.isNameUsed(name) {
		return c.unrecorded(name, c.freeName(name))
	}
	other := c.freeName(c.besideName())
	p := c.unrecorded(other, other)
	p.remark = fmt.Sprintf("Another project is called %q, so this one runs beside it as %q. "+
		"To keep that name wherever the files are, write name: %[2]s in them.", name, other)
	return p
}

var notInProjectName = lazy.Regexp(`^[^a-z0-9]+|[^a-z0-9_-]`)

func projectName(text string) string {
	name := notInProjectName().ReplaceAllString(strings.ToLower(text), "")
	return name[:min(len(name), maxSetName/2)]
}

// besideName returns the project name to use when the directory's name is taken: PARENT-NAME.
func (c *projectFinder) besideName() string {
	return projectName(filepath.Base(filepath.Dir(c.outline.Dir)) + "-" + c.outline.Name)
}

func (c *projectFinder) isSetUsed(name string) bool {
	return len(c.inSet(name)) > 0 || c.record(func(r *projectRecord) bool { return r.name == name || r.set == name }) != nil
}

// isNameUsed reports whether another project may have volumes under the name.
func (c *projectFinder) isNameUsed(name string) bool {
	return c.isSetUsed(name) || slices.ContainsFunc(c.jobs, func(o *model.JobOutline) bool { return o.Meta[setMeta] != "" && c.hasOurVolume(o) })
}

func (c *projectFinder) freeName(name string) string {
	free := name
	for n := 2; free == "" || c.isSetUsed(free); n++ {
		free = strings.TrimPrefix(fmt.Sprint(name, "-", n), "-")
	}
	return free
}

// isProjectDir reports whether a directory of this machine has files for Compose.
func isProjectDir(dir string) bool {
	yaml, _ := filepath.Glob(filepath.Join(dir, "*compose*.y*ml"))
	chosen, _ := chosenComposeFiles(dir, convert.Options{})
	return len(ComposeFiles(dir))+len(yaml)+len(chosen) > 0
}

// compare reports whether the jobs were created from an earlier version of the files.
func (c *projectFinder) compare(jobs []*model.Job) likeness {
	tasks, common, alike := 0, 0, 0
	for _, job := range jobs {
		if c.files[job.ID] || c.outline.Named && c.hasOurVolume(job.Outline()) {
			return same
		}
		for _, t := range job.TaskGroups[0].Tasks {
			tasks++
			if service, ok := c.outline.Services[t.Name]; ok {
				common++
				if runsAlike(t, service) {
					alike++
				}
			}
		}
	}
	services := len(c.outline.Services)
	switch {
	case common == 0, alike == 0 && c.outline.Named && common < min(tasks, services):
		return different
	case alike == min(tasks, services), 2*alike > tasks+services-common:
		return same
	}
	return unsure
}

// isNamesake reports whether the jobs of a set with the project's name can be assumed to belong to the project.
func (c *projectFinder) isNamesake(jobs []*model.Job) bool {
	if slices.ContainsFunc(jobs, func(j *model.Job) bool { return c.isOfOtherProject(j, c.outline.Name) }) {
		return false
	}
	return len(jobs) > 0 && (setOfDir(c.outline.Dir) == c.outline.Name || slices.ContainsFunc(jobs, verdict.IsCompose))
}

func (c *projectFinder) isService(jobID string) bool {
	_, is := c.outline.Services[jobID]
	return is
}

// runsAlike reports whether a task has the same image and command as a service, ignoring the image's tag.
func runsAlike(t *model.Task, service compose.Container) bool {
	repository := func(image string) string {
		name, _, _ := strings.Cut(image, "@")
		last, _, _ := strings.Cut(path.Base(name), ":")
		return path.Join(path.Dir(name), last)
	}
	image, args := fmt.Sprint(t.Config["image"]), seq.Flatten[string](t.Config["args"])
	// names of built images include the project's, which may differ
	built := strings.HasPrefix(image, "localhost/") && strings.HasPrefix(service.Image, "localhost/")
	concealed := strings.Contains(strings.Join(args, ""), "${")
	return (built || repository(image) == repository(service.Image)) && (concealed || slices.Equal(args, service.Command))
}

// ownVolumes yields the volumes of a converted job that are named PROJECT_LABEL, each with its PROJECT part.
func ownVolumes(job *model.JobOutline) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for label, source := range job.Volumes {
			if project, ok := strings.CutSuffix(source, "_"+label); ok && !yield(source, project) {
				return
			}
		}
	}
}

func (c *projectFinder) hasOurVolume(job *model.JobOutline) bool {
	for _, project := range ownVolumes(job) {
		if project == c.outline.Name {
			return true
		}
	}
	return false
}

// isOfOtherProject reports whether a job's volumes are named after a Compose project other than the given one.
func (c *projectFinder) isOfOtherProject(job *model.Job, name string) bool {
	other := false
	for volume, project := range ownVolumes(job.Outline()) {
		if project == name || !c.outline.Named && project == c.besideName() {
			return false
		}
		other = other || !slices.Contains(c.outline.Volumes, volume)
	}
	return other
}
