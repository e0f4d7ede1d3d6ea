package deploy

import (
	"bytes"
	"flag"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

var templates = flag.String("templates", "", "the directory templates/compose of a copy of Coolify")

func TestKindOfDirectory(t *testing.T) {
	contents := map[string]string{
		"Dockerfile": "FROM x", "package.json": `{"scripts": {"start": "x"}}`,
		"docker-compose.dev.yml": "services: {a: {image: x}}", "docker-compose.yml": "services: {a: {image: x, volumes: [./main.py:/a.py, .:/site]}}",
		"compose.yml": "services: {a: {build: docker/db}}", "docker-compose.yaml": "services:\n  a:\n    build:\n      context: ./\n",
		"compose.yaml": "services: {a: {image: x}} # build: .", "compose.override.yaml": "services:\r\n  a:\r\n    build: .",
	}
	for names, want := range map[string]string{
		"Dockerfile job.hcl": "code", "package.json compose.yaml": "code", "index.html": "code",
		"Dockerfile compose.yaml compose.override.yaml": "files", "index.html compose.yaml": "files", "compose.yaml": "files", "job.hcl": "files",
		"Movies.slnx compose.yaml": "Movies.slnx is source code", "index.html contact.php compose.yaml": "contact.php is source code",
		"Procfile docker-compose.dev.yml": "Procfile is source code", "main.py docker-compose.yml": "files",
		"pom.xml compose.yml": "pom.xml is source code", "pom.xml docker-compose.yaml": "files",
		"index.html docker-compose.yml backup.sql": "backup.sql (a dump",
		"README.md": "there is no Dockerfile", "Cargo.toml compose.yaml": "this is a Rust project",
	} {
		r := &run{Options: Options{Path: t.TempDir()}}
		for name := range strings.FieldsSeq(names) {
			if err := os.WriteFile(filepath.Join(r.Path, name), []byte(contents[name]), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got := "files"
		if err := r.findCode(t.Context()); err != nil {
			got = err.Error()
		} else if r.code != nil {
			got = "code"
		}
		if !strings.HasPrefix(got, want) && !strings.Contains(got, "publish: "+want) {
			t.Errorf("%s: got %q, want %q", names, got, want)
		}
	}
}

func TestBadDownloads(t *testing.T) {
	for want, body := range map[string]string{
		"web page": "\n<!DOCTYPE html>", "no Compose file": "apiVersion: v1\nkind: Pod", "larger than": strings.Repeat("#", convert.MaxSourceBytes+1),
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }))
		_, err := (&run{Options: Options{Path: server.URL + "/a.yaml?token=hunter2"}}).read(t.Context())
		server.Close()
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q without the token", err, want)
		}
	}
}

func TestTemplateValuesStay(t *testing.T) {
	forms := map[string]string{
		"SERVICE_PASSWORD_DB": `\w{32}`, "SERVICE_PASSWORD_64_DB": `\w{64}`, "SERVICE_HEX_64_A": `[0-9a-f]{64}`, "SERVICE_REALBASE64_A": `[\w+/]{43}=`,
		"SERVICE_USER_DB": `[a-z][a-z0-9]{15}`, "SERVICE_PASSWORD_OWN": "mine", "SERVICE_ROLE": "",
	}
	stored := map[string]string{}
	fill := func(env map[string]string, domains ...string) *convert.Template {
		r := &run{Options: Options{Domains: domains}, namespace: "team", generated: generated{items: stored}}
		r.routes = &routing.List{ACME: true, Nodes: routing.Nodes{HTTPPort: 80, HTTPSPort: 443}}
		in := &convert.Template{Project: "p", Env: env, Sites: []string{"WEB", "MY_API"}, URLs: map[string]string{}}
		for name := range forms {
			in.Names = append(in.Names, name)
		}
		r.fill(in)
		return in
	}
	first := fill(map[string]string{"SERVICE_PASSWORD_OWN": "mine"}, "a.example.com")
	second := fill(map[string]string{})
	for name, form := range forms {
		if !regexp.MustCompile("^"+form+"$").MatchString(first.Env[name]) || second.Env[name] != first.Env[name] {
			t.Errorf("%s is %q, then %q, want the same %s", name, first.Env[name], second.Env[name], form)
		}
	}
	if want := map[string]string{"WEB": "https://a.example.com", "MY_API": "http://p-my-api-team.localhost"}; !maps.Equal(second.URLs, want) {
		t.Errorf("got %v, want %v", second.URLs, want)
	}
}

// The templates get no value from a user, so one that requires any counts as a failure.
func TestCoolifyTemplates(t *testing.T) {
	if *templates == "" {
		tier.Excuse(t, "it needs a copy of the templates: name it with -templates")
	}
	files, _ := filepath.Glob(filepath.Join(*templates, "*.y*ml"))
	tried, converted, routed := 0, 0, 0
	for _, file := range files {
		if text, _ := os.ReadFile(file); bytes.Contains(text, []byte("docker.sock")) {
			continue
		}
		tried++
		r := &run{namespace: model.DefaultNamespace, routes: &routing.List{}, generated: generated{items: map[string]string{}}}
		r.Say = func(text string) {
			if strings.HasPrefix(text, "  refused") {
				t.Log(text)
			}
		}
		b, err := apply.ConvertFiles(t.Context(), &apply.Session{}, apply.Options{Conversion: func(o *convert.Options) {
			o.Env, o.Standalone = nil, true
			o.Template = func(in *convert.Template) error {
				r.fill(in)
				return nil
			}
		}}, []string{file})
		if err != nil {
			t.Log(err)
		} else if r.report(b) == nil {
			converted++
			for _, job := range b.Parsed() {
				routed += len(routing.Blocks(job))
			}
		}
	}
	t.Logf("%d of %d convert, with %d routes", converted, tried, routed)
	if tried == 0 || converted*10 < tried*9 {
		t.Error("want nine in ten")
	}
}

func TestPreviewWithoutADomain(t *testing.T) {
	ns := &tenancy.Namespace{Name: "preview-fix--shop", Meta: map[string]string{repos.MetaPreview: "default/shop"}}
	extension := fields{}
	(&run{Options: Options{Name: "shop"}, namespace: ns.Name, rules: ns, routes: &routing.List{}}).addRoute(extension, 80)
	route := &model.Route{Hosts: []string{extension["routes"].([]fields)[0]["host"].(string)}}
	repos.ForPreview(&model.Job{TaskGroups: []*model.TaskGroup{{Services: []*model.Service{{Routes: []*model.Route{route}}}}}}, ns, "localhost")
	if got, want := route.Hosts[0], "fix--shop.localhost"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
