package layout

// This file gives Compose projects their own files back.

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

var (
	safeFolder = lazy.Regexp(`^(\w[\w.@+-]{0,127}/)*\w[\w.@+-]{0,127}$`)
	// safeMember matches the paths in a project's folder that mean nothing to git, and the same on every file system.
	safeMember = lazy.Regexp(`^(\w[\w.@+-]{0,127}/)*(\w[\w.@+-]{0,127}|\.env(\.\w{1,32})?)$`)
	// isApplied matches the files that apply would read as objects of their own.
	isApplied = lazy.Regexp(`(?i)\.(hcl|nomad|nv\.json|network-policy\.json)\.*$`)
)

func isSafeMember(f kinds.File) bool {
	return safeMember().MatchString(f.Name) && !isApplied().MatchString(f.Name)
}

// addProjects adds the projects whose stored files are current, and takes their jobs and variables out of the export.
func addProjects(files map[string][]byte, exported *kinds.Export, cluster Cluster) (folders []string, err error) {
	for _, source := range exported.Projects {
		folder, project, err := place(source, folders, exported, cluster)
		if err != nil {
			return nil, err
		}
		if project.Stale != "" {
			if err := checkAbsent(source, project.Stale, cluster); err != nil {
				return nil, err
			}
			exported.Warnings = append(exported.Warnings, fmt.Sprintf("The %s is written as jobs, and not as its files: %s.", source.Key, project.Stale))
			continue
		}
		for _, f := range source.Files {
			files[path.Join(folder, f.Name)] = []byte(f.Text)
		}
		folders = append(folders, folder)
		replace(exported, source, project, folder)
	}
	return folders, nil
}

// foldersFor returns the folder that a project has had in the set, which may be "", and the one that it gets otherwise.
func foldersFor(source kinds.Source) []string {
	return []string{source.Path, path.Join(plainName(source.Namespace), source.Name)}
}

// needsBlock reports whether a project would get another name or namespace without the block of its app beside it.
func needsBlock(source kinds.Source, project apply.Project) bool {
	return source.Namespace != model.DefaultNamespace || !project.IsNamed
}

// place chooses the folder of a project, and checks its files there.
func place(source kinds.Source, taken []string, exported *kinds.Export, cluster Cluster) (string, apply.Project, error) {
	if len(source.Files) == 0 {
		return "", apply.Project{Stale: "it builds, has binary or large files or some outside its folder, or a secret that is written with escapes"}, nil
	}
	if i := slices.IndexFunc(source.Files, func(f kinds.File) bool { return !isSafeMember(f) }); i >= 0 {
		return "", apply.Project{Stale: fmt.Sprintf("a file may not have the name %.80q there", source.Files[i].Name)}, nil
	}
	for _, folder := range seq.Select(foldersFor(source), func(folder string) bool { return isFree(folder, source, taken, exported) }) {
		project, err := cluster.Check(source, path.Base(folder))
		if fits := path.Base(folder) == source.Name || !needsBlock(source, project); fits || project.Stale != "" || err != nil {
			return folder, project, err
		}
	}
	return "", apply.Project{Stale: "its folder would be within another's"}, nil
}

// checkAbsent refuses to write a project's jobs into a directory that has its files, since that would then have them twice.
func checkAbsent(source kinds.Source, why string, cluster Cluster) error {
	present := seq.Select(foldersFor(source), func(folder string) bool { return folder != "" && cluster.HasProject(folder) })
	if len(present) == 0 {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the directory has the Compose project %s, which export can only write as jobs: %s. "+
		"Export into another directory. Nothing was written", present[0], why)
}

// isWithin compares paths as the file systems do that disregard case.
func isWithin(name, folder string) bool {
	return strings.HasPrefix(strings.ToLower(name)+"/", strings.ToLower(folder)+"/")
}

// isFree reports whether a project can have a folder. Of all that is in it, apply reads only the project and the HCL files at its top.
func isFree(folder string, source kinds.Source, taken []string, exported *kinds.Export) bool {
	overlaps := func(other string) bool { return isWithin(folder, other) || isWithin(other, folder) }
	isOfNamespace := func(key kinds.Key) bool {
		return key != source.Key && strings.EqualFold(plainName(key.Namespace), folder)
	}
	return safeFolder().MatchString(folder) && !slices.ContainsFunc(taken, overlaps) &&
		!slices.ContainsFunc(exported.Projects, func(other kinds.Source) bool { return isOfNamespace(other.Key) }) &&
		!slices.ContainsFunc(exported.Manifests, func(m kinds.Manifest) bool { return isOfNamespace(m.Key) })
}

// replace takes out of the export what a project's files describe.
func replace(exported *kinds.Export, source kinds.Source, project apply.Project, folder string) {
	exported.Jobs = slices.DeleteFunc(exported.Jobs, func(j kinds.ExportedJob) bool { return slices.Contains(project.Objects, jobKey(j.Job)) })
	exported.Objects = slices.DeleteFunc(exported.Objects, func(o kinds.Object) bool { return slices.Contains(project.Objects, o.Key) })

	key, kind := kinds.Key{Kind: kinds.KindApp, Namespace: source.Namespace, Name: source.Name}, kinds.Named(kinds.KindApp)
	i := slices.IndexFunc(exported.Objects, func(o kinds.Object) bool { return o.Key == key })
	if i < 0 { // a warning says why the app is left out
		return
	}
	block := &exported.Objects[i]
	spec, _ := kind.Decode(block.Spec) // the servers have encoded it
	app := spec.(*kinds.App)
	app.Jobs = slices.DeleteFunc(app.Jobs, func(id string) bool {
		return slices.Contains(project.Objects, kinds.Key{Kind: kinds.KindJob, Namespace: key.Namespace, Name: id})
	})
	block.Spec = kind.Encode(app)
	switch isBare := len(kind.Tree(app)) == 0; {
	case block.From == "" && isBare && !needsBlock(source, project):
		exported.Objects = slices.Delete(exported.Objects, i, i+1)
	case (needsBlock(source, project) || source.Path == "") && path.Dir(block.From) != folder:
		exported.Files = slices.DeleteFunc(exported.Files, func(f kinds.File) bool { return f.Name == block.From })
		block.From = path.Join(folder, "app.hcl")
	default:
		block.From = cmp.Or(block.From, path.Join(folder, "app.hcl"))
	}
}

// outsideOf takes the paths out of the export at which apply would not read a file, because they are in a project's folder.
func outsideOf(folders []string, exported *kinds.Export) {
	isUnread := func(name string) bool {
		isAtTop := isSafePath(name) && slices.Contains(folders, path.Dir(name))
		return !isAtTop && slices.ContainsFunc(folders, func(folder string) bool { return isWithin(name, folder) })
	}
	forget := func(from *string) {
		if isUnread(*from) {
			*from = ""
		}
	}
	exported.Files = slices.DeleteFunc(exported.Files, func(f kinds.File) bool { return isUnread(f.Name) })
	for i := range exported.Objects {
		forget(&exported.Objects[i].From)
	}
	for i := range exported.Jobs {
		forget(&exported.Jobs[i].From)
	}
	for i := range exported.Manifests {
		forget(&exported.Manifests[i].From)
	}
}
