package render

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// example is a template with its output, or with a part of its error.
type example struct{ template, want string }

func wantOutputs(t *testing.T, examples []example) {
	t.Helper()
	for _, e := range examples {
		if got := outcome(e.template, nil); got != e.want {
			t.Errorf("%.200s\n got %.200q\nwant %.200q", e.template, got, e.want)
		}
	}
}

func wantErrors(t *testing.T, examples []example) {
	t.Helper()
	for _, e := range examples {
		got := outcome(e.template, nil)
		if !strings.HasPrefix(got, "line ") || !strings.Contains(got, e.want) {
			t.Errorf("%.200s\n got %.200q\nwant an error with its place and %q", e.template, got, e.want)
		}
	}
}

// The functions behave like those of the same name in text/template, consul-template and Sprig. The digests and
// encodings are the test vectors of RFC 1321, 4231 and 4648, and of FIPS 180.
var functionExamples = map[string][]example{
	"the instance": instanceExamples,
	"printing and escaping": {
		{`{{print "a" 1 2}} {{println "b" 3}}`, "a1 2 b 3\n"},
		{`{{printf "%q %5.2f %x %%" "a" 3.14159 255}}`, `"a"  3.14 ff %`},
		{`{{printf "%*d|%-*d|" 3 1 3 2}}`, "  1|2  |"},
		{`{{printf "%[2]s %[1]s" "a" "b"}}`, "b a"},
		{`{{"<a href='x'>&\""}}`, `<a href='x'>&"`},
		{`{{html "<a>&\""}}`, "&lt;a&gt;&amp;&#34;"},
		{`{{js "it's \"x\"\\"}}`, `it\'s \"x\"\\`},
		{`{{urlquery "p@ss w/rd&="}}`, "p%40ss+w%2Frd%26%3D"},
		{`{{"{{"}} x {{"}}"}}`, "{{ x }}"},
		{"a \n{{- /* comment */ -}}\n b", "ab"},
		{"a\r\n{{1}}\r\n\xff\x00", "a\r\n1\r\n\xff\x00"},
	},
	"comparisons": {
		{`{{eq 1 1}} {{eq 1 2}} {{eq "c" "a" "b" "c"}} {{ne "a" "b"}} {{ne 1 1}}`, "true false true true false"},
		{`{{eq (parseJSON "80") 80}} {{eq (parseUint "1") 1}} {{eq 1.5 1}}`, "true true false"},
		{`{{eq (key "kv/port") 80}} {{eq 80 (key "kv/port")}} {{eq 8 "80"}}`, "true true false"},
		{`{{lt 1 2}} {{le 2 2}} {{gt "a" "b"}} {{ge 1.5 2.5}}`, "true true false false"},
		{`{{and 1 "x"}} {{or "" "y"}} {{not ""}}`, "x y true"},
		{`{{len "é"}} {{len (loop 3)}} {{slice "abcd" 1 3}} {{index (loop 5 8) 1}}`, "2 3 bc 6"},
	},
	"text": {
		{`{{toLower "ÄB"}} {{toUpper "äb"}} {{toTitle "one two-three four_five"}}`, "äb ÄB One Two-Three Four_five"},
		{`[{{trimSpace " \t a b\r\n"}}] {{"--a-b-+" | trim "-+"}}`, "[a b] a-b"},
		{`{{"v1v" | trimPrefix "v"}} {{"a.conf" | trimSuffix ".conf"}} {{"a" | trimPrefix "b"}}`, "1v a a"},
		{`{{"a.b.c" | replaceAll "." "_"}} {{"aa" | replaceAll "a" ""}}|`, "a_b_c |"},
		{`{{"a\n\nb\n" | indent 2}}`, "  a\n\n  b\n"},
		{`{{"a,,b\n" | split "," | toJSON}} {{split "," " " | toJSON}}`, `["a","","b"] []`},
		{`{{"a=1,b=x=y,c" | splitToMap "," "=" | toJSON}}`, `{"a":"1","b":"x=y"}`},
		{`{{split " " "a b" | join ", "}} {{loop 3 | join "+"}}`, "a, b 0+1+2"},
		{`{{"web-12" | regexMatch "^web-[0-9]+$"}} {{"web" | regexMatch "[0-9]"}}`, "true false"},
		{`{{"a.b:80" | regexReplaceAll "(.*):([0-9]+)" "${2}@$1"}}`, "80@a.b"},
	},
	"encodings and digests": {
		{`{{base64Encode "fooba"}} {{base64Decode "Zm9vYg=="}} [{{base64Decode ""}}]`, "Zm9vYmE= foob []"},
		{`{{base64Encode "\xfb\xff"}} {{base64URLEncode "\xfb\xff"}} {{base64URLDecode "-_8=" | printf "%x"}}`, "+/8= -_8= fbff"},
		{`{{base64Decode "Zm9v\nYmFy\n"}}`, "foobar"},
		{`{{md5sum "abc"}}`, "900150983cd24fb0d6963f7d28e17f72"},
		{`{{sha256Hex "abc"}}`, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"},
		{`{{hmacSHA256Hex "what do ya want for nothing?" "Jefe"}}`, "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"},
	},
	"numbers": {
		{`{{parseInt "-12"}} {{parseInt "010\n"}} {{parseUint "18446744073709551615"}} {{parseFloat "1.5"}}`, "-12 10 18446744073709551615 1.5"},
		{`{{parseBool "true"}} {{parseBool "0"}} {{parseBool ""}} {{parseInt ""}}`, "true false false 0"},
		{`{{1 | add 2}} {{5 | subtract 2}} {{3 | multiply 2}} {{7 | divide 2}} {{7 | modulo 4}}`, "3 3 6 3 3"},
		{`{{1 | add 0.5}} {{1 | subtract 0.25}} {{3 | multiply 0.5}} {{7 | divide 2.0}}`, "1.5 0.75 1.5 3.5"},
		{`{{minimum 2 5}} {{maximum 2 5}} {{minimum 2.5 5}} {{maximum -1 -0.5}}`, "2 5 2.5 -0.5"},
		{`{{loop 3}} {{loop 5 8}} {{loop 0}} {{loop 3 1}} {{loop (parseInt "2")}}`, "[0 1 2] [5 6 7] [] [] [0 1]"},
	},
	"formats": {
		{`{{with parseJSON "{\"a\": {\"b\": [1, \"x\", null]}}"}}{{index .a.b 1}} {{toJSON .}}{{end}}`, `x {"a":{"b":[1,"x",null]}}`},
		{`{{with parseJSON ""}}something{{else}}nothing{{end}}`, "nothing"},
		{`{{parseYAML "base: &b {x: 1}\r\nweb: {<<: *b, y: true}\r\n" | toJSON}}`, `{"base":{"x":1},"web":{"x":1,"y":true}}`},
		{`{{toJSON "a\"\\\n<&>"}} {{toUnescapedJSON "<&>"}}`, `"a\"\\\n\u003c\u0026\u003e" "<&>"`},
		{`{{sprig_dict "a" "<" | toJSONPretty}}`, "{\n  \"a\": \"\\u003c\"\n}"},
		{`{{sprig_dict "a" "<" | toUnescapedJSONPretty}}`, "{\n  \"a\": \"<\"\n}"},
		{`{{sprig_dict "a" "true" "b" "007" "c" (sprig_dict "d" 1) | toYAML}}`, "a: \"true\"\nb: \"007\"\nc:\n  d: 1"},
		{`{{sprig_dict "a b" "x\ny" "n" 1 | toTOML}}`, "\"a b\" = \"x\\ny\"\nn = 1"},
	},
	"collections": {
		{`{{loop 3 | contains 2}} {{loop 3 | contains 3}} {{"abc" | contains "bc"}} {{in (split "," "a,b") "b"}}`, "true false true true"},
		{`{{containsAll (loop 2) (loop 3)}} {{containsAll (loop 4) (loop 3)}} {{containsAll (loop 0) (loop 3)}}`, "true false true"},
		{`{{containsAny (loop 2 5) (loop 3)}} {{containsAny (loop 3 5) (loop 3)}} {{containsAny (loop 0) (loop 3)}}`, "true false false"},
		{`{{containsNone (loop 3 5) (loop 3)}} {{containsNone (loop 2 5) (loop 3)}}`, "true false"},
		{`{{containsNotAll (loop 4) (loop 3)}} {{containsNotAll (loop 2) (loop 3)}}`, "true false"},
		{`{{sprig_dict "a/b" 1 "a/c/d" 2 "e" 3 | explodeMap | toJSON}}`, `{"a":{"b":1,"c":{"d":2}},"e":3}`},
		{`{{tree "kv" | explode | toJSON}}`, `{"db":{"pw":"s\"x","user":"app"},"port":"80","top":"1"}`},
		{`{{range $dir, $pairs := tree "kv" | byKey}}{{$dir}}:{{range $pairs}} {{.Key}}{{end}}{{end}}`, "db: pw user"},
		{twoMaps + `{{mergeMap $a $b | toJSON}}`, `{"m":{"x":1,"y":2},"n":1}`},
		{twoMaps + `{{mergeMapWithOverride $a $b | toJSON}} {{toJSON $a}}`, `{"m":{"x":2,"y":2},"n":1} {"m":{"x":1},"n":1}`},
		{`{{define "t"}}{{.}}!{{end}}{{executeTemplate "t" "a" | toUpper}}`, "A!"},
	},
	"scratch": {
		{`{{scratch.Key "k"}} {{scratch.Set "k" 1}}{{scratch.Key "k"}} {{scratch.Set "k" 2}}{{scratch.Get "k"}}`, "false true 2"},
		{`{{scratch.SetX "k" 1}}{{scratch.SetX "k" 2}}{{scratch.Get "k"}}`, "1"},
		{`{{scratch.MapSetX "m" "b" 1}}{{scratch.MapSetX "m" "b" 2}}{{scratch.MapSet "m" "a" 3}}{{scratch.MapValues "m"}}`, "[3 1]"},
		{`{{scratch.MapValues "absent"}} {{scratch}}`, "[] scratch"},
	},
	"environment and time": {
		{`{{env "A"}} [{{env "HOME"}}] {{envOrDefault "A" "d"}} {{envOrDefault "B" "d"}} {{mustEnv "A"}}`, "1 [] 1 d 1"},
		{`{{timestamp}} {{timestamp "2006-01-02"}} {{timestamp "unix"}}`, "1970-01-02T00:00:00Z 1970-01-02 86400"},
		{`{{sprig_now | sprig_date "Jan 2"}} {{sprig_now.UTC.Unix}} {{sprig_now.Time}}`, "Jan 2 86400 1970-01-02 00:00:00 +0000 UTC"},
	},
	"sprig defaults": {
		{`{{"" | sprig_default "d"}} {{"x" | sprig_default "d"}} {{0 | sprig_default 5}} {{sprig_default "d"}}`, "d x 5 d"},
		{`{{sprig_coalesce 0 "" "a" "b"}} {{sprig_empty ""}} {{sprig_empty (loop 0)}} {{sprig_empty "0"}}`, "a true true false"},
		{`{{true | sprig_ternary "y" "n"}} {{false | sprig_ternary "y" "n"}}`, "y n"},
	},
	"sprig text": {
		{`{{sprig_upper "a"}} {{sprig_lower "A"}} {{sprig_title "a b"}} [{{sprig_trim " a "}}] {{sprig_trimAll "$" "$5$"}}`, "A a A B [a] 5"},
		{`{{sprig_trimPrefix "-" "-a-"}} {{sprig_trimSuffix "-" "-a-"}}`, "a- -a"},
		{`{{sprig_hasPrefix "a" "ab"}} {{sprig_hasSuffix "a" "ab"}} {{sprig_contains "b" "abc"}}`, "true false true"},
		{`{{sprig_quote "a\"b"}} {{sprig_quote 80}} {{sprig_squote "a"}} {{sprig_toString 1 | printf "%q"}}`, `"a\"b" "80" 'a' "1"`},
		{`{{sprig_repeat 3 "ab"}} {{"a b" | sprig_replace " " "-"}} {{sprig_splitList "$" "a$b" | sprig_join "_"}}`, "ababab a-b a_b"},
		{`{{sprig_base "a/b/c.txt"}} {{sprig_dir "a/b/c.txt"}}`, "c.txt a/b"},
		{`{{sprig_indent 2 "a\n\nb"}}|{{sprig_nindent 1 "c"}}`, "  a\n  \n  b|\n c"},
		{`{{sprig_b64enc "foo"}} {{sprig_b64dec "Zm8="}} {{slice (sprig_sha256sum "abc") 0 8}}`, "Zm9v fo ba7816bf"},
		{`{{sprig_toJson "<"}} {{sprig_toRawJson "<"}} {{sprig_fromJson "[1]" | sprig_toPrettyJson}}`, "\"\\u003c\" \"<\" [\n  1\n]"},
	},
	"sprig numbers": {
		{`{{sprig_int "12"}} {{sprig_int 2.9}} {{sprig_int64 "-3"}} {{sprig_atoi "x"}}`, "12 2 -3 0"},
		{`{{sprig_add 1 2 "3"}} {{sprig_add1 1}} {{sprig_sub 5 2}} {{sprig_mul 2 3 4}} {{sprig_div 7 2}} {{sprig_mod 7 4}}`, "6 2 3 24 3 3"},
		{`{{sprig_min 3 1 2}} {{sprig_max 1 3 2}} {{sprig_until 3}}`, "1 3 [0 1 2]"},
	},
	"sprig collections": {
		{`{{$l := sprig_list 1 2}}{{sprig_append $l 3}} {{$l}} {{sprig_has 2 $l}} {{sprig_first $l}} {{sprig_last $l}}`, "[1 2 3] [1 2] true 1 2"},
		{`{{sprig_first sprig_list | toJSON}} {{sprig_last sprig_list | toJSON}}`, "null null"},
		{`{{sprig_list "b" "a" 10 | sprig_sortAlpha}}`, "[10 a b]"},
		{`{{$d := sprig_dict "b" 1 "a"}}{{toJSON $d}} {{sprig_keys $d}} {{sprig_hasKey $d "a"}} {{sprig_hasKey $d "c"}}`, `{"a":"","b":1} [a b] true false`},
	},
}

const twoMaps = `{{$a := parseYAML "{m: {x: 1}, n: 1}"}}{{$b := parseYAML "{m: {x: 2, y: 2}}"}}`

func TestFunctions(t *testing.T) {
	for name, examples := range functionExamples {
		t.Run(name, func(t *testing.T) { wantOutputs(t, examples) })
	}
}

var errorExamples = []example{
	{`{{toUpper}}`, "toUpper: it takes 1 arguments, not 0"},
	{`{{toUpper "a" "b"}}`, "it takes 1 arguments, not 2"},
	{`{{indent "two" "a"}}`, "argument 1 is of type string"},
	{`{{join "," (sprig_list (loop 1))}}`, "argument 2"},
	{`{{add 1 "2"}}`, "use parseInt to convert a string"},
	{`{{modulo 0 1}}`, "divide by zero"},
	{`{{sprig_div 1 0}}`, "divide by zero"},
	{`{{indent -1 "a"}}`, "negative"},
	{`{{len 1}}`, "len"},
	{`{{contains 1 2}}`, "it searches a list or a text"},
	{`{{mustEnv "B"}}`, "the task has no variable B"},
	{`{{sprig_fail "set the port"}}`, "set the port"},
	{`{{regexMatch "(" "a"}}`, "missing closing )"},
	{`{{sprig_dict "a" 1 "a/b" 2 | explodeMap}}`, `"a" is both a value and a directory`},
	{`{{scratch.Set "k" 1}}{{scratch.MapSet "k" "a" 1}}`, `"k" is not a map`},
	{`{{executeTemplate "absent"}}`, `"absent"`},
	{`{{sockaddr "NoSuchFunction"}}`, `unknown function "NoSuchFunction"`},
	{`{{service "web|healthy"}}`, `"healthy" is not a status`},
	{`{{service "web?ns=prod"}}`, "services of its own namespace"},
	{`{{nomadService 1 "web"}}`, "a count, a key and a name"},
	{`{{nomadService -1 "k" "web"}}`, "a count, a key and a name"},
	{`{{secret "kv/db?version=2"}}`, "variables have no versions"},
	{`{{secret (print "pki/issue/" "web")}}`, `dynamic secrets engine "pki"`},
	{`{{secret "transit/encrypt" "plaintext=a"}}`, `dynamic secrets engine "transit"`},
}

func TestFunctionErrors(t *testing.T) { wantErrors(t, errorExamples) }

// A parser's error must not quote its input, which may be a secret.
func TestParseErrorsQuoteNothing(t *testing.T) {
	for function, what := range map[string]string{
		"parseInt": "a whole number", "parseUint": "a whole number, 0 or more", "parseFloat": "a number", "parseBool": "true or false",
		"parseJSON": "JSON", "sprig_fromJson": "JSON", "parseYAML": "YAML",
		"base64Decode": "base64", "base64URLDecode": "base64", "sprig_b64dec": "base64",
	} {
		got := outcome(`{{`+function+` "[hunter2"}}`, nil)
		if want := "line 1, column 3: " + function + ": the text is not " + what; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestSyntaxErrors(t *testing.T) {
	wantErrors(t, []example{
		{"a\r\nb\r\n{{ .my-name }}", `line 3, column 1: bad character U+002D '-'; an item with such a name is read as index . "my-name"`},
		{`{{ $labels.instance }}`, "set left_delimiter and right_delimiter"},
		{`{{ ansible_hostname }}`, "set left_delimiter and right_delimiter"},
		{`x {{ env "A"`, "line 1, column 3: unclosed action; close the action with }}"},
		{`{{ env "A }}`, "unterminated quoted string"},
		{`{{ range loop 2 }}{{ if 1 }}{{ end }}`, "line 1, column 1: this block has no end"},
		{`{{ if 1 }}{{ else }}{{ toupper "a" }}{{ end }}`, `did you mean "toUpper"?`},
		{`{{ "a" | quote }}`, `did you mean "sprig_quote"?`},
		{`{{ sprig_randAlphaNum 8 }}`, "lists the sprig_ functions"},
		{`{{ writeToFile "a" }}`, "writes only to its destination"},
		{`{{ pkiCert "a" }}`, "issues no certificates"},
		{`{{ connect "a" }}`, "use service"},
		{`{{ node }}`, `env "node.unique.name"`},
	})
}

func TestLimits(t *testing.T) {
	wantOutputs(t, []example{
		{strings.Repeat("a", MaxBytes), strings.Repeat("a", MaxBytes)},
		{strings.Repeat("{{1}}", maxActions), strings.Repeat("1", maxActions)},
	})
	wantErrors(t, []example{
		{strings.Repeat("a", MaxBytes+1), "at most 4 MiB"},
		{strings.Repeat("{{1}}", maxActions+1), "10000 actions"},
		{`{{sprig_repeat 300000 " " | parseJSON}}`, "at most 256 KiB"},
		{`{{regexMatch (sprig_repeat 1001 "a") "a"}}`, "at most 1000 bytes"},
		{`{{timestamp (sprig_repeat 201 "a")}}`, "the layout is too long"},
		{`{{sprig_dict (sprig_repeat 65 "a/") 1 | explodeMap}}`, "nested deeper than 64"},
		{`{{sprig_repeat 9000000 "a"}}`, "larger than 8 MiB"},
		{`{{printf "%*d" 9000000 1}}`, "larger than 8 MiB"},
	})
}

// A new function needs an example in one of the tables.
func TestEveryFunctionHasAnExample(t *testing.T) {
	all := slices.Concat(errorExamples, slices.Concat(slices.Collect(maps.Values(functionExamples))...))
	for _, c := range sourceExamples {
		all = append(all, example{template: c.template})
	}
	used := map[string]bool{}
	for _, e := range all {
		if parsed, err := Parse(e.template, "", ""); err == nil {
			maps.Copy(used, parsed.used)
		}
	}
	for name := range new(run).functions() {
		if !used[name] {
			t.Errorf("no example calls %s", name)
		}
	}
}
