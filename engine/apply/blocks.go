package apply

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// blockFile is a parsed file with objects of any kinds.
type blockFile struct {
	*jobspec.Blocks
	// stored is what the cluster keeps of its text. It is empty in a dry run.
	stored kinds.File
}

func (b *Bundle) hasBlocksIn(source convert.Source) bool {
	isOther := hasEnding(source.Name, ".yaml", ".yml", ".nv.hcl", ".nv.json", PolicyEnding)
	return !b.isCode && !isOther && jobspec.HasBlocks(source.Data) && convert.Recognize(source.Data) == ""
}

func (b *Bundle) parseBlocks(files *FileOptions, source convert.Source) (f *blockFile, err error) {
	opts, _, err := files.parseOptions()
	if err != nil {
		return nil, err
	}
	f = &blockFile{stored: kinds.File{From: source.Name}}
	if f.Blocks, err = parseWatched(jobspec.ParseBlocks, source.Name, source.Data, opts); err == nil && !b.isDryRun {
		f.stored.Text = string(jobspec.WithoutOtherSecrets(source.Data))
	}
	return f, err
}

// parseAhead parses the files with blocks on all cores. It leaves nil for the others, and for those whose errors add is to report.
func (b *Bundle) parseAhead(files *FileOptions, paths []string) []*blockFile {
	parsed := make([]*blockFile, len(paths))
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i, path := range paths {
		group.Go(func() error {
			if !hasEnding(path, ".hcl") {
				return nil
			}
			data, err := ReadSource(nil, path, jobspec.MaxSourceBytes)
			if source := (convert.Source{Name: path, Data: data}); err == nil && b.hasBlocksIn(source) {
				if f, err := b.parseBlocks(files, source); err == nil {
					parsed[i] = f
				}
			}
			return nil
		})
	}
	_ = group.Wait() // none fails
	return parsed
}

// addBlocks reads a file with objects of any kinds.
func (b *Bundle) addBlocks(files *FileOptions, source convert.Source) error {
	f, err := b.parseBlocks(files, source)
	if err != nil {
		return err
	}
	return b.addParsed(f)
}

func (b *Bundle) addParsed(blocks *blockFile) error {
	b.files = append(b.files, blocks.stored)
	for _, text := range blocks.Warnings {
		b.o.warn("%s", text)
	}
	for _, o := range blocks.Objects {
		if kinds.Named(o.Kind).Scope == kinds.Namespaced {
			o.Namespace = cmp.Or(o.Namespace, namespaceOf(b.o))
		}
		switch {
		case o.Kind != kinds.KindSet:
			b.Objects = append(b.Objects, o)
		case b.set != nil:
			return model.Errorf(model.CodeInvalid, "%s: %s has named the set already: apply the two sets apart, or remove one block", o.From, b.set.From)
		default:
			b.set = &o
		}
	}
	for _, parsed := range blocks.Jobs {
		l := jobFileOf(parsed)
		at, _ := parsed.Positions.Find(string(model.JobPath))
		l.from = fmt.Sprintf("%s:%d", at.Filename, at.Line)
		b.addJob(l)
	}
	return nil
}

