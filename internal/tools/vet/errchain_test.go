package main

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func newImporter() types.Importer {
	return importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		file, err := exec.Command("go", "list", "-export", "-f", "{{.Export}}", path).Output()
		if err != nil {
			return nil, err
		}
		return os.Open(strings.TrimSpace(string(file)))
	})
}

func TestOnlyLaterStepsAreReported(t *testing.T) {
	imports := newImporter()
	for chain, want := range map[string]int{
		"cmp.Or(verify(), chmod())":                                1,
		"cmp.Or(err, chmod(), checkSize(), verify())":              2,
		"cmp.Or(err, unlessAbsent(chmod()))":                       1,
		"cmp.Or(chmod(), err)":                                     0,
		"cmp.Or(err, checkSize(), errors.New(name()))":             0,
		"cmp.Or(chmod(), interface{ Close() error }(nil).Close())": 0,
		"cmp.Or(name(), name())":                                   0,
	} {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, "", `package p; import ("cmp"; "errors")
			var err, verify, chmod, checkSize = errors.New(""), step, step, step
			func step() error { return nil }
			func name() string { return "" }
			func unlessAbsent(error) error { return nil }
			var _ = `+chain, 0)
		if err != nil {
			t.Fatal(err)
		}
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
		if _, err := (&types.Config{Importer: imports}).Check("p", fset, []*ast.File{file}, info); err != nil {
			t.Fatal(err)
		}
		if got := len(steps(info, file)); got != want {
			t.Errorf("%s: %d steps, want %d", chain, got, want)
		}
	}
}
