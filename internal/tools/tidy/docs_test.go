package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func readPage(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestTheMapIsReadInTenMinutes(t *testing.T) {
	if words := len(strings.Fields(readPage(t, "ARCHITECTURE.md"))); words > 2000 {
		t.Errorf("ARCHITECTURE.md has %d words, want at most 2000: move details to internal/docs or a package comment", words)
	}
}

func TestPagesForDevelopersNamePathsThatExist(t *testing.T) {
	path := regexp.MustCompile("`((?:agent|api|command|drivers|engine|fsm|internal|model|plugins|sched|sim)/[a-z0-9_/.]+)`")
	for _, page := range []string{"ARCHITECTURE.md", "CONTRIBUTING.md", "internal/docs/mechanisms.md", "internal/docs/invariants.md"} {
		for _, found := range path.FindAllStringSubmatch(readPage(t, page), -1) {
			if _, err := os.Stat(filepath.Join(root, found[1])); err != nil {
				t.Errorf("%s names %s, which does not exist", page, found[1])
			}
		}
	}
}
