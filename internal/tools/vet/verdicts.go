package main

import (
	"go/ast"
	"go/types"
	"path"
	"slices"
	"strings"

	"golang.org/x/tools/go/analysis"
)

const module = "github.com/steppe-project/steppe/"

// A subject is something that only package model/verdict may judge.
type subject struct {
	// facts are the constants, fields and methods by which code could do that itself.
	facts []string
	// owners are the folders that may read them. No file is excused.
	owners []string
}

var subjects = []subject{
	{
		facts: []string{
			"model.TaskState.Events", "model.TaskState.Restarts", "model.TaskState.LastRestart", "model.TaskState.Warming",
			"model.Allocation.Healthy", "model.Allocation.Unhealthy", "model.AllocDeploymentStatus.Healthy",
			"model.Allocation.FailingCheck", "model.AllocListStub.FailingCheck", "model.CheckState.Unmet",
			"model.CheckPassing", "model.CheckWarning", "model.CheckCritical", "model.CheckPending",
		},
		owners: []string{
			"model", "command/follow", // the rules and the words, and printing
			"agent/client", "drivers", "plugins", // nodes produce the facts
			"sim", "agent/server/schedule/whatif", "internal/test", "bench", // these play nodes, or visitors
			"fsm", "sched", "agent/server/control", // deployments count the healthy instances, and go on by that
			"agent/kubeapi", // Kubernetes defines what its pods show
		},
	},
	{
		facts:  []string{"backup.Point.Damaged", "backup.Run.Damaged", "backup.Volume.DamagedPoints", "backup.Config.OverdueAt"},
		owners: []string{"model", "fsm", "drivers", "agent/client", "sim", "internal/test", "agent/server/storage/backups", "command/backup"},
	},
}

func checkFacts(pass *analysis.Pass) (any, error) {
	for _, file := range pass.Files {
		if ast.IsGenerated(file) || strings.HasSuffix(pass.Fset.File(file.Pos()).Name(), "_test.go") {
			continue
		}
		for _, use := range foreignFacts(pass.TypesInfo, file, strings.TrimPrefix(pass.Pkg.Path(), module)) {
			pass.Reportf(use.Sel.Pos(), "only the verdicts read %s: ask package model/verdict, or model/standing for words", nameOf(pass.TypesInfo, use))
		}
	}
	return nil, nil
}

// foreignFacts returns where a file in a folder reads a fact that the folder does not own.
func foreignFacts(info *types.Info, file *ast.File, folder string) (found []*ast.SelectorExpr) {
	isOwner := func(owner string) bool { return strings.HasPrefix(folder+"/", owner+"/") }
	var forbidden []string
	for _, s := range subjects {
		if !slices.ContainsFunc(s.owners, isOwner) {
			forbidden = append(forbidden, s.facts...)
		}
	}
	for n := range ast.Preorder(file) {
		if use, ok := n.(*ast.SelectorExpr); ok && slices.Contains(forbidden, nameOf(info, use)) {
			found = append(found, use)
		}
	}
	return found
}

// nameOf returns package.Name or package.Type.Name for what an expression selects from this module, and otherwise "".
func nameOf(info *types.Info, use *ast.SelectorExpr) string {
	object := info.Uses[use.Sel]
	if object == nil || object.Pkg() == nil || !strings.HasPrefix(object.Pkg().Path(), module) {
		return ""
	}
	prefix, selection := path.Base(object.Pkg().Path())+".", info.Selections[use]
	if selection == nil {
		return prefix + object.Name()
	}
	holder, indexes := indirect(selection.Recv()), selection.Index()
	for _, embedded := range indexes[:len(indexes)-1] {
		holder = indirect(holder.Underlying().(*types.Struct).Field(embedded).Type())
	}
	if named, ok := holder.(*types.Named); ok {
		return prefix + named.Obj().Name() + "." + object.Name()
	}
	return ""
}

func indirect(t types.Type) types.Type {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		t = pointer.Elem()
	}
	return types.Unalias(t)
}
