package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// writtenPages returns the README and the pages of the manual that are not generated here, by path.
func writtenPages(t *testing.T) map[string]string {
	t.Helper()
	paths := []string{"../../../README.md", "../../../SECURITY.md"}
	for _, pattern := range []string{"*.md", "drivers/*.md"} {
		found, err := filepath.Glob(filepath.Join(docs, pattern))
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, found...)
	}
	all := map[string]string{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasPrefix(string(text), generated) {
			all[path] = string(text)
		}
	}
	return all
}

func TestOnlyTheVersionsPageMentionsOlderVersions(t *testing.T) {
	history := regexp.MustCompile(`(?i)feature\s+level|\b0\.1\.0\b|\s0\.1\.1\b|(version|Steppe)\s+0\.1\b`)
	for path, text := range writtenPages(t) {
		if found := history.FindString(text); found != "" && filepath.Base(path) != "versions.md" {
			t.Errorf("%s mentions %q: that belongs in versions.md", path, found)
		}
	}
}

func TestLinksLeadSomewhere(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]*))?\)`)
	pages := writtenPages(t)
	for _, name := range []string{"ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "bench/README.md", "internal/docs/glossary.md"} {
		pages["../../../"+name] = readPage(t, "../../../"+name)
	}
	for path, text := range pages {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			target := path
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(path), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", path, err)
			} else if m[2] != "" && !slices.Contains(anchors(t, target), m[2]) {
				t.Errorf("%s: %s has no heading #%s", path, target, m[2])
			}
		}
	}
}

func readPage(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// wantHeading checks that a page exists, and has the heading unless that is "".
func wantHeading(t *testing.T, from, page, heading string) {
	t.Helper()
	if found := anchors(t, filepath.Join(docs, page+".md")); heading != "" && !slices.Contains(found, heading) {
		t.Errorf("%s: %s.md has no heading #%s", from, page, heading)
	}
}

func TestMovedPagesLeadSomewhere(t *testing.T) {
	for line := range strings.Lines(readPage(t, filepath.Join(docs, "moved.txt"))) {
		old, to, _ := strings.Cut(strings.TrimSpace(line), " ")
		if _, err := os.Stat(filepath.Join(docs, old+".md")); err == nil {
			t.Errorf("moved.txt lists %s, which exists", old)
		}
		page, heading, _ := strings.Cut(to, "#")
		wantHeading(t, "moved.txt", page, heading)
	}
}

func TestTheConsoleLinksToPagesThatExist(t *testing.T) {
	const sources = "../../../website/console/src"
	link := regexp.MustCompile(`links\.manual\('([\w/-]+)'\)(?:\}#([\w-]+))?`)
	count := 0
	err := filepath.WalkDir(sources, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		for _, m := range link.FindAllStringSubmatch(readPage(t, path), -1) {
			wantHeading(t, path, m[1], m[2])
			count++
		}
		return nil
	})
	if err != nil || count == 0 {
		t.Errorf("found %d links: %v", count, err)
	}
}

// A newcomer reads the README and the first three parts. What does not fit belongs in Advanced or Reference.
func TestTheGuidesStayShort(t *testing.T) {
	if words := len(strings.Fields(readPage(t, "../../../README.md"))); words > 600 {
		t.Errorf("README.md has %d words, want at most 600", words)
	}
	words, part, seen := 0, "", map[string]bool{}
	for _, m := range entry.FindAllStringSubmatch(readPage(t, filepath.Join(docs, "README.md")), -1) {
		if m[1] != "" {
			part = m[1]
		} else if slices.Contains([]string{"Start", "Apps", "Cluster"}, part) {
			words += len(strings.Fields(readPage(t, filepath.Join(docs, m[2]))))
			seen[part] = true
		}
	}
	if words > 22000 || len(seen) != 3 {
		t.Errorf("the parts %v have %d words, want Start, Apps and Cluster with at most 22,000", seen, words)
	}
}

// anchors returns the names by which links refer to the headings of a page.
func anchors(t *testing.T, path string) []string {
	t.Helper()
	text := readPage(t, path)
	punctuation := regexp.MustCompile(`[^a-z0-9_ -]`)
	var names []string
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(text, -1) {
		name := punctuation.ReplaceAllString(strings.ToLower(m[1]), "")
		names = append(names, strings.ReplaceAll(name, " ", "-"))
	}
	return names
}

// The site's search knows only the pages of the navigation, too.
func TestEveryPageIsInTheNavigationOnce(t *testing.T) {
	all, err := pagesWithNavigation(docs)
	if err != nil {
		t.Fatal(err)
	}
	err = fs.WalkDir(os.DirFS(docs), ".", func(name string, _ fs.DirEntry, err error) error {
		if filepath.Ext(name) != ".md" || name == "navigation.md" {
			return err
		}
		if n := strings.Count(all["navigation.md"], "](/"+name+")"); n != 1 {
			t.Errorf("%s is in the navigation %d times: give it one link in README.md", name, n)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
