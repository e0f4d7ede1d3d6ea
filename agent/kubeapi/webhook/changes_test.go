package webhook

import (
	"testing"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

func TestUndo(t *testing.T) {
	tree := func(text string) jsontree.Map {
		object, _, err := jsontree.ParseMap([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return object
	}
	const clean = `{"spec":{"containers":[{"args":["a"],"image":"web:1","name":"c"}]}}`
	const injected = `{"metadata":{"annotations":{"injected":"yes"}},"spec":{"tolerations":[{"key":"k"}],"containers":[{"name":"side","image":"proxy:2"},
		{"name":"c","image":"mirror/web:1","args":["a","b"],"env":[{"name":"A","value":"1"}]}]}}`
	changes := Changes(tree(clean), tree(injected))
	for now, want := range map[string]string{
		injected: clean,
		clean:    clean,
		`{"metadata":{"annotations":{"injected":"yes","own":"x"}},"spec":{"containers":[{"name":"side","image":"proxy:1"},
			{"name":"c","image":"web:2","env":[{"name":"A","value":"2"}]}]}}`: `{"metadata":{"annotations":{"own":"x"}},
			"spec":{"containers":[{"name":"c","image":"web:2","env":[{"name":"A","value":"2"}]}]}}`,
	} {
		if got := Undo(tree(now), changes); !equal(got, tree(want)) {
			t.Errorf("got %s, want %s", jsontree.Encode(got), want)
		}
	}
	for _, malformed := range []string{"", "{", `[1,{"path":[{},[],2]},{"path":["spec","containers","c","args",1],"before":1}]`} {
		if got := Undo(tree(clean), malformed); !equal(got, tree(clean)) {
			t.Errorf("%s: got %s", malformed, jsontree.Encode(got))
		}
	}
}
