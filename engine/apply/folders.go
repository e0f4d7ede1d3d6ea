package apply

// This file applies the Compose projects in the folders of a set. Each is a Set of its own, whose writes join the change of the whole.

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// addFolder takes a folder with a Compose project. It returns the files with jobs and blocks beside that.
func (b *Bundle) addFolder(dir string) ([]string, error) {
	b.folders = append(b.folders, dir)
	found, err := b.filesIn(dir, nil)
	if err != nil {
		return nil, err
	}
	return found[len(ComposeFiles(dir)):], b.noteUnread(dir, found)
}

// noteUnread names what looks like objects in a project's folder, and is not applied. That keeps -prune from removing them.
func (b *Bundle) noteUnread(dir string, read []string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil: // a container's data may be another user's
			return nil
		case d.IsDir() && path != dir && (d.Name()[0] == '.' || d.Name() == "node_modules"):
			return fs.SkipDir
		case !d.Type().IsRegular() || slices.Contains(read, path) || !hasEnding(path, ".yaml", ".yml", ".hcl"):
			return nil
		}
		data, _ := ReadSource(nil, path, convert.MaxSourceBytes) // what cannot be read has no objects
		isCompose := slices.Contains(ComposeFiles(filepath.Dir(path)), path)
		if isCompose || convert.Recognize(data) == convert.Kubernetes || jobspec.HasBlocks(data) || IsJobFile(data) {
			if filepath.Dir(path) != dir { // filesIn has named the others
				b.o.warn("%s is not applied, because it is within the folder of the Compose project %s: move it out", path, dir)
			}
			b.skipped = append(b.skipped, convert.Source{Name: path, Data: append(data, path...)}) // a folder names its project
		}
		return nil
	})
}

// checkOneProject refuses Compose files of several folders, which would be merged as one project.
func (b *Bundle) checkOneProject() error {
	for _, name := range b.foundCompose {
		top := filepath.Dir(b.foundCompose[0])
		if b.set != nil {
			top = filepath.Dir(b.set.From)
		}
		if dir := filepath.Dir(name); dir != top && !slices.Contains(seq.Map(b.projectDirs, filepath.Clean), dir) {
			return model.Errorf(model.CodeInvalid,
				"%s is a Compose file in a folder of its own: name it compose.yaml to make that a project, or move it away", name)
		}
	}
	return nil
}

// appsIn returns the app blocks of a folder's own files.
func (b *Bundle) appsIn(dir string) []kinds.Object {
	return seq.Select(b.Objects, func(o kinds.Object) bool {
		return o.Kind == kinds.KindApp && filepath.Dir(o.From) == filepath.Clean(dir)
	})
}

// readFolders converts the projects one after the other, so that each avoids the names that those before it have taken.
func (s *Set) readFolders(ctx context.Context) error {
	b := s.bundle
	if len(b.folders) > 0 && (b.set == nil || b.isCode) {
		return model.Errorf(model.CodeInvalid, "%s is a Compose project: apply it by itself, or give the directory a set block", b.folders[0])
	}
	s.reserveNames()
	places := map[string]string{s.name(): "the set"}
	if s.place != nil {
		places[s.name()] = s.place.dir
	}
	for _, dir := range b.folders {
		namespace, name := namespaceOf(s.o), ""
		for _, app := range seq.Select(b.appsIn(dir), func(o kinds.Object) bool { return o.Name == filepath.Base(dir) }) {
			namespace, name = app.Namespace, app.Name
		}
		project := s.newProject(namespace, name)
		if err := project.readReviewed(ctx, dir); err != nil {
			return err
		}
		if other, isTaken := places[project.name()]; isTaken && !s.options.converts {
			return model.Errorf(model.CodeInvalid, "%s: the Compose project is called %q, as %s is: give one of them another name", dir, project.Name(), other)
		}
		places[project.name()] = dir
		s.projects, b.Notes = append(s.projects, project), append(b.Notes, seq.Select(project.bundle.Notes, isRefusal)...)
	}
	return nil
}

func isRefusal(n convert.Note) bool { return n.Verdict == convert.Refused }

// newProject returns the Set of a folder. Without a name, that is the project's own.
func (s *Set) newProject(namespace, name string) *Set {
	session := &Session{Client: s.o.Client, Log: s.o.Log, parent: s.o}
	if session.Client != nil {
		session.Client = session.Client.WithNamespace(namespace)
	}
	o := s.options
	project := NewSet(session, Options{
		Set: name, Prune: o.Prune, DryRun: o.DryRun, Force: o.Force, Copied: o.Copied || o.upload != nil, Register: o.Register, Reason: o.Reason,
		Build: o.Build, Conversion: o.Conversion, compares: o.compares, converts: o.converts, setGiven: name != "", whole: true,
	})
	project.parent, project.survey = s, s.survey
	return project
}

