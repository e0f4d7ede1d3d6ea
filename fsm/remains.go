package fsm

import (
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/trash"
)

// Beside an app's jobs, steppe deploy and steppe apply store images, builds, variables and records. These stay while a job that
// needs them exists or is in the trash, so an undo finds them, and go in the same log entry as the last such job. A later step
// could take them from a new app of the same name.

//msgp:ignore departure

// projectVariables is the directory with one directory for each Compose project.
const projectVariables = "compose/"

// carriedKinds are the directories in which a project's files are stored.
var carriedKinds = []string{"files", "users", "secrets", "configs"}

// departure is what has left one namespace for good.
type departure struct {
	jobs    []*model.Job
	volumes []string
}

// dropRemains removes what was stored only for the jobs and volumes that a command has erased.
func (x *tx) dropRemains(changes []state.Change) {
	var gone map[string]*departure
	in := func(namespace string) *departure {
		if gone == nil {
			gone = map[string]*departure{}
		}
		if gone[namespace] == nil {
			gone[namespace] = &departure{}
		}
		return gone[namespace]
	}
	for i := range changes {
		if changes[i].After != nil {
			continue
		}
		switch was := changes[i].Before.(type) {
		case *model.Job:
			item := trash.Ref{Namespace: was.Namespace, Kind: trash.Job, Name: was.ID, Index: x.index}
			if projectOf(was) != "" && !was.IsChild() && x.Job(was.Namespace, was.ID) == nil && x.Trashed(item) == nil {
				in(was.Namespace).jobs = append(in(was.Namespace).jobs, was)
			}
		case *trash.Item:
			for _, v := range was.Jobs {
				if projectOf(v.Job) != "" && !x.Inherited(was) {
					in(was.Namespace).jobs = append(in(was.Namespace).jobs, v.Job)
				}
			}
		case *model.HostVolume:
			in(was.Namespace).volumes = append(in(was.Namespace).volumes, was.Name)
		case *trash.Volume:
			in(was.Volume.Namespace).volumes = append(in(was.Volume.Namespace).volumes, was.Volume.Name)
		}
	}
	if gone == nil || !x.follows(remainsAreDropped) {
		return
	}
	for _, namespace := range seq.SortedKeys(gone) {
		kept := x.keptJobs(namespace)
		x.dropAppImages(namespace, gone[namespace].jobs, kept)
		x.dropProjects(namespace, gone[namespace], kept)
	}
}

// projectOf returns the prefix of a job's Compose project, or "". Source code is deployed as such a project.
func projectOf(job *model.Job) string {
	if job.Meta[model.MetaSet] == "" || len(job.SearchDomains()) == 0 {
		return ""
	}
	if prefix, ok := strings.CutSuffix(job.SearchDomains()[0], sets.ProjectDomain); ok {
		return prefix
	}
	return ""
}

// keptJobs returns the job versions of a namespace that may yet run: by a revert, an undo, a rollback or a release's next stage.
func (x *tx) keptJobs(namespace string) (kept []*model.Job) {
	add := func(versions []trash.JobVersion) {
		kept = append(kept, seq.Map(versions, func(v trash.JobVersion) *model.Job { return v.Job })...)
	}
	for job := range x.JobsIn(namespace) {
		kept = slices.AppendSeq(kept, x.JobVersions(namespace, job.ID))
	}
	for item := range x.Trash(namespace) {
		add(item.Jobs)
	}
	for r := range x.ReleasesIn(namespace) {
		add(r.Jobs)
		for i := 0; r.Work != nil && i < len(r.Work.Stages); i++ {
			for _, encoded := range r.Work.Stages[i].Commands {
				command, _ := Step(encoded).Decode() // the rehearsal has decoded it before
				if c, ok := command.(*RegisterJob); ok {
					kept = append(kept, c.Job)
				}
			}
		}
	}
	return kept
}

