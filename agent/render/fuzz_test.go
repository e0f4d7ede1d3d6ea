package render

import (
	"strings"
	"testing"
)

// FuzzTemplate: any template ends with a bounded text or an error, and no function fails by a fault of the runtime.
func FuzzTemplate(f *testing.F) {
	for _, seed := range []string{
		`{{with nomadVar "kv/db"}}{{.user | toUpper}} {{range .Tuples}}{{.K}}={{.V}}{{end}} {{toTOML .}} {{toYAML .}}{{end}}`,
		`{{tree "kv/" | explode | toJSONPretty}} {{keyOrDefault "kv/no" "d"}} {{(secret "kv/data/db").Data.data.user}}`,
		`{{range $tag, $s := service "w|any" | byTag}}{{$tag}}{{len $s}}{{end}} {{nomadService 2 "k" "w" | byMeta "a|int"}}`,
		`{{define "t"}}<{{.}}>{{end}}{{executeTemplate "t" 1}}{{range loop 1 3}}{{divide 2 . | modulo 3 | printf "%03d"}}{{end}}`,
		`{{"a.b" | regexReplaceAll "(a)" "$1$1" | indent 2 | split "." | join "-" | base64Encode}} {{parseYAML "a: [1]" | toJSON}}`,
		`{{scratch.MapSet "m" "a" 1}}{{mergeMap (scratch.Get "m") (parseJSON "{\"b\":{}}") | explodeMap}} {{timestamp "unix"}}`,
		`{{sprig_dict "a" (sprig_list 1 2) | sprig_keys | sprig_first}} {{sprig_until 3 | sprig_last | sprig_repeat 2}} {{sprig_div 4 2}}`,
		`{{sprig_nindent 1 "a"}}{{splitToMap "," ":" "a:b"}}{{in (loop 3) 1}}{{containsAny (sprig_list 1) (loop 2)}}{{slice "abc" 1 2}}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got := outcome(text, nil)
		if len(got) > MaxBytes+len(text)+1<<10 {
			t.Errorf("%d bytes", len(got))
		}
		if strings.Contains(got, "runtime error") && !strings.Contains(text, "runtime error") && !strings.Contains(got, "divide by zero") {
			t.Error(got)
		}
	})
}
