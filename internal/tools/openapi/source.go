package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"

	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// source holds the parsed and type-checked source of package httpapi.
type source struct {
	*packages.Package
	// bodies has the functions by the names that the runtime gives them, and the function literals by FILE:LINE.
	bodies   map[string]*ast.BlockStmt
	declared map[types.Object]*ast.BlockStmt
}

// handler describes an HTTP handler's request and response, as inferred from its source code.
type handler struct {
	parameters map[string]string // query parameters, with their JSON types
	body       types.Type
	needsBody  bool
	rawBody    string // the media type of a body that is not JSON
	answers    []types.Type
	nullable   bool // the answer may be null
	blocks     bool // the handler sets the response headers of a blocking query
	paged      bool
	websocket  bool
	writes     bool // the handler writes the response itself
	succeeds   bool // the handler can return something other than an error
	// unclearBody and unclearAnswer are set if the type of the request body or of the response cannot be inferred from the source.
	unclearBody, unclearAnswer bool
}

func loadSource() (*source, error) {
	mode := packages.NeedName | packages.NeedImports | packages.NeedSyntax | packages.NeedTypes | packages.NeedTypesInfo
	// The model is loaded too, for the constants that the handlers do not use.
	handlers := reflect.TypeFor[httpapi.Route]().PkgPath()
	loaded, err := packages.Load(&packages.Config{Mode: mode}, handlers, reflect.TypeFor[model.Job]().PkgPath()+"/...")
	if err != nil {
		return nil, err
	}
	own := seq.Find(slices.Values(loaded), func(p *packages.Package) bool { return p.PkgPath == handlers })
	if len(own.Errors) > 0 {
		return nil, own.Errors[0]
	}
	s := &source{Package: own, bodies: map[string]*ast.BlockStmt{}, declared: map[types.Object]*ast.BlockStmt{}}
	for _, file := range s.Syntax {
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.FuncDecl:
				name := n.Name.Name
				if n.Recv != nil {
					name = "(" + types.ExprString(n.Recv.List[0].Type) + ")." + name
				}
				s.bodies[name] = n.Body
				s.declared[s.TypesInfo.Defs[n.Name]] = n.Body
			case *ast.FuncLit:
				at := s.Fset.Position(n.Pos())
				s.bodies[place(at.Filename, at.Line)] = n.Body
			}
		}
	}
	return s, nil
}

func place(file string, line int) string { return fmt.Sprint(filepath.Base(file), ":", line) }

// inspect reads the source of a handler.
func (s *source) inspect(h httpapi.Handler) (*handler, error) {
	f := runtime.FuncForPC(reflect.ValueOf(h).Pointer())
	body := s.bodies[strings.TrimSuffix(strings.TrimPrefix(f.Name(), s.PkgPath+"."), "-fm")]
	if body == nil {
		body = s.bodies[place(f.FileLine(f.Entry()))]
	}
	if body == nil {
		return nil, errors.New("the source of " + f.Name() + " is not found")
	}
	return s.read(body), nil
}

func (s *source) read(body *ast.BlockStmt) *handler {
	h := &handler{parameters: map[string]string{}}
	s.readRequest(h, body, map[*ast.BlockStmt]bool{})
	s.readAnswers(h, body)
	return h
}

// callee returns the name of the function that a call names, and its body if it is one of the package.
func (s *source) callee(call *ast.CallExpr) (string, *ast.BlockStmt) {
	fun := call.Fun
	if generic, ok := fun.(*ast.IndexExpr); ok {
		fun = generic.X
	}
	if selector, ok := fun.(*ast.SelectorExpr); ok {
		fun = selector.Sel
	}
	name, _ := fun.(*ast.Ident)
	if f, ok := s.TypesInfo.Uses[name].(*types.Func); ok {
		return f.Name(), s.declared[f.Origin()]
	}
	return "", nil
}

// text returns the value of a constant string, or "".
func (s *source) text(e ast.Expr) string {
	if v := s.TypesInfo.Types[e].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	return ""
}

// parameterTypes has the methods of a request that read a query parameter.
var parameterTypes = map[string]string{"param": "string", "flag": "boolean", "number": "integer"}

