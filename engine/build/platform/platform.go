// Package platform reads what a project has written down for another platform:
// app.json, render.yaml, railway.json, railway.toml or fly.toml.
package platform

import "io/fs"

// Settings is what such a file says about building and running the project.
type Settings struct {
	File       string            // "" if there is none
	Build      string            // a shell command; Render's includes the installation
	Processes  map[string]string // shell commands as in a Procfile: "web", "release" and workers
	Health     string            // the path of the health check
	Port       int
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

// Read returns what the project's file says. Without a file the result is empty, never nil.
// Of several files one is used, and LeftOut names the others.
func Read(files fs.FS) (*Settings, error) {
	return &Settings{}, nil
}
