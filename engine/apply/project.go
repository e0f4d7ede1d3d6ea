package apply

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/compose"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/verdict"
)

// projectRecord is the stored description of a Compose project. It is kept in a variable rather than in the jobs'
// meta, because changing that would restart them.
type projectRecord struct {
	prefix     string // unique in the namespace; see compose.Site.Prefix
	set        string
	name       string // the name used in its volumes' names
	declared   string // the name by Compose's rules, which other projects may have too
	host       string // machine that the project was last applied from, in dir
	dir        string
	repository string // see Options.Repository
	chosen     string // the Compose file that its last deploy has named, unless its directory means the same
	exported   string // see compose.ExportField
	stack      string // the last value of -stack, if any
	// jobs maps each of the project's jobs to its DNS search domains. They are kept here because a job that is
	// unchanged since version 0.1 applied it does not have them in its meta.
	jobs map[string]string
	// files are the keys of the jobs from job files that were applied together with the project.
	files []string
}

// jobItem is the prefix of a record's item keys for jobs; the job's id follows it.
const jobItem = "job."

func (r *projectRecord) items() map[string]string {
	items := map[string]string{"set": r.set, "name": r.name, "declared": r.declared, "host": r.host, "directory": r.dir}
	for id, domains := range r.jobs {
		items[jobItem+id] = domains
	}
	if len(r.files) > 0 {
		items["files"] = strings.Join(r.files, "\n")
	}
	if r.repository != "" {
		items["repository"] = r.repository
	}
	if r.stack != "" {
		items["stack"] = r.stack
	}
	if r.exported != "" {
		items["exported"] = r.exported
	}
	if r.chosen != "" {
		items["chosen"] = r.chosen
	}
	return items
}

func readProjectRecord(v *model.Variable) *projectRecord {
	origin := sets.OriginOf(v.Items)
	r := &projectRecord{
		prefix: path.Base(v.Path), set: v.Items["set"], name: v.Items["name"], declared: v.Items["declared"],
		host: origin.Host, dir: origin.Directory, repository: origin.Repository, chosen: v.Items["chosen"], exported: v.Items["exported"],
		stack: v.Items["stack"], jobs: map[string]string{},
		files: strings.FieldsFunc(v.Items["files"], func(r rune) bool { return r == '\n' }),
	}
	for key, domains := range v.Items {
		if id, ok := strings.CutPrefix(key, jobItem); ok {
			r.jobs[id] = domains
		}
	}
	return r
}

// projectPlace describes the cluster's side of the Compose project being applied: its stored record and its existing jobs.
type projectPlace struct {
	projectRecord
	before map[string]string // the items of its record in the cluster
	own    []*model.Job
	// foreign are the jobs of other projects in the same set, and doubtful those that may belong to other projects.
	// Such jobs exist because version 0.1 put all directories with the same name into one set.
	foreign, doubtful []*model.Job
	remark            string
}

// isNeighbours reports whether a variable's key may belong to another project in the same set.
func (p *projectPlace) isNeighbours(key string) bool {
	if p == nil {
		return false
	}
	_, variable, _ := strings.Cut(key, "/")
	parts := strings.Split(variable, "/")
	return slices.ContainsFunc(slices.Concat(p.foreign, p.doubtful), func(job *model.Job) bool {
		return reads(job, variable) || len(parts) > 2 && (parts[0] == "compose" && parts[1] != p.name || parts[0] == "nomad" && parts[2] == job.ID)
	})
}

