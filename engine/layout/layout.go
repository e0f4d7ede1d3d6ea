// Package layout turns what a cluster exports into a directory of files.
//
// Contract and invariants:
//
//   - The same export gives the same files, and applying them changes nothing.
//   - A file that was applied comes back as it was written, if it still describes the cluster. Otherwise its blocks are made anew.
//   - A file is only overwritten if an earlier export has written it, and nobody has changed it since.
//
// Example:
//
//	files, err := layout.Files(exported, cluster)
//	report, err := layout.Write("cluster", files)
package layout

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/engine/apply/workload"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kinds"
)

// Cluster says whether stored files would change anything.
type Cluster struct {
	Plan Planner
	// Check is that of an apply.Checker.
	Check func(project kinds.Source, folder string) (apply.Project, error)
	// HasProject reports whether the directory that is written has a Compose project in a folder.
	HasProject func(folder string) bool
}

// Files returns the texts of the files by their paths. What no file has had goes into one folder for each namespace.
// It changes the export.
func Files(exported *kinds.Export, cluster Cluster) (map[string][]byte, error) {
	files, isWritten := map[string][]byte{}, map[kinds.Key]bool{}
	folders, err := addProjects(files, exported, cluster)
	if err != nil {
		return nil, err
	}
	outsideOf(folders, exported)
	if err := addManifests(files, exported); err != nil {
		return nil, err
	}
	for _, w := range currentFiles(exported, cluster.Plan) {
		files[w.Name] = []byte(w.Text)
		for _, key := range w.keys {
			isWritten[key] = true
		}
	}
	lastKind := map[string]string{}
	for _, o := range seq.Select(exported.Objects, func(o kinds.Object) bool { return !isWritten[o.Key] }) {
		block, err := jobspec.WriteObject(o)
		if err != nil {
			return nil, err
		}
		name := pathOf(o)
		if lastKind[name] != o.Kind {
			block = fmt.Appendf(nil, "# %s: %s\n%s", o.Kind, kinds.Named(o.Kind).About, block)
		}
		files[name], lastKind[name] = joined(files[name], block), o.Kind
	}
	return files, addJobs(files, seq.Select(exported.Jobs, func(j kinds.ExportedJob) bool { return !isWritten[jobKey(j.Job)] }))
}

// joined appends a block to the text of a file, which may be nil.
func joined(text, block []byte) []byte {
	if text == nil {
		return block
	}
	return slices.Concat(bytes.TrimRight(text, "\n"), []byte("\n\n"), block)
}

func pathOf(o kinds.Object) string {
	if isSafePath(o.From) {
		return o.From
	}
	key := o.Key
	folder, name := key.Namespace, kinds.Named(key.Kind).File
	switch key.Kind {
	case kinds.KindSet:
		folder = ""
	case kinds.KindNamespace:
		folder = key.Name
	case kinds.KindApp:
		name = key.Name
	}
	return path.Join(plainName(folder), plainName(name)+".hcl")
}

var notInName = lazy.Regexp(`[^a-z0-9_-]`)

// plainName returns a name that means the same on every file system.
func plainName(name string) string {
	const longest = 128
	name = notInName().ReplaceAllString(strings.ToLower(name), "_")
	return name[:min(len(name), longest)]
}

func onAllCores(count int, work func(i int) error) error {
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i := range count {
		group.Go(func() error { return work(i) })
	}
	return group.Wait()
}

const jobEnding = ".job.hcl"

func addJobs(files map[string][]byte, jobs []kinds.ExportedJob) error {
	texts, endings := make([][]byte, len(jobs)), make([]string, len(jobs))
	err := onAllCores(len(jobs), func(i int) (err error) {
		texts[i], endings[i], err = jobFile(jobs[i])
		return err
	})
	if err != nil {
		return err
	}
	for i, j := range jobs {
		fitsItsFile := files[j.From] == nil || j.Source == "" // the variables of a source might be another block's too
		if isSafePath(j.From) && endings[i] == jobEnding && fitsItsFile {
			files[j.From] = joined(files[j.From], texts[i])
			continue
		}
		stem := path.Join(plainName(j.Job.Namespace), plainName(j.Job.ID))
		name := stem + endings[i]
		for n := 2; files[name] != nil; n++ {
			name = fmt.Sprint(stem, "-", n, endings[i])
		}
		files[name] = texts[i]
	}
	return nil
}

// jobFile returns the job's own file if that still describes it. Otherwise it makes one.
func jobFile(j kinds.ExportedJob) (text []byte, ending string, err error) {
	if text = jobspec.WithoutOtherSecrets(inNamespace([]byte(j.Source), j.Job.Namespace)); len(text) > 0 && describes(text, j.Job) {
		return text, jobEnding, nil
	}
	if text = jobspec.WriteJob(j.Job, workload.Canonicalize); describes(text, j.Job) {
		return text, jobEnding, nil
	}
	text, err = json.MarshalIndent(map[string]any{"Job": j.Job}, "", "  ")
	return append(text, '\n'), ".job.json", err
}

func describes(text []byte, job *model.Job) bool {
	parsed, err := jobspec.Parse("", text, jobspec.Options{Pure: true})
	if err != nil || convert.Recognize(text) != "" {
		return false
	}
	workload.Canonicalize(parsed.Job)
	for _, g := range parsed.Job.TaskGroups {
		if stored := job.Group(g.Name); stored != nil && stored.Scaling != nil { // the autoscaler's count is no difference
			g.Count = stored.Count
		}
	}
	isSamePlace := parsed.Job.Namespace == job.Namespace && parsed.Job.ID == job.ID
	return isSamePlace && jobdiff.Of(parsed.Job, job, false).Type == jobdiff.None
}
