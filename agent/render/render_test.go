package render

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

type cluster map[string]map[string]string

func (c cluster) Variable(namespace, path string) (*model.Variable, error) {
	if namespace != "" {
		return nil, errors.New("denied")
	}
	if c[path] == nil {
		return nil, nil
	}
	return &model.Variable{Path: path, Items: c[path], ModifyIndex: 7}, nil
}

func (c cluster) Variables(_, prefix string) (out []*model.Variable, _ error) {
	for path := range c {
		if strings.HasPrefix(path, prefix) {
			out = append(out, &model.Variable{Path: path})
		}
	}
	return out, nil
}

func (cluster) Instances(string) ([]*model.ServiceRegistration, error) {
	return []*model.ServiceRegistration{
		{ID: "c", Port: 3, Status: "critical"}, {ID: "b", Port: 2, Status: "passing", Tags: []string{"v1.2"}}, {ID: "a", Port: 1, Status: "passing"},
	}, nil
}
func (cluster) Env(name string) (string, bool) { return map[string]string{"A": "1"}[name], name == "A" }
func (cluster) File(string) (string, error)    { return "", fs.ErrNotExist }

func outcome(text string, errMissingKey *bool) string {
	t, err := Parse(text, "", "")
	if err != nil {
		return err.Error()
	}
	r, err := t.Render(Input{Now: time.Unix(86400, 0), ErrMissingKey: errMissingKey, Instance: testPod{}, Source: cluster{
		"kv/db": {"user": "app", "pw": `s"x`}, "kv/port": {"value": "80"}, "kv": {"top": "1"}, "kvx": {"value": "no"},
	}})
	if err != nil {
		return err.Error()
	}
	return r.Text + strings.Join(append(r.Missing, r.Empty...), ", ")
}

func TestLineForEachOfManyItems(t *testing.T) {
	values, text := map[string]string{}, ""
	for i := range 500 {
		name := fmt.Sprint("NAME_", i)
		values[name] = strings.Repeat("x", 100)
		text += fmt.Sprintf("{{ with nomadVar %q }}{{ index . %q | toJSON }}{{ end }}\n", "app", name)
	}
	parsed, err := Parse(text, "", "")
	if err != nil {
		t.Fatal(err)
	}
	if r, err := parsed.Render(Input{Source: cluster{"app": values}}); err != nil || len(r.Text) != 500*103 {
		t.Errorf("got %v, want all 500 values", err)
	}
}

