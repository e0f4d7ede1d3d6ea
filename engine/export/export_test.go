package export

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// layerOf takes entries of the forms DIR/, NAME=CONTENT and LINK>TARGET.
func layerOf(t *testing.T, entries string) io.Reader {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for entry := range strings.FieldsSeq(entries) {
		name, content, _ := strings.Cut(entry, "=")
		h := &tar.Header{Name: name, Size: int64(len(content))}
		if link, target, isLink := strings.Cut(entry, ">"); isLink {
			h = &tar.Header{Name: link, Linkname: target, Typeflag: tar.TypeLink}
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(w, content)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &out
}

func TestLayersAreMerged(t *testing.T) {
	for layers, want := range map[string]string{
		"./ ./a=1 b=2 | a=3":                        "a=3 b=2",
		"d/ d/a=1 b=2 | .wh.d":                      "b=2",
		"d/ d/a=1 | d/ d/b=2":                       "d d/a=1 d/b=2",
		"d/ d/a=1 d/e/x=1 | d/e/y=2 d/.wh..wh..opq": "d d/e/y=2",
		"d/ d/a=1 | d=2":                            "d=2",
		"z=1 a>z b>z | .wh.z":                       "a=1 b>a",
		"a=1 b>a | a=2":                             "a=2 b=1",
		"../../a=1":                                 "a=1",
	} {
		spool, err := os.Create(filepath.Join(t.TempDir(), "spool"))
		if err != nil {
			t.Fatal(err)
		}
		files := &rootfs{spool: spool}
		for layer := range strings.SplitSeq(layers, "|") {
			err = errors.Join(err, files.apply(layerOf(t, layer)))
		}
		var merged bytes.Buffer
		if err := errors.Join(err, files.write(&merged), spool.Close()); err != nil {
			t.Fatal(err)
		}
		var got []string
		r := tar.NewReader(&merged)
		for h, err := r.Next(); err == nil; h, err = r.Next() {
			content, _ := io.ReadAll(r)
			got = append(got, h.Name+map[byte]string{tar.TypeReg: "=" + string(content), tar.TypeLink: ">" + h.Linkname}[h.Typeflag])
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %s", layers, got, want)
		}
	}
}

func TestGuardedHostIsNotExported(t *testing.T) {
	routes := []*model.Route{{Hosts: []string{"shop.test", "open.test"}}, {Hosts: []string{"shop.test"}, Path: "/admin", BasicAuth: &model.RouteBasicAuth{}}}
	u := apps.Unit{Group: &model.TaskGroup{Services: []*model.Service{{Routes: routes}}}}
	s := &service{project: &project{units: []apps.Unit{u}}, Unit: u, extension: fields{}}
	s.addRoutes(routes, 80)
	if got := fmt.Sprint(s.extension["routes"]); got != "[map[host:open.test port:80]]" || len(s.leftOut) != 1 {
		t.Errorf("routes = %s, left out: %q; want only open.test, and a word about shop.test", got, s.leftOut)
	}
}

func TestOnlyWhatTheTaskMayRead(t *testing.T) {
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch q := r.URL.Query(); {
		case r.URL.Path != "/v1/acl/permissions":
			fmt.Fprintf(w, `{"Items": {"key": "of %s"}}`, q.Get("namespace"))
		case q.Get("namespace") == q.Get("job_namespace") && q.Get("job")+q.Get("group")+q.Get("task") == "shopwebapp":
			fmt.Fprint(w, `{"Variable": ["read"]}`)
		default:
			fmt.Fprint(w, `{}`)
		}
	}))
	defer agent.Close()
	client, err := api.New(api.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	own := &model.Template{DestPath: "own", EmbeddedTmpl: `{{ with nomadVar "pay" }}{{ .key }}{{ end }}`}
	other := &model.Template{DestPath: "other", EmbeddedTmpl: `{{ with nomadVar "pay@b" }}{{ .key }}{{ end }}`}
	task := &model.Task{Name: "app", Templates: []*model.Template{own, other}}
	group := &model.TaskGroup{Name: "web", Tasks: []*model.Task{task}}
	p := &project{client: client}
	job := &model.Job{Namespace: "a", ID: "shop", TaskGroups: []*model.TaskGroup{group}}
	v, err := p.valuesOf(t.Context(), apps.Unit{Job: job, Group: group, Task: task})
	if err != nil || len(v.files) != 1 || v.files[own] != "of a" || !strings.Contains(fmt.Sprint(p.leftOut), `"pay" of the namespace "b"`) {
		t.Errorf("files %v, left out %q, %v", v.files, p.leftOut, err)
	}
}

func TestPostgresLoadsAllButItsOwnRole(t *testing.T) {
	dir := t.TempDir()
	const head, rest = "-- Roles\nCREATE ROLE app;\n", "ALTER ROLE postgres WITH LOGIN;\nCOPY t FROM stdin;\nCREATE ROLE postgres;\n"
	if err := os.WriteFile(filepath.Join(dir, "postgres.sql"), []byte(head+"CREATE ROLE postgres;\n"+rest), 0o600); err != nil {
		t.Fatal(err)
	}
	script := "psql() { cat; }\n" + strings.ReplaceAll(loadings["postgres"].script, "/export", dir)
	if got, err := exec.CommandContext(t.Context(), "sh", "-ec", script).Output(); err != nil || string(got) != head+rest {
		t.Errorf("psql got %q, %v", got, err)
	}
}

func TestSourceRecipeKeepsLogins(t *testing.T) {
	r := &recipe{}
	r.addDomains("shop", apps.Service{Domains: []apps.Domain{
		{Host: "admin.example.com", Source: apps.FromSetting, Team: &model.RouteLogin{Roles: []string{"support", "ops"}, Open: []string{"/hooks"}}},
		{Host: "shop.apps.example.com", Source: apps.FromFile, Team: &model.RouteLogin{}},
		{Host: "shop.example.com", Source: apps.FromSetting},
	}})
	want := `    steppe domain add shop shop.example.com
    steppe domain add shop admin.example.com -login -roles 'support,ops' -open /hooks
    steppe domain add shop shop.apps.example.com -login
`
	if got := strings.Join(r.lines, ""); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
