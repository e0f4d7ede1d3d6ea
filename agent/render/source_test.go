package render

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// shop is a Source with variables, services and files. It denies access to whatever is called "private".
type shop struct {
	cluster
	instances []*model.ServiceRegistration
}

func newShop() shop {
	return shop{
		cluster: cluster{
			"config/web":        {"port": "80", "my-name": "a b", "empty": "", "cert": "one\ntwo\n", "raw": "{{ env \"A\" }}"},
			"config/web/limits": {"rate": "5"},
			"config/mode":       {"value": "fast"},
			"secret/app":        {"token": "t0p"},
		},
		instances: []*model.ServiceRegistration{
			{ID: "w3", ServiceName: "web", Address: "10.0.0.3", Port: 83, Status: "critical", Datacenter: "east"},
			{ID: "w2", ServiceName: "web", Address: "10.0.0.2", Port: 82, Status: "warning", Datacenter: "west",
				Tags: []string{"v2", "blue"}, Meta: map[string]string{"shard": "10"}},
			{ID: "w1", ServiceName: "web", Address: "10.0.0.1", Port: 81, Status: "passing", Datacenter: "east",
				Tags: []string{"blue"}, Meta: map[string]string{"shard": "9"}},
			{ID: "d1", ServiceName: "db", Address: "10.0.0.4", Port: 5432, Status: "passing", Tags: []string{"primary"}},
		},
	}
}

var errDenied = errors.New("denied")

func (s shop) Variables(namespace, prefix string) ([]*model.Variable, error) {
	if namespace == "private" {
		return nil, errDenied
	}
	return s.cluster.Variables(namespace, prefix)
}

func (s shop) Instances(name string) (out []*model.ServiceRegistration, _ error) {
	if name == "private" {
		return nil, errDenied
	}
	listed := map[string]bool{}
	for _, r := range s.instances {
		if r.ServiceName == name || name == "" && !listed[r.ServiceName] {
			out = append(out, r)
			listed[r.ServiceName] = true
		}
	}
	return out, nil
}

func (shop) File(path string) (string, error) {
	switch path {
	case "local/motd":
		return "hello\n", nil
	case "private":
		return "", errDenied
	}
	return "", fs.ErrNotExist
}

func mustRender(t *testing.T, source Source, text, left, right string) Result {
	t.Helper()
	parsed, err := Parse(text, left, right)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	result, err := parsed.Render(Input{Source: source})
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return result
}

const eachPort = `{{range .}}{{.Port}} {{end}}{{end}}`

