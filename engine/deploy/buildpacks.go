package deploy

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/engine/build/buildpack"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// This file makes the process types of buildpacks an app's processes.

const maxProcessTypes = 32

// processType is how a process starts in an image of buildpacks.
type processType struct {
	entrypoint string
	// stopped is set for one that runs only once a user gives it a count.
	stopped bool
}

// buildpackVariables returns the names of the app's variables that configure buildpacks.
func (r *run) buildpackVariables() []string {
	names := slices.Concat(seq.SortedKeys(r.Env), seq.Map(r.web().Variables, func(v apps.Variable) string { return v.Name }))
	names = slices.Concat(names, seq.SortedKeys(r.code.App.Platform.Env))
	names = append(seq.Select(names, apps.IsForBuildpacks), apps.EnvBuilder)
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// readProcessTypes adds the processes of a finished image to those that the project names.
func (r *run) readProcessTypes(ctx context.Context, processes map[string]string) error {
	types, err := buildpack.Processes(&r.image)
	if err != nil {
		return err
	}
	if len(types) > maxProcessTypes {
		return invalid("the buildpacks have made more than %d process types", maxProcessTypes)
	}
	if r.code.App.OnlyWorkers { // the buildpack's web process would be a second copy of a worker
		types = slices.DeleteFunc(types, func(p buildpack.Process) bool { return p.Type == web })
	}
	r.processTypes = addProcessTypes(processes, types)
	if t, found := r.processTypes[release]; found {
		processes[release] = t.entrypoint
	}
	if r.start() == "" && !slices.ContainsFunc(seq.SortedKeys(processes), func(name string) bool { return name != release && !r.processTypes[name].stopped }) {
		return invalid("the buildpacks name no process to start: give -start COMMAND, or add a Procfile with that after web:")
	}
	for _, name := range seq.SortedKeys(r.processTypes) {
		known := slices.ContainsFunc(r.before.Services, func(s apps.Service) bool { return s.Process == name })
		if r.processTypes[name].stopped && !known {
			r.say("  %-9s %s is not started. To run it: steppe set %s/%[2]s -count 1", "process", name, r.Name)
		}
	}
	return r.checkName(ctx, processes)
}

// addProcessTypes lets the project's own commands go first. Buildpacks make a type of every program that they have built, which may
// be a tool that resets the database, so only the web process, workers and what the project names are started.
func addProcessTypes(processes map[string]string, types []buildpack.Process) map[string]processType {
	named := maps.Clone(processes)
	isWorker := func(p buildpack.Process) bool { return strings.Contains(strings.ToLower(p.Type), "worker") }
	main := slices.IndexFunc(types, func(p buildpack.Process) bool { return p.Type == web })
	if main < 0 && named[web] == "" { // Paketo's for Go, for one, call it after the program
		main = slices.IndexFunc(types, func(p buildpack.Process) bool {
			return p.Default && !p.FromProcfile && !isWorker(p) && p.Type != release
		})
	}
	found := map[string]processType{}
	for i, p := range types {
		name := strings.ToLower(p.Type)
		for own := range named { // Heroku's buildpack changes underscores to hyphens
			if NameFor(own) == NameFor(name) && named[name] == "" {
				name = own
			}
		}
		switch {
		case i == main:
			name = web
		case main >= 0 && named[name] == "" && !isWorker(p) && p.Command == types[main].Command:
			continue // another name for the same server
		}
		if named[name] == "" {
			processes[name] = p.Command
		}
		if named[name] == "" || p.FromProcfile {
			found[name] = processType{p.Entrypoint, named[name] == "" && name != web && name != release && !isWorker(p)}
		}
	}
	return found
}
