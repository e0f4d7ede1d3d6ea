package mcp

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/seq"
)

type deployInput struct {
	Scope
	Path     string            `json:"path,omitempty" jsonschema:"A directory, or a Compose or job file, in the working directory. Default: all of it."`
	Name     string            `json:"name,omitempty" jsonschema:"The app's name. Default: that of the directory or Compose project."`
	Database string            `json:"database,omitempty" jsonschema:"postgres, mariadb or valkey: the app gets one, unless it has one."`
	Env      map[string]string `json:"env,omitempty" jsonschema:"Environment variables, which later deploys keep."`
	Rehearse bool              `json:"rehearse,omitempty" jsonschema:"Try the migration and the new code on a fork first, and stop if that fails."`
	Reason   string            `json:"reason,omitempty" jsonschema:"Why, for the list of releases."`
}

type envInput struct {
	Scope
	App    string            `json:"app" jsonschema:"An app, or APP/SERVICE."`
	Set    map[string]string `json:"set,omitempty" jsonschema:"Variables to set. All but ordinary settings become secrets, which you cannot read again."`
	Unset  []string          `json:"unset,omitempty" jsonschema:"Variables to remove."`
	Reason string            `json:"reason,omitempty" jsonschema:"Why, for the list of releases."`
}

type configureInput struct {
	Scope
	App     string   `json:"app" jsonschema:"An app, or APP/SERVICE."`
	Count   *int     `json:"count,omitempty" jsonschema:"The number of instances."`
	Memory  string   `json:"memory,omitempty" jsonschema:"The memory of each instance, such as 512m."`
	Port    int      `json:"port,omitempty" jsonschema:"The port at which the app listens, if that is not $PORT."`
	Health  string   `json:"health,omitempty" jsonschema:"A path that must answer before an instance gets requests."`
	Start   string   `json:"start,omitempty" jsonschema:"The shell command that starts the app."`
	Build   string   `json:"build,omitempty" jsonschema:"The shell command that builds it, from the next deploy on."`
	Release string   `json:"release,omitempty" jsonschema:"The shell command that runs before each release, such as a migration."`
	Volume  string   `json:"volume,omitempty" jsonschema:"A directory whose files are to last."`
	Unset   []string `json:"unset,omitempty" jsonschema:"Settings to take back, such as memory."`
	Reason  string   `json:"reason,omitempty" jsonschema:"Why, for the list of releases."`
}

type forkInput struct {
	Scope
	App    string `json:"app"`
	Action string `json:"action,omitempty" jsonschema:"create (the default), list or delete."`
	Name   string `json:"name,omitempty" jsonschema:"The fork's name. Default: a number."`
	At     string `json:"at,omitempty" jsonschema:"The time whose code and data it gets, such as 90m or 'tue 03:00'. Default: now."`
}

type rollbackInput struct {
	Scope
	App     string `json:"app"`
	Release int    `json:"release,omitempty" jsonschema:"The release's number. Default: the one before."`
	Reason  string `json:"reason,omitempty" jsonschema:"Why, for the list of releases."`
}

type undoInput struct {
	Scope
	Kind string `json:"kind,omitempty" jsonschema:"app, job, var or volume. Without it, the trash is listed."`
	Name string `json:"name,omitempty"`
}

// addWriters adds the tools that change something.
func (t *toolbox) addWriters() {
	add(t, tool{name: "deploy", writes: true, runsCode: true, fromEnd: true, about: "Build the code, release it and return its URL, which can take minutes. " +
		"The app must listen at $PORT. If the build or the release fails, the old one serves on."}, t.deploy)
	add(t, tool{name: "set_env", writes: true, runsCode: true, fromEnd: true, about: "Set or remove an app's environment variables, as a new release."}, setEnv)
	add(t, tool{name: "configure", writes: true, runsCode: true, fromEnd: true,
		about: "Change an app's size, commands, port, health path or volumes, as a new release."}, configure)
	add(t, tool{name: "fork", writes: true, about: "Run a private copy of an app with its data, as it is or as it was. It reaches neither " +
		"production nor the internet, and expires after a day. Other tools work on it if they are given its namespace."}, fork)
	add(t, tool{name: "rollback", writes: true, runsCode: true, fromEnd: true,
		about: "Bring back the code and variables of an earlier release. Data stays as it is."},
		func(in rollbackInput) ([]*line, error) {
			return one(command("rollback", in.App, number(in.Release)).with("reason", in.Reason))
		})
	add(t, tool{name: "undo", writes: true, onlyAdds: true, runsCode: true, about: "List what was deleted in the last seven days, or bring one item back."},
		func(in undoInput) ([]*line, error) { return one(command("undo", in.Kind, in.Name)) })
}

// number returns "" for 0.
func number(n int) string { return strings.TrimPrefix(strconv.Itoa(n), "0") }

func assignments(env map[string]string) []string {
	return seq.Map(seq.SortedKeys(env), func(name string) string { return name + "=" + env[name] })
}

func (t *toolbox) deploy(in deployInput) ([]*line, error) {
	path := filepath.Clean(in.Path) // it must not look like a URL
	if !filepath.IsAbs(path) {
		path = filepath.Join(t.commands.dir, path)
	}
	if err := confine.Within(t.commands.dir, path); err != nil {
		return nil, err
	}
	return one(command("deploy", path).with("name", in.Name).with("db", in.Database).with("e", assignments(in.Env)...).
		when("rehearse", in.Rehearse).with("reason", in.Reason))
}

func setEnv(in envInput) ([]*line, error) {
	switch {
	case len(in.Set) > 0:
		return one(command("env set", append([]string{in.App}, assignments(in.Set)...)...).with("unset", in.Unset...).with("reason", in.Reason))
	case len(in.Unset) > 0:
		return one(command("env unset", append([]string{in.App}, in.Unset...)...).with("reason", in.Reason))
	}
	return nil, errors.New("give set or unset; the tool settings shows the variables")
}

func configure(in configureInput) ([]*line, error) {
	l := command("set", in.App).with("memory", in.Memory).with("port", number(in.Port)).with("health", in.Health).with("start", in.Start).
		with("build", in.Build).with("release", in.Release).with("volume", in.Volume).with("unset", in.Unset...)
	if in.Count != nil {
		l.with("count", strconv.Itoa(*in.Count))
	}
	if len(l.options) == 0 {
		return nil, errors.New("name a setting to change; the tool settings shows them")
	}
	return one(l.with("reason", in.Reason))
}

func fork(in forkInput) ([]*line, error) {
	switch in.Action {
	case "", "create":
		return one(command("fork", in.App).with("name", in.Name).with("at", in.At))
	case "list":
		return one(command("fork list", in.App))
	case "delete":
		return one(command("fork delete", in.App, in.Name))
	}
	return nil, fmt.Errorf("the action is create, list or delete, not %q", in.Action)
}
