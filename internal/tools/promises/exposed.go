package main

import (
	"go/types"
	"slices"
	"strings"
)

// withExposed adds the packages whose types a program can reach through the exported names of the given ones.
func (t *tree) withExposed(names []string) ([]string, error) {
	r := &reach{packages: slices.Clone(names), seen: map[types.Type]bool{}}
	for _, name := range names {
		p, err := t.Import(module + name)
		if err != nil {
			return nil, err
		}
		for _, name := range p.Scope().Names() {
			r.object(p.Scope().Lookup(name))
		}
	}
	slices.Sort(r.packages)
	return slices.Compact(r.packages), nil
}

type reach struct {
	packages []string
	seen     map[types.Type]bool
}

func (r *reach) object(o types.Object) {
	if field, ok := o.(*types.Var); o.Exported() || ok && field.Embedded() {
		r.visit(o.Type())
	}
}

func (r *reach) visit(t types.Type) {
	if r.seen[t] {
		return
	}
	r.seen[t] = true
	switch t := t.(type) {
	case *types.Alias:
		r.visit(t.Rhs())
	case *types.Named:
		r.named(t)
	case *types.Struct:
		for field := range t.Fields() {
			r.object(field)
		}
	case *types.Interface:
		for method := range t.Methods() {
			r.object(method)
		}
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
			r.visit(v.Type())
		}
	case *types.Map:
		r.visit(t.Key())
		r.visit(t.Elem())
	case interface{ Elem() types.Type }:
		r.visit(t.Elem())
	}
}

func (r *reach) named(t *types.Named) {
	for argument := range t.TypeArgs().Types() {
		r.visit(argument)
	}
	if t.Obj().Pkg() == nil {
		return
	}
	name, ours := strings.CutPrefix(t.Obj().Pkg().Path(), module)
	if !ours {
		return
	}
	r.packages = append(r.packages, name)
	r.visit(t.Underlying())
	for method := range t.Methods() {
		r.object(method)
	}
}