// sourceExamples have the text that they render from newShop, or the values that the task waits for.
var sourceExamples = []struct{ template, text, missing string }{
	// Variables.
	{template: `{{with nomadVar "config/web"}}{{.port}} {{index . "my-name"}} {{.port | parseInt | add 1}}{{end}}`, text: "80 a b 81"},
	{template: `{{with nomadVar "config/web"}}CERT={{.cert | toJSON}}{{end}}`, text: `CERT="one\ntwo\n"`},
	{template: `{{(nomadVar "config/web").raw}}`, text: `{{ env "A" }}`},
	{template: `{{with nomadVar "/config/mode/"}}{{.Parent.Metadata.Path}} {{.Parent.Items.value}}{{end}}`, text: "config/mode fast"},
	{template: `{{nomadVarExists "config/web"}} {{nomadVarExists "config"}}`, text: "true false"},
	{template: `{{nomadVarList "config/w"}} {{nomadVarList "no"}} {{len nomadVarList}}`, text: "[config/web config/web/limits] [] 4"},
	{template: `{{nomadVarListSafe "secret"}}`, text: "[secret/app]"},
	{template: `{{nomadVar "config/db"}}`, missing: "variable config/db (steppe var put config/db KEY=VALUE)"},
	{template: `{{nomadVarExists "a@private"}}`, missing: "variable a@private (denied)"},
	{template: `{{nomadVarList "a@private"}}`, missing: `variables below "a@private" (denied)`},

	// Keys.
	{template: `{{key "config/web/port"}} {{key "config/mode"}} [{{key "config/web/empty"}}]`, text: "80 fast []"},
	{template: `{{keyExists "config/web/empty"}} {{keyExists "config/web/no"}}`, text: "true false"},
	{template: `{{keyOrDefault "config/web/port" "1"}} {{keyOrDefault "config/web/no" "1"}}`, text: "80 1"},
	{template: `{{range ls "config"}}{{.Path}} {{.Key}} {{.Value}}{{end}}`, text: "config/mode mode fast"},
	{template: `{{range safeLs "config/web"}}{{.Key}} {{end}}`, text: "cert empty my-name port raw "},
	{template: `{{range safeTree "config/web/"}}{{.Key}} {{end}}`, text: "cert empty limits/rate my-name port raw "},
	{template: `{{ls "config/we"}} {{tree "no"}}`, text: "[] []"},
	{template: `{{safeLs "a"}}{{safeTree "b"}}`, missing: `any variable below "a"; any variable below "b"`},
	{template: `{{key "config/web/no"}}`, missing: "key config/web/no (item no of variable config/web)"},

	// Secrets and files.
	{template: `{{with secret "secret/data/app"}}{{.Data.data.token}} {{.Data.metadata.version}}{{end}}`, text: "t0p 7"},
	{template: `{{with secret "secret/app"}}{{.Data.token}}{{end}}`, text: "t0p"},
	{template: `{{secrets "config/"}}`, text: "[mode web web/]"},
	{template: `{{with secret "secret/data/db"}}{{.Data.data.x}}{{end}}`, missing: "secret secret/data/db (steppe var put secret/db KEY=VALUE)"},
	{template: `{{file "local/motd"}}`, text: "hello\n"},
	{template: `{{file "local/no"}}`, missing: "file local/no"},

	// Services.
	{template: `{{range service "web"}}{{.Address}}:{{.Port}} {{.Tags}} {{end}}`, text: "10.0.0.1:81 [blue] 10.0.0.2:82 [blue v2] "},
	{template: `{{with service "web" "passing"}}` + eachPort, text: "81 "},
	{template: `{{with service "web|warning,critical"}}` + eachPort, text: "82 83 "},
	{template: `{{with service "v2.web"}}` + eachPort, text: "82 "},
	{template: `{{with service "web@east~_agent|any"}}` + eachPort, text: "81 83 "},
	{template: `{{with nomadService "web"}}` + eachPort, text: "81 82 83 "},
	{template: `{{len (nomadService 9 "k" "web")}} {{len (nomadService 0 "k" "web")}}`, text: "3 0"},
	{template: `{{service "absent"}} {{service ""}}`, text: "[] []"},
	{template: `{{range services}}{{.Name}} {{end}}{{(index nomadServices 0).Tags}}`, text: "db web [primary]"},
	{template: `{{range $tag, $all := service "web" | byTag}}{{$tag}}={{len $all}} {{end}}`, text: "blue=2 v2=1 "},
	{template: `{{range $key, $_ := service "web" | byMeta "shard|int,rack"}}{{$key}} {{end}}`, text: "00009__no_rack_ 00010__no_rack_ "},
	{template: `{{service "private"}}`, missing: "service private (denied)"},

	// A name that is built from a missing value is not asked for, and the list of missing values is short.
	{template: `{{file (print "local/" (file "name") ".txt")}}`, missing: "file name"},
	{template: `{{file "a"}}{{file "a"}}{{file "b"}}{{file "c"}}{{file "d"}}{{file "e"}}`, missing: "file a; file b; file c; file d"},
}

func TestSources(t *testing.T) {
	for _, c := range sourceExamples {
		got := mustRender(t, newShop(), c.template, "", "")
		if missing := strings.Join(got.Missing, "; "); got.Text != c.text || missing != c.missing {
			t.Errorf("%s\n got %q, missing %q\nwant %q, missing %q", c.template, got.Text, missing, c.text, c.missing)
		}
	}
}

func TestUnreadableFileIsAnError(t *testing.T) {
	parsed, err := Parse("\n{{ file \"private\" }}", "", "")
	if err != nil {
		t.Fatal(err)
	}
	_, err = parsed.Render(Input{Source: newShop()})
	if want := "line 2, column 4: file: denied"; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestOtherDelimiters(t *testing.T) {
	got := mustRender(t, newShop(), `{{ $labels.job }} [[ key "config/web/port" ]]`, "[[", "]]")
	if want := "{{ $labels.job }} 80"; got.Text != want {
		t.Errorf("got %q, want %q", got.Text, want)
	}
}

// A key keeps the instance that nomadService has picked for it when another instance goes away.
func TestPickedInstanceStays(t *testing.T) {
	picked := map[string]bool{}
	for key := range 20 {
		text := fmt.Sprintf(`{{range nomadService 1 "%d" "web"}}{{.ID}}{{end}}`, key)
		before := mustRender(t, newShop(), text, "", "").Text
		picked[before] = true
		fewer := newShop()
		fewer.instances = slices.DeleteFunc(fewer.instances, func(r *model.ServiceRegistration) bool { return r.ID == "w2" })
		if after := mustRender(t, fewer, text, "", "").Text; before != "w2" && after != before {
			t.Errorf("key %d moves from %s to %s", key, before, after)
		}
	}
	if len(picked) != 3 {
		t.Errorf("20 keys pick only %v", picked)
	}
}