// dropAppImages takes the names from the images that were built for the jobs, and drops their builds. The leader removes an
// image once it has neither a name nor a user.
func (x *tx) dropAppImages(namespace string, gone, kept []*model.Job) {
	unused := map[string]bool{}
	for _, job := range gone {
		for name := range images.AppNames(job) {
			unused[name] = true
		}
	}
	for _, job := range kept {
		for name := range images.AppNames(job) {
			delete(unused, name)
		}
	}
	all := slices.Collect(x.Builds(state.Range{Namespace: namespace}))
	for _, b := range all {
		if !b.Ended() { // the app is being deployed anew
			delete(unused, images.Canonical(b.Name))
		}
	}
	for _, b := range all {
		if unused[images.Canonical(b.Name)] {
			x.Delete(b)
		}
	}
	for _, img := range slices.Collect(x.Images()) {
		if img.Namespace == namespace && len(unused) > 0 {
			x.endNames(img, func(n images.Name) bool { return unused[n.Ref] })
		}
	}
}

// dropProjects erases the variables of the projects that have lost their last job. A project's record and its generated passwords
// stay for as long as its volumes: the record keeps other projects from getting those, and the passwords open their data.
func (x *tx) dropProjects(namespace string, gone *departure, kept []*model.Job) {
	ended := map[string]bool{}
	for _, job := range gone.jobs {
		ended[projectOf(job)] = true
	}
	for record := range x.Variables(state.Range{Namespace: namespace, Prefix: sets.Projects}) {
		project := path.Base(record.Path)
		if slices.ContainsFunc(gone.volumes, func(name string) bool { return strings.HasPrefix(name, project+"_") }) {
			ended[project] = true
		}
	}
	labels := map[string]bool{}
	for _, job := range kept {
		delete(ended, projectOf(job))
		labels[job.Meta[model.MetaSet]] = true
		if projectOf(job) == "" { // version 0.1 gave its jobs no search domain
			delete(ended, apps.NameOf(job))
		}
	}
	erase := func(variable string) {
		if x.Variable(namespace, variable) != nil && !slices.ContainsFunc(kept, func(job *model.Job) bool { return apps.Reads(job, variable) }) {
			_, _ = (&DeleteVariable{Namespace: namespace, Path: variable, Forever: true}).apply(x) // it never fails, and leaves a locked one
		}
	}
	for _, job := range gone.jobs {
		if label := job.Meta[model.MetaSet]; !labels[label] {
			erase(sets.Lists + path.Base(label))
		}
	}
	for _, project := range seq.SortedKeys(ended) {
		for _, kind := range carriedKinds {
			for _, v := range slices.Collect(x.Variables(state.Range{Namespace: namespace, Prefix: projectVariables + project + "/" + kind + "/"})) {
				erase(v.Path)
			}
		}
		if !x.hasVolumes(namespace, project, gone.jobs) {
			erase(projectVariables + project + "/generated")
			erase(sets.Projects + project)
		}
	}
}

// hasVolumes reports whether a project has left a volume, also in the trash. If it was renamed, only its jobs know their names.
func (x *tx) hasVolumes(namespace, project string, jobs []*model.Job) bool {
	var mounted []string
	for _, job := range seq.Select(jobs, func(job *model.Job) bool { return projectOf(job) == project }) {
		for _, g := range job.TaskGroups {
			mounted = append(mounted, seq.Map(g.VolumeRequests(), func(r *model.VolumeRequest) string { return r.SourceFor(0) })...)
		}
	}
	own := func(name string) bool { return strings.HasPrefix(name, project+"_") || slices.Contains(mounted, name) }
	in := state.Range{Namespace: namespace}
	return seq.Any(x.Volumes(in), func(v *model.HostVolume) bool { return own(v.Name) }) ||
		seq.Any(x.CSIVolumes(in), func(v *model.CSIVolume) bool { return own(v.ID) }) ||
		seq.Any(x.TrashedVolumes(), func(v *trash.Volume) bool { return v.Volume.Namespace == namespace && own(v.Volume.Name) })
}
