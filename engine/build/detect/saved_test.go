package detect

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestSavedSiteKeepsItsPrivateFilesOut(t *testing.T) {
	for name, text := range map[string]map[string]string{
		"the recipe fails":          {"www/index.html": ""},
		"the recipe knows no start": {"package.json": "{}", "www/index.html": ""},
		"the recipe sees a server":  {"package.json": `{"scripts": {"build": "make", "start": "node server.js"}}`},
	} {
		files := fstest.MapFS{}
		for file, data := range text {
			files[file] = &fstest.MapFile{Data: []byte(data)}
		}
		printed, err := Project(files, Options{Output: "www"})
		if err != nil {
			t.Fatal(name, err)
		}
		saved, err := Saved(files, Options{}, []byte(printed.Dockerfile))
		if err != nil || saved.Site == nil || !slices.Contains(saved.Site.Served, "www") || !slices.Contains(saved.Ignore, "**/node_modules") {
			t.Errorf("%s: got %+v, %v", name, saved, err)
		}
	}
}

func TestBuiltSiteUsesItsPageForErrors(t *testing.T) {
	for dependency, want := range map[string]string{"webpack": "$uri/ =404;", "react": "$uri/ /index.html;"} {
		manifest := `{"scripts": {"build": "make"}, "dependencies": {"` + dependency + `": "*"}}`
		r, err := Project(fstest.MapFS{"package.json": {Data: []byte(manifest)}, "index.html": {}, "404.html": {}}, Options{})
		if err != nil || !strings.Contains(r.Dockerfile, want) {
			t.Errorf("%s: got %+v, %v", dependency, r, err)
		}
	}
}
