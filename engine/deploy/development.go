package deploy

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/engine/build/detect"
	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// This file keeps what a project has for its developers' machines from becoming a release.

var (
	comment = lazy.Regexp(`(?m)(^|\s)#.*$`)
	// buildsAnything matches a Compose file that builds the whole directory, or whose builds cannot be told from its text.
	buildsAnything = lazy.Regexp(`(?m)^include\s*:|\bextends\s*:\s*(\{.*|\n.*|\n.*\n.*)\bfile\s*:|` +
		`\b(build|context)["']?\s*:[ \t]*["']?(\.\.?/?["']?\s*([,}]|$)|\.\./|[$*&])|\bbuild\s*:\s*(args|target|<<)\s*:`)
	usedPath   = lazy.Regexp(`\b(?:build|context)["']?\s*:[ \t]*["']?([\w./-]+)|(\./[\w./-]+)`)
	stageLine  = lazy.Regexp(`(?im)^\s*FROM\s`)
	exposeLine = lazy.Regexp(`(?im)^\s*EXPOSE\s+(.*?)(?:/tcp)?\s*$`)
	startLine  = lazy.Regexp(`(?im)^\s*(?:CMD|ENTRYPOINT)\s+(.*)$`)
)

// checkNoCode refuses to run Compose files in place of source code, none of which they build or mount.
func (r *run) checkNoCode() error {
	dir := confine.DirFS(r.Path)
	var first, text string
	for _, pattern := range []string{"*.y*ml", "[^.]*/*.y*ml"} {
		names, _ := fs.Glob(dir, pattern) // the patterns are valid
		for _, name := range names {
			file := filepath.Join(r.Path, name)
			data := peek(file)
			if convert.Recognize(data) == convert.Compose {
				first, text = cmp.Or(first, file), text+comment().ReplaceAllString(string(data), "")+"\n"
			}
		}
	}
	code := detect.SourceCode(dir)
	if first == "" || len(code) == 0 || buildsAnything().MatchString(text) || strings.Count(text, "dockerfile:") > strings.Count(text, "context:") {
		return nil
	}
	for _, m := range usedPath().FindAllStringSubmatch(text, -1) {
		used := path.Clean(m[1] + m[2])
		if slices.ContainsFunc(code, func(name string) bool { return subpath.Within(name, used) }) {
			return nil
		}
	}
	return invalid("%s is source code that %s neither builds nor mounts, so that file is probably for development. Deploy the directory that has "+
		"the code, or give -f and a Dockerfile. To run the Compose file instead: steppe deploy %[2]s", code[0], first)
}

// checkMountedSite refuses a Compose file that would hand the private files of a static site to a web server.
func (r *run) checkMountedSite(ctx context.Context, site *source.Site) error {
	file := apply.ComposeFiles(r.Path)[0]
	served := site.Served[0]
	mounts := regexp.MustCompile(`[\s"'\[](\./)?` + regexp.QuoteMeta(served) + `/?:/`)
	if r.Force || r.awaitTurn != nil || !mounts.Match(peek(file)) {
		return nil
	}
	files, err := source.Scan(ctx, r.Path, source.Options{Site: site})
	if errors.Is(err, source.ErrServerCode) {
		return nil // the Compose file is there to run that
	} else if err != nil {
		return err
	}
	private := seq.Select(slices.Concat(files.LeftOut, files.Withheld), func(name string) bool {
		return name != ".git" && !strings.HasPrefix(name, filepath.Base(file)) && (served == "." || subpath.Below(name, served))
	})
	if len(private) == 0 {
		return nil
	}
	return invalid("%s mounts the site's directory, and would publish: %s. Move those out, or delete the Compose file, which a static site "+
		"does not need. To run it anyway: -force", file, strings.Join(seq.Abridge(private, 10), ", "))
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
			if server := detect.DevelopmentServer(confine.DirFS(r.Path), strings.Join(words, " ")); server != "" {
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
	dir := confine.DirFS(r.Path)
	server := detect.DevelopmentServer(dir, processes[web])
	if start := r.start(); start != "" {
		server = detect.DevelopmentServer(dir, start)
	} else if r.code.File == "" && r.code.Detected != nil {
		server = r.code.Detected.Development
	} else if processes[web] == "" && r.Build.Input.Target == "" {
		if own := detect.DevelopmentServer(dir, startCommand(string(r.code.Dockerfile))); own != "" {
			r.say("Warning: %s starts %q, a server for development, which may show source code or a debugger to visitors", r.code.File, own)
		}
	}
	if server != "" && !r.Force {
		return invalid("the app would start %q, a server for development, which may show drafts, source code or a debugger to visitors. "+
			"Add a build script to package.json, or give the command for production with -start, or in a Procfile. To run it anyway: -force", server)
	}
	return nil
}

func lastStage(dockerfile string) string {
	stages := stageLine().Split(dockerfile, -1)
	return stages[len(stages)-1]
}

// startCommand returns the words of ENTRYPOINT and CMD in a Dockerfile's last stage.
func startCommand(dockerfile string) (words string) {
	for _, m := range startLine().FindAllStringSubmatch(lastStage(dockerfile), -1) {
		words += " " + strings.NewReplacer("[", " ", "]", " ", `"`, " ", ",", " ").Replace(m[1])
	}
	return words
}
