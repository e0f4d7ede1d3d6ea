package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// emptying matches advice to empty or remove a data directory, or to start with an empty one.
var emptying = regexp.MustCompile(`(?i)\b(empty|fresh|clean|new) (data[ _]dir)|` +
	`\b(empty|remove|delete|erase|wipe|clear) (the|its|their|your|this|that|a|all|%s and its) (\w+'s? )?data[ _]dir|` +
	`rm -r\w* (\S*/lib/steppe|\$?DATA_DIR)/?(\*|\s|$)|\bempty it and start\b|\binto an empty directory`)

// A data directory holds volumes and the certificate. The way out is steppe join or steppe reset.
func TestNobodyIsToldToEmptyADataDirectory(t *testing.T) {
	for _, advice := range []string{
		"start it with an empty data directory", "Empty the data directories of all", "remove %s and its data_dir",
		"erase its data directory", "wipe the server's data directory", "sudo rm -rf /var/lib/steppe",
	} {
		if !emptying.MatchString(advice) {
			t.Errorf("the test would not notice %q", advice)
		}
	}
	files := slices.DeleteFunc(goFiles(t), func(path string) bool { return strings.HasSuffix(path, "_test.go") })
	for _, pattern := range []string{"*.md", "website/docs/*.md", "website/docs/*/*.md", "examples/*/*.md", "packaging/*.*", "packaging/p[or]*"} {
		pages, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, pages...)
	}
	goComment := regexp.MustCompile(`(?m)^\s*//.*$`)
	for _, path := range files {
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		text := strings.Join(strings.Fields(goComment.ReplaceAllString(string(raw), "")), " ")
		if found := emptying.FindString(text); found != "" {
			t.Errorf("%s says %q: name steppe join or steppe reset, which keep the volumes", path, found)
		}
	}
}
