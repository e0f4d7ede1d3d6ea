package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const module = "github.com/steppe-project/steppe/"

// moved has the present place of packages that the last release imported from elsewhere.
var moved = map[string]string{"github.com/go-json-experiment/json": "encoding/json/v2"}

// tree type-checks the declarations of one source tree. That takes a second, while compiling a release takes minutes.
type tree struct {
	dir      string
	files    *token.FileSet
	others   types.Importer // for packages outside the module, in their present versions
	packages map[string]*types.Package
}

// presentTree returns the tree in the working directory.
func presentTree() (*tree, error) {
	list := exec.Command("go", "list", "-deps", "-export", "-f", "{{.ImportPath}} {{.Export}}", "./api/...", "./model/...", "./plugins/...")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}
	t := tree{files: token.NewFileSet()}
	t.others = importer.ForCompiler(t.files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	return t.at("."), nil
}

// at returns a tree in another directory, with the same outside packages.
func (t *tree) at(dir string) *tree {
	return &tree{dir: dir, files: t.files, others: t.others, packages: map[string]*types.Package{}}
}

// Import implements types.Importer.
func (t *tree) Import(path string) (*types.Package, error) {
	name, ours := strings.CutPrefix(path, module)
	if !ours {
		return t.others.Import(cmp.Or(moved[path], path))
	}
	if p := t.packages[path]; p != nil {
		return p, nil
	}
	source, err := build.ImportDir(filepath.Join(t.dir, name), 0)
	if err != nil {
		return nil, err
	}
	var files []*ast.File
	for _, name := range source.GoFiles {
		f, err := parser.ParseFile(t.files, filepath.Join(source.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	config := types.Config{Importer: t, IgnoreFuncBodies: true}
	t.packages[path], err = config.Check(path, t.files, files, nil)
	return t.packages[path], err
}
