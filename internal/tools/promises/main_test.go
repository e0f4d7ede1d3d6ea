package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
)

func TestOnlyPromisedNamesCount(t *testing.T) {
	const released = `package api
type Client struct{}
func (*Client) Jobs() (j Jobs) { return }
func (*Client) Nodes() {}
type Jobs struct{}
func (Jobs) List(int) {}
func (Jobs) Plan() {}
type Config struct{ Reason string; Stale bool }
type Query struct{ Index int }
func FromEnv() {}
func FromEnvOr() {}`
	check := func(source string) *types.Package {
		files := token.NewFileSet()
		f, err := parser.ParseFile(files, "api.go", source, 0)
		if err != nil {
			t.Fatal(err)
		}
		p, err := new(types.Config).Check("api", files, []*ast.File{f}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	for _, c := range []struct {
		from, to string
		breaks   bool
	}{
		{"FromEnv()", "Other()", true},
		{"List(int)", "List(string)", true},
		{"List(int)", "Other(int)", true},
		{") Jobs()", ") Other()", true},
		{"Reason string", "Reason int", true},
		{"Index int", "Other int", true},
		{"type Config", "type Other", true},
		{"FromEnvOr()", "Other()", false},
		{"Nodes()", "Other()", false},
		{"Plan()", "Other()", false},
		{"Stale bool", "Other []bool", false},
	} {
		changes := apidiff.Changes(check(released), check(strings.Replace(released, c.from, c.to, 1))).Changes
		breaks := slices.ContainsFunc(changes, func(c apidiff.Change) bool { return !c.Compatible && concerns(c.Message, promised["api"]) })
		if breaks != c.breaks {
			t.Errorf("%s to %s: got %v, want %v: %v", c.from, c.to, breaks, c.breaks, changes)
		}
	}
}
