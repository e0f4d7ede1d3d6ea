package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
)

func fault(at convert.Place, format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, "%s: %s", at, fmt.Sprintf(format, args...))
}

func (p *project) load(sources []convert.Source) error {
	p.dir = filepath.Dir(sources[0].Name)
	dir, err := filepath.Abs(p.dir)
	if err != nil {
		return err
	}
	p.Project = &types.Project{WorkingDir: dir}
	if err := p.readDotEnv(); err != nil {
		return err
	}
	p.named = p.options.Project != "" || p.env["COMPOSE_PROJECT_NAME"] != ""
	details := types.ConfigDetails{WorkingDir: dir, Environment: p.env}
	p.paths = map[string]string{}
	seen := map[string]bool{}
	for _, source := range sources {
		docs, err := p.inspect(source, p.dir, seen)
		if err != nil {
			return err
		}
		for _, doc := range docs { // the library fails on empty documents and some JSON
			if _, name := child(doc, "name"); name != nil && name.Value != "" {
				p.named = true
			}
			text := textfile.Unchecked(source.Data) // inspect has checked it
			err := error(nil)
			if p.readTemplate(source, doc) || len(docs) > 1 || textfile.IsJSON(text) || separator().Match(text) {
				text, err = yaml.Marshal(doc)
			}
			if err != nil {
				return err
			}
			details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: source.Name, Content: text})
		}
	}
	if len(p.documents) == 0 {
		return fault(convert.Place{File: sources[0].Name, Line: 1}, "the file is empty: a Compose file has services")
	}
	if err := p.fillTemplate(); err != nil {
		return err
	}
	if err := p.merge(details); err != nil {
		return p.explain(err)
	}
	return nil
}

func (p *project) merge(details types.ConfigDetails) (err error) {
	defer func() { // recover from panics: compose-go asserts some types before validating them
		if r := recover(); r != nil {
			err = fmt.Errorf("a value has the wrong form (%v): check the indentation of lists and mappings", r)
		}
	}()
	var options *loader.Options
	p.tree, err = loader.LoadModelWithContext(context.Background(), details, func(o *loader.Options) {
		name := cmp.Or(p.options.Project, p.env["COMPOSE_PROJECT_NAME"])
		o.SetProjectName(cmp.Or(name, loader.NormalizeProjectName(filepath.Base(p.WorkingDir)), "default"), name != "")
		if o.Profiles = p.options.Profiles; len(o.Profiles) == 0 {
			o.Profiles = seq.Map(strings.Split(p.env["COMPOSE_PROFILES"], ","), strings.TrimSpace)
		}
		o.SkipResolveEnvironment, o.SkipResolveLabels = true, true
		o.Interpolate.Substitute = p.substitute
		if confine.Active() {
			p.confinePaths(o)
		}
		options = o
	})
	if err != nil {
		return err
	}
	loaded, err := loader.ModelToProject(p.tree, options, details)
	if err != nil {
		return err
	}
	for _, s := range loaded.Services {
		for _, file := range s.LabelFiles {
			if err := confine.Check(file); err != nil {
				return err
			}
		}
	}
	loaded, err = loaded.WithServicesLabelsResolved(false)
	if err == nil {
		p.Project = loaded
	}
	return err
}

// substitute interpolates, and remembers what came from outside the file.
func (p *project) substitute(text string, lookup template.Mapping) (string, error) {
	filled := false
	var passwords []string
	result, err := template.Substitute(text, func(name string) (string, bool) {
		value, ok := lookup(name)
		p.growth += len(value)
		if p.growth > envfile.MaxGrowth {
			return "", true
		}
		filled = filled || value != ""
		if LooksSecret(name, value) {
			p.passwords[name] = value
		}
		if LooksSecret(name, value) || p.wasSealed(name, value) {
			passwords = append(passwords, name)
		}
		return value, ok
	})
	if p.growth > envfile.MaxGrowth {
		return "", envfile.ErrGrowth
	}
	if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok && p.hasPassword(missing.Reason) { // as in ${KEY:?$PASSWORD}
		missing.Reason = ""
	}
	if source, _, _ := strings.Cut(result, ":"); strings.HasPrefix(source, "..") {
		p.above[filepath.Join(p.WorkingDir, source)] = true
	}
	if err == nil {
		result, err = p.open(result)
	}
	if filled {
		p.filledWith[result] = append(p.filledWith[result], passwords...)
	}
	return result, err
}

var (
	remote    = lazy.Regexp(`^(\w+://|git@)`)
	separator = lazy.Regexp(`\n---`)
)

