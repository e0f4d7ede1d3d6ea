// Package detect finds out what a project is, and writes a Dockerfile for it if it has none.
//
// What it knows of languages and frameworks is data, in the folder recipes, whose README describes the format. The exported methods
// of the type project are there for their templates.
package detect

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/engine/build/platform"
	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/seq"
)

// mark begins a Dockerfile of this package.
const mark = "# Written by Steppe. With this line, it uploads the same files as without a Dockerfile.\n"

// siteConfig is in each of them that serves a static site.
const siteConfig = "COPY <<'END' /etc/nginx/site.conf"

// ErrUnknown says that a directory has no source code of a known kind.
var ErrUnknown = errors.New("there is no Dockerfile, and no file to write one from, such as package.json, requirements.txt, go.mod or pom.xml; " +
	"a static site has an index.html and no Procfile; for another language, give -builder and an image of buildpacks")

// StaticSite is the Kind of files that are served as they are.
const StaticSite = "Static site"

// Options overrule what would be guessed.
type Options struct {
	// Package is the app's directory, if the files are those of a workspace.
	Package string
	// Start and Build are shell commands. Output is the directory of a static site.
	Start, Build, Output string
	// IgnorePlatform passes over the file of another platform. Said is what that file says in the app's directory, if it has been read.
	IgnorePlatform bool
	Said           *platform.Settings
	// Buildpacks is set if those build the project, whose image then suits the commands of any platform.
	Buildpacks bool
}

// Result says how to build and run a project.
type Result struct {
	Kind string
	// Evidence names the files that decided, and Versions the toolchains with where their versions came from.
	Evidence, Versions []string
	Notes              []string
	// Dockerfile has the web process as its CMD.
	Dockerfile string
	// Ignore has patterns for what was installed on the user's machine, and must not replace what the build installs.
	Ignore []string
	// Site is set if the result is served as files.
	Site *source.Site
	// Development is the start command, if that is a server which is meant for development.
	Development string
	// OnlyWorkers is set if the project has no web process.
	OnlyWorkers bool
	// Processes has the shell commands of the Procfile and of the platform's file.
	Processes map[string]string
	// Platform is never nil.
	Platform *platform.Settings
	Needs
}

// Needs are what a framework expects of a new app.
type Needs struct {
	// Variables have the form NAME=VALUE, and so have Secrets, whose value is the format of a random key: hex or base64.
	Variables, Secrets []string
	// Database is the argument of a -db without which the app cannot work, and Migration the usual release command for one.
	Database, Migration string
	// UsesSQLite is set if the app keeps its data in a file unless it has a database.
	UsesSQLite bool
	// OnlySQLite is set if it does so even with one, because its code would not use that.
	OnlySQLite bool
	// Hosts, if any, are the only ones that the code answers for. One that begins with a dot stands for a whole domain.
	Hosts []string
}

// String returns a summary such as "Django (requirements.txt, Procfile), Python 3.12 from .python-version".
func (r *Result) String() string {
	return strings.Join(append([]string{r.Kind + " (" + strings.Join(r.Evidence, ", ") + ")"}, r.Versions...), ", ")
}

// Project recognizes a project and writes its Dockerfile. Despite a start command, the image keeps a usable guess as its own, which
// holds again when that setting ends.
func Project(files fs.FS, o Options) (*Result, error) {
	unstarted := o
	unstarted.Start = ""
	guess, err := write(files, unstarted)
	if o.Start != "" && (err != nil || guess.Site != nil || guess.Development != "") {
		server, failure := write(files, o)
		if failure == nil || err != nil {
			return server, failure
		}
	}
	return guess, err
}

// Describe is Project for one that has its own Dockerfile. Only a mistake in its Procfile or its platform's file is an error.
func Describe(files fs.FS, o Options) (*Result, error) {
	p := newProject(files, Options{IgnorePlatform: o.IgnorePlatform, Said: o.Said})
	p.readProcesses()
	if p.err != nil {
		return nil, p.err
	}
	if said := p.Platform; said.File == "render.yaml" && said.Runtime != "" && len(said.Processes) > 0 && !o.Buildpacks {
		said.LeftOut = append(said.LeftOut, "render.yaml: its commands, which are not meant for the image of the Dockerfile")
		p.Processes = p.procfile()
	}
	p.Ignore = []string{"**/node_modules"}
	if p.chooseRecipe() {
		p.Secrets = p.list("secrets")
		p.readSQLite()
		p.Ignore = append(strings.Fields(p.Part("ignore")), p.Ignore...)
		p.OnlyWorkers = p.Web() == "" && p.isWorker(p.Part("start"))
	}
	return &p.Result, nil
}