// readProject reads only the Compose files of a folder. They get nothing from the shell, so that they mean the same on every machine.
func (s *Set) readProject(ctx context.Context, dir string) error {
	options := s.begin(ctx)
	options.Env, options.EnvDir = nil, dir
	files, err := chosenComposeFiles(dir, options)
	if err != nil {
		return err
	}
	if len(files) == 0 {
		files = ComposeFiles(dir)
	}
	for _, file := range files {
		data, err := ReadSource(nil, file, convert.MaxSourceBytes)
		if err != nil {
			return err
		}
		s.bundle.Sources[convert.Compose] = append(s.bundle.Sources[convert.Compose], convert.Source{Name: file, Data: data})
	}
	if err := s.convertAll(ctx, options); err != nil {
		return err
	}
	if err := s.bundle.order(); err != nil || s.options.converts {
		return err
	}
	s.survey.reserve(s)
	beside := s.parent.bundle.appsIn(dir)
	for _, app := range beside {
		hasJobs := runsByItself(app) || s.bundle.declares(kinds.Key{Kind: kinds.KindJob, Namespace: app.Namespace, Name: app.Name})
		if app.Name != s.Name() && !hasJobs && len(appOf(app).Jobs) == 0 {
			return model.Errorf(model.CodeInvalid, "%s: the Compose project beside the app %q is called %q: give the block and the folder the same name",
				app.From, app.Name, s.Name())
		}
	}
	return s.checkAppBlock(beside, fmt.Sprintf("name the folder %s after it", dir))
}

// checkAppBlock refuses a project that would run in another namespace than the block of its app beside it says.
func (s *Set) checkAppBlock(beside []kinds.Object, remedy string) error {
	blocks := seq.Select(beside, func(o kinds.Object) bool { return o.Name == s.Name() })
	if s.place == nil || len(blocks) != 1 || blocks[0].Namespace == namespaceOf(s.o) {
		return nil
	}
	return model.Errorf(model.CodeInvalid, "%s: the app %q is in the namespace %s, and its Compose project would run in %s: %s",
		blocks[0].From, s.Name(), blocks[0].Namespace, namespaceOf(s.o), remedy)
}

// reserveNames keeps the projects of the folders from the names of the jobs that the other files are about to make.
func (s *Set) reserveNames() {
	b := s.bundle
	if len(b.folders) == 0 || s.options.converts {
		return
	}
	s.survey.reserve(s)
	for _, l := range b.declared {
		s.survey.reserveJob(l.Job.Namespace, l.Job.Outline())
	}
	for _, o := range b.Objects {
		isOfProject := slices.Contains(b.folders, filepath.Dir(o.From)) || o.Name == s.Name()
		if o.Kind == kinds.KindDatabase || o.Kind == kinds.KindApp && !isOfProject && runsByItself(o) {
			s.survey.reserveJob(o.Namespace, &model.JobOutline{ID: o.Name, Services: []string{o.Name}})
		}
	}
}

// appOf returns the attributes of an app's block, which the parser has checked.
func appOf(block kinds.Object) *kinds.App {
	spec, _ := kinds.Named(block.Kind).Decode(block.Spec)
	app, _ := spec.(*kinds.App)
	return cmp.Or(app, &kinds.App{})
}

func runsByItself(block kinds.Object) bool {
	app := appOf(block)
	return app.Image != "" || app.Git != nil
}

// planFolders adds the steps of the projects. Of those that change, it says how they behave differently than under Compose.
func (s *Set) planFolders(ctx context.Context) error {
	for _, project := range s.projects {
		if err := project.planOwn(ctx); err != nil {
			return err
		}
		if !slices.ContainsFunc(project.steps, (*Step).changes) {
			continue
		}
		for _, n := range seq.Select(project.bundle.Notes, func(n convert.Note) bool { return n.Verdict != convert.Mapped && !isRefusal(n) }) {
			s.o.note("%-10s %s: %s", n.Verdict, n.Place, n.Text)
		}
	}
	return nil
}

// parts returns the set itself, and the projects of its folders.
func (s *Set) parts() []*Set { return append([]*Set{s}, s.projects...) }

// allSteps returns the steps of all parts, with those that the servers have planned last.
func (s *Set) allSteps() (steps []*Step) {
	for _, part := range s.parts() {
		steps = append(steps, seq.Select(part.steps, func(st *Step) bool { return !st.Declared })...)
	}
	return append(steps, seq.Select(s.steps, func(st *Step) bool { return st.Declared })...)
}

// root returns the set that the command has made.
func (s *Set) root() *Set { return cmp.Or(s.parent, s) }
