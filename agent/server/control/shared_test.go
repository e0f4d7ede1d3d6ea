package control

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"
)

func testID(i int) string { return uuid.NewSHA1(uuid.Nil, fmt.Append(nil, i)).String() }

// A loop's file uses only its own declarations and those of shared.go.
func TestLoopsAreIndependent(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(fset, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	// Imports stay unresolved, which is fast. The package's own names resolve despite the errors.
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, _ := (&types.Config{Error: func(error) {}}).Check("control", fset, files, info)
	shared := 0
	for id, obj := range info.Uses {
		use, home := fset.Position(id.Pos()), fset.Position(obj.Pos()).Filename
		switch {
		case obj.Pkg() != pkg || home == use.Filename:
		case home == "shared.go":
			shared++
		default:
			t.Errorf("%s uses %s of %s: move it to shared.go, or go through the state", use, id.Name, home)
		}
	}
	if shared == 0 {
		t.Error("no use of shared.go was found: names were not resolved")
	}
}
