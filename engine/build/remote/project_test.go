package remote

import (
	"errors"
	"os"
	"testing"

	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/confine"
)

func TestConfinedBuilds(t *testing.T) {
	top := t.TempDir()
	dir := top + "/in"
	err := errors.Join(os.MkdirAll(dir+"/linked", 0o700), os.WriteFile(top+"/Dockerfile", []byte("FROM a"), 0o600),
		os.WriteFile(dir+"/Dockerfile", []byte("FROM a"), 0o600), os.Symlink("../../Dockerfile", dir+"/linked/Dockerfile"),
		os.Mkdir(top+"/.git", 0o700), os.WriteFile(top+"/.gitignore", []byte("a"), 0o600), os.WriteFile(dir+"/index.html", nil, 0o644))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(confine.Variable, dir)
	for _, c := range [][2]string{{top, dir + "/Dockerfile"}, {dir, top + "/Dockerfile"}, {dir + "/linked", ""}} {
		if _, err := Open(c[0], c[1]); !errors.Is(err, confine.ErrOutside) {
			t.Errorf("the context and Dockerfile %q are not refused: %v", c, err)
		}
	}
	if _, err := source.Scan(t.Context(), top, source.Options{}); !errors.Is(err, confine.ErrOutside) {
		t.Errorf("the context of an inline Dockerfile is not refused: %v", err)
	}
	_, opened := Open(dir, "")
	_, scanned := source.Scan(t.Context(), dir, source.Options{Site: &source.Site{Entry: "index.html"}})
	if err := errors.Join(opened, scanned); err != nil {
		t.Errorf("a site in a larger checkout is refused: %v", err)
	}
}
