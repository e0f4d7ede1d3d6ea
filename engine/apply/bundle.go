package apply

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"golang.org/x/text/unicode/norm"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/internal/varfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// Bundle holds the jobs, variables and network policies read from a set of files, in any format.
type Bundle struct {
	convert.Result
	// Objects are the blocks other than jobs and the set's.
	Objects []kinds.Object
	// set is the set's block, or nil. With one, the job files are in declared, and jobs has only the converted ones.
	set      *kinds.Object
	declared []*JobFile
	// files are those with blocks.
	files []kinds.File
	// projectDirs are the directories with a Compose project, whose subdirectories only count with a set block.
	projectDirs []string
	// foundCompose are the Compose files that were found in directories, and not named.
	foundCompose []string
	// folders are the subdirectories with a Compose project. whole, in the bundle of such a project, is that of all files.
	folders []string
	whole   *Bundle
	// isCode is set for a repository or a project that is deployed. Its blocks are for whoever applies the directory.
	isCode   bool
	isDryRun bool
	// isConversion is set if nothing is to be applied.
	isConversion bool
	o            *Session
	jobs         []*JobFile
	Sources      map[convert.Format][]convert.Source
	images       *ImageIndex
	network      *networkIndex
	storage      *storageIndex
	skipped      []convert.Source // files of a directory that are of no known kind
}

// Parsed returns the jobs, which the caller may change until they are planned.
func (b *Bundle) Parsed() []*model.Job {
	return seq.Map(b.jobs, func(l *JobFile) *model.Job { return l.Job })
}

func hasEnding(path string, endings ...string) bool {
	return slices.ContainsFunc(endings, func(e string) bool { return strings.HasSuffix(strings.ToLower(path), e) })
}

// IsBundle reports whether path is a directory, a Kubernetes file or a Compose file rather than a job file. If it
// reads standard input, it puts the data back.
func IsBundle(input *io.Reader, path string) bool {
	if info, err := confine.Stat(path); path != "-" && (err != nil || !info.Mode().IsRegular()) {
		return err == nil && info.IsDir()
	}
	var data []byte
	if path == "-" {
		data, _ = io.ReadAll(io.LimitReader(*input, convert.MaxSourceBytes)) // ignore the error: the next read of the input reports it
		*input = io.MultiReader(bytes.NewReader(data), *input)
	} else if !hasEnding(path, ".hcl", ".nomad") {
		data, _ = ReadSource(nil, path, convert.MaxSourceBytes)
	}
	return convert.Recognize(data) != "" || hasEnding(path, ".yaml", ".yml") && !IsJobFile(data)
}

// HasBlocks reports whether a file has several jobs, or objects of other kinds. If it reads standard input, it puts the data back.
func HasBlocks(input *io.Reader, path string) bool {
	if info, err := confine.Stat(path); path != "-" && (err != nil || !info.Mode().IsRegular()) {
		return false
	}
	var data bytes.Buffer
	text, _ := ReadSource(io.TeeReader(*input, &data), path, jobspec.MaxSourceBytes) // the next read reports an error
	if path == "-" {
		*input = io.MultiReader(&data, *input)
	}
	return jobspec.HasBlocks(text)
}

var jobKey = lazy.Regexp(`(?m)^\s*job[ "][^:]*\{|"(job|Job|TaskGroups)"\s*:\s*[{\[]`)

// IsJobFile reports whether a text describes a job, in HCL or JSON.
func IsJobFile(data []byte) bool { return jobKey().Match(textfile.Unchecked(data)) }

// ComposeFiles returns the files that Compose reads in a directory, in its order.
func ComposeFiles(dir string) []string {
	var files []string
	for _, part := range []string{"", ".override"} {
		for _, name := range []string{"compose*.yaml", "compose*.yml", "docker-compose*.yml", "docker-compose*.yaml"} {
			path := filepath.Join(dir, strings.Replace(name, "*", part, 1))
			if _, err := confine.Stat(path); err == nil && (part == "" || len(files) > 0) {
				files = append(files, path)
				break
			}
		}
	}
	return files
}

