package tidy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// errorTranslators are the files that turn the messages of a library into Steppe's own, each with that library.
var errorTranslators = map[string]string{
	"agent/gossip/join.go":          "memberlist",
	"agent/render/parse.go":         "the parser of text/template",
	"agent/render/render.go":        "the interpreter of text/template",
	"internal/envfile/envfile.go":   "dotenv",
	"api/convert/yaml.go":           "yaml",
	"command/base/flags.go":         "flag",
	"drivers/entry/errors.go":       "libcontainer",
	"drivers/storage/csi/errors.go": "gRPC to CSI plugins",
	"plugins/wire/errors.go":        "gRPC to task drivers",
}

var searchesText = regexp.MustCompile(`^strings\.(Contains|Has|Cut|Index|LastIndex|EqualFold)|\.(MatchString|Find(All)?String\w*)$|^fmt\.Sscan`)

// errorTextMatches finds where a declaration searches the text of an error, or compares it with a constant.
// Comparing it with an earlier text, so as to log only changes, is fine.
func errorTextMatches(d ast.Decl) (found []ast.Node) {
	holders := map[string]bool{"fmt.Sprint(err)": true}
	var isText func(ast.Expr) bool
	isText = func(e ast.Expr) bool {
		if strings.HasPrefix(calleeOf(e), "strings.") {
			return isText(e.(*ast.CallExpr).Args[0])
		}
		source := types.ExprString(e)
		return holders[source] || strings.HasSuffix(source, ".Error()")
	}
	for n := range ast.Preorder(d) {
		matches := false
		switch x := n.(type) {
		case *ast.AssignStmt:
			if isText(x.Rhs[0]) {
				holders[types.ExprString(x.Lhs[0])] = true
			}
		case *ast.CallExpr:
			matches = searchesText.MatchString(calleeOf(x)) && slices.ContainsFunc(x.Args, isText)
		case *ast.BinaryExpr:
			matches = (x.Op == token.EQL || x.Op == token.NEQ) && isText(x.X) && looksConstant(x.Y)
		case *ast.SwitchStmt:
			matches = x.Tag != nil && isText(x.Tag)
		}
		if matches {
			found = append(found, n)
		}
	}
	return found
}

// constantText matches a string that is not empty, an exported name of a package, and the text of another error.
var constantText = regexp.MustCompile(`^".+"$|^[a-z]{3,}\.[A-Z]\w*$|Err\w+.*\.Error\(\)$|^err\w+\.Error\(\)$`)

func looksConstant(e ast.Expr) bool { return constantText.MatchString(types.ExprString(e)) }

func TestNoBranchOnTheTextOfAnError(t *testing.T) {
	for _, f := range productFiles(t) {
		var found []ast.Node
		for _, d := range f.Decls {
			found = append(found, errorTextMatches(d)...)
		}
		switch translates := errorTranslators[f.path] != ""; {
		case translates && len(found) == 0:
			t.Errorf("%s matches no error's text: take it out of errorTranslators", f.path)
		case !translates && !f.within("internal/errtext"):
			for _, n := range found {
				t.Errorf("%s depends on the text of an error: use a code or errors.Is, or internal/errtext if it is from another process", f.at(n))
			}
		}
	}
}

func TestMatchesOfErrorTextsAreFound(t *testing.T) {
	for body, want := range map[string]bool{
		`strings.Contains(err.Error(), "x")`:                                 true,
		`text := strings.ToLower(err.Error()); strings.HasPrefix(text, "x")`: true,
		`form().MatchString(fmt.Sprint(err))`:                                true,
		`_ = err.Error() == acl.Disabled`:                                    true,
		`switch err.Error() {}`:                                              true,
		`_ = err.Error() != logged`:                                          false,
		`say(strings.TrimSpace(err.Error()))`:                                false,
	} {
		f, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() { "+body+" }", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(errorTextMatches(f.Decls[0])) > 0; got != want {
			t.Errorf("%s: refused %v, want %v", body, got, want)
		}
	}
}
