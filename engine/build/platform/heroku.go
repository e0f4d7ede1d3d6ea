package platform

import (
	"encoding/json"
	"io/fs"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model/apps"
)

var (
	herokuKey = lazy.Regexp(`["'“](env|addons|buildpacks|formation|scripts|healthchecks|cron|stack)["'”]\PL?\s*:`)
	// foreignKey tells the app.json of Expo, React Native, mini programs, PM2 and Sencha.
	foreignKey = lazy.Regexp(`"(expo|displayName|sdkVersion|pages|apps|script|classpath)"\s*:`)
)

var addons = map[string]Database{
	"heroku-postgresql": {Engine: "postgres", Variable: apps.UsualVariable("postgres")},
	"jawsdb":            {Engine: "mariadb", Variable: "JAWSDB_URL"},
	"jawsdb-maria":      {Engine: "mariadb", Variable: "JAWSDB_MARIA_URL"},
	"cleardb":           {Engine: "mariadb", Variable: "CLEARDB_DATABASE_URL"},
	"heroku-redis":      {Engine: "valkey", Variable: apps.UsualVariable("valkey")},
	"rediscloud":        {Engine: "valkey", Variable: "REDISCLOUD_URL"},
	"redistogo":         {Engine: "valkey", Variable: "REDISTOGO_URL"},
	"openredis":         {Engine: "valkey", Variable: "OPENREDIS_URL"},
}

// isHerokus judges an app.json by its outermost keys, or by all keys if its syntax is wrong.
func isHerokus(text []byte) bool {
	if json.Valid(text) {
		var top map[string]json.RawMessage
		if json.Unmarshal(text, &top) != nil {
			return false
		}
		text = nil
		for key := range top {
			text = append(text, `"`+key+`":`...)
		}
	}
	return herokuKey().Match(text) && !foreignKey().Match(text)
}

func (r *reader) heroku(root *node) {
	// The environments are for Heroku's tests and review apps.
	root.ignore("$schema", "name", "description", "keywords", "website", "repository", "logo", "success_url", "image", "environments")
	if stack := root.get("stack"); stack.text() == "container" {
		r.leave(stack, "heroku.yml, which the container stack reads")
	}
	for _, addon := range root.get("addons").items() {
		r.addon(addon)
	}
	env := root.get("env")
	for _, v := range env.fields() {
		r.herokuVariable(env.get(v.key))
	}
	r.buildpacks(root.get("buildpacks").items())
	if formation := root.get("formation"); formation.kind == list { // an early form
		r.leave(formation, "formation (see steppe set -count)")
	} else {
		for _, process := range formation.fields() {
			process.ignore("size")
		}
	}
	for _, check := range root.get("healthchecks").get("web").items() {
		check.ignore("type", "name", "description", "attempts", "timeout", "wait", "initialDelay", "listening")
		r.health(check.get("path"))
	}
	scripts := root.get("scripts")
	r.leave(scripts.get("postdeploy"), "the postdeploy script: run it once after the first release (see steppe exec)")
	predeploy := scripts.get("dokku").get("predeploy")
	r.process("release", predeploy.text())
	r.leave(predeploy, "any files that predeploy writes, because it runs as the release command")
}

func (r *reader) addon(n *node) {
	plan, alias := n, ""
	if n.kind == table {
		plan, alias = n.get("plan"), n.get("as").text()
	}
	name, _, _ := strings.Cut(plan.text(), ":")
	want, known := addons[name]
	if alias != "" {
		want.Variable = strings.ToUpper(alias) + "_URL"
	}
	if !known {
		r.leave(n, "the add-on %s", label(name))
	} else if d := r.database(want.Engine, name); d == nil || !r.isNew(n, want.Variable) || !r.giveURL(d, want.Variable) {
		r.leave(n, "the further database %s (see steppe db create)", name)
	}
}

func (r *reader) herokuVariable(v *node) {
	v.settled = true
	switch {
	case !r.isNew(v, v.key):
	case v.kind != table:
		r.variable(v.key, v)
	case v.get("generator").text() == "secret":
		r.Generated = append(r.Generated, v.key)
	case !v.get("value").empty():
		r.variable(v.key, v.get("value"))
	case !v.get("required").isFalse():
		r.require(v.key)
	}
}

// buildpacks takes the last language for the main one. Node comes after all others, since it usually builds their assets.
func (r *reader) buildpacks(all []*node) {
	name := func(n *node) string {
		if n.kind == table {
			n = n.get("url")
		}
		address, _, _ := strings.Cut(n.text(), "#")
		return strings.TrimSuffix(path.Base(address), ".git")
	}
	language := func(n *node) string { return runtimes[strings.TrimPrefix(name(n), "heroku-buildpack-")] }
	for _, n := range slices.Backward(all) {
		if language(n) != "" && (r.Runtime == "" || r.Runtime == "node") {
			r.Runtime = language(n)
		}
	}
	for _, n := range all {
		if r.Runtime == "" || language(n) != r.Runtime {
			r.leave(n, "the buildpack %s", label(name(n)))
		}
	}
}

// SkipsDockerfile reports whether a heroku.yml has the project built without Docker, so that its Dockerfile serves something else.
func SkipsDockerfile(files fs.FS) bool {
	var manifest struct{ Build map[string]any }
	text, err := load(files, "heroku.yml")
	if err != nil || yaml.Unmarshal(textfile.Unchecked(text), &manifest) != nil {
		return false
	}
	return manifest.Build["docker"] == nil && manifest.Build["languages"] != nil
}
