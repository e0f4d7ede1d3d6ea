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

func TestOnlyTheUpgradePageMentionsOlderVersions(t *testing.T) {
	history := regexp.MustCompile(`(?i)feature\s+level|\b0\.1\.0\b|\s0\.1\.1\b|(version|Steppe)\s+0\.1\b`)
	for path, text := range writtenPages(t) {
		if found := history.FindString(text); found != "" && filepath.Base(path) != "upgrade.md" {
			t.Errorf("%s mentions %q: that belongs in upgrade.md", path, found)
		}
	}
}

func TestLinksLeadSomewhere(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^):#]*)(?:#([^)]*))?\)`)
	for path, text := range writtenPages(t) {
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

// anchors returns the names by which links refer to the headings of a page.
func anchors(t *testing.T, path string) []string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	punctuation := regexp.MustCompile(`[^a-z0-9_ -]`)
	var names []string
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(string(text), -1) {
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
			t.Errorf("%s is in the navigation %d times: give it one row in README.md", name, n)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
