package main

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/httpapi"
)

const file = "../../../website/docs/openapi.json"

func TestTheDescriptionIsCurrent(t *testing.T) {
	want, err := describe()
	if err != nil {
		t.Fatal(err)
	}
	if have, err := os.ReadFile(file); err != nil || !bytes.Equal(have, want) {
		t.Errorf("openapi.json is not what the code says (%v): run go generate ./internal/tools/openapi", err)
	}
}

func TestEveryRouteIsDescribedAndNothingElse(t *testing.T) {
	var doc struct {
		Paths map[string]map[string]json.RawMessage
	}
	text, _ := os.ReadFile(file)
	if err := json.Unmarshal(text, &doc); err != nil {
		t.Fatal(err)
	}
	unused := declarations()
	for _, r := range httpapi.New(httpapi.Config{}).Routes() {
		path := strings.ReplaceAll(r.Path, "...", "")
		item := doc.Paths[path]
		for _, method := range describedMethods(r) {
			if item[strings.ToLower(method)] == nil {
				t.Errorf("%s %s is not described", method, path)
			}
			delete(item, strings.ToLower(method))
			delete(unused, method+" "+r.Path)
		}
		delete(item, "parameters")
		if len(item) == 0 {
			delete(doc.Paths, path)
		}
	}
	if len(doc.Paths)+len(unused) > 0 {
		t.Errorf("these are of no route: %s, %v", doc.Paths, unused)
	}
}