// inspect parses a file and those that it includes, with size limits, before compose-go parses them without any.
func (p *project) inspect(source convert.Source, dir string, seen map[string]bool) ([]*yaml.Node, error) {
	docs, err := convert.Documents(source)
	p.noteRead(source.Name, source.Data, asSettings)
	for _, root := range docs {
		if p.options.Standalone {
			if err := checkStandalone(source.Name, root); err != nil {
				return nil, err
			}
		}
		p.rememberPaths(root, dir)
		for _, n := range references(root) {
			at := convert.Place{File: source.Name, Line: n.Line}
			name, err := template.SubstituteWithOptions(n.Value, p.env.Resolve, template.WithoutLogging)
			if remote().MatchString(name) {
				return nil, fault(at, "remote files are not fetched: download this one, and write its path")
			}
			if !filepath.IsAbs(name) {
				name = filepath.Join(dir, name)
			}
			if err != nil || seen[name] { // the library reports bad names and cycles
				continue
			}
			seen[name] = true
			data, err := readFile(name, convert.MaxSourceBytes)
			if err != nil {
				return nil, fault(at, "%s: %v: correct the path", name, err)
			}
			if _, err := p.inspect(convert.Source{Name: name, Data: data}, filepath.Dir(name), seen); err != nil {
				return nil, err
			}
		}
		if key, _ := child(root, "version"); key != nil {
			p.note(convert.Place{File: source.Name, Line: key.Line}, dropped, "version: it is obsolete")
		}
		p.documents = append(p.documents, document{source.Name, root})
	}
	return docs, err
}

// references returns the file names of include and extends.
func references(root *yaml.Node) (names []*yaml.Node) {
	if _, include := child(root, "include"); include != nil {
		for _, entry := range include.Content {
			_, path := child(entry, "path")
			names = append(names, scalars(cmp.Or(path, entry))...)
		}
	}
	if _, services := child(root, "services"); services != nil {
		for _, s := range services.Content {
			_, extends := child(s, "extends")
			_, file := child(extends, "file")
			names = append(names, scalars(file)...)
		}
	}
	return names
}

// readFile reads a regular file. Its errors leave the name to the caller.
func readFile(name string, limit int64) (data []byte, err error) {
	info, err := confine.Stat(name)
	switch {
	case name == os.DevNull: // it is empty also in the process of an upload, which has no devices
		return nil, nil
	case err != nil:
	case !info.Mode().IsRegular():
		err = errors.New("it is not a regular file")
	case info.Size() > limit:
		err = fmt.Errorf("it is larger than %d KiB", limit>>10)
	default:
		data, err = os.ReadFile(name) //nolint:gosec // the user's file names it
	}
	if failed := new(fs.PathError); errors.As(err, &failed) {
		err = failed.Err
	}
	return data, err
}

// shown returns a resolved path as the user would type it.
func (p *project) shown(path string) string {
	if rel, err := filepath.Rel(p.WorkingDir, path); err == nil && !strings.HasPrefix(rel, "../..") {
		return filepath.Join(p.dir, rel)
	}
	return path
}

var (
	loggerInUse sync.Mutex
	unset       = lazy.Regexp(`^The "(\w+)" variable is not set`)
)

// warnings turns compose-go's log messages into notes in the conversion report.
type warnings struct{ p *project }

// Levels implements logrus.Hook.
func (warnings) Levels() []logrus.Level { return []logrus.Level{logrus.WarnLevel} }

// Fire implements logrus.Hook. It reports only unset variables, because compose-go's other warnings are about old spellings, which still work.
func (w warnings) Fire(e *logrus.Entry) error {
	m := unset().FindStringSubmatch(e.Message)
	if m == nil {
		return nil
	}
	for _, d := range w.p.documents {
		if n := mention(d.root, m[1]); n != nil {
			w.p.note(convert.Place{File: d.file, Line: n.Line}, differs, "${%s} is not set, and is empty: set it in .env, or write $$ for a dollar sign", m[1])
			break
		}
	}
	return nil
}

// mention finds the first use of a variable.
func mention(n *yaml.Node, name string) *yaml.Node {
	use := regexp.MustCompile(`\$\{?` + regexp.QuoteMeta(name) + `\b`)
	all := scalars(n)
	if i := slices.IndexFunc(all, func(n *yaml.Node) bool { return use.MatchString(strings.ReplaceAll(n.Value, "$$", "")) }); i >= 0 {
		return all[i]
	}
	return nil
}

func (p *project) catchWarnings() (restore func()) {
	loggerInUse.Lock()
	log := logrus.StandardLogger()
	out := log.Out
	level := log.GetLevel()
	hooks := log.ReplaceHooks(logrus.LevelHooks{})
	log.SetOutput(io.Discard)
	log.SetLevel(logrus.WarnLevel)
	log.AddHook(warnings{p})
	return func() {
		log.ReplaceHooks(hooks)
		log.SetLevel(level)
		log.SetOutput(out)
		loggerInUse.Unlock()
	}
}
