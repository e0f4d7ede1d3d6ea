// Package layout turns what a cluster exports into a directory of files.
//
// Contract and invariants:
//
//   - The same export gives the same files, and applying them changes nothing.
//   - A file is only overwritten if an earlier export has written it, and nobody has changed it since.
//
// Example:
//
//	files, err := layout.Files(exported)
//	report, err := layout.Write("cluster", files)
package layout

import (
	"encoding/json"
	"fmt"
	"path"
	"runtime"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/engine/apply/workload"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kinds"
)

// Files returns the texts of the files by their paths, with one folder for each namespace.
func Files(exported *kinds.Export) (map[string][]byte, error) {
	files, lastKind := map[string][]byte{}, map[string]string{}
	for _, o := range exported.Objects {
		block, err := jobspec.WriteObject(o)
		if err != nil {
			return nil, err
		}
		name := pathOf(o.Key)
		if files[name] != nil {
			files[name] = append(files[name], '\n')
		}
		if lastKind[name] != o.Kind {
			files[name] = fmt.Appendf(files[name], "# %s: %s\n", o.Kind, kinds.Named(o.Kind).About)
		}
		files[name], lastKind[name] = append(files[name], block...), o.Kind
	}
	return files, addJobs(files, exported.Jobs)
}

func pathOf(key kinds.Key) string {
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

func addJobs(files map[string][]byte, jobs []kinds.ExportedJob) error {
	texts, endings := make([][]byte, len(jobs)), make([]string, len(jobs))
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i, j := range jobs {
		group.Go(func() (err error) {
			texts[i], endings[i], err = jobFile(j)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	for i, j := range jobs {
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
	if text = []byte(j.Source); j.Source != "" && describes(text, j.Job) {
		return text, ".job.hcl", nil
	}
	if text = jobspec.WriteJob(j.Job, workload.Canonicalize); describes(text, j.Job) {
		return text, ".job.hcl", nil
	}
	text, err = json.MarshalIndent(map[string]any{"Job": j.Job}, "", "  ")
	return append(text, '\n'), ".job.json", err
}

func describes(text []byte, job *model.Job) bool {
	parsed, err := jobspec.Parse("", text, jobspec.Options{})
	if err != nil {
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