// filesIn lists the files to read from a directory. A Compose project's directory also contains its source code
// and settings, so only job files and variable files are read along with it.
func (b *Bundle) filesIn(dir string, chosen []string) ([]string, error) {
	o, files := b.o, chosen
	if len(files) == 0 {
		files = ComposeFiles(dir)
	}
	project, ofProject := len(files) > 0, slices.Clone(files)
	dir += string(filepath.Separator) // so that WalkDir follows a symlink
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || path == dir || slices.Contains(ofProject, path):
			return err
		case d.IsDir() && (project || d.Name()[0] == '.'):
			return fs.SkipDir
		case d.IsDir() && len(ComposeFiles(path)) > 0:
			beside, err := b.addFolder(path)
			files = append(files, beside...)
			return cmp.Or(err, fs.SkipDir)
		case d.IsDir() || d.Name()[0] == '.':
		case hasEnding(path, ".hcl", ".nomad", ".nv.json", PolicyEnding), !project && hasEnding(path, ".yaml", ".yml", ".json"):
			files = append(files, path)
		case hasEnding(path, ".yaml", ".yml") && len(chosen) > 0:
			o.note("%s: skipped, because COMPOSE_FILE does not name it", path)
		case hasEnding(path, ".yaml", ".yml"):
			o.note("%s: not applied by itself, because it is beside a Compose file; to use it, name it", path)
		}
		return nil
	})
	return files, err
}

// addDir reads a directory.
func (b *Bundle) addDir(o *Session, files *FileOptions, dir string, options *convert.Options) error {
	chosen, err := chosenComposeFiles(dir, *options)
	if err != nil && len(ComposeFiles(dir)) > 0 { // without a Compose file, the .env may belong to another program
		return err
	}
	if names := os.Getenv("COMPOSE_FILE"); names != "" && len(chosen) > 0 {
		o.note("COMPOSE_FILE=%s is set in the shell, so that is read instead of the Compose file in %s", names, dir)
	}
	for _, file := range chosen {
		data, err := ReadSource(o.Input, file, convert.MaxSourceBytes)
		if err != nil {
			return model.Errorf(model.CodeInvalid, "COMPOSE_FILE: %w; correct it in the shell or in %s", err, filepath.Join(dir, ".env"))
		}
		b.Sources[convert.Compose] = append(b.Sources[convert.Compose], convert.Source{Name: file, Data: data})
		options.EnvDir = dir
	}
	found, err := b.filesIn(dir, chosen)
	if err != nil {
		return err
	}
	if len(chosen) > 0 || len(ComposeFiles(dir)) > 0 {
		b.projectDirs = append(b.projectDirs, dir)
	}
	return b.addFound(files, found[len(chosen):])
}

