package tidy

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/subpath"
)

// productFile is a hand-written file that is no test or tool.
type productFile struct {
	*ast.File
	path string // from the root of the repository
	fset *token.FileSet
}

func (f productFile) within(paths ...string) bool {
	return slices.ContainsFunc(paths, func(p string) bool { return subpath.Within(f.path, p) })
}

func (f productFile) at(n ast.Node) token.Position { return f.fset.Position(n.Pos()) }

var parsedProduct []productFile

func productFiles(t *testing.T) []productFile {
	t.Helper()
	if parsedProduct != nil {
		return parsedProduct
	}
	for _, path := range goFiles(t) {
		f := productFile{path: strings.TrimPrefix(filepath.ToSlash(path), root+"/"), fset: token.NewFileSet()}
		if strings.HasSuffix(path, "_test.go") || f.within("internal/test", "internal/tools", "bench", "examples", "plugins/suite") {
			continue
		}
		var err error
		if f.File, err = parser.ParseFile(f.fset, path, nil, parser.ParseComments|parser.SkipObjectResolution); err != nil {
			t.Fatal(err)
		}
		parsedProduct = append(parsedProduct, f)
	}
	return parsedProduct
}

// calleeOf returns the source text of the function that n calls, or "" if n is no call.
func calleeOf(n ast.Node) string {
	if call, ok := n.(*ast.CallExpr); ok {
		return types.ExprString(call.Fun)
	}
	return ""
}

func TestNoLinkname(t *testing.T) {
	for _, f := range productFiles(t) {
		for _, group := range f.Comments {
			if slices.ContainsFunc(group.List, func(c *ast.Comment) bool { return strings.HasPrefix(c.Text, "//go:"+"linkname") }) {
				t.Errorf("%s reaches into another package: use its exported names", f.at(group))
			}
		}
	}
}

func TestNoExpressionIsCompiledAtTheStart(t *testing.T) {
	for _, f := range productFiles(t) {
		ast.Inspect(f.File, func(n ast.Node) bool {
			switch calleeOf(n) {
			case "regexp.MustCompile", "regexp.Compile":
				t.Errorf("%s slows the start of every process: use lazy.Regexp", f.at(n))
			case "lazy.Regexp": // a faulty expression would otherwise panic only when it is used
				if arg, err := types.Eval(f.fset, nil, token.NoPos, types.ExprString(n.(*ast.CallExpr).Args[0])); err == nil {
					if _, err := regexp.Compile(constant.StringVal(arg.Value)); err != nil {
						t.Errorf("%s: %v", f.at(n), err)
					}
				}
			}
			fn, declared := n.(*ast.FuncDecl)
			_, literal := n.(*ast.FuncLit)
			return !literal && (!declared || fn.Recv == nil && fn.Name.Name == "init")
		})
	}
}

var earlyLevel = regexp.MustCompile(`^feature\.(Seats|Order|Launches|Drains|Deployments|Tenancy|Preemption|Yields|Dependencies|Stateful|` +
	`Gangs|Again|Devices|Unknown|History|Promotions|Budgets|SystemDeployments|Rebalancing|NUMA)$`)

// Every release supports the levels 2 to 21. But it founds a cluster at level 1, where manual activation leaves it, and
// all versions must apply that cluster's log alike, including the refusals. These mentions remain for that reason.
var earlyLevelMentions = map[string]int{
	"fsm":   25,
	"model": 20, // the state machine asks it which level a job or a plan needs
	// These must not propose what the state machine would refuse.
	"agent/server/control":        1,
	"agent/server/schedule/fleet": 1,
}

func TestOnlyTheLogNeedsEarlyFeatureLevels(t *testing.T) {
	mentions := map[string]int{}
	for _, f := range productFiles(t) {
		for n := range ast.Preorder(f.File) {
			if x, ok := n.(*ast.SelectorExpr); ok && earlyLevel.MatchString(types.ExprString(x)) {
				mentions[filepath.Dir(f.path)]++
			}
		}
	}
	for dir, got := range mentions {
		if want := earlyLevelMentions[dir]; got != want {
			t.Errorf("%s mentions the levels 2 to 21 %d times, want %d: new code can rely on them, and old logs need the rest", dir, got, want)
		}
	}
}

var (
	doubling    = regexp.MustCompile(`(?i)^(2 \* [\w.]*(pause|delay|backoff|wait|rest|penalty)|[\w.]*(pause|delay|backoff|wait|retry)\w* (\* 2|<< .*))$`)
	transientBy = regexp.MustCompile(`^\S+ (==|!=) model.Code(Unavailable|NotLeader) (\|\||&&) \S+ (==|!=) model.Code(Unavailable|NotLeader)$`)
)

func TestRetriesHaveOnePackage(t *testing.T) {
	for _, f := range productFiles(t) {
		for n := range ast.Preorder(f.File) {
			text := ""
			switch n := n.(type) {
			case *ast.BinaryExpr:
				text = types.ExprString(n)
			case *ast.AssignStmt:
				if n.Tok == token.MUL_ASSIGN {
					text = types.ExprString(n.Lhs[0]) + " * " + types.ExprString(n.Rhs[0])
				}
			}
			if !f.within("internal/retry", "model") && (doubling.MatchString(text) || transientBy.MatchString(text)) {
				t.Errorf("%s: %s: use internal/retry", f.at(n), text)
			}
		}
	}
}
