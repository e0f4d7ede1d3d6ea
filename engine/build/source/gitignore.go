package source

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/go-git/go-git/v5/plumbing/format/index"

	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/lazy"
)

var excludesFile = lazy.Regexp(`(?im)^\s*excludesfile\s*=\s*"?([^"#;\r\n]+)`)

// classes rewrites git's character classes for path.Match.
var classes = strings.NewReplacer("[:digit:]", "0-9", "[:alpha:]", "a-zA-Z", "[:alnum:]", "a-zA-Z0-9", "[:upper:]", "A-Z", "[:lower:]", "a-z",
	"[:xdigit:]", "0-9a-fA-F", "[:space:]", " \t", "[!", "[^", "[]", `[\]`, "[-", `[\-`, "-]", `\-]`)

// gitPattern is a line of a .gitignore. Docker's matcher cannot stand in, because its ! lines also match all that is below a directory.
type gitPattern struct {
	// depth is the number of elements in the path of the file's directory.
	depth            int
	elements         []string
	negated, dirOnly bool
}

// gitPatterns apply to one directory. The last one that matches decides.
type gitPatterns []gitPattern

// with adds the patterns of a file, which need not exist.
func (list gitPatterns) with(file string, depth int) (gitPatterns, error) {
	text, err := readText(file)
	if errors.Is(err, fs.ErrNotExist) {
		return list, nil
	}
	return list.withLines(strings.Split(string(text), "\n"), depth), err
}

func (list gitPatterns) withLines(lines []string, depth int) gitPatterns {
	list = slices.Clip(list)
	for _, line := range lines {
		line = strings.TrimRight(line, " \r\n")
		if line == "" || line[0] == '#' {
			continue
		}
		if strings.HasSuffix(line, `\`) { // an escaped space
			line += " "
		}
		p := gitPattern{depth: depth}
		line, p.negated = strings.CutPrefix(line, "!")
		line, p.dirOnly = strings.CutSuffix(line, "/")
		if !strings.Contains(line, "/") {
			line = "**/" + line
		}
		p.elements = strings.Split(classes.Replace(strings.TrimPrefix(line, "/")), "/")
		list = append(list, p)
	}
	return list
}

// excluding returns the index of the pattern because of which git ignores a path, or -1. It does not look at the path's parents.
func (list gitPatterns) excluding(names []string, isDir bool) int {
	for i, p := range slices.Backward(list) {
		if len(names) <= p.depth || p.dirOnly && !isDir || !matchElements(p.elements, names[p.depth:]) {
			continue
		}
		if p.negated {
			break
		}
		return i
	}
	return -1
}

// matchElements backtracks only to the last **, so that its time is at most the product of the two lengths.
func matchElements(pattern, names []string) bool {
	star, resume, i := -1, 0, 0
	for n := 0; n < len(names); {
		matched := false
		if i < len(pattern) {
			matched, _ = path.Match(pattern[i], names[n]) // as in git, a malformed pattern matches nothing
		}
		switch {
		case i < len(pattern) && pattern[i] == "**":
			if i == len(pattern)-1 {
				return true
			}
			star, resume, i = i, n, i+1
		case matched:
			i, n = i+1, n+1
		case star < 0:
			return false
		default:
			resume++
			i, n = star+1, resume
		}
	}
	return i == len(pattern)
}

// patternsAbove returns the path of a directory within its repository, and the patterns that come from outside the directory.
func patternsAbove(dir string) (names []string, list gitPatterns, err error) {
	top := dir
	for {
		if _, err := os.Lstat(filepath.Join(top, ".git")); err == nil {
			break
		}
		if top == filepath.Dir(top) || confine.Check(filepath.Dir(top)) != nil {
			return nil, nil, nil
		}
		top, names = filepath.Dir(top), slices.Insert(names, 0, filepath.Base(top))
	}
	for _, file := range []string{usersIgnoreFile(), filepath.Join(top, ".git", "info", "exclude")} {
		if more, err := list.with(file, 0); err == nil { // .git may be a file, and git too reads on without these
			list = more
		}
	}
	for depth := 0; depth < len(names) && err == nil; depth++ {
		list, err = list.with(filepath.Join(top, filepath.Join(names[:depth]...), ".gitignore"), depth)
	}
	return names, list, err
}

// trackedFiles returns the paths in the index of the repository some levels above a directory, and their directories. An index that
// cannot be read has none, which withholds more.
func trackedFiles(dir string, levels int) map[string]bool {
	f, err := confine.Open(filepath.Join(dir, strings.Repeat("../", levels), ".git", "index"))
	if err != nil {
		return nil
	}
	defer f.Close()
	var list index.Index
	_ = index.NewDecoder(f).Decode(&list) // the entries come before the extensions that it may not know
	tracked := map[string]bool{}
	for _, e := range list.Entries {
		for name := e.Name; name != "." && !tracked[name]; name = path.Dir(name) {
			tracked[name] = true
		}
	}
	return tracked
}

// usersIgnoreFile returns the value of git's setting core.excludesFile.
func usersIgnoreFile() string {
	home, _ := os.UserHomeDir()
	config := filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "git")
	for _, file := range []string{filepath.Join(home, ".gitconfig"), filepath.Join(config, "config")} {
		text, _ := readText(file) // it need not exist
		if m := excludesFile().FindSubmatch(text); m != nil {
			return strings.Replace(strings.TrimSpace(string(m[1])), "~/", home+"/", 1)
		}
	}
	return filepath.Join(config, "ignore")
}
