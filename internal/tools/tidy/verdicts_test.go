package tidy

import (
	"go/ast"
	"testing"
)

// asksRole reports whether an expression tests for the meta key of a database or a Compose service.
func asksRole(e *ast.BinaryExpr) bool {
	index, isIndex := e.X.(*ast.IndexExpr)
	text, isText := e.Y.(*ast.BasicLit)
	if !isIndex || !isText || text.Value != `""` {
		return false
	}
	key, ok := index.Index.(*ast.SelectorExpr)
	return ok && (key.Sel.Name == "MetaDatabase" || key.Sel.Name == "MetaSearch")
}

func TestOnlyTheVerdictsTellRoles(t *testing.T) {
	for _, f := range productFiles(t) {
		if f.within("model", "fsm") {
			continue
		}
		for n := range ast.Preorder(f.File) {
			if e, ok := n.(*ast.BinaryExpr); ok && asksRole(e) {
				t.Errorf("%s tells a job's role by itself: ask package model/verdict", f.at(n))
			}
		}
	}
}
