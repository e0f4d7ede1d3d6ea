package render

import (
	"strings"
	"testing"
)

func inDB(text string) string {
	return `{{define "t"}}{{.}}{{end}}{{define "opt"}}{{or . "d"}}{{end}}{{$v := nomadVar "kv/db"}}{{with $v}}` + text + `{{end}}`
}

func TestPrintedAbsentItemWaits(t *testing.T) {
	const want = `item "no" of variable kv/db (it has: pw, user)`
	for _, text := range []string{
		`{{.no}}`, `{{.no.Value}}`, `{{$v.no}}`, `{{(nomadVar "kv/db").no}}`, `{{.Parent.Items.no}}`, `{{.ItemsMap.no}}`, `{{$m := .ItemsMap}}{{$m.no}}`,
		`{{index . "no"}}`, `{{"no" | index . | toJSON}}`, `{{"NO" | toLower | index .}}`, `{{index (nomadVar "kv/db") (print "n" "o")}}`,
		`{{.no | toJSON}}`, `{{.no | parseInt}}`, `{{printf "%s:%s" .user .no}}`, `{{print (or .x "d") (.no | toUpper)}}`, `{{or .x .no}}`,
		`{{.x | sprig_default "d" | printf "%s%s" .no}}`, `{{$p := .no}}{{$p}}`, `{{$p := .no | toJSON}}{{$q := $p | toUpper}}{{$q}}`,
		`{{$p := ""}}{{if true}}{{$p = .no}}{{end}}{{$p}}`, `{{template "t" .no}}`, `{{executeTemplate "t" .no}}`, `{{range loop 9}}{{$v.no}}{{end}}`,
		`{{(secret "kv/db").Data.no}}`, `{{with secret "kv/data/db"}}{{.Data.data.no}}{{end}}`, `{{index (secret "kv/data/db").Data "data" "no"}}`,
		`{{(tree "kv" | explode).db.no}}`, `{{toFile "f" .no}}`,
	} {
		if got := outcome(inDB(text), nil); got != want {
			t.Errorf("%s: got %q", text, got)
		}
		if got := outcome(inDB(text), new(false)); strings.Contains(got, "of variable") {
			t.Errorf("%s waits although the option is false: %q", text, got)
		}
	}
}

func TestTestedAbsentItemDoesNotWait(t *testing.T) {
	for text, want := range map[string]string{
		`{{if .no}}{{.no}}{{else}}d{{end}}`: "d", `{{with .no}}{{.}}{{else}}d{{end}}`: "d", `{{with index . "no"}}{{.}}{{end}}`: "",
		`{{or .no "d"}}`: "d", `{{or .no "" | toJSON}}`: `""`, `{{or .user .no}}`: "app", `{{or (index . "no" | toUpper) "d"}}`: "d",
		`{{.no | toUpper | sprig_default "d"}}`: "d", `{{sprig_coalesce .no .user}}`: "app", `{{eq .no "x"}}`: "false", `{{not .no}}`: "true",
		`{{if .no | parseBool}}!{{end}}`: "", `{{range .no | split ","}}{{end}}`: "", `{{template "opt" .no}}`: "d",
		`{{$p := .no}}{{if $p}}{{$p}}{{end}}{{or $p "d"}}`: "d", `{{$p := .no}}{{if not $p}}{{$p = "d"}}{{end}}{{$p}}`: "d",
		`{{$p := .no}}{{range $p := .}}{{$p.Key}}{{end}}`: "pwuser", `{{template "opt" .no}}{{.user}}`: "dapp",
		`{{index (parseJSON "{}") "no" | toJSON}}`: "null", `{{index (split "," "a,b") 1}}{{"user" | index .}}`: "bapp",
	} {
		if got := outcome(inDB(text), nil); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
	if got := outcome(`{{(nomadVar "gone").x}}`, nil); strings.Contains(got, "item") {
		t.Errorf("a missing variable is also reported as a missing item: %q", got)
	}
}