// IsMarked reports whether a Dockerfile has the first line of one of this package.
func IsMarked(dockerfile []byte) bool {
	return bytes.Contains(dockerfile, []byte(strings.TrimSpace(mark)))
}

// IsWritten reports whether a Dockerfile began as one of this package. Those of 0.3.0 show that only if they serve a site.
func IsWritten(dockerfile []byte) bool {
	return IsMarked(dockerfile) || bytes.Contains(dockerfile, []byte(siteConfig))
}

func write(files fs.FS, o Options) (*Result, error) {
	p := newProject(files, o)
	p.readProcesses()
	if p.err != nil || !p.chooseRecipe() {
		return nil, cmp.Or(p.err, ErrUnknown)
	}
	if app := p.Part("package"); app != "" && p.err == nil {
		o.Package, o.Said = app, nil
		return write(files, o)
	}
	if why := p.Part("refuse"); why != "" {
		p.fail("%s", strings.Join(strings.Fields(why), " "))
	}
	p.Dockerfile = mark + strings.ReplaceAll(p.Part(dockerfilePart), "\nFROM ", "\n\nFROM ") + "\n"
	p.Ignore = append(strings.Fields(p.Part("ignore")), "**/node_modules")
	for _, note := range p.list("notes") {
		p.note("%s", note)
	}
	if p.Output() != "" {
		p.Site = &source.Site{Entry: p.path(p.Part("entry")), Served: seq.Map(p.list("served"), p.path)}
	} else {
		p.readNeeds()
	}
	for name, command := range p.Processes {
		p.Processes[name] = p.adapt(command)
	}
	if p.Has("package.json") != "" && !slices.Contains(p.Evidence, p.path("package.json")) {
		p.Evidence = append(p.Evidence, "package.json is not used")
	}
	if p.err != nil {
		return nil, p.err
	}
	return &p.Result, nil
}

// readProcesses lets the user's command go before the Procfile, and that before the platform's file.
func (p *project) readProcesses() {
	if p.Said == nil && !p.IgnorePlatform {
		p.Said, p.err = platform.Read(p.sub())
	}
	p.Processes = p.procfile()
	p.Platform = cmp.Or(p.Said, p.Platform)
	p.Use(p.Platform.File)
	for name, command := range p.Platform.Processes {
		p.Processes[name] = cmp.Or(p.Processes[name], command)
	}
	if p.Start != "" {
		p.Processes[web] = p.Start
	}
}

func (p *project) readNeeds() {
	p.Needs = Needs{Variables: p.list("variables"), Secrets: p.list("secrets"), Database: p.Part("database"), Hosts: p.list("hosts")}
	p.readSQLite()
	if !migration().MatchString(p.Command()) {
		p.Migration = p.Part("migration")
	}
}

func (p *project) readSQLite() {
	p.UsesSQLite = p.Part("sqlite") != ""
	p.OnlySQLite = p.UsesSQLite && p.Part("only-sqlite") != ""
}

// Output returns the directories that may have the static site after the build, as words of a shell, or "" for a server.
func (p *project) Output() string {
	switch own := p.ChosenOutput(); {
	case p.Options.Output != "" && len(p.Processes) > 0:
		p.fail("-output is for a static site, but this app has a start command or a Procfile: remove one of the two")
	case len(p.Processes) > 0: // its source must not be published in place of running it
	case own != "":
		return own
	default:
		return strings.Join(slices.Compact(strings.Fields(p.Part("output"))), " ")
	}
	return ""
}

// ChosenOutput returns the directory that the user or the platform's file names, or "".
func (p *project) ChosenOutput() string {
	return p.Directory(cmp.Or(p.Options.Output, p.Platform.Output))
}
