// Package detect writes a Dockerfile for a project that has none, and reads Procfiles.
package detect

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	defaultPort  = 8080
	maxFileBytes = 16 << 20
	maxProcesses = 32
	// nobody is a user that all base images have.
	nobody = "65534"
)

var (
	processLine   = lazy.Regexp(`^([\w-]+)\s*:\s*(\S.*)$`)
	versionNumber = lazy.Regexp(`\d+(\.\d+){0,2}`)
	nodeCommand   = lazy.Regexp(`^(node|npm|npx|yarn|pnpm|bun) `)
)

// ErrUnknown says that a directory has no source code of a known kind.
var ErrUnknown = errors.New("there is no Dockerfile, and no package.json, requirements.txt, pyproject.toml, go.mod or Gemfile to write one from; " +
	"a static site has an index.html and no Procfile")

// StaticSite is the Kind of files that are served as they are.
const StaticSite = "Static site"

// Result says how to build a project.
type Result struct {
	Kind string
	// Evidence names the files that decided.
	Evidence []string
	// Dockerfile has the Procfile's web process as its CMD.
	Dockerfile string
	// Ignore has patterns for what was installed on the user's machine, and must not replace what the build installs.
	Ignore []string
	// Port is the image's default for PORT, or 0 if the project has only workers.
	Port int
	// Site is set if the result is served as files.
	Site *source.Site
	// Development is the start command, if that is a server which is meant for development.
	Development string
}

// String returns a summary such as "Python (requirements.txt, Procfile)".
func (r *Result) String() string { return r.Kind + " (" + strings.Join(r.Evidence, ", ") + ")" }

type project struct {
	Result
	files     fs.FS
	processes map[string]string
	err       error // the first
}

// Project recognizes the project at the top of files.
func Project(files fs.FS) (*Result, error) { return recognize(files, "") }

// Starting is Project for an app whose start command, if it has one, shows it to be a server. The image keeps a usable guess as its
// own command, which holds again when that setting ends.
func Starting(files fs.FS, start string) (*Result, error) {
	guess, err := Project(files)
	if start != "" && (err != nil || guess.Site != nil || guess.Development != "") {
		if server, failure := recognize(files, start); failure == nil {
			return server, nil
		}
	}
	return guess, err
}

func recognize(files fs.FS, start string) (*Result, error) {
	p := &project{files: files, Result: Result{Port: defaultPort, Ignore: []string{"**/node_modules"}}}
	p.processes, p.err = Procfile(files)
	if start != "" && p.err == nil {
		p.processes["web"] = start
	}
	// Projects in all languages have a package.json for their assets, so it counts last unless the Procfile starts Node.
	switch other := p.first("composer.json", "index.php", "Cargo.toml", "pom.xml", "build.gradle", "build.gradle.kts", "mix.exs"); {
	case nodeCommand().MatchString(p.processes["web"]) && p.use("package.json") != "":
		p.node()
	case p.use("go.mod") != "":
		p.golang()
	case p.use("Gemfile.lock", "Gemfile") != "":
		p.ruby()
	case p.use("uv.lock", "poetry.lock", "Pipfile.lock", "requirements.txt", "Pipfile", "pyproject.toml") != "":
		p.python(p.Evidence[0])
	case other != "":
		p.fail("a project with %s needs a Dockerfile: Steppe writes one only for static sites, Node, Python, Go and Ruby", other)
	case p.use("package.json") != "":
		p.node()
	case !p.site():
		p.err = cmp.Or(p.err, ErrUnknown)
	}
	if p.first("package.json") != "" && !slices.Contains(p.Evidence, "package.json") {
		p.Evidence = append(p.Evidence, "package.json is not used")
	}
	if p.err != nil {
		return nil, p.err
	}
	return &p.Result, nil
}

// Procfile returns the commands for a shell by their names, such as web and release. Without a Procfile there are none.
func Procfile(files fs.FS) (map[string]string, error) {
	p := &project{files: files}
	if wrong := p.first("procfile", "Procfile.txt"); wrong != "" && p.first("Procfile") == "" {
		return nil, fmt.Errorf("%s would not be read: rename it to Procfile", wrong)
	}
	processes := map[string]string{}
	for i, line := range strings.Split(p.read("Procfile"), "\n") {
		line = strings.TrimSpace(line)
		switch m := processLine().FindStringSubmatch(line); {
		case line == "" || line[0] == '#':
		case !utf8.ValidString(line):
			p.fail("Procfile:%d: save the file as UTF-8", i+1)
		case strings.ContainsFunc(line, func(r rune) bool { return r != '\t' && !unicode.IsPrint(r) }):
			p.fail("Procfile:%d: the line has an invisible character, such as a no-break space: type it again", i+1)
		case m == nil:
			p.fail("Procfile:%d: write a name, a colon and a command on one line, such as web: npm start", i+1)
		case processes[strings.ToLower(m[1])] != "":
			p.fail("Procfile:%d: %s is there twice: remove one, or join the commands with &&", i+1, m[1])
		case len(processes) == maxProcesses:
			p.fail("Procfile:%d: there are more than %d processes", i+1, maxProcesses)
		default:
			processes[strings.ToLower(m[1])] = m[2]
		}
	}
	return processes, p.err
}

