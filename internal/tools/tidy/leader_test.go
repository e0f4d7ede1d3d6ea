package tidy

import (
	"go/ast"
	"go/types"
	"os"
	"strings"
	"testing"
)

const componentList = "agent/server/components/components.go"

func TestEveryComponentIsInTheList(t *testing.T) {
	list, err := os.ReadFile(root + "/" + componentList)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range productFiles(t) {
		methods := map[string]*ast.FuncDecl{}
		for n := range ast.Preorder(f.File) {
			if callee := calleeOf(n); strings.HasPrefix(callee, "control.New") && !strings.Contains(callee, "Handlers") && f.path != componentList {
				t.Errorf("%s makes a component: take it from %s", f.at(n), componentList)
			}
			if fn, ok := n.(*ast.FuncDecl); ok && fn.Recv != nil {
				methods[fn.Name.Name] = fn
			}
		}
		if !f.within("agent") || methods["Reads"] == nil || methods["Name"] == nil {
			continue
		}
		for n := range ast.Preorder(methods["Name"].Body) {
			if name, ok := n.(*ast.BasicLit); ok && !strings.Contains(string(list), "{"+name.Value+",") {
				t.Errorf("%s: add the component %s to %s", f.at(n), name.Value, componentList)
			}
		}
	}
}

func TestTheLeaderRunsOnlyComponentsAndTasks(t *testing.T) {
	allowed := map[string]bool{
		"loop.RunTasks": true, "runner.Run": true, "view.Run": true, "plans.Run": true, "workers.Run": true,
	}
	for _, f := range productFiles(t) {
		if f.path != "agent/server/term.go" {
			continue
		}
		for start := range ast.Preorder(f.File) {
			if _, isGo := start.(*ast.GoStmt); !isGo && !strings.HasSuffix(calleeOf(start), ".Go") {
				continue
			}
			for n := range ast.Preorder(start) {
				if call, ok := n.(*ast.CallExpr); ok && len(call.Args) > 0 && types.ExprString(call.Args[0]) == "ctx" && !allowed[calleeOf(n)] {
					t.Errorf("%s starts %s: make it a loop.Task in leaderTasks", f.at(n), calleeOf(n))
				}
			}
		}
		return
	}
	t.Error("agent/server/term.go has moved: name its new place here")
}
