package source

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model/apps"
)

const maxIgnoreBytes = 256 << 10

var (
	envExample = lazy.Regexp(`\.(example|sample|template|dist|defaults)$`)
	// publicEnv matches a file whose variables are all meant for the code that browsers get, and which a build reads.
	publicEnv = lazy.Regexp(`\A(\s*(#|(export )?` + apps.PublicNames + ` *=).*(\n|\z))*\s*\z`)
)

// private reports whether a file usually holds secrets or history. It needs a ! line with its own name, since
// whoever writes !src does not think of src/.env.
func private(dir, name string) bool {
	switch base := path.Base(name); {
	case !strings.HasPrefix(base, ".env.") || envExample().MatchString(base):
		return base == ".git" || base == ".env"
	case strings.HasSuffix(base, ".local"):
		return true
	}
	text, err := readText(filepath.Join(dir, name))
	return err != nil || !publicEnv().Match(text)
}

// namesIn returns the paths of files as seen from a directory, with all links resolved.
func namesIn(dir string, files []string) []string {
	dir, _ = filepath.EvalSymlinks(dir)
	return seq.Map(files, func(file string) string { // whatever fails here is not in the directory
		file, _ = filepath.Abs(file)
		file, _ = filepath.EvalSymlinks(file)
		file, _ = filepath.Rel(dir, file)
		return filepath.ToSlash(file)
	})
}

// rules say what belongs to a context.
type rules struct {
	ignored    *patternmatcher.PatternMatcher
	allowed    *patternmatcher.PatternMatcher // private names
	exceptions [][]string                     // the elements of each ! line
}

func readRules(dir string, o Options) (*rules, error) {
	if o.Buildpacks && o.Selection.patterns() > 0 {
		return newRules(o.Ignore)
	}
	names := []string{filepath.Join(dir, ".dockerignore"), filepath.Join(dir, ".containerignore")}
	if o.Dockerfile != "" {
		names = slices.Insert(names, 0, o.Dockerfile+".dockerignore")
	}
	for _, name := range names {
		patterns, err := readPatterns(name)
		if err == nil && o.Buildpacks && slices.ContainsFunc(patterns, func(p string) bool { return strings.Trim(p, "*/") == "" }) {
			return nil, fmt.Errorf("%s leaves out all but what a Dockerfile needs, and buildpacks need the whole project. "+
				"Remove it, or give project.toml a list to include or exclude, which then counts instead", name)
		}
		if err == nil {
			return newRules(slices.Concat(o.Ignore, patterns))
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return newRules(o.Ignore)
}

func readText(name string) ([]byte, error) {
	if err := confine.Check(name); err != nil {
		return nil, err
	}
	if info, err := os.Stat(name); err == nil && (!info.Mode().IsRegular() || info.Size() > maxIgnoreBytes) {
		return nil, fmt.Errorf("%s must be a file of at most %d KiB", name, maxIgnoreBytes>>10)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return textfile.Decode(name, text)
}

func readPatterns(name string) (patterns []string, err error) {
	text, err := readText(name)
	if err != nil {
		return nil, err
	}
	for i, line := range bytes.Split(text, []byte("\n")) {
		found, err := ignorefile.ReadAll(bytes.NewReader(line))
		if err == nil {
			_, err = patternmatcher.MatchesOrParentMatches("x", found)
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %.100q: %w", name, i+1, line, err)
		}
		patterns = append(patterns, found...)
	}
	return patterns, nil
}

func newRules(patterns []string) (r *rules, err error) {
	r = new(rules)
	var allowed []string
	for _, pattern := range patterns {
		if rest, ok := strings.CutPrefix(pattern, "!"); ok {
			elements := strings.Split(rest, "/")
			r.exceptions = append(r.exceptions, elements)
			if i := slices.IndexFunc(elements, func(e string) bool { return e == ".git" || strings.HasPrefix(e, ".env") }); i >= 0 {
				allowed = append(allowed, path.Join(elements[:i+1]...))
			}
		}
	}
	r.allowed, err = patternmatcher.New(allowed)
	if err == nil {
		r.ignored, err = patternmatcher.New(patterns)
	}
	return r, err
}

// reachesInto reports whether a ! line may match something below an ignored directory.
func (r *rules) reachesInto(dir string) bool {
	names := strings.Split(dir, "/")
	return slices.ContainsFunc(r.exceptions, func(pattern []string) bool {
		for i := range min(len(pattern), len(names)) {
			if strings.Contains(pattern[i], "**") {
				return true
			}
			if ok, _ := path.Match(pattern[i], names[i]); !ok {
				return false
			}
		}
		return len(pattern) > len(names)
	})
}
