package mcp

import (
	"cmp"
	"strconv"
)

type statusInput struct {
	Scope
	App string `json:"app,omitempty" jsonschema:"Without it, all apps are listed."`
}

type settingsInput struct {
	Scope
	App string `json:"app" jsonschema:"An app, or APP/SERVICE."`
}

type logsInput struct {
	Scope
	App   string `json:"app" jsonschema:"An app, a job, or an allocation's ID."`
	Since string `json:"since,omitempty" jsonschema:"A time such as 15m, 2d or 'tue 03:00'. Default: 1h."`
	Grep  string `json:"grep,omitempty" jsonschema:"Only lines that match this regular expression."`
	Lines int    `json:"lines,omitempty" jsonschema:"How many of the last lines. Default: 100."`
	Build bool   `json:"build,omitempty" jsonschema:"Read the output of the app's last build instead, whatever the number of lines."`
}

type timelineInput struct {
	Scope
	App   string `json:"app,omitempty" jsonschema:"Without it, everything that the token may see."`
	Since string `json:"since,omitempty" jsonschema:"A time such as 15m, 2d or 'tue 03:00'. Default: a day."`
}

type explainInput struct {
	Scope
	Target string `json:"target" jsonschema:"An app, a job, a URL, or an allocation's ID."`
	To     string `json:"to,omitempty" jsonschema:"HOST:PORT, to ask why the target cannot connect to that."`
}

// addReaders adds the tools that change nothing.
func (t *toolbox) addReaders() {
	add(t, tool{name: "status", about: "List the apps, or show one: its URL, instances, databases, problems and releases."},
		func(in statusInput) ([]*line, error) {
			if in.App == "" {
				return one(command("app list"))
			}
			return []*line{command("app status", in.App), command("releases", in.App)}, nil
		})
	add(t, tool{name: "settings", about: "Show an app's size, commands, health path and environment variables. Secrets have no values here."},
		func(in settingsInput) ([]*line, error) {
			return []*line{command("set", in.App), command("env list", in.App)}, nil
		})
	add(t, tool{name: "logs", about: "Read what an app has printed, also instances that have crashed or were replaced.", fromEnd: true, quotes: true},
		func(in logsInput) ([]*line, error) {
			if in.Build {
				return one(command("build logs", in.App))
			}
			return one(command("logs", in.App).with("since", cmp.Or(in.Since, "1h")).with("grep", in.Grep).with("n", strconv.Itoa(cmp.Or(in.Lines, 100))))
		})
	add(t, tool{name: "timeline", about: "Show who has changed what, and the releases, crashes and alerts that followed.", fromEnd: true},
		func(in timelineInput) ([]*line, error) {
			return one(command("timeline", in.App).with("since", in.Since))
		})
	add(t, tool{name: "explain", about: "Say why an app does not run, a URL does not answer or a connection fails, and what to do about it."},
		func(in explainInput) ([]*line, error) { return one(command("explain", in.Target, in.To)) })
}
