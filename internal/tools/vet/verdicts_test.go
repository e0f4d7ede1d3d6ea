package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
	"testing"
)

// Each fact is tried under its real name, so that a renamed one cannot slip out of the list.
func TestOnlyOwnersReadTheFacts(t *testing.T) {
	imports := newImporter()
	reads := func(folder, expression string) int {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, "", `package p; import ("`+module+`model"; "`+module+`model/backup")
			type row struct{ *model.TaskState }
			var _, _ = model.Node{}, backup.Run{}
			var _ = `+expression, 0)
		if err != nil {
			t.Fatal(err)
		}
		info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}, Uses: map[*ast.Ident]types.Object{}}
		if _, err := (&types.Config{Importer: imports}).Check("p", fset, []*ast.File{file}, info); err != nil {
			t.Fatal(err)
		}
		return len(foreignFacts(info, file, folder))
	}
	for _, s := range subjects {
		for _, fact := range s.facts {
			if parts := strings.Split(fact, "."); len(parts) == 3 {
				fact = "new(" + parts[0] + "." + parts[1] + ")." + parts[2]
			}
			if reads("command/app", fact) != 1 || reads("modelling", fact) != 1 || reads("model/verdict", fact) != 0 {
				t.Errorf("%s is not kept to its owners", fact)
			}
		}
	}
	if reads("command/app", "row{}.Events") != 1 || reads("command/app", "model.Node{}.Events") != 0 {
		t.Error("a fact is told by its name, and not by its type")
	}
}
