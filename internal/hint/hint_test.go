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
