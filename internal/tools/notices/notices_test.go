package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/packaging"
)

func TestEveryComponentHasItsNotice(t *testing.T) {
	tier.CI(t)
	all, err := collect("../../..")
	if err != nil {
		t.Fatal(err)
	}
	notices, err := packaging.Notices()
	if err != nil {
		t.Fatal(err)
	}
	kinds := map[string]int{}
	for _, c := range all {
		kinds[c.kind]++
		if !strings.Contains(notices, fmt.Sprintf("Component: %s %s (", c.name, c.version)) || !strings.Contains(notices, c.text) {
			t.Errorf("%s %s has no notice: run make generate", c.name, c.version)
		}
	}
	if kinds[goModule] < 100 || kinds[npmPackage] < 10 || kinds[library] != 2 {
		t.Errorf("too few components were found: %v", kinds)
	}
}

func TestABinaryWithoutANoticeIsRefused(t *testing.T) {
	noticed := listed(render([]component{
		{kind: goModule, name: "stdlib", version: "-", licenses: "BSD-3-Clause"}, {kind: goModule, name: "a", version: "v1", licenses: "MIT"},
		{kind: npmPackage, name: "@b/c", version: "2", licenses: "ISC"},
	}))
	for want, module := range map[string]debug.Module{
		"pkg:golang/stdlib@1.26.0 pkg:golang/a@v1 pkg:npm/%40b/c@2 <nil>": {Path: "a", Version: "v1", Sum: "h1:"},
		"a v2 has no licence notice":                                      {Path: "a", Version: "v2", Sum: "h1:"},
		"a is replaced":                                                   {Path: "a", Version: "v1", Replace: &debug.Module{}},
	} {
		found, err := componentsOf(&debug.BuildInfo{GoVersion: "go1.26.0", Deps: []*debug.Module{&module}}, nil, noticed)
		got := ""
		for _, c := range found {
			got += describe("library", c).URL + " "
		}
		got += fmt.Sprint(err)
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAnUnknownLicenceIsRefused(t *testing.T) {
	dir := t.TempDir()
	if _, err := read(goModule, "a", "v1", []string{dir}); err == nil {
		t.Error("a module without a licence passes")
	}
	if err := os.WriteFile(filepath.Join(dir, "COPYING"), []byte("GNU GENERAL PUBLIC LICENSE\nVersion 3"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := read(goModule, "a", "v1", []string{dir}); err == nil {
		t.Error("a module under the GPL passes")
	}
}
