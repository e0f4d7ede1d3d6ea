package deptest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// productFiles returns the source of the Go files that match a pattern, without tests.
func productFiles(t *testing.T, pattern string) map[string]string {
	t.Helper()
	names, err := filepath.Glob("../../../" + pattern)
	if err != nil || len(names) == 0 {
		t.Fatalf("%s matches no file: %v", pattern, err)
	}
	files := map[string]string{}
	for _, name := range names {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(name, "_test.go") {
			files[name] = string(source)
		}
	}
	return files
}

// The import rules cannot see this, because the engine needs os and fmt for files and errors.
func TestApplyUsesNoStandardStream(t *testing.T) {
	stream := regexp.MustCompile(`os\.Std(in|out|err)|fmt\.(Print|Scan)`)
	for _, pattern := range []string{"engine/apply/*.go", "engine/apply/*/*.go"} {
		for name, source := range productFiles(t, pattern) {
			if use := stream.FindString(source); use != "" {
				t.Errorf("%s uses %s: report through the Session instead", name, use)
			}
		}
	}
}

func TestJobCommandsStaySmall(t *testing.T) {
	const limit = 4700
	lines := 0
	for _, source := range productFiles(t, "command/job/*.go") {
		lines += strings.Count(source, "\n")
	}
	if lines > limit {
		t.Errorf("command/job has %d lines, want at most %d: planning belongs in engine/apply", lines, limit)
	}
}
