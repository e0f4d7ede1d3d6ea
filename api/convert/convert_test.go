package convert

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/jobspec"
)

func TestTextStaysText(t *testing.T) {
	parts := []string{"$", "%", "{", "}", "${", "%{",
		"${NOMAD_X}", "${attr.a}", "${var.a}", `"`, `\`, "\n", "\r", "\x00", "EOT", " ", "é", "~", "{{ $x }}", "for"}
	dice := rand.New(rand.NewPCG(1, 1))
	for range 3000 {
		text := ""
		for range 1 + dice.IntN(5) {
			text += parts[dice.IntN(len(parts))]
		}
		job := NewJob("j")
		job.Add("task", "t").Set("env", map[string]string{"for": text}).Add("template").Set("data", text)
		f, err := jobspec.Parse("", job.Bytes(), jobspec.Options{})
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if task := f.Job.TaskGroups[0].Tasks[0]; task.Env["for"] != text || task.Templates[0].EmbeddedTmpl != text {
			t.Fatalf("%q became %q and %q", text, task.Env["for"], task.Templates[0].EmbeddedTmpl)
		}
	}
}

func TestRecognize(t *testing.T) {
	for text, want := range map[string]Format{
		"\ufeffkind: Pod\r\n": Kubernetes, `{"kind": "List"}`: Kubernetes, "  kind: Pod": Kubernetes, "name: a\nservices:\n\tweb:": Compose,
		"# a\njob \"a\" {\nx = <<E\nkind: Pod\nE\n}": "", `{"job": {"kind": "x"}}`: "", "global: {}": "", "": "",
	} {
		if got := Recognize([]byte(text)); got != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}

func TestBadYAML(t *testing.T) {
	bomb := "a0: &a0 [x]\n"
	for i := range 40 {
		bomb += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for text, want := range map[string]string{
		"a:\n\tb: 1": "f:2: the line is indented with a tab", "a: 1\n  b: 1": "f:2: mapping values", "a: 1\na: 2": `f:2: the key "a" is in line 1`,
		"a:\n\u00a0 b: 1": "f:2: the line has a no-break", "a: 1\nb: \xe9": "f:2: the line is not UTF-8", bomb: "they may add 250000 keys and values",
		"a: &a [*a]": "aliases nest the file deeper than 200", strings.Repeat("[", 300) + strings.Repeat("]", 300): "f:1: the file nests deeper than 200",
		"a: &a " + strings.Repeat("x", 100_000) + "\nb: [" + strings.Repeat("*a,", 100) + "]": "f:2: aliases make the file too large: they may add 8 MiB",
		strings.Repeat(" ", MaxSourceBytes+1):                                                 "too large",
	} {
		if _, err := Documents(Source{"f", []byte(text)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v", text, err)
		}
	}
	docs, err := Documents(Source{"f", []byte("{\n\t\"a\": \"\\\\/\\/\\ud83d\\ude00\"}")})
	if err != nil || docs[0].Content[1].Value != `\//😀` {
		t.Error(docs, err)
	}
}

func TestManyServicesShareAnAnchor(t *testing.T) {
	text := "x: &x\n"
	for i := range 400 {
		text += fmt.Sprintf("  SOME_SETTING_%d: https://example.com/value/%[1]d\n", i)
	}
	source := Source{"f", []byte(text + "services:\n" + strings.Repeat("- *x\n", 60))}
	if _, err := Documents(source); err != nil || AliasBytes(source) < 1<<20 {
		t.Error(AliasBytes(source), err)
	}
}

// A syntax error names its likely cause, and does not quote the line, which may hold a secret.
func TestSyntaxErrorsNameTheirCause(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"a: 1\nb: hunter2\x01\n", "f:2: the line has a control character"},
		{"```yaml\na: hunter2\n```\n", "f:1: the line is a Markdown fence"},
		{"a: 1\n// hunter2\nb: 1\n", "f:2: YAML and JSON have no // comments"},
		{"a: 1\n{{- if .Values.hunter2 }}\nb: 1\n", "helm template"},
		{"a: 1\r\nb: 'hunter2\r\n", "f:2: found unexpected end of stream"},
		{"\ufeffa:\r\n\tb: hunter2\r\n", "f:2: the line is indented with a tab"},
		{"a: *hunter2\n", "f:1: a value begins with *, and no anchor has its name"},
		{"a: hunter2\n" + strings.Repeat("\n", maxValues), "split it"},
	} {
		_, err := Documents(Source{"f", []byte(c.text)})
		if got := fmt.Sprint(err); !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%.40q: got %s, want %s", c.text, got, c.want)
		}
	}
}

func TestPorts(t *testing.T) {
	o := Options{Exposed: func(image string) ([]int, bool) { return []int{8080}, image == "nginx:unprivileged" }}
	for image, want := range map[string]string{
		"nginx:unprivileged":                 "[8080] false",
		"nginx":                              "[80] true",
		"localhost:5000/library/postgres:17": "[5432] true",
		"redis:7@sha256:0123":                "[6379] true",
		"example.org/nginx/exporter":         "[] true",
	} {
		if got := fmt.Sprint(o.Ports(image)); got != want {
			t.Errorf("%s: got the ports and guessed %s, want %s", image, got, want)
		}
	}
}
