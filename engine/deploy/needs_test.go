package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
)

// runOn returns a deploy of files that are written as NAME=TEXT, with bars between them.
func runOn(t *testing.T, files string) *run {
	r := &run{Options: Options{Path: t.TempDir(), Name: "shop", Env: map[string]string{}}, namespace: "default"}
	r.before, r.routes, r.fromFiles = &apps.App{}, &routing.List{}, map[string]string{}
	for file := range strings.SplitSeq(files, "|") {
		name, text, _ := strings.Cut(file, "=")
		name = filepath.Join(r.Path, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func TestOnlyANewAppIsEquipped(t *testing.T) {
	const rails, addon = "Gemfile=gem 'pg'|bin/rails|config/database.yml", `|app.json={"addons": ["heroku-postgresql"]}`
	released := &apps.App{Name: "shop", Services: []apps.Service{{Job: "shop"}}}
	for _, c := range []struct {
		files, variable string
		before          *apps.App
		want            string
	}{
		{files: rails, want: "add -db postgres"},
		{files: rails + addon, want: "key 64, databases 1, migrates true"},
		{files: rails + addon, variable: "DATABASE_URL", want: "key 64, databases 0, migrates false"},
		{files: rails, variable: "JDBC_DATABASE_URL", want: "databases 0"},
		{files: rails + addon, variable: "RAILS_MASTER_KEY", want: "key 0,"},
		{files: rails + addon, variable: "SECRET_KEY_BASE", want: "key 3,"},
		{files: rails + addon, before: released, want: "key 0, databases 0, migrates false"},
		{files: rails + "|Dockerfile=FROM x", want: "key 64, databases 0"},
		{files: "requirements.txt=django|a/wsgi.py|a/settings.py=ALLOWED_HOSTS = ['a.test']", want: "add shop.localhost there"},
		{files: "api/go.mod|site/package.json={}|render.yaml=services: []|.gitlab-ci.yml=include: a", want: "the source code here is in api, site"},
		{files: "api/go.mod|site/package.json={}|site/tsconfig.json={/**/}", want: "the source code here is in api, site"},
	} {
		r := runOn(t, c.files)
		if c.variable != "" {
			r.Env[c.variable] = "own"
		}
		if c.before != nil {
			r.before = c.before
		}
		err := r.findCode(t.Context())
		if err == nil {
			err = r.meetNeeds(t.Context())
		}
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("key %d, databases %d, migrates %t", len(r.Env["SECRET_KEY_BASE"]), len(r.databases), r.code.App.Processes[release] != "")
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestDataInSQLiteGetsANote(t *testing.T) {
	for variable, want := range map[string]bool{"MODE": true, "DATABASE_URL": false} {
		r, said := runOn(t, "Gemfile=gem 'sqlite3'|bin/rails|Dockerfile=FROM x"), ""
		r.Env[variable], r.Say = "set", func(text string) { said += text }
		if err := r.findCode(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := r.meetNeeds(t.Context()); err != nil || strings.Contains(said, "SQLite") != want {
			t.Errorf("with %s: got %q, %v", variable, said, err)
		}
	}
}

func TestADatabaseThatTheCodeIgnoresDoesNotEndTheWarning(t *testing.T) {
	for settings, want := range map[string]bool{"'backends.sqlite3'": true, "env('DATABASE_URL', 'sqlite:///db')": false} {
		r, said := runOn(t, "requirements.txt=django|manage.py|site/wsgi.py|Dockerfile=FROM x|site/settings.py="+settings), ""
		r.Env["DATABASE_URL"], r.Say = "set", func(text string) { said += text }
		if err := r.findCode(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := r.meetNeeds(t.Context()); err != nil || strings.Contains(said, "SQLite") != want {
			t.Errorf("with %s: got %q, %v", settings, said, err)
		}
	}
}

func TestPackageIsBuiltWithItsWorkspace(t *testing.T) {
	const files = `package.json={"workspaces": ["apps/*"]}|apps/web/package.json={"scripts": {"start": "node a.js"}}`
	for more, whole := range map[string]bool{"README": true, "apps/.git": false, "apps/web/yarn.lock": false, "apps/web/Dockerfile=FROM x": false} {
		r := runOn(t, files+"|"+more)
		top := r.Path
		r.Path = filepath.Join(top, "apps/web")
		for range 2 { // the second time with the printed Dockerfile
			if err := r.findCode(t.Context()); err != nil || r.code.Dir == top != whole {
				t.Fatalf("with %s: got %+v, %v", more, r.code, err)
			}
			if err := os.WriteFile(filepath.Join(r.Path, "Dockerfile"), r.code.Dockerfile, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestOlderAppKeepsIgnoringItsPlatformFile(t *testing.T) {
	for _, c := range []struct {
		older        bool
		choice, want string
	}{
		{want: "exec node old.js"},
		{older: true, want: "railway.json is not read"},
		{older: true, want: "exec node server.js"},
		{older: true, choice: "use", want: "exec node old.js"},
		{choice: "ignore", want: "exec node server.js"},
		{choice: "no", want: "write use or ignore"},
	} {
		r, got := runOn(t, `package.json={}|server.js|railway.json={"deploy": {"startCommand": "node old.js"}}`), ""
		r.predatesPlatformFiles, r.Env[envPlatformFile], r.Say = c.older, c.choice, func(text string) { got += text }
		if err := r.findCode(t.Context()); err != nil {
			got = err.Error()
		} else {
			got += string(r.code.Dockerfile)
		}
		if !strings.Contains(got, c.want) || (r.labels(web)[metaPlatformFiles] == nil) != c.older {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestDockerfileThatHerokuDoesNotBuild(t *testing.T) {
	for files, used := range map[string]bool{
		"heroku.yml=build: {languages: [go]}|go.mod=module a|main.go=package main":           false,
		"heroku.yml=build: {docker: {web: Dockerfile}}|go.mod=module a|main.go=package main": true,
		"heroku.yml=build: {languages: [scala]}":                                             true,
	} {
		r := runOn(t, files+"|Dockerfile=FROM own")
		if err := r.findCode(t.Context()); err != nil || (string(r.code.Dockerfile) == "FROM own") != used {
			t.Errorf("%s: got %+v, %v", files, r.code, err)
		}
	}
}

func TestPlatformGoesBeforeCompose(t *testing.T) {
	const both = "Dockerfile=FROM a|compose.yaml=services: {a: {build: .}}"
	fromFiles := &apps.App{Name: "shop", Services: []apps.Service{{Job: "a"}}}
	for _, c := range []struct {
		files  string
		before *apps.App
		isCode bool
	}{
		{both, &apps.App{}, false},
		{both + "|Procfile=web: serve", &apps.App{}, true},
		{both + "|fly.toml=[env]\nA = 'b'", &apps.App{}, true},
		{both + "|Procfile=web: serve", fromFiles, false},
	} {
		r := runOn(t, c.files)
		r.before = c.before
		if err := r.findCode(t.Context()); err != nil || (r.code != nil) != c.isCode {
			t.Errorf("%+v: got %+v, %v", c, r.code, err)
		}
	}
}