// readRequest notes how a function, and those that it calls, use the request.
func (s *source) readRequest(h *handler, body *ast.BlockStmt, seen map[*ast.BlockStmt]bool) {
	if body == nil || seen[body] {
		return
	}
	seen[body] = true
	for n := range ast.Preorder(body) {
		if index, ok := n.(*ast.IndexExpr); ok && strings.HasSuffix(types.ExprString(index.X), "URL.Query()") && s.text(index.Index) != "" {
			h.parameters[s.text(index.Index)] = "array"
		}
		if name, ok := n.(*ast.Ident); ok && name.Name == "errDone" {
			h.writes = true
		}
		call, ok := n.(*ast.CallExpr)
		if !ok {
			continue
		}
		switch name, next := s.callee(call); {
		case next == nil:
		case parameterTypes[name] != "":
			if p := s.text(call.Args[0]); p != "" && (h.parameters[p] == "" || name != "param") {
				h.parameters[p] = parameterTypes[name]
			}
		case name == "body" || name == "bodyWithin":
			h.body = s.TypesInfo.TypeOf(call.Args[0])
			h.unclearBody, h.needsBody = isUnclear(h.body), types.ExprString(call.Args[1]) == "false"
		case name == "rawBody":
			h.unclearBody = true
		case name == "meta" || name == "listMeta":
			h.blocks = true
		case name == "socket":
			h.websocket = true
		default:
			s.readRequest(h, next, seen)
		}
	}
}

// newError matches the expressions that make an error.
var newError = regexp.MustCompile(`^(&statusError|model\.Errorf|bad\()`)

// readAnswers notes the types that a function returns as its first result.
func (s *source) readAnswers(h *handler, body *ast.BlockStmt) {
	ast.Inspect(body, func(n ast.Node) bool {
		if ret, ok := n.(*ast.ReturnStmt); ok && len(ret.Results) > 0 {
			s.readAnswer(h, ret.Results[0])
			h.succeeds = h.succeeds || !newError.MatchString(types.ExprString(ret.Results[len(ret.Results)-1]))
		}
		_, isOtherFunction := n.(*ast.FuncLit)
		return !isOtherFunction
	})
}

func (s *source) readAnswer(h *handler, e ast.Expr) {
	t := s.typeOfAnswer(e)
	if s.TypesInfo.Types[e].IsNil() {
		return
	}
	if !isUnclear(t) {
		if !slices.ContainsFunc(h.answers, func(have types.Type) bool { return types.Identical(have, t) }) {
			h.answers = append(h.answers, t)
		}
		return
	}
	if call, ok := e.(*ast.CallExpr); ok {
		name, body := s.callee(call)
		if name == "emptyList" || strings.HasPrefix(types.ExprString(call), "missing(") {
			return // skip the placeholder responses for servers that lack the feature
		}
		if body != nil {
			s.readAnswers(h, body)
			return
		}
	}
	h.unclearAnswer = true
}

// typeOfAnswer returns the type of a response. It treats a map literal with constant keys as a struct.
func (s *source) typeOfAnswer(e ast.Expr) types.Type {
	t := s.TypesInfo.TypeOf(e)
	if results, ok := t.(*types.Tuple); ok {
		return results.At(0).Type()
	}
	literal, _ := e.(*ast.CompositeLit)
	if _, isMap := t.(*types.Map); !isMap || literal == nil || len(literal.Elts) == 0 {
		return t
	}
	var fields []*types.Var
	var tags []string
	for i, element := range literal.Elts {
		pair := element.(*ast.KeyValueExpr)
		if s.text(pair.Key) == "" {
			return t
		}
		fields = append(fields, types.NewField(token.NoPos, nil, fmt.Sprint("F", i), types.Default(s.typeOfAnswer(pair.Value)), false))
		tags = append(tags, fmt.Sprintf("json:%q", s.text(pair.Key)))
	}
	return types.NewStruct(fields, tags)
}

// isUnclear reports whether a type, or its element type, is too general to give a schema.
func isUnclear(t types.Type) bool {
	switch t := types.Unalias(t).(type) {
	case *types.Pointer:
		return isUnclear(t.Elem())
	case *types.Slice:
		return isUnclear(t.Elem())
	}
	return types.IsInterface(t) || isRaw(t)
}
