package main

import (
	"go/ast"
	"go/types"
	"regexp"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/types/typeutil"
)

// harmless matches the names of functions that only check something or make an error, and Close, which must run in any case.
var harmless = regexp.MustCompile(`^([cC]heck|[vV]alidate|may[A-Z]|need)|^(Gate|Err|Errorf|Cause|Denied|NotFound|NewSyscallError|Close)$|(Error|Absent)$`)

// checkChains fails on a cmp.Or over errors whose later arguments take steps. Such a call reads like "stop at the first error", but
// Go evaluates every argument.
func checkChains(pass *analysis.Pass) (any, error) {
	for _, file := range pass.Files {
		for _, step := range steps(pass.TypesInfo, file) {
			pass.Reportf(step.Pos(), "%s also runs after an earlier error: use if, or errors.Join if that is meant", types.ExprString(step.Fun))
		}
	}
	return nil, nil
}

// steps returns the calls with effects in the later arguments of a file's chains.
func steps(info *types.Info, file *ast.File) (found []*ast.CallExpr) {
	for n := range ast.Preorder(file) {
		chain, ok := n.(*ast.CallExpr)
		if !ok || fullName(info, chain) != "cmp.Or" || !isError(info.TypeOf(chain)) {
			continue
		}
		for _, later := range chain.Args[1:] {
			for n := range ast.Preorder(later) {
				if call, ok := n.(*ast.CallExpr); ok && isStep(info, call) {
					found = append(found, call)
				}
			}
		}
	}
	return found
}

func isStep(info *types.Info, call *ast.CallExpr) bool {
	if !isError(info.TypeOf(call)) || info.Types[call.Fun].IsType() {
		return false
	}
	switch fullName(info, call) {
	case "errors.New", "errors.Join", "cmp.Or":
		return false
	}
	callee := typeutil.Callee(info, call)
	return callee == nil || !harmless.MatchString(callee.Name())
}

func isError(t types.Type) bool { return types.Identical(t, types.Universe.Lookup("error").Type()) }

func fullName(info *types.Info, call *ast.CallExpr) string {
	if fn, ok := typeutil.Callee(info, call).(*types.Func); ok {
		return fn.FullName()
	}
	return ""
}