// project converts a Compose project, taking the namespace's existing jobs into account, and names the set after
// it.
func (s *Set) project(ctx context.Context, sources []convert.Source, o convert.Options) (*convert.Result, error) {
	if s.options.converts { // the job files may be for another cluster
		o.Plugins = nil
		if o.NetworkIs(convert.NetworkOff) {
			o.Network = func() convert.Network { return convert.NetworkUnknown }
		}
		return convertWatched(compose.Convert, sources, o)
	}
	c := &projectFinder{namespace: namespaceOf(s.o), survey: s.survey, files: map[string]bool{}, takesAll: s.options.prunesAll()}
	for _, l := range s.bundle.jobs { // the job files that are applied along with it
		c.files[l.Job.ID] = true
	}
	if s.options.setGiven {
		c.set = s.options.Set
	}
	c.host, _ = os.Hostname() // on an error, the directory alone identifies the files' location
	if s.options.upload != nil {
		c.host = uploadHost
	}
	r, err := compose.Apply(sources, o, func(outline compose.Outline) (site compose.Site, err error) {
		c.outline = outline
		c.outline.Named = outline.Named || s.parent != nil || s.options.watch != nil // a set is applied from many machines, so its folders prove nothing
		if s.place, err = c.locateIn(ctx, s.o.Client); err != nil {
			return site, err
		}
		if err := cmp.Or(s.checkExport(c), s.checkChosen(sources)); err != nil {
			return site, err
		}
		s.place.exported, s.place.repository = outline.Exported, s.options.Repository
		if s.options.Deploy != nil {
			s.place.chosen = s.chosenFile()
		}
		site = c.site(s.place)
		if s.options.Stack != nil {
			s.place.stack = strconv.FormatBool(*s.options.Stack)
		}
		if s.place.stack != "" {
			site.Stack = new(s.place.stack == "true")
		}
		site.Services, err = kubernetesNames(ctx, s.o, c.namespace)
		return site, err
	})
	if err != nil {
		return nil, err
	}
	if s.place.remark != "" && s.parent == nil && s.options.watch == nil {
		s.o.note("%s", s.place.remark)
	}
	s.options.Set = s.place.set
	s.readList(ctx)
	return r, nil
}

// checkExport refuses an export whose name is that of an app from anywhere else, even from an earlier export. Its services would
// join or replace the app's, and only those of its volumes that are new would get its data.
func (s *Set) checkExport(c *projectFinder) error {
	exported, name := c.outline.Exported, s.place.name
	exists := slices.ContainsFunc(c.jobs, func(o *model.JobOutline) bool { return apps.NameOf(o.Header()) == name })
	if exported == "" || exported == s.place.exported || !exists || s.options.Force {
		return nil
	}
	return model.Errorf(model.CodeConflict, "this is an export of %s, and the app %q exists here, with data that an export does not replace. "+
		"Deploy it to another cluster or -namespace, or first run steppe app delete %[2]s. To merge it into the app anyway: -force", exported, name)
}

// chosenFile returns the name of the file that was given in place of a directory, if that makes a difference.
func (s *Set) chosenFile() string {
	file := s.options.file
	if file == "" || slices.Equal(ComposeFiles(filepath.Dir(file)), []string{file}) {
		return ""
	}
	return filepath.Base(file)
}

// checkChosen refuses to deploy a directory's usual Compose files, which are often for development, over a project that runs from
// another file there.
func (s *Set) checkChosen(sources []convert.Source) error {
	if s.options.Deploy == nil || s.options.Force || s.options.file != "" || s.place.chosen == "" || len(s.place.own) == 0 {
		return nil
	}
	file := filepath.Join(filepath.Dir(sources[0].Name), s.place.chosen)
	names := seq.Map(sources, func(source convert.Source) string { return filepath.Clean(source.Name) })
	if _, err := os.Stat(file); err != nil || names[len(names)-1] == file {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the app %q runs from %s: to update it, run steppe deploy %[2]s. To replace that with %s: -force",
		s.place.name, file, strings.Join(names, " and "))
}

// kubernetesNames returns the service names that a namespace's Kubernetes objects have, or get while no Service selects them.
func kubernetesNames(ctx context.Context, o *Session, namespace string) (names []string, err error) {
	list, err := newObjectIndex(o).list(ctx, namespace)
	if err != nil {
		return nil, unlessAbsent(err)
	}
	for _, object := range list.Objects {
		if object.Kind == "Service" || object.Memo[kube.MemoLate] != "" {
			names = append(names, object.Name)
		}
	}
	return names, nil
}

// site tells the Compose converter the project's name and prefix, and the jobs that already exist in the namespace.
func (c *projectFinder) site(p *projectPlace) compose.Site {
	site := compose.Site{Name: p.name, App: p.set, Prefix: p.prefix, Own: p.own, Others: c.survey.planned(c.namespace)}
	for _, job := range c.jobs {
		if slices.Contains(p.own, c.whole[job.ID]) {
			continue
		}
		if r := c.owner(job.Header()); r != nil && !verdict.IsCompose(job.Header()) {
			job.Meta[model.MetaSearch] = r.jobs[job.ID]
		}
		site.Others = append(site.Others, job)
	}
	return site
}

