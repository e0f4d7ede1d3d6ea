package jobspec_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/kinds"
)

func TestHasBlocks(t *testing.T) {
	for text, want := range map[string]bool{
		"app \"web\" {}": true,
		"\ufeff# a team\r\n  namespace shop {\r\n}\r\n":        true,
		"scheduler {\n scheduler_algorithm = \n":               true,
		"job \"a\" {}\njob \"b\" {}":                           true,
		"dynamic \"app\" {}":                                   true,
		"namespace \"a\" {\n capabilities {}\n}":               true,
		"job \"a\" {\n group \"g\" {\n dns {\n }\n }\n}":       false,
		"namespace \"a\" { policy = \"read\" }":                false,
		"namespace \"a\" {\n capabilities = [\"read-job\"]\n}": false,
		"ingress {\n}\nclient {\n}":                            false,
		"data_dir = \"/x\"\ndns {\n}":                          false,
		"resource \"a\" \"b\" {\n policy {\n }\n}":             false,
	} {
		if got := jobspec.HasBlocks([]byte(text)); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func TestErrorsOfBlocks(t *testing.T) {
	for text, want := range map[string]string{
		"app \"a\" {\n cuont = 2\n}":                                  `x.hcl:2:2: unknown argument "cuont" (did you mean "count"?)`,
		"set \"a\" {}\ndatabse \"a\" {}":                              `x.hcl:2:1: unknown block "databse" (did you mean "database"?)`,
		"database \"a\" {}":                                           "x.hcl:1:1: engine is required",
		"app {}":                                                      "needs a label",
		"app \"a\" {\n secrets = \"hunter2\"\n}":                      "secrets must be a map of strings",
		"app \"a\" {\n secrets { A = \"hunter2\n}":                    "x.hcl:2:",
		"app \"a\" {\n env { A = \"sealed:YWdlLWVuY3J5cHRpb24\" }\n}": "has a sealed value, but is stored as text",
		"app \"a\" {" + strings.Repeat("service \"a\" {\n", 10_000):   "nest",
	} {
		_, err := jobspec.ParseBlocks("x.hcl", []byte(text), jobspec.Options{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%.60q: got %v, want %q", text, err, want)
		}
	}
}

func TestDynamicBlocksAndVariables(t *testing.T) {
	const text = `
variable "teams" { default = ["a", "b"] }
dynamic "namespace" {
  for_each = var.teams
  labels   = [namespace.value]
  content { description = upper(namespace.value) }
}`
	blocks, err := jobspec.ParseBlocks("x.hcl", []byte(text), jobspec.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprintf("%s %s", blocks.Objects[1].Key, blocks.Objects[1].Spec); got != `namespace b {"description":"B"}` {
		t.Errorf("got %s", got)
	}
}

func TestWrittenObjectsParseToThemselves(t *testing.T) {
	parts := rapid.SliceOf(rapid.SampledFrom([]string{"a", "\n", "\r\n", "$", "%", "{", "}", "\"", "\\", "EOT", " ", "\t", "é", "#", "for", "."}))
	rapid.Check(t, func(t *rapid.T) {
		text := func() string { return strings.Join(parts.Draw(t, "text"), "") }
		kind := kinds.Named(kinds.KindApp)
		want := &kinds.App{Settings: kinds.Settings{Start: text(), Env: map[string]string{"A": text(), text(): "b"}, Volumes: []string{text()}}}
		written, err := jobspec.WriteObject(kinds.Object{Key: kinds.Key{Kind: kind.Name, Namespace: "a", Name: text()}, Spec: kind.Encode(want)})
		if err != nil {
			t.Fatal(err)
		}
		blocks, err := jobspec.ParseBlocks("x.hcl", written, jobspec.Options{})
		if err != nil {
			t.Fatalf("%v:\n%s", err, written)
		}
		if got, err := kind.Decode(blocks.Objects[0].Spec); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v of:\n%s", got, err, written)
		}
	})
}

func TestWrittenJobsParseToThemselves(t *testing.T) {
	paths, _ := filepath.Glob("../../examples/*.hcl")
	more, _ := filepath.Glob("../../examples/shop/steppe/*.hcl")
	checked := 0
	for _, path := range append(paths, more...) {
		text, _ := os.ReadFile(path)
		want, err := jobspec.Parse(path, text, jobspec.Options{AllowFS: true})
		if err != nil { // it is a variable's file, or needs -var
			continue
		}
		checked++
		want.Job.Canonicalize()
		written := jobspec.WriteJob(want.Job, (*model.Job).Canonicalize)
		got, err := jobspec.Parse(path, written, jobspec.Options{})
		if err != nil {
			t.Errorf("%v:\n%s", err, written)
			continue
		}
		got.Job.Canonicalize()
		if jobdiff.Of(got.Job, want.Job, false).Type != jobdiff.None || len(written) > 2*len(text) {
			t.Errorf("%s is written as:\n%s", path, written)
		}
	}
	if checked < 10 {
		t.Errorf("only %d examples have parsed", checked)
	}
}
