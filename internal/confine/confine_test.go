package confine

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestPaths(t *testing.T) {
	top := t.TempDir()
	dir := filepath.Join(top, "project")
	err := errors.Join(os.MkdirAll(dir+"/a/b", 0o700), os.Mkdir(top+"/other", 0o700), os.WriteFile(top+"/secret", nil, 0o600),
		os.Symlink("../other", dir+"/out"), os.Symlink(dir+"/a/b", dir+"/in"), os.Symlink("../secret", dir+"/file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	t.Setenv(Variable, dir)
	for _, name := range []string{".", "a/../a", "in", "missing/file", dir + "/a", "../project/a", os.DevNull} {
		if err := Check(name); err != nil {
			t.Errorf("%s is refused: %v", name, err)
		}
	}
	for _, name := range []string{"..", "../missing", dir + "2", "file", "out/missing", "out/../secret", "in/../../secret", "/proc/self/environ"} {
		if err := Check(name); !errors.Is(err, ErrOutside) {
			t.Errorf("%s is not refused: %v", name, err)
		}
	}
	if _, err := fs.ReadFile(DirFS(dir), "file"); !errors.Is(err, ErrOutside) || Environ() != nil {
		t.Errorf("a link is followed, or the environment is given: %v", err)
	}
}

// A new way to name a file must not go around this package.
func TestDeploysReadThroughThisPackage(t *testing.T) {
	direct := regexp.MustCompile(`\bos\.(Open|OpenFile|OpenRoot|ReadFile|DirFS|Environ|ExpandEnv)\(`)
	// These have checked the path, or serve only other commands.
	known := map[string]int{"api/convert/compose/load.go": 1}
	packages := "api/convert api/convert/compose api/convert/kubernetes api/jobspec engine/apply engine/deploy " +
		"engine/build/remote engine/build/detect engine/build/platform"
	for dir := range strings.FieldsSeq(packages) {
		files, _ := fs.Glob(os.DirFS("../.."), dir+"/*.go")
		for _, name := range files {
			text, err := os.ReadFile("../../" + name)
			code := regexp.MustCompile(`(?m)//.*$`).ReplaceAll(text, nil)
			if err != nil || !strings.HasSuffix(name, "_test.go") && len(direct.FindAll(code, -1)) != known[name] {
				t.Errorf("%s reads by %q: use package confine (%v)", name, direct.FindAll(code, -1), err)
			}
		}
	}
}
