package platform

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

var (
	plainName    = lazy.Regexp(`^[\pL\d_.$/ -]{1,80}$`)
	variableName = lazy.Regexp(`^[A-Za-z_][\w.-]*$`)
	separators   = lazy.Regexp(`[^a-z0-9]+`)
)

// runtimes has the names of Render's runtimes and Heroku's buildpacks.
var runtimes = map[string]string{
	"node": "node", "nodejs": "node", "python": "python", "ruby": "ruby", "go": "go", "php": "php",
	"java": "java", "gradle": "java", "rust": "rust", "elixir": "elixir", "dotnet": "dotnet",
}

// counterparts says what to use in place of a key that is left out.
var counterparts = map[string]string{
	"builder": "steppe deploy -builder", "domains": "steppe domain add", "domain": "steppe domain add", "disk": "steppe set -volume",
	"numInstances": "steppe set -count", "numReplicas": "steppe set -count", "quantity": "steppe set -count", "cron": "steppe cron add",
	"kill_timeout": "steppe set -stop-timeout", "drainingSeconds": "steppe set -stop-timeout", "maxShutdownDelaySeconds": "steppe set -stop-timeout",
}

// defaults are values that generators write, and that ask for nothing special.
var defaults = map[string][]string{
	"numInstances": {"1"}, "numReplicas": {"1"}, "quantity": {"1"}, "kill_timeout": {"5", "5s"}, "kill_signal": {"sigint", "sigterm"},
	"restartPolicyType": {"on_failure", "always"}, "sleepApplication": {"false"}, "strategy": {"rolling"},
	"auto_stop_machines": {"false", "off"}, "min_machines_running": {"0", "1"}, "method": {"get"}, "protocol": {"http", "tcp"},
	"pullRequestPreviewsEnabled": {"false"}, "previewsEnabled": {"false"},
}

// reader collects the settings of one file, and its first error.
type reader struct {
	Settings
	files  fs.FS
	notes  []note
	values int
	// sources has, for each of Databases, its name in the file.
	sources []string
	// wired has the variables that a database sets.
	wired map[string]string
	err   error
}

type note struct {
	line int
	text string
}

func (r *reader) fail(line int, format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("%s:%d: %s", r.File, line, fmt.Sprintf(format, args...))
	}
}

// leave reports a node as left out, with all that is inside it.
func (r *reader) leave(n *node, format string, args ...any) {
	n.settled = true
	if !n.empty() {
		r.notes = append(r.notes, note{n.line, fmt.Sprintf(format, args...)})
	}
}

// leaveUnread reports the keys that nothing has asked for.
func (r *reader) leaveUnread(n *node, prefix string) {
	for _, child := range n.children {
		switch name := prefix + label(child.key); {
		case child.settled, strings.HasPrefix(child.key, "x-"), slices.Contains(defaults[child.key], strings.ToLower(child.value)):
		case n.kind == list:
			r.leaveUnread(child, prefix)
		case child.asked:
			r.leaveUnread(child, name+".")
		case counterparts[child.key] != "":
			r.leave(child, "%s (see %s)", name, counterparts[child.key])
		default:
			r.leave(child, "%s", name)
		}
	}
}

// label hides an odd name, because a typing mistake such as KEY=value may have put a secret into it.
func label(name string) string {
	if !plainName().MatchString(name) {
		return "(unnamed)"
	}
	return name
}

func (r *reader) process(name, command string) {
	if command != "" {
		seq.Put(&r.Processes, name, command)
	}
}

func (r *reader) worker(at *node, written, command string) {
	name := strings.Trim(separators().ReplaceAllString(strings.ToLower(written), "-"), "-")
	if name == "" || name == "web" || name == "release" {
		name = strings.TrimPrefix(name+"-worker", "-")
	}
	switch {
	case r.Processes[name] != "":
		r.fail(at.line, "two processes would be called %s: rename one", name)
	case len(r.Processes) >= maxProcesses:
		r.fail(at.line, "there are more than %d processes", maxProcesses)
	}
	r.process(name, command)
}

func (r *reader) health(n *node) {
	switch route := "/" + strings.TrimPrefix(n.text(), "/"); {
	case n.text() == "", route == r.Health:
	case strings.ContainsAny(route, " \t\n") || strings.Contains(route, "://"):
		r.fail(n.line, "%s must be a path, such as /health", n.key)
	case r.Health != "":
		r.leave(n, "a further health path")
	default:
		r.Health = route
	}
}

// relative takes a leading slash for the top of the project, as the platforms do.
func relative(n *node) string { return path.Clean(strings.TrimLeft(n.text(), "/")) }

func (r *reader) dockerfile(n *node) {
	if info, err := fs.Stat(r.files, relative(n)); err == nil && !info.IsDir() {
		r.Dockerfile = relative(n)
	} else {
		r.leave(n, "%s, because this directory has no such file", n.key)
	}
}

func (r *reader) volume(n *node) {
	if dir := path.Clean(n.text()); !path.IsAbs(dir) || dir == "/" {
		r.fail(n.line, "%s must be an absolute path, such as /data", n.key)
	} else {
		seq.AddOnce(&r.Volumes, dir)
	}
}

// port returns 0 if the value is not a port.
func port(n *node) int {
	number, err := strconv.ParseUint(n.text(), 10, 16)
	if err != nil {
		return 0
	}
	return int(number)
}

// isNew reports whether a variable is still to be set. So callers begin with the definition that counts.
func (r *reader) isNew(at *node, name string) bool {
	if !variableName().MatchString(name) {
		r.fail(at.line, "a variable needs a name of letters, digits and underscores")
	}
	_, set := r.Env[name]
	return r.err == nil && !set && r.wired[name] == "" && !slices.Contains(r.Generated, name) && !slices.Contains(r.Required, name)
}

func (r *reader) variable(name string, value *node) {
	value.is(scalar)
	switch {
	case name != "PORT":
		seq.Put(&r.Env, name, value.value)
	case port(value) == 0 || r.Port != 0 && r.Port != port(value):
		r.leave(value, "the variable PORT, which always has the port that gets the requests")
	default:
		r.Port = port(value)
	}
}

func (r *reader) require(name string) {
	if name != "PORT" { // every app gets it
		r.Required = append(r.Required, name)
	}
}

// database finds or adds a database. It returns nil if the app has another of that sort.
func (r *reader) database(engine, source string) *Database {
	i := slices.IndexFunc(r.Databases, func(d Database) bool { return (d.Engine == "valkey") == (engine == "valkey") })
	if i < 0 {
		i = len(r.Databases)
		r.Databases, r.sources = append(r.Databases, Database{Engine: engine}), append(r.sources, source)
	}
	if r.sources[i] != source {
		return nil
	}
	return &r.Databases[i]
}

// giveURL names the variable for a database's URL, unless there is one already.
func (r *reader) giveURL(d *Database, name string) bool {
	usual := apps.UsualVariable(d.Engine)
	if d.Variable != "" || r.wired[usual] == d.Engine {
		return false
	}
	if name != usual {
		d.Variable = name
	}
	seq.Put(&r.wired, name, d.Engine)
	return true
}
