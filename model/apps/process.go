package apps

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// The environment variables that Steppe gives to an app.
const (
	EnvPort    = "PORT"
	EnvURL     = "STEPPE_APP_URL"
	EnvHost    = "STEPPE_APP_HOST"
	EnvHosts   = "STEPPE_APP_HOSTS"
	EnvRelease = "STEPPE_RELEASE"
	EnvCommit  = "STEPPE_COMMIT"
	// EnvBeforeStart is set by an image that needs a shell command before any start command, such as Django's collectstatic.
	EnvBeforeStart = "STEPPE_BEFORE_START"
)

// The variables that overrule what a build without a Dockerfile would guess. As variables, they wait for a first release, build
// a repository again, and follow a rollback.
const (
	EnvBuildCommand = "STEPPE_BUILD_COMMAND"
	EnvBuildOutput  = "STEPPE_BUILD_OUTPUT"
	EnvBuilder      = "STEPPE_BUILDER"
)

// IsBuildSetting reports whether a variable is one of those.
func IsBuildSetting(name string) bool {
	return name == EnvBuildCommand || name == EnvBuildOutput || name == EnvBuilder
}

// WebProcess is the process of a Procfile that serves HTTP.
const WebProcess = "web"

// BeforeStart begins a shell command that takes the place of an image's own.
const BeforeStart = `eval "$` + EnvBeforeStart + `" && `

const healthCheck = "health-path"

// shellText matches words of a shell command, without operators, comments and substitutions.
const shellText = `(?:[^;&|()#\n\\'"\x60]|'[^']*'|"[^"\\]*"|>&\d)`

var (
	// lastCommand splits a sequence of simple commands before the name of its last program.
	lastCommand = lazy.Regexp(`^((?:` + shellText + `+(?:&&|;))*\s*(?:\w+=(?:[^\s;&|()\\'"\x60]|'[^']*'|"[^"\\]*")*\s+)*)(` + shellText + `+)$`)
	needsShell  = lazy.Regexp(`^(\w+=|(exec|exit|eval|cd|command|export|wait|fi|done|time|source|[.:!}]|)(\s|$))`)
	compound    = lazy.Regexp(`[;&|(\n]`)
)

// splitLast returns a command's last simple one, and what precedes it. last is empty if the shell has to stay.
func splitLast(command string) (before, last string) {
	if m := lastCommand().FindStringSubmatch(command); m != nil && !strings.Contains(m[1], "trap ") {
		return m[1], m[2]
	}
	if compound().MatchString(command) {
		return command, ""
	}
	return "", command
}

// WithExec has the last program of a command replace its shell, which would not pass signals on.
func WithExec(command string) string {
	before, last := splitLast(command)
	if needsShell().MatchString(last) {
		return command
	}
	return before + "exec " + last
}

// Process returns the unit's name in the Procfile, or "" if it is not from source code.
func (u Unit) Process() string { return u.Job.Meta[MetaProcess] }

// startKeys are the keys of a container's config that a start command replaces.
var startKeys = []string{"entrypoint", "command", "args", "init"}

func (u Unit) getStart() string {
	values := map[string]any{}
	for _, key := range startKeys {
		if value, ok := u.Task.Config[key]; ok {
			values[key] = value
		}
	}
	return jsonText(values)
}

func (u Unit) putStart(text string) {
	var values map[string]any
	_ = json.Unmarshal([]byte(text), &values) // "" leaves the image's own command
	for _, key := range startKeys {
		putIf(&u.Task.Config, key, values[key], values[key] != nil)
	}
}

