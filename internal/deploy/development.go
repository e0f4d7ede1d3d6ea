package deploy

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/apply"
	"github.com/steppe-project/steppe/internal/build/detect"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// This file keeps what a project has for its developers' machines from becoming a release.

var (
	stageLine = lazy.Regexp(`(?im)^\s*FROM\s`)
	startLine = lazy.Regexp(`(?im)^\s*(?:CMD|ENTRYPOINT)\s+(.*)$`)
)

// checkNoCode refuses to run a Compose file in place of source code that it neither builds nor mounts.
func (r *run) checkNoCode() error {
	dir := os.DirFS(r.Path)
	var names []string
	for _, pattern := range []string{"*.y*ml", "[^.]*/*.y*ml"} {
		found, _ := fs.Glob(dir, pattern) // the patterns are valid
		names = append(names, found...)
	}
	for _, name := range names {
		file := filepath.Join(r.Path, name)
		text, _ := apply.ReadSource(nil, file, convert.MaxSourceBytes) // apply reports a failure
		if convert.Recognize(text) != convert.Compose || mayBuild().Match(text) {
			continue
		}
		for _, code := range detect.SourceCode(dir) {
			if top, _, _ := strings.Cut(code, "/"); !bytes.Contains(text, []byte("./"+top)) {
				return invalid("%s is source code that Steppe cannot build without a Dockerfile here, and %s builds nothing, so it is probably for "+
					"development. Add a Dockerfile, or deploy the directory that has the code. To run the Compose file instead: steppe deploy %[2]s",
					code, file)
			}
		}
	}
	return nil
}

// checkProject refuses a directory's Compose project that would start a server for development.
func (r *run) checkProject(bundle *apply.Bundle) error {
	files := bundle.Sources[convert.Compose]
	if info, err := os.Stat(r.Path); err != nil || !info.IsDir() || len(files) == 0 || r.Force {
		return err
	}
	for _, job := range bundle.Parsed() {
		for _, u := range apps.Units(job) {
			words := footprint.Texts([]any{u.Task.Config["entrypoint"], u.Task.Config["command"], u.Task.Config["args"]})
			if server := detect.DevelopmentServer(os.DirFS(r.Path), strings.Join(words, " ")); server != "" {
				return invalid("the Compose service %s starts %q, a server for development. Name the Compose file for production, or deploy the code "+
					"with -f Dockerfile. To run it anyway: -force", job.ID, server)
			}
		}
	}
	return nil
}

// checkStart refuses source code whose web process is a server for development. A Dockerfile is written for a container, so its own
// command gets only a warning.
func (r *run) checkStart(processes map[string]string) error {
	dir := os.DirFS(r.Path)
	server := detect.DevelopmentServer(dir, processes[web])
	if r.code.Detected != nil {
		server = r.code.Detected.Development
	} else if processes[web] == "" && r.Build.Input.Target == "" {
		if own := detect.DevelopmentServer(dir, startCommand(string(r.code.Dockerfile))); own != "" {
			r.say("Warning: %s starts %q, a server for development, which may show source code or a debugger to visitors", r.code.File, own)
		}
	}
	if server != "" && !r.Force {
		return invalid("the app would start %q, a server for development, which may show drafts, source code or a debugger to visitors. "+
			"Add a build script to package.json, or write the command for production into a Procfile, after web: . To run it anyway: -force", server)
	}
	return nil
}

// startCommand returns the words of ENTRYPOINT and CMD in a Dockerfile's last stage.
func startCommand(dockerfile string) (words string) {
	stages := stageLine().Split(dockerfile, -1)
	for _, m := range startLine().FindAllStringSubmatch(stages[len(stages)-1], -1) {
		words += " " + strings.NewReplacer("[", " ", "]", " ", `"`, " ", ",", " ").Replace(m[1])
	}
	return words
}
