// Package platform reads what a project has written down for another platform:
// app.json, render.yaml, railway.json, railway.toml or fly.toml, and the project.toml of buildpacks.
package platform

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"reflect"

	"github.com/steppe-project/steppe/internal/textfile"
)

const (
	maxBytes     = 256 << 10
	maxValues    = 10_000
	maxDepth     = 32
	maxProcesses = 32
)

// Settings is what such a file says about building and running the project.
type Settings struct {
	File       string            // "" if there is none
	Build      string            // a shell command; Render's includes the installation
	Processes  map[string]string // shell commands as in a Procfile: "web", "release" and workers
	Health     string            // the path of the health check
	Port       int               // also from the variable PORT, which Env never has
	Static     bool
	Output     string // the directory of a static site, clean and relative
	Dockerfile string // clean and relative, if the file names one
	Target     string // a stage of the Dockerfile
	Runtime    string // "node", "python", "ruby", "go", "php", "java", "rust", "elixir", "dotnet" or ""
	Env        map[string]string
	BuildArgs  map[string]string
	Generated  []string   // variables that get a random secret
	Required   []string   // variables that the user must give
	Databases  []Database // at most one SQL database and one cache
	Volumes    []string   // where the web process's disks are mounted
	LeftOut    []string   // whatever else has an effect on that platform, as "FILE:LINE: what"
}

// Database is a database that the project asks for.
type Database struct {
	Engine   string // "postgres", "mariadb" or "valkey"
	Variable string // gets its URL; "" for the usual one
	Parts    bool   // asks for PGHOST and its like
}

// formats begins with the files that can say the most.
var formats = []struct {
	file  string
	parse func(*reader, []byte) *node
	read  func(*reader, *node)
}{
	{"render.yaml", (*reader).parseYAML, (*reader).render},
	{"fly.toml", (*reader).parseTOML, (*reader).fly},
	{"railway.toml", (*reader).parseTOML, (*reader).railway},
	{"railway.json", (*reader).parseJSON, (*reader).railway},
	{"app.json", (*reader).parseJSON, (*reader).heroku},
}

const overrule = "Give its commands with -start and -build, and for its system packages start from steppe build -print"

// unread are the files of other platforms that change an app there, and not here.
var unread = []struct{ file, advice string }{
	{"Aptfile", "To install its packages, start from steppe build -print"},
	{"heroku.yml", "Write its commands into a Procfile"},
	{"nixpacks.toml", overrule}, {"nixpacks.json", overrule}, {"railpack.json", overrule},
}

// Read returns what the project's file says. Without a file the result is empty, never nil.
// Of several files the first that sets anything is used, and LeftOut names the others.
func Read(files fs.FS) (*Settings, error) {
	var result Settings
	var leftOut []string
	for _, format := range formats {
		text, err := load(files, format.file)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && format.file == "app.json" && !isHerokus(textfile.Unchecked(text)):
			continue
		case !reflect.DeepEqual(result, Settings{File: result.File}):
			leftOut = append(leftOut, fmt.Sprintf("%s:1: the whole file, because %s is used", format.file, result.File))
			continue
		case err != nil:
			return nil, err
		}
		r := &reader{Settings: Settings{File: format.file}, files: files}
		root := r.parse(text, format.parse)
		if r.err == nil {
			format.read(r, root)
			r.leaveUnread(root, "")
		}
		if r.err != nil {
			return nil, r.err
		}
		result = r.Settings
		leftOut = append(leftOut, r.leftOut()...)
	}
	for _, other := range unread {
		if _, err := fs.Stat(files, other.file); err == nil {
			leftOut = append(leftOut, other.file+":1: the whole file. "+other.advice)
		}
	}
	result.LeftOut = leftOut
	return &result, nil
}

// Find returns the name of the first such file without judging its content, or "".
func Find(files fs.FS) string {
	for _, format := range formats {
		if text, err := load(files, format.file); err == nil && (format.file != "app.json" || isHerokus(textfile.Unchecked(text))) {
			return format.file
		}
	}
	return ""
}

// load reads at most one byte beyond the limit.
func load(files fs.FS, name string) ([]byte, error) {
	if info, err := fs.Stat(files, name); err == nil && !info.Mode().IsRegular() {
		return nil, fs.ErrNotExist
	}
	f, err := files.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, maxBytes+1))
}