// jsonText encodes a part of a valid job, which cannot fail.
func jsonText(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

// SetStart has a shell run a command in place of the image's entrypoint.
func (u Unit) SetStart(command string) {
	u.Set(KindStart, jsonText(map[string]any{"entrypoint": []string{"/bin/sh", "-c", BeforeStart + ConfigText(WithExec(command))}, "init": true}))
}

// Start returns the command of SetStart, or "".
func (u Unit) Start() string {
	words, _ := u.Task.Config["entrypoint"].([]any)
	if u.Setting(KindStart, "") == nil || len(words) == 0 {
		return ""
	}
	command := strings.TrimPrefix(plainText(fmt.Sprint(words[len(words)-1])), BeforeStart)
	before, last := splitLast(command)
	if bare := before + strings.TrimPrefix(last, "exec "); WithExec(bare) == command {
		return bare
	}
	return command
}

// Port returns the port at which the unit serves HTTP, or 0 if its job does not tell.
func (u Unit) Port() (port int) {
	port, _ = strconv.Atoi(u.mainPort()) // 0 for a label
	return port
}

func (u Unit) mainPort() string {
	if u.Process() == WebProcess {
		follows := func(r *model.Route) bool {
			return !cmp.Or(u.Setting(KindDomain, hostsOf(r)[0]), &model.Setting{}).PortGiven
		}
		for _, s := range u.Task.Services {
			if slices.ContainsFunc(s.Routes, follows) || slices.ContainsFunc(s.Checks, isHealthCheck) {
				return s.PortLabel
			}
		}
		return u.Task.Env[EnvPort]
	}
	if ports := u.HTTPPorts(); len(ports) == 1 {
		return ports[0]
	}
	return ""
}

// CheckPort refuses a port to which the unit cannot move.
func (u Unit) CheckPort(port int) error {
	if port < 1 || port > model.MaxPort {
		return model.Errorf(model.CodeInvalid, "a port is a number from 1 to %d", model.MaxPort)
	}
	taken := slices.ContainsFunc(u.Group.Ports(), func(p model.GroupPort) bool { return ListensAt(u.Group, p.Label) == strconv.Itoa(port) })
	for _, s := range u.Group.EachService {
		taken = taken || s.PortLabel == strconv.Itoa(port) && len(s.Routes)+len(s.Checks) > 0
	}
	if taken && port != u.Port() {
		return model.Errorf(model.CodeConflict, "%s has another domain, check or published port that leads to %d: remove that first", u.Name(), port)
	}
	return nil
}

// movePort has the routes, checks and published ports that lead to the unit's port lead to another.
func (u Unit) movePort(to int) {
	from := u.Port()
	if from == 0 || to == 0 || from == to {
		return
	}
	relabel := func(label *string) {
		if *label == strconv.Itoa(from) {
			*label = strconv.Itoa(to)
		}
	}
	for _, s := range u.Group.EachService {
		if s.PortLabel == strconv.Itoa(to) { // the image exposes that port too, and no two services may have the same
			s.PortLabel = strconv.Itoa(from)
			if s.VirtualPort == to {
				s.VirtualPort = from
			}
			continue
		}
		if s.VirtualPort == from {
			s.VirtualPort = to
		}
		relabel(&s.PortLabel)
		for _, c := range s.Checks {
			relabel(&c.PortLabel)
		}
	}
	for _, n := range u.Group.Networks {
		for _, ports := range [][]model.Port{n.ReservedPorts, n.DynamicPorts} {
			for i, p := range ports {
				if p.To == from || p.To <= 0 && p.Value == from {
					ports[i].To = to
				}
			}
		}
	}
	for _, s := range u.Job.Settings {
		if s.Kind == KindDomain && s.Group == u.Group.Name && s.Port == strconv.Itoa(from) {
			s.Port, s.PortGiven = strconv.Itoa(to), false
		}
	}
}

func isHealthCheck(c *model.ServiceCheck) bool { return c.Name == healthCheck }

// Health returns the path of the check that a setting has added, or "".
func (u Unit) Health() string {
	for _, s := range u.Group.EachService {
		if i := slices.IndexFunc(s.Checks, isHealthCheck); i >= 0 {
			return s.Checks[i].Path
		}
	}
	return ""
}

// DefaultHealth gives a unit a health path as a part of its file, which a setting overrules.
func (u Unit) DefaultHealth(path string) { u.putHealth(path) }

func (u Unit) putHealth(path string) {
	for _, s := range u.Group.EachService {
		s.Checks = slices.DeleteFunc(s.Checks, isHealthCheck)
	}
	if path == "" || u.mainPort() == "" {
		return
	}
	s := u.serviceAt(u.mainPort())
	s.Checks = append(s.Checks, &model.ServiceCheck{
		Name: healthCheck, Type: "http", Path: path, Interval: 10 * time.Second, Timeout: 5 * time.Second, FailuresBeforeCritical: 3,
		// Frameworks refuse a host that they do not know, and answer plain HTTP with a redirect, which would pass.
		Header: map[string][]string{"Host": {"${" + EnvHost + "}"}, "X-Forwarded-Proto": {"https"}},
	})
}

// followSettings writes what follows from the unit's settings.
func (u Unit) followSettings() {
	u.WriteTemplate()
	if port, err := strconv.Atoi(u.Task.Env[EnvPort]); err == nil && u.Process() == WebProcess {
		u.movePort(port)
	}
	// Checks and ports would change in place, so a wrong one would take the running instances out of service. Meta makes new ones.
	for _, kind := range []string{KindHealth, KindPort} {
		key := "steppe." + kind
		if s := u.Setting(kind, ""); s != nil {
			seq.Put(&u.Task.Meta, key, u.get(s))
		} else if u.Task.Meta[key] != "" {
			putIf(&u.Task.Meta, key, "", false)
		}
	}
}
