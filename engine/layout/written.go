package layout

// This file finds the applied files that still describe the cluster.

import (
	"cmp"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/engine/apply/workload"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// Planner has the servers plan a change.
type Planner func(*api.Change) (*kinds.Result, error)

// written is a file as somebody has applied it.
type written struct {
	kinds.File
	objects []kinds.Object
	jobs    []*model.Job
	keys    []kinds.Key
	// isAsExported is set if its blocks are those of the export, so that it needs no plan.
	isAsExported bool
}

// safePath matches the paths that apply reads as HCL files, on every file system.
var safePath = lazy.Regexp(`^(\w[\w.@+-]{0,127}/)*\w[\w.@+-]{0,127}\.(hcl|nomad)$`)

func isSafePath(name string) bool {
	return safePath().MatchString(name) && !strings.HasSuffix(strings.ToLower(name), ".nv.hcl")
}

func jobKey(job *model.Job) kinds.Key {
	return kinds.Key{Kind: kinds.KindJob, Namespace: job.Namespace, Name: job.ID}
}

// currentFiles returns the stored files that would change nothing. No two have the same path, or the same object.
func currentFiles(exported *kinds.Export, plan Planner) []*written {
	specs := map[kinds.Key][]byte{}
	for _, o := range exported.Objects {
		specs[o.Key] = o.Spec
	}
	for _, j := range exported.Jobs {
		specs[jobKey(j.Job)], _ = json.Marshal(j.Job) // it has come as JSON
	}
	all := make([]*written, len(exported.Files))
	_ = onAllCores(len(all), func(i int) error { // a file that cannot be read is left out
		if w := parse(exported.Files[i]); w != nil && w.covers(specs) {
			all[i] = w
		}
		return nil
	})
	paths, keys := map[string]bool{}, map[kinds.Key]bool{}
	all = seq.Select(all, func(w *written) bool {
		if w == nil || paths[strings.ToLower(w.Name)] || slices.ContainsFunc(w.keys, func(key kinds.Key) bool { return keys[key] }) {
			return false
		}
		paths[strings.ToLower(w.Name)] = true
		for _, key := range w.keys {
			keys[key] = true
		}
		return true
	})
	stale := staleFiles(seq.Select(all, func(w *written) bool { return !w.isAsExported }), exported, plan)
	return seq.Select(all, func(w *written) bool { return !stale[w] })
}

// parse reads a stored file as apply would, or returns nil. Another team may have written it, so it must not do more on the machine
// of whoever applies it than it does here.
func parse(f kinds.File) *written {
	text := []byte(f.Text)
	if !isSafePath(f.Name) || convert.Recognize(text) != "" || !jobspec.HasBlocks(text) {
		return nil
	}
	text = inNamespace(text, f.Namespace)
	blocks, err := jobspec.ParseBlocks(f.Name, text, jobspec.Options{Pure: true})
	if err != nil {
		return nil
	}
	f.Text = string(text)
	w := &written{File: f}
	for _, o := range blocks.Objects {
		if kinds.Named(o.Kind).Scope == kinds.Namespaced {
			o.Namespace = cmp.Or(o.Namespace, model.DefaultNamespace)
		}
		w.objects, w.keys = append(w.objects, o), append(w.keys, o.Key)
	}
	for _, parsed := range blocks.Jobs {
		workload.Canonicalize(parsed.Job)
		w.jobs, w.keys = append(w.jobs, parsed.Job), append(w.keys, jobKey(parsed.Job))
	}
	return w
}

// inNamespace writes the namespace into a file that was applied with -namespace, since its export may be applied without.
func inNamespace(text []byte, namespace string) []byte {
	if cmp.Or(namespace, model.DefaultNamespace) == model.DefaultNamespace {
		return text
	}
	return jobspec.InNamespace(text, namespace)
}

// covers reports whether all blocks of the file are exported, and it has all their secrets. The cluster may have made some itself.
func (w *written) covers(specs map[kinds.Key][]byte) bool {
	sealed := map[string]bool{}
	for _, text := range kinds.SealedValues().FindAllString(w.Text, -1) {
		sealed[text] = true
	}
	for _, key := range w.keys {
		if specs[key] == nil || slices.ContainsFunc(kinds.SealedValues().FindAll(specs[key], -1), func(text []byte) bool { return !sealed[string(text)] }) {
			return false
		}
	}
	if slices.ContainsFunc(w.objects, func(o kinds.Object) bool { return o.Kind == kinds.KindApp && !hasSameJobs(o, specs[o.Key]) }) {
		return false
	}
	w.isAsExported = len(w.jobs) == 0 && !slices.ContainsFunc(w.objects, func(o kinds.Object) bool {
		kind := kinds.Named(o.Kind)
		own, _ := kind.Decode(o.Spec) // the parser has done that
		theirs, err := kind.Decode(specs[o.Key])
		return err != nil || len(kind.Diff(own, theirs)) > 0
	})
	return true
}

// hasSameJobs reports whether an app's block has the jobs of the exported one, and stops them if that does. A plan of the block by
// itself would not tell.
func hasSameJobs(block kinds.Object, exported []byte) bool {
	describe := func(spec []byte) []string {
		app, _ := kinds.Named(kinds.KindApp).Decode(spec) // the parser or the servers have checked it
		own, _ := app.(*kinds.App)
		own = cmp.Or(own, &kinds.App{})
		return append(slices.Compact(slices.Sorted(slices.Values(append(own.Jobs, block.Name)))), strconv.FormatBool(own.Stopped))
	}
	return slices.Equal(describe(block.Spec), describe(exported))
}

// maxPlans bounds the search for the files that a plan refuses, since its error names only the first ones.
const maxPlans = 5

// staleFiles has the servers say which files would change something. A file may say the same as the export in other words.
func staleFiles(doubtful []*written, exported *kinds.Export, plan Planner) map[*written]bool {
	stale := map[*written]bool{}
	for _, w := range doubtful {
		stale[w] = true
	}
	for i := 0; i < maxPlans && len(doubtful) > 0; i++ {
		result, err := plan(changeOf(doubtful, exported))
		if err != nil {
			doubtful = seq.Select(doubtful, func(w *written) bool { return !errtext.IsAboutFile(err, w.Name) })
			continue
		}
		differs := map[kinds.Key]bool{}
		for _, step := range result.Steps {
			differs[step.Key] = step.Verb != kinds.Unchanged
		}
		for _, w := range doubtful {
			stale[w] = slices.ContainsFunc(w.keys, func(key kinds.Key) bool { return differs[key] })
		}
		break
	}
	return stale
}

// changeOf returns the request for some files, with the other jobs that their apps name.
func changeOf(files []*written, exported *kinds.Export) *api.Change {
	change, named := &api.Change{Options: kinds.Options{Force: true}}, map[kinds.Key]bool{}
	addJob := func(job *model.Job, from string) {
		change.Jobs = append(change.Jobs, api.DeclaredJob{ObjectJob: api.ObjectJob{Job: job, Register: api.Register{KeepScaled: true}}, From: from})
		delete(named, jobKey(job))
	}
	for _, w := range files {
		change.Objects = append(change.Objects, seq.Select(w.objects, func(o kinds.Object) bool { return o.Kind != kinds.KindSet })...)
	}
	for _, o := range seq.Select(change.Objects, func(o kinds.Object) bool { return o.Kind == kinds.KindApp }) {
		app, _ := kinds.Named(o.Kind).Decode(o.Spec) // the parser has done that
		for _, id := range app.(*kinds.App).Jobs {
			named[kinds.Key{Kind: kinds.KindJob, Namespace: o.Namespace, Name: id}] = true
		}
	}
	for _, w := range files {
		for _, job := range w.jobs {
			addJob(job, w.Name)
		}
	}
	for _, j := range seq.Select(exported.Jobs, func(j kinds.ExportedJob) bool { return named[jobKey(j.Job)] }) {
		addJob(j.Job, "")
	}
	return change
}

// SetIn returns the set that a directory's own files name, if any. An export into it must be of that set, or it would lay the
// same objects out a second time.
func SetIn(dir string) kinds.Key {
	names, _ := fs.Glob(os.DirFS(dir), "*.hcl") // the pattern is valid
	for _, name := range names {
		text, err := apply.ReadSource(nil, filepath.Join(dir, name), jobspec.MaxSourceBytes)
		if w := parse(kinds.File{Name: name, Text: string(text)}); err == nil && w != nil {
			if i := slices.IndexFunc(w.keys, func(key kinds.Key) bool { return key.Kind == kinds.KindSet }); i >= 0 {
				return w.keys[i]
			}
		}
	}
	return kinds.Key{}
}
