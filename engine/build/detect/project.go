package detect

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/engine/build/platform"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/internal/textfile"
)

const (
	maxFileBytes = 16 << 20
	// maxCodeBytes bounds the source code in which one search looks.
	maxCodeBytes = 1 << 20
)

var (
	plainPath = lazy.Regexp(`^[\w@.*][\w@./*+-]*$`)
	installed = lazy.Regexp(`(^|/)(node_modules|vendor|\.?venv|\.git|\.next|\.output)/.`)
	// codeComment matches a comment that begins a line, or follows a space.
	codeComment = lazy.Regexp(`(?m)(^|\s)(//|# ).*$|^\s*#.*$|^\s*/\*(?s:.*?)\*/|<!--(?s:.*?)-->`)
)

// project is what the templates of recipes see. Their paths begin at the app's directory, or with a slash at the top of its workspace.
type project struct {
	Result
	Options
	files fs.FS
	// recipe is the chosen one, and rendering the one whose template runs.
	recipe, rendering *recipe
	texts             map[string]string
	documents         map[string]any
	err               error // the first
}

func newProject(files fs.FS, o Options) *project {
	return &project{files: files, Options: o, Result: Result{Platform: &platform.Settings{}}, texts: map[string]string{}, documents: map[string]any{}}
}

func (p *project) fail(format string, args ...any) {
	p.err = cmp.Or(p.err, fmt.Errorf(format, args...))
}

func (p *project) note(format string, args ...any) {
	seq.AddOnce(&p.Notes, fmt.Sprintf(format, args...))
}

func (p *project) path(name string) string {
	if rest, fromTop := strings.CutPrefix(name, "/"); fromTop {
		return path.Clean(rest)
	}
	return path.Join(p.Package, name)
}

// sub returns the files of the app's directory.
func (p *project) sub() fs.FS {
	files, _ := fs.Sub(p.files, p.path(".")) // the path is that of an existing directory
	return files
}

// Files returns those that match the patterns, in their order, without installed packages.
func (p *project) Files(patterns ...string) (names []string) {
	for _, pattern := range patterns {
		files, top := p.sub(), ""
		if rest, fromTop := strings.CutPrefix(pattern, "/"); fromTop {
			files, top, pattern = p.files, "/", rest
		}
		found, _ := fs.Glob(files, pattern) // an invalid pattern matches nothing
		for _, name := range found {
			if name == pattern || !installed().MatchString(name) {
				names = append(names, top+name)
			}
		}
	}
	return names
}

// Has returns the first file that matches one of the patterns, or "".
func (p *project) Has(patterns ...string) string { return cmp.Or(p.Files(patterns...)...) }

// Use is like Has, and adds the file to the evidence.
func (p *project) Use(patterns ...string) string {
	name := p.Has(patterns...)
	if name != "" {
		seq.AddOnce(&p.Evidence, p.path(name))
	}
	return name
}

// Read returns a file's text, or "" if there is none.
func (p *project) Read(name string) string {
	if name == "" {
		return ""
	}
	name = p.path(name)
	if text, known := p.texts[name]; known {
		return text
	}
	info, err := fs.Stat(p.files, name)
	if errors.Is(err, fs.ErrNotExist) || !fs.ValidPath(name) {
		return ""
	}
	if err == nil && (!info.Mode().IsRegular() || info.Size() > maxFileBytes) {
		p.fail("%s must be a file of at most %d MiB", name, maxFileBytes>>20)
		return ""
	}
	text, err := fs.ReadFile(p.files, name)
	p.err = cmp.Or(p.err, err)
	// Source code may well be in Latin-1, in which recipes still find their words. With zero bytes they find none.
	if text, err = textfile.Decode(name, text); err != nil && slices.Contains(text, 0) {
		p.note("%v", err)
	}
	p.texts[name] = string(text)
	return p.texts[name]
}

// Code returns the text of the files that match the patterns, without comments. It passes over what is too large to be written by hand.
func (p *project) Code(patterns ...string) string {
	var all strings.Builder
	left := int64(maxCodeBytes)
	for _, name := range p.Files(patterns...) {
		if info, err := fs.Stat(p.files, p.path(name)); err == nil && info.Mode().IsRegular() && info.Size() < left/2 {
			left -= info.Size()
			all.WriteString(codeComment().ReplaceAllString(p.Read(name), "") + "\n")
		}
	}
	return all.String()
}