func TestLanguage(t *testing.T) {
	db := func(text string) string { return `{{with nomadVar "kv/db"}}` + text + `{{end}}` }
	for _, c := range [][2]string{
		{"", ""}, {" \n", " \n"}, {`{{define "a"}}{{end}}`, ""},
		{db(`{{.user}} {{.user.Value}} {{.pw | toJSON}} {{.user | toUpper}} {{eq .user "app"}} {{index . "user"}} {{len .user}}`),
			`app app "s\"x" APP true app 3`},
		{db(`{{.Keys}} {{.Values}} {{range .Tuples}}{{.K}}={{.V}},{{end}} {{range .}}{{.Key}}{{end}}`), `[pw user] [s"x app] pw=s"x,user=app, pwuser`},
		{db(`{{.Metadata.ModifyIndex}} {{.Parent.Path}} {{toJSON .}} {{toYAML .}} {{toTOML .}}`),
			"7 kv/db {\"pw\":\"s\\\"x\",\"user\":\"app\"} pw: s\"x\nuser: app pw = \"s\\\"x\"\nuser = \"app\""},
		{db(`{{or .no "d"}}{{if .no}}!{{end}}{{.no | sprig_default "e"}}[{{.typo}}]`), "de[].typo"},
		{`{{nomadVarList "kv/"}} {{nomadVarExists "no"}}`, "[kv/db kv/port] false"},
		{`{{key "kv/db/user"}} {{key "/kv/port"}} {{key "kvx@dc1"}} {{keyOrDefault "kv/no" "d"}} {{keyExists "kv/db/no"}}`, "app 80 no d false"},
		{`{{range ls "kv"}}{{.Key}}={{.Value}} {{end}}{{tree "kv/" | explode | toJSON}}`,
			`port=80 top=1 {"db":{"pw":"s\"x","user":"app"},"port":"80","top":"1"}`},
		{`{{(secret "kv/data/db").Data.data.user}} {{(secret "kv/db").Data.user}} {{(secret "kv/db").Data.data.user}} {{secrets "kv/metadata"}}`,
			"app app app [db port]"},
		{`{{range service "w"}}{{.Port}}{{end}} {{range service "w|any"}}{{.Port}}{{end}} {{range service "v1.2.w"}}{{.Port}}{{end}}`, "12 123 2"},
		{`{{len (nomadService "w")}} {{len (nomadService 2 "k" "w")}} {{range $t, $s := service "w" | byTag}}{{$t}}{{end}}`, "3 2 v1.2"},
		{`{{env "A" | parseInt | add 1}}{{env "PATH"}} {{subtract 2 5}} {{divide 2 5.0}} {{range loop 1 3}}{{.}}{{end}} {{sprig_sub 5 2}}`, "2 3 2.5 12 3"},
		{`{{timestamp}} {{timestamp "unix"}} {{"a b" | toTitle | split " " | join "-" | base64Encode | base64Decode}}`, "1970-01-02T00:00:00Z 86400 A-B"},
		{`{{"a.b" | regexReplaceAll "(a)" "$1$1"}}{{"x\n\ny" | indent 1}} {{parseYAML "1: [2001-01-01]" | toJSON}} {{printf "%-3s|%03d" "a" 1}}`,
			"aa.b x\n\n y {\"1\":[\"2001-01-01\"]} a  |001"},
		{`{{scratch.MapSet "m" "a" 1}}{{scratch.MapSet "m" "b" (scratch.Get "m")}}{{scratch.Get "m"}}`, "map[a:1 b:map[a:1]]"},
		{`{{define "t"}}<{{.}}>{{end}}{{executeTemplate "t" 1}}{{template "t" 2}}{{sockaddr "GetAllInterfaces | limit 0 | len"}}`, "<1><2>0"},
		{`x{{key "a/b" | parseInt}}{{nomadVar "c@d"}}{{nomadVarListSafe "z"}}{{file "f"}}`,
			`key a/b (item b of variable a), variable c@d (denied), any variable below "z", file f`},
		{`{{key "kv/db/pw" | parseInt}}`, "line 1, column 20: parseInt: the text is not a whole number"},
		{"a\n é{{ nomadvar 1 }}", `line 2, column 6: unknown function "nomadvar"; did you mean "nomadVar"?`},
		{"{{1}}\n {{if 1}}{{with 2}}{{end}}\n", "line 2, column 2: this block has no end; close it with {{ end }}"},
		{"{{1}} {{end}} {{2}}", "line 1, column 7: unexpected {{end}}"},
		{"{{1}} {{ env \"A\"\n{{2}}", "line 1, column 7: unclosed action; close it with }}"},
	} {
		if got := outcome(c[0], new(false)); got != c[1] {
			t.Errorf("%s\n got %q\nwant %q", c[0], got, c[1])
		}
		if got := outcome(c[0], nil); got != c[1] && !strings.Contains(c[0], ".typo") {
			t.Errorf("%s without the option\n got %q\nwant %q", c[0], got, c[1])
		}
	}
	if got := outcome(db("{{.typo}}"), new(true)); !strings.Contains(got, `no entry for key "typo"`) {
		t.Errorf("error_on_missing_key: %q", got)
	}
}

func TestBounds(t *testing.T) {
	tier.CI(t)
	const big = `{{$x := sprig_repeat 1000000 "a"}}`
	for _, c := range [][2]string{
		{`{{range 9999999999}}{{end}}`, "the template takes"},
		{`{{define "a"}}{{template "a"}}{{end}}{{template "a"}}`, "deeper"},
		{`{{define "a"}}{{executeTemplate "a"}}{{end}}{{template "a"}}`, "deeper"},
		{`{{sockaddr "define \"a\"}}{{template \"a\"}}{{end}}{{template \"a\""}}`, "deeper"},
		{`{{$x := "a"}}{{range 99}}{{$x = print $x $x}}{{end}}`, "larger"},
		{`{{$x := 1}}{{range 99}}{{$x = sprig_list $x $x}}{{end}}`, "larger"},
		{big + `{{range 9}}{{$x}}{{end}}`, "output is larger"},
		{big + `{{range 99}}{{scratch.Set (print .) (toUpper $x)}}{{end}}`, "memory"},
		{big + `{{replaceAll "" $x $x}}`, "larger"}, {big + `{{regexMatch "a{900}b" $x}}`, "too large"},
		{`{{printf "%999999d" (loop 9999)}}`, "larger"}, {`{{loop 99999999999}}`, "larger"}, {`{{indent 99999999999 "a"}}`, "larger"},
		{strings.Repeat("{{if 1}}", 999) + strings.Repeat("{{end}}", 999), "nested"},
		{`{{_leave}}`, "unknown function"}, {`{{plugin "x"}}`, "not supported"}, {`{{divide 0 1}}`, "divide by zero"},
		{`{{secret "database/creds/x"}}`, `engine "database"`},
	} {
		if got := outcome(c[0], nil); !strings.Contains(got, c[1]) {
			t.Errorf("%.100s: %.200q lacks %q", c[0], got, c[1])
		}
	}
}
