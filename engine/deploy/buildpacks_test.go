package deploy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/engine/build/buildpack"
	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/model/apps"
)

func TestProcessTypes(t *testing.T) {
	type texts = map[string]string
	process := func(name, command string) buildpack.Process {
		return buildpack.Process{Type: strings.Trim(name, "*+"), Entrypoint: strings.Trim(name, "*+"), Command: command,
			Default: strings.Contains(name, "*"), FromProcfile: strings.Contains(name, "+")}
	}
	for _, c := range []struct {
		own   texts
		types []buildpack.Process
		want  string
	}{
		{texts{}, []buildpack.Process{process("task", "java"), process("web*", "java"), process("executable-jar", "java")},
			"map[web:java] map[web:{web false}]"},
		{texts{}, []buildpack.Process{process("shop*", "shop"), process("reset", "reset"), process("mail-worker", "mail")},
			"map[mail-worker:mail reset:reset web:shop] map[mail-worker:{mail-worker false} reset:{reset true} web:{shop false}]"},
		{texts{"clock": "tick"}, []buildpack.Process{process("Clock*+", "bash -c tick")}, "map[clock:tick] map[clock:{Clock false}]"},
		{texts{"a_b": "tick"}, []buildpack.Process{process("a-b+", "bash -c tick")}, "map[a_b:tick] map[a_b:{a-b false}]"},
		{texts{"web": "own"}, []buildpack.Process{process("web*", "guess"), process("release", "migrate")},
			"map[release:migrate web:own] map[release:{release false}]"},
	} {
		found := addProcessTypes(c.own, c.types)
		if got := fmt.Sprint(c.own, found); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

func TestWhatChoosesBuildpacks(t *testing.T) {
	const node, described = "package.json={}|server.js", "|project.toml=[io.buildpacks]\nbuilder = 'own'"
	for _, c := range []struct{ files, builder, want string }{
		{node + described, "", "own"},
		{node + described, "given", "given"},
		{node + described, remote.NoBuilder, "no buildpacks"},
		{node + described + "|Dockerfile=FROM a", "", "no buildpacks"},
		{node + "|Dockerfile=FROM a|compose.yaml=services: {a: {build: .}}", "given", "given"},
		{node + "|project.toml=[io.buildpacks]\nexclude = ['a']", "", "no buildpacks"},
		{node + "|project.toml=[[io.buildpacks.group]]\nid = 'a/b'", "", "give -builder IMAGE"},
		{"main.cob", "Not An Image", "cannot be a builder"},
	} {
		r, got := runOn(t, c.files), "no buildpacks"
		r.Env[apps.EnvBuilder] = c.builder
		if err := r.findCode(t.Context()); err != nil {
			got = err.Error()
		} else if r.code.Buildpacks != nil {
			got = r.code.Buildpacks.Builder
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestWrappersGetAnInit(t *testing.T) {
	for command, want := range map[string]bool{
		"/bin/sh -c node server.js": true, "docker-entrypoint.sh npm start": true, "yarn start": true,
		"node server.js": false, "/init /bin/sh -c serve": false, "/bin/sh -c exec /init": false, "tini -- npm start": false, "": false,
	} {
		r := &run{}
		r.image.Config.Cmd = strings.Fields(command)
		if r.startsInWrapper() != want {
			t.Errorf("%q: want %v", command, want)
		}
	}
}

func TestBuildpacksKeepThePlatformsCommands(t *testing.T) {
	r := runOn(t, "main.cob|Procfile=console: bash|render.yaml=services: [{type: web, runtime: node, buildCommand: make, startCommand: serve}]")
	r.Env[apps.EnvBuilder] = "builder"
	if err := r.findCode(t.Context()); err != nil {
		t.Fatal(err)
	}
	app := r.code.App
	if got := fmt.Sprint(app.Processes, app.Platform.LeftOut); !strings.HasPrefix(got, "map[web:serve] [render.yaml: its build command") {
		t.Errorf("got %s", got)
	}
}