// Containing returns the files that match one of the patterns, and whose code matches an expression.
func (p *project) Containing(expression string, patterns ...string) []string {
	wanted := regexp.MustCompile("(?m)" + expression)
	return seq.Select(p.Files(patterns...), func(name string) bool { return plainPath().MatchString(name) && wanted.MatchString(p.Code(name)) })
}

// Value returns what a JSON, YAML or TOML file has under some keys: a text, the items of a list, or the keys of a table, one to a line.
func (p *project) Value(file string, keys ...string) string {
	value := p.document(file)
	for _, key := range keys {
		table, _ := value.(map[string]any)
		value = table[key]
	}
	switch value := value.(type) {
	case nil:
		return ""
	case map[string]any:
		return strings.Join(seq.SortedKeys(value), "\n")
	case []any:
		return strings.Join(seq.Map(value, func(item any) string { return fmt.Sprint(item) }), "\n")
	}
	return fmt.Sprint(value)
}

func (p *project) document(file string) any {
	value, known := p.documents[p.path(file)]
	if known || strings.TrimSpace(p.Read(file)) == "" {
		return value
	}
	var err error
	text := []byte(p.Read(file))
	switch path.Ext(file) {
	case ".json", ".lock":
		err = json.Unmarshal(text, &value)
	case ".yaml":
		err = yaml.Unmarshal(text, &value)
	default:
		err = toml.Unmarshal(text, &value)
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		p.fail("%s:%d: %w", p.path(file), 1+bytes.Count(text[:syntax.Offset], []byte("\n")), err)
	} else if err != nil { // it names the line
		p.fail("%s: %w", p.path(file), err)
	}
	p.documents[p.path(file)] = value
	return value
}

// Uses returns the first of some packages that the project depends on, or "".
func (p *project) Uses(names ...string) string {
	all := strings.Fields(strings.ToLower(p.Part("dependencies")))
	return cmp.Or(seq.Select(names, func(name string) bool { return slices.Contains(all, name) })...)
}

// Directory returns a path that a user has written in its clean form, and refuses one that a Dockerfile could not have as a word.
func (p *project) Directory(name string) string {
	if name == "" {
		return ""
	}
	name = path.Clean(strings.ReplaceAll(name, `\`, "/"))
	if !plainPath().MatchString(name) || !fs.ValidPath(p.path(name)) {
		p.fail("%.80q cannot be used as a directory: write a path inside the project, of letters, digits and . _ -", name)
	}
	return name
}

// Local returns the paths of dependencies that lie in the project, from the top of its workspace. They are written in a directory.
// If one of them has the app's own code, or cannot be a word of a Dockerfile, the result is only the top.
func (p *project) Local(dir string, written []string) (paths []string) {
	for _, name := range written {
		name = path.Join(dir, name)
		if !plainPath().MatchString(name) || !fs.ValidPath(name) || name == "." || subpath.Within(p.path("."), name) {
			return []string{"."}
		}
		if p.Has("/"+name) != "" {
			paths = append(paths, name)
		}
	}
	return paths
}

// firstMatch returns the first group that is not empty in the first match, or the whole match of an expression without groups.
func firstMatch(expression, text string) string {
	return captured(regexp.MustCompile("(?m)" + expression).FindStringSubmatch(text))
}

// allMatches is firstMatch for every match. The list is sorted, and has no text twice.
func allMatches(expression, text string) []string {
	all := seq.Map(regexp.MustCompile("(?m)"+expression).FindAllStringSubmatch(text, -1), captured)
	slices.Sort(all)
	return slices.Compact(all)
}

func replaceMatches(expression, replacement, text string) string {
	return regexp.MustCompile("(?m)"+expression).ReplaceAllString(text, replacement)
}

func captured(match []string) string {
	if len(match) > 1 {
		match = match[1:]
	}
	return cmp.Or(match...)
}