// recordProject adds the step that stores the Compose project's record. It precedes the job steps, so that a retry after a
// failure identifies the same project.
func (s *Set) recordProject(b *Bundle) {
	if s.place == nil {
		return
	}
	jobs := map[string]string{}
	files := slices.Clone(s.place.files)
	for _, job := range s.place.own { // including jobs that are no longer in the files
		if domains, listed := s.place.jobs[job.ID]; listed {
			jobs[job.ID] = domains
		}
	}
	for _, l := range b.jobs {
		if l.converted && verdict.IsCompose(l.Job) {
			jobs[l.Job.ID] = l.Job.Meta[model.MetaSearch]
		} else {
			files = append(files, keyOf(l.Job.Namespace, l.Job.ID))
		}
	}
	slices.Sort(files)
	s.place.jobs, s.place.files = jobs, slices.Compact(files)
	if maps.Equal(s.place.before, s.place.items()) {
		return
	}
	st := s.add(VerbUpdate, "project", "", s.place.name, variableWrite(namespaceOf(s.o), sets.Projects+s.place.prefix, s.place.items(), nil))
	st.excuse = model.CodeDenied // a token without rights to variables can still apply jobs
	st.hidden = true
}

// locateIn locates the project among the records and the jobs of a cluster.
func (c *projectFinder) locateIn(ctx context.Context, client *api.Client) (*projectPlace, error) {
	var unread error
	c.fetch = func(id string) *model.Job {
		job, _, err := client.Jobs().Get(ctx, id, &api.Query{Namespace: c.namespace})
		if err == nil {
			return job
		}
		if !notFound(err) {
			unread = err
		}
		return nil
	}
	if c.survey.neighbours[c.namespace] == nil {
		c.whole = map[string]*model.Job{}
		if err := c.readRecords(ctx, client); err != nil {
			return nil, err
		}
		if err := cmp.Or(c.readOutlines(ctx, client), unread); err != nil {
			return nil, err
		}
		seq.Put(&c.survey.neighbours, c.namespace, new(c.neighbours))
	}
	c.neighbours = *c.survey.neighbours[c.namespace]
	c.records = slices.Concat(c.records, c.survey.reservedIn(c.namespace).records)
	place, err := c.locate()
	if unread != nil { // what was located without that job may be another project
		return nil, unread
	}
	return place, err
}

func (c *projectFinder) readOutlines(ctx context.Context, client *api.Client) error {
	stubs, _, err := client.Jobs().List(ctx, &api.Query{Namespace: c.namespace, Params: map[string]string{"outline": "true"}})
	for _, stub := range seq.Select(stubs, func(j *model.JobListStub) bool { return j.ParentID == "" }) {
		if stub.Outline != nil {
			c.jobs = append(c.jobs, stub.Outline)
		} else if job := c.fetch(stub.ID); job != nil { // as in readRecords
			c.add(job)
		}
	}
	return err
}

func (c *projectFinder) readRecords(ctx context.Context, client *api.Client) error {
	list, _, err := client.Variables().List(ctx, &api.Query{Namespace: c.namespace, Prefix: sets.Projects, Params: map[string]string{"projects": "true"}})
	for _, v := range list {
		if v.Items == nil { // the token may not read it, or the leader has yet to be upgraded
			if v, _, err = client.Variables().Get(ctx, v.Path, &api.Query{Namespace: c.namespace}); unlessAbsent(err) != nil {
				return err
			} else if err != nil {
				continue
			}
		}
		c.records = append(c.records, readProjectRecord(v))
	}
	return unlessAbsent(err)
}

// readJobs returns the jobs of a namespace, excluding the children of periodic and parameterized jobs.
func readJobs(ctx context.Context, client *api.Client, namespace string) (jobs []*model.Job, err error) {
	stubs, _, err := client.Jobs().List(ctx, &api.Query{Namespace: namespace, Params: map[string]string{"spec": "true"}})
	if err != nil {
		return nil, err
	}
	for _, stub := range seq.Select(stubs, func(j *model.JobListStub) bool { return j.ParentID == "" }) {
		job := stub.Spec
		if job == nil { // as in readRecords
			if job, _, err = client.Jobs().Get(ctx, stub.ID, &api.Query{Namespace: namespace}); notFound(err) {
				continue
			} else if err != nil {
				return nil, err
			}
		}
		jobs = append(jobs, job)
	}
	return jobs, nil
}
