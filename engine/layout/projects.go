package layout

// This file gives Compose projects their own files back.

import (
	"cmp"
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
		if len(seq.Select(source.Files, isSafeMember)) < len(source.Files) {
			continue
		}
		for _, folder := range []string{source.Path, path.Join(plainName(source.Namespace), source.Name)} {
			if !isFree(folder, source, folders, exported) {
				continue
			}
			project, err := cluster.Check(source, path.Base(folder))
			if err != nil {
				return nil, err
			}
			if project == nil {
				break
			}
			needsBlock := source.Namespace != model.DefaultNamespace || !project.IsNamed
			if needsBlock && path.Base(folder) != source.Name {
				continue
			}
			for _, f := range source.Files {
				files[path.Join(folder, f.Name)] = []byte(f.Text)
			}
			folders = append(folders, folder)
			replace(exported, source, project, folder, needsBlock)
			break
		}
	}
	return folders, nil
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

// replace takes out of the export what a project's files describe. With needsBlock, the block of its app has to be in its folder.
func replace(exported *kinds.Export, source kinds.Source, project *apply.Project, folder string, needsBlock bool) {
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
	case block.From == "" && isBare && !needsBlock:
		exported.Objects = slices.Delete(exported.Objects, i, i+1)
	case needsBlock && path.Dir(block.From) != folder:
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
