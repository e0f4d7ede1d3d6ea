package tidy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"testing"
)

// hiddenStatements finds the statements in the header of an if that do not just provide a value for its condition.
func hiddenStatements(f *ast.File) []ast.Stmt {
	var found []ast.Stmt
	ast.Inspect(f, func(n ast.Node) bool {
		if x, ok := n.(*ast.IfStmt); ok && x.Init != nil && !usesResult(x.Cond, x.Init) {
			found = append(found, x.Init)
		}
		return true
	})
	return found
}

func usesResult(cond ast.Expr, init ast.Stmt) bool {
	results := map[string]bool{}
	assign, ok := init.(*ast.AssignStmt)
	if !ok || assign.Tok != token.DEFINE && assign.Tok != token.ASSIGN {
		return false // a reader overlooks a count that changes here
	}
	for _, target := range assign.Lhs {
		results[types.ExprString(target)] = true
	}
	for n := range ast.Preorder(cond) {
		if e, ok := n.(ast.Expr); ok && results[types.ExprString(e)] {
			return true
		}
	}
	return false
}

func TestNoStatementHidesInAnIfHeader(t *testing.T) {
	for _, path := range goFiles(t) {
		fset := token.NewFileSet()
		f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range hiddenStatements(f) {
			t.Errorf("%s: this statement does more than provide a value for the condition: give it a line of its own", fset.Position(s.Pos()))
		}
	}
}

func TestHiddenStatementsAreFound(t *testing.T) {
	for header, hidden := range map[string]bool{
		"err := f(); err != nil": false,
		"s.n++; s.n > most":      true,
		"n += 2; n > most":       true,
		"_, ok := m[k]; ok":      false,
		"s.dirty = true; s.ok":   true,
		"h.Del(k); h.Len() > 0":  true,
		"v := f(); ready":        true,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() { if "+header+" {} }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(hiddenStatements(f)) > 0; got != hidden {
			t.Errorf("if %s: refused %v, want %v", header, got, hidden)
		}
	}
}
