package source

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/subpath"
)

// Selection chooses files as a project.toml does.
type Selection struct {
	include, exclude gitPatterns
	// kept are directories that are uploaded in any case.
	kept []string
}

// Select takes patterns as in .gitignore. If there are any to include, only what they match is chosen.
func Select(include, exclude []string) *Selection {
	return &Selection{include: gitPatterns{}.withLines(include, 0), exclude: gitPatterns{}.withLines(exclude, 0)}
}

// Keep uploads a directory, and reports whether the patterns alone would have left it out.
func (s *Selection) Keep(dir string) (excluded bool) {
	s.kept = append(s.kept, dir)
	return !s.matches(dir, true)
}

func (s *Selection) patterns() int {
	if s == nil {
		return 0
	}
	return len(s.include) + len(s.exclude)
}

func (s *Selection) matches(name string, isDir bool) bool {
	return (len(s.include) == 0 || s.include.covers(name, isDir)) && !s.exclude.covers(name, isDir)
}

// judge reports whether a path is chosen, and if not, whether something inside it may be. s may be nil.
func (s *Selection) judge(name string, isDir bool) (chosen, enter bool) {
	if s == nil || s.matches(name, isDir) || slices.ContainsFunc(s.kept, func(dir string) bool { return subpath.Within(name, dir) }) {
		return true, true
	}
	hasKept := slices.ContainsFunc(s.kept, func(dir string) bool { return subpath.Within(dir, name) })
	return false, isDir && (hasKept || len(s.include) > 0 || slices.ContainsFunc(s.exclude, func(p gitPattern) bool { return p.negated }))
}

// covers reports whether the last pattern that matches a path or one of its parents is no ! line. That is pack's rule, and not git's.
func (list gitPatterns) covers(name string, isDir bool) bool {
	names := strings.Split(name, "/")
	for _, p := range slices.Backward(list) {
		for n := 1; n <= len(names); n++ {
			if (!p.dirOnly || isDir || n < len(names)) && matchElements(p.elements, names[:n]) {
				return !p.negated
			}
		}
	}
	return false
}
