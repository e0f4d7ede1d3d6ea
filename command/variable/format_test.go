package variable

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/steppe-project/steppe/internal/varfile"
	"github.com/steppe-project/steppe/model"
)

func TestFilesAsPeopleSaveThem(t *testing.T) {
	for _, text := range examples {
		wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
		for _, src := range []string{text, "\ufeff" + text, strings.ReplaceAll(text, "\n", "\r\n"), strings.TrimSpace(text), wide} {
			if v, err := varfile.Parse("f", []byte(src), ""); err != nil || v.Path != "nomad/jobs/example" || v.Items["password"] != "change me" {
				t.Errorf("%q: %v, %v", src, v, err)
			}
		}
	}
}

func TestSpecs(t *testing.T) {
	for src, want := range map[string]string{
		`items { pin = 007 }`:                       "pin:007",
		`items = { "a.conf" = "x" }`:                "a.conf:x",
		"items {\n\"a.conf\" = \"x\"\n}":            "items = {",
		`items = { a = "1", a = "2" }`:              "twice",
		`items { a = "${HOME}" }`:                   "$${",
		`items { a = “x” }`:                         "typographic quote",
		"items { a = \"e\u0301\" }":                 "combining",
		`item { a = "x" }`:                          "f:1,1",
		`{"Items": {"a": null}}`:                    "not a string",
		"# e\u0301\nitems { a = 1 }":                "a:1",
		`{"password": "x"}`:                         "the form is",
		"{\"Items\":\n{\"a\": \"\xe9\"}}":           "not UTF-8",
		"{\n\"Items\": {}} x":                       "f:2",
		`{"CreateTime":1.7e+18,"Items":{"a": "b"}}`: "a:b",
	} {
		if got := fmt.Sprint(varfile.Parse("f", []byte(src), "")); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", src, got, want)
		}
	}
}

func TestHCLRoundTrip(t *testing.T) {
	in := &model.Variable{Path: "p", ModifyIndex: 7, Items: map[string]string{"for": "${a} $${b} $$${c} %{d} %%{e}", "x.conf": "\"a\"\r\n\x00\\", "null": ""}}
	var text bytes.Buffer
	if err := varfile.WriteHCL(&text, in); err != nil {
		t.Fatal(err)
	}
	if out, err := varfile.Parse("f", text.Bytes(), ""); err != nil || out.ModifyIndex != 7 || !maps.Equal(in.Items, out.Items) {
		t.Errorf("%s\n%v, %v", &text, out, err)
	}
}