// addFound reads the files of a directory.
func (b *Bundle) addFound(files *FileOptions, found []string) (err error) {
	for i, parsed := range b.parseAhead(files, found) {
		if parsed != nil {
			err = b.addParsed(parsed)
		} else {
			err = b.add(b.o, files, found[i], false)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkEmpty refuses files that describe nothing, which is more often a wrong path than a wish to remove everything.
func (s *Set) checkEmpty(paths []string) error {
	b, options := s.bundle, s.options
	isEmpty := len(b.jobs)+len(b.declared)+len(b.Objects)+len(b.Variables)+len(b.Policies)+len(b.Notes)+len(b.folders) == 0
	isMeant := options.prunesAll() && options.setGiven
	if b.set != nil { // the export of an empty cluster
		isMeant = options.Force || !options.Prune
	}
	if !isEmpty || isMeant {
		return nil
	}
	return model.Errorf(model.CodeInvalid,
		"%s holds no job file, Kubernetes manifest or Compose file; to empty a set, apply with -set NAME -prune -force", strings.Join(paths, ", "))
}

// add reads one file. A file that was found in a directory, rather than named, may be of an unrelated kind.
func (b *Bundle) add(o *Session, files *FileOptions, path string, named bool) error {
	data, err := ReadSource(o.Input, path, convert.MaxSourceBytes)
	if err != nil {
		return err
	}
	if path == "-" {
		path = "stdin"
	}
	source := convert.Source{Name: path, Data: data}
	switch format := convert.Recognize(data); {
	case hasEnding(path, ".nv.hcl", ".nv.json"):
		v, err := varfile.Parse(path, data, "")
		if err == nil {
			v.Namespace = cmp.Or(v.Namespace, namespaceOf(o))
			b.Variables = append(b.Variables, v)
		}
		return err
	case hasEnding(path, PolicyEnding):
		return b.addPolicy(o, source)
	case format != "":
		b.Sources[format] = append(b.Sources[format], source)
		if format == convert.Compose && !named {
			b.foundCompose = append(b.foundCompose, path)
		}
		return nil
	case b.hasBlocksIn(source):
		return b.addBlocks(files, source)
	case IsJobFile(data) || hasEnding(path, ".nomad", ".nomad.hcl", ".steppe.hcl") || named && hasEnding(path, ".hcl"):
		l, err := files.decode(path, source.Data)
		if err == nil {
			l.from = path
			b.addJob(l)
		}
		return err
	}
	if _, err := convert.Documents(source); err != nil && !hasEnding(path, ".hcl") {
		return err
	}
	const other = "it has no job block, no kind as a Kubernetes manifest has, and no services as a Compose file has"
	if named {
		return model.Errorf(model.CodeInvalid, "%s: %s", path, other)
	}
	o.note("%s: skipped: %s", path, other)
	b.skipped = append(b.skipped, source)
	return nil
}

type converter func(context.Context, []convert.Source, convert.Options) (*convert.Result, error)

func (b *Bundle) convert(ctx context.Context, format convert.Format, by converter, o convert.Options) error {
	if len(b.Sources[format]) == 0 {
		return nil
	}
	r, err := by(ctx, b.Sources[format], o)
	if err == nil {
		b.Namespaces, b.Variables = append(b.Namespaces, r.Namespaces...), append(b.Variables, r.Variables...)
		b.Jobs, b.Notes = append(b.Jobs, r.Jobs...), append(b.Notes, r.Notes...)
		b.Policies, b.Dormant = append(b.Policies, r.Policies...), append(b.Dormant, r.Dormant...)
		b.Result.Sources = append(b.Result.Sources, r.Sources...)
		if r.NamespaceLabels != nil { // only Kubernetes manifests have namespace labels
			b.NamespaceLabels = r.NamespaceLabels
		}
		for port, advice := range r.NodePortAdvice {
			b.AdviseOnNodePort(port, advice)
		}
	}
	return err
}

// parse parses the converted job files. A job that the servers would reject becomes a note at its source location.
func (b *Bundle) parse(o *Session) error {
	parsed, problems := make([]*JobFile, len(b.Jobs)), make([][]model.Problem, len(b.Jobs))
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i, j := range b.Jobs {
		group.Go(func() error {
			l, err := new(FileOptions).parse(j.ID+".hcl", j.HCL)
			if err != nil {
				return model.Errorf(model.CodeInvalid, "%s: its job file is not valid: %w", j.From, err)
			}
			l.inNamespace(o)
			l.from = j.From.String()
			l.converted = true
			l.followsTags = j.FollowsTags
			parsed[i] = l
			problems[i], _ = l.problems(nil)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	for i, l := range parsed {
		if !norm.NFC.IsNormal(b.Jobs[i].HCL) {
			o.warn("%s: text with combining characters is changed to Unicode's composed form (NFC): if its bytes matter, read it from a file", l.from)
		}
		for _, p := range problems[i] {
			b.Note(b.Jobs[i].From, convert.Refused, "the job cannot run: %s", p)
		}
		if len(problems[i]) == 0 {
			b.jobs = append(b.jobs, l)
		}
	}
	return nil
}

func keyOf(namespace, name string) string { return namespace + "/" + name }

// Needs returns the keys of the other jobs that a job depends on.
func Needs(job *model.Job) []string {
	all := slices.Clone(job.DependsOn)
	for _, g := range job.TaskGroups {
		all = append(all, g.DependsOn...)
	}
	var keys []string
	for _, d := range all {
		if d.Job != "" {
			keys = append(keys, keyOf(cmp.Or(d.Namespace, job.Namespace), d.Job))
		}
	}
	return keys
}

// order sorts jobs so that each follows its dependencies. It fails if two objects have the same name.
func (b *Bundle) order() error {
	left := map[string]*JobFile{}
	paths := map[string]bool{}
	for _, v := range b.Variables {
		if err := v.Validate(); err != nil {
			return err
		}
		if !b.isConversion && seq.Any(maps.Values(v.Items), kinds.HasSealed) {
			return model.Errorf(model.CodeInvalid, "the variable %q would be stored with a sealed value unopened: write it as a var block", v.Path)
		}
		if paths[keyOf(v.Namespace, v.Path)] {
			return model.Errorf(model.CodeInvalid, "two files have the variable %q: rename one", v.Path)
		}
		paths[keyOf(v.Namespace, v.Path)] = true
	}
	for _, l := range b.jobs {
		key := keyOf(l.Job.Namespace, l.Job.ID)
		if other := left[key]; other != nil {
			return model.Errorf(model.CodeInvalid, "%s: the job %q comes from %s already: rename one", l.from, l.Job.ID, other.from)
		}
		left[key] = l
	}
	var ordered []*JobFile
	var visit func(key string)
	visit = func(key string) {
		if l := left[key]; l != nil {
			delete(left, key) // break dependency cycles here; the servers reject them later
			for _, need := range Needs(l.Job) {
				visit(need)
			}
			ordered = append(ordered, l)
		}
	}
	for _, l := range b.jobs {
		visit(keyOf(l.Job.Namespace, l.Job.ID))
	}
	b.jobs = ordered
	return nil
}

// CheckJobFiles validates the jobs that were not converted.
func (b *Bundle) CheckJobFiles() error {
	for _, l := range slices.Concat(b.jobs, b.declared) {
		if l.converted {
			continue
		}
		if err := l.Check(b.o); err != nil {
			return err
		}
	}
	return nil
}
