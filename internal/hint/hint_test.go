package hint

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestInNamespace(t *testing.T) {
	for namespace, want := range map[string]string{"": "web", model.DefaultNamespace: "web", "team": "-namespace team web"} {
		if got := InNamespace(namespace, "web"); got != want {
			t.Errorf("%q: got %q, want %q", namespace, got, want)
		}
	}
}

func TestWord(t *testing.T) {
	for text, want := range map[string]string{"root@a:22/x": "root@a:22/x", "": "''", "a b": "'a b'", "A=1": "'A=1'", "it's": `'it'\''s'`} {
		if got := Word(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
