package kube

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestRecordsStandForTheirObjects(t *testing.T) {
	paths := map[string]bool{}
	for _, name := range []string{"web", strings.Repeat("x", 200) + "a", strings.Repeat("x", 200) + "b"} {
		key, _ := KeyOf("team", "Deployment", name)
		o := &Object{Key: key, Job: "j", Memo: map[string]string{"image_ports": "{}"}}
		o.Manifest = fmt.Appendf(nil, `{"kind":"Deployment","metadata":{"name":%q},"spec":"%s"}`, name, "\u0085é😀")
		v := o.Record()
		back, err := FromRecord(v)
		if err != nil || v.Validate() != nil || paths[v.Path] || strings.Contains(v.Items[RecordManifest], "\u0085") {
			t.Fatalf("%+v: %v", v, err)
		}
		paths[v.Path] = true
		if back.Key != key || back.Job != "j" || !reflect.DeepEqual(back.Memo, o.Memo) || !SameManifest(back.Manifest, o.Manifest) {
			t.Errorf("got %+v", back)
		}
	}
	for _, manifest := range []string{"", "[]", `{"kind":"Service","metadata":{"name":"b"}}`, `{"kind":"Role","metadata":{"name":"a"}}`} {
		_, err := FromRecord(&model.Variable{Path: Records + "Service/a", Items: map[string]string{RecordManifest: manifest}})
		if model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%q: %v", manifest, err)
		}
	}
}

func TestVariablesOfObjects(t *testing.T) {
	for path, want := range map[string]bool{"secrets/a": true, "configmaps/a.b": true, "secrets/": false, "secrets/a/b": false, "other/a": false} {
		if key, ok := KeyOfVariable("n", path); ok != want || ok && key.VariablePath() != path {
			t.Errorf("%s: %v, %v", path, key, ok)
		}
	}
	if custom := (Key{Group: "example.com", Kind: "Secret", Name: "a"}); custom.VariablePath() != "" || custom.Converted() {
		t.Error("a custom kind passes for a Secret")
	}
}

func TestGenerationsAndRevisions(t *testing.T) {
	var last *Object
	for _, step := range []struct{ metadata, replicas, image, want string }{
		{`{}`, `1`, "a", "1 [1]"},
		{`{"labels":{"k":"v"}}`, `"1"`, "a", "1 [1]"},
		{`{}`, `2`, "a", "2 [1]"},
		{`{}`, `2`, "b", "3 [1 2]"},
		{`{}`, `2`, "a", "4 [1 2 3]"},
		{`{}`, `2`, "c", "5 [2 3 4]"},
	} {
		const form = `{"metadata":%s,"spec":{"revisionHistoryLimit":2,"replicas":%s,"template":{"image":%q}}}`
		o := &Object{Key: Key{Group: Apps, Kind: "Deployment"}, Manifest: fmt.Appendf(nil, form, step.metadata, step.replicas, step.image)}
		if err := o.Follow(last); err != nil {
			t.Fatal(err)
		}
		var numbers []int64
		for i, r := range o.Revisions {
			numbers, o.Revisions[i].Index = append(numbers, r.Number), uint64(10*r.Number)
		}
		if got := fmt.Sprint(o.Generation, numbers); got != step.want {
			t.Errorf("%+v: got %s", step, got)
		}
		last = o
	}
	for index, want := range map[uint64]int64{5: 2, 29: 2, 30: 3, 99: 4} {
		if got := last.RevisionAt(index).Number; got != want {
			t.Errorf("at %d: got revision %d, want %d", index, got, want)
		}
	}
}

func TestSameManifest(t *testing.T) {
	const first = `{"apiVersion":"v1","spec":{"a":1,"b":true,"peer":{}}}`
	for other, want := range map[string]bool{
		`{"spec":{"peer":{},"b":"true","a":"1","c":null}}`: true,
		`{"spec":{"a":1,"b":true}}`:                        false, // an empty selector selects everything
		`{"spec":{"a":2,"b":true,"peer":{}}}`:              false,
		``:                                                 false,
	} {
		if SameManifest([]byte(first), []byte(other)) != want {
			t.Errorf("%s: want %v", other, want)
		}
	}
}