// addFoldersOfSet reads the subdirectories beside a Compose file. Otherwise -prune would take all that they have for removed.
func (b *Bundle) addFoldersOfSet(files *FileOptions) error {
	if b.set == nil {
		return nil
	}
	for _, dir := range b.projectDirs {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, folder := range seq.Select(entries, func(e os.DirEntry) bool { return e.IsDir() && e.Name()[0] != '.' }) {
			path := filepath.Join(dir, folder.Name())
			if err := b.addSubdirectory(files, path); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *Bundle) addSubdirectory(files *FileOptions, dir string) error {
	if len(ComposeFiles(dir)) == 0 {
		return b.addDir(b.o, files, dir, &convert.Options{})
	}
	beside, err := b.addFolder(dir)
	if err != nil {
		return err
	}
	return b.addFound(files, beside)
}

func (b *Bundle) addJob(l *JobFile) {
	l.isInDefault = l.Job.Namespace == model.DefaultNamespace && l.Parsed != nil && l.Parsed.Positions.Has(string(model.JobPath.Attr("namespace")))
	l.inNamespace(b.o)
	b.jobs = append(b.jobs, l)
}

// takeSet makes the files' set block count. The servers then plan the job files too, and keep the list of the set's members.
// It reports whether the name has changed under which the converted files are tracked.
func (s *Set) takeSet() (isRenamed bool, err error) {
	b, options := s.bundle, s.options
	if b.set == nil || options.converts {
		return false, nil
	}
	if err := checkSetName(b.set.Name); err != nil {
		return false, fmt.Errorf("%s: %w", b.set.From, err)
	}
	if options.setGiven && options.Set != b.set.Name {
		return false, model.Errorf(model.CodeInvalid, "%s: the files name their set %q, and -set names %q: leave the option out",
			b.set.From, b.set.Name, options.Set)
	}
	for _, file := range seq.Select(b.skipped, b.hasMisspeltBlock) {
		if err := b.addBlocks(&options.Files, file); err != nil {
			return false, err
		}
	}
	b.declared, b.jobs = b.jobs, nil
	for _, l := range b.declared {
		if l.isInDefault {
			l.Job.Namespace = model.DefaultNamespace
		}
	}
	if len(b.Sources[convert.Compose]) > 0 { // a project keeps its name, which its volumes have
		return false, nil
	}
	isRenamed = options.Set != b.set.Name || b.set.Namespace != namespaceOf(s.o)
	options.Set, options.setGiven = b.set.Name, true
	return isRenamed, nil
}

func (b *Bundle) hasMisspeltBlock(file convert.Source) bool {
	isOfProject := func(folder string) bool {
		return strings.HasPrefix(filepath.Dir(file.Name), folder+string(filepath.Separator))
	}
	return jobspec.HasMisspeltBlock(file.Data) && !slices.ContainsFunc(b.folders, isOfProject)
}

// namedFiles returns the files of the blocks and jobs.
func (b *Bundle) namedFiles() []kinds.File {
	all := slices.Clone(b.files)
	for _, l := range seq.Select(b.declared, func(l *JobFile) bool { return l.Submission != nil }) {
		all = append(all, kinds.File{From: l.from})
	}
	for i, f := range all {
		all[i].Name = b.nameOf(f.From, true)
	}
	return seq.Select(all, func(f kinds.File) bool { return f.Name != "" })
}

// nameOf returns a path from the folder of the set's block, or "" if it is outside. Without a set, a file has only its own name, and
// a folder none.
func (b *Bundle) nameOf(path string, isFile bool) string {
	root := filepath.Dir(path)
	if b.set != nil {
		root = filepath.Dir(b.set.From)
	} else if !isFile {
		return ""
	}
	root, _ = filepath.Abs(root) // without a working directory, the file is left out
	path, _ = filepath.Abs(path)
	name, _ := filepath.Rel(root, path)
	if !filepath.IsLocal(name) || len(name) > kinds.MaxFileName {
		return ""
	}
	return filepath.ToSlash(name)
}

// hasBlocks reports whether the files have something that only the servers can plan.
func (b *Bundle) hasBlocks() bool { return b.set != nil || len(b.Objects) > 0 }

// declares reports whether the files have a block for an object.
func (b *Bundle) declares(key kinds.Key) bool {
	if b.whole != nil {
		return b.whole.declares(key)
	}
	if key.Kind == kinds.KindJob {
		return slices.ContainsFunc(b.declared, func(l *JobFile) bool { return l.Job.ID == key.Name && l.Job.Namespace == key.Namespace })
	}
	return slices.ContainsFunc(b.Objects, func(o kinds.Object) bool { return o.Key == key })
}

// checkOneRegion refuses jobs that one commit cannot reach.
func (s *Set) checkOneRegion() error {
	if s.o.Spread != nil {
		return model.Errorf(model.CodeInvalid, "blocks other than jobs, and -reset, are for one region: apply the files to each with -region")
	}
	for _, l := range slices.Concat(s.bundle.jobs, s.bundle.declared) {
		isElsewhere := l.Region != "" && l.Region != cmp.Or(s.o.Client.Config().Region, model.DefaultRegion)
		if l.Job.Multiregion != nil || isElsewhere {
			return model.Errorf(model.CodeInvalid, "%s: the job %q names its regions, and these files are committed at once in one: "+
				"apply the job by itself, or give its region with -region", l.from, l.Job.ID)
		}
	}
	return nil
}