func (p *project) fail(format string, args ...any) {
	p.err = cmp.Or(p.err, fmt.Errorf(format, args...))
}

// first returns the first file that matches one of the patterns, or "".
func (p *project) first(patterns ...string) string {
	for _, pattern := range patterns {
		if found, _ := fs.Glob(p.files, pattern); len(found) > 0 {
			return found[0]
		}
	}
	return ""
}

// use is like first, and adds the file to the evidence.
func (p *project) use(patterns ...string) string {
	name := p.first(patterns...)
	if name != "" {
		p.Evidence = append(p.Evidence, name)
	}
	return name
}

// read returns a file's text, or "" if there is none.
func (p *project) read(name string) string {
	info, err := fs.Stat(p.files, name)
	if name == "" || errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	if err == nil && (!info.Mode().IsRegular() || info.Size() > maxFileBytes) {
		p.fail("%s must be a file of at most %d MiB", name, maxFileBytes>>20)
		return ""
	}
	text, err := fs.ReadFile(p.files, name)
	p.err = cmp.Or(p.err, err)
	return string(textfile.Decode(text))
}

func (p *project) write(lines ...string) { p.Dockerfile += strings.Join(lines, "\n") + "\n" }

// from begins a stage in which nothing runs as root.
func (p *project) from(image string) {
	p.write("FROM "+image, "USER "+nobody+":"+nobody, "ENV HOME=/home/app", "WORKDIR $HOME", "WORKDIR /app")
}

func (p *project) copy(files string) { p.write("COPY --chown=" + nobody + " " + files + " ./") }

// install writes the step that installs dependencies. If it needs only some files, the others come after it, so that it stays cached.
func (p *project) install(needs, cache, command string) {
	p.copy(needs)
	p.write("RUN --mount=type=cache,uid=" + nobody + ",target=" + cache + " " + command)
	if needs != "." {
		p.copy(".")
	}
}

// start ends the Dockerfile with the Procfile's web process, or else the usual one, or else a worker. before comes first in its shell.
func (p *project) start(before, usual, example string) {
	p.use("Procfile")
	command := cmp.Or(p.processes["web"], usual)
	for _, name := range slices.Sorted(maps.Keys(p.processes)) {
		if command == "" && name != "release" {
			command, p.Port = p.processes[name], 0
		}
	}
	if command == "" {
		p.fail("this is a %s project, but nothing says how to start it: add a Procfile with a line such as web: %s", p.Kind, example)
	}
	p.Development = DevelopmentServer(p.files, command)
	if p.Port != 0 {
		p.write(fmt.Sprint("ENV PORT=", p.Port), fmt.Sprint("EXPOSE ", p.Port))
	}
	var list strings.Builder
	encoder := json.NewEncoder(&list)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode([]string{"/bin/sh", "-c", before + apps.WithExec(command)}) // strings always encode
	p.Dockerfile += "CMD " + list.String()
}

// tag returns the version for a requirement such as "v20.1.0", "^20" or ">=3.9". Of a range it keeps as many numbers as usual has.
func tag(requirement, usual string) string {
	requirement = strings.TrimSpace(requirement[strings.LastIndex(requirement, "|")+1:])
	version := versionNumber().FindString(requirement[strings.Index(requirement, ">")+1:])
	if !strings.ContainsAny(requirement, "<>^~") {
		return cmp.Or(version, usual)
	}
	numbers := strings.Split(version, ".")
	version = strings.Join(numbers[:min(len(numbers), strings.Count(usual, ".")+1)], ".")
	older := cmp.Or(cmp.Compare(len(version), len(usual)), cmp.Compare(version, usual)) < 0
	if older && requirement[0] == '>' && !strings.Contains(requirement, "<") {
		return usual
	}
	return cmp.Or(version, usual)
}

// captured returns the first group of a match, or "".
func captured(match []string) string {
	if match == nil {
		return ""
	}
	return match[1]
}
