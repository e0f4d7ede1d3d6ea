package secrets

import (
	"context"
	"os"
	"testing"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/model"
)

func TestCiphertextIsBoundToItsPlace(t *testing.T) {
	k, _ := newKey()
	data, _ := k.seal(&model.Variable{Namespace: "a", Path: "b/c", Items: map[string]string{"k": "v"}})
	for place, opens := range map[[2]string]bool{{"a", "b/c"}: true, {"x", "b/c"}: false, {"a", "b/x"}: false, {"ab", "/c"}: false} {
		v, err := k.open(&model.SealedVariable{Variable: model.Variable{Namespace: place[0], Path: place[1]}, Data: data})
		if (err == nil) != opens || opens && v.Items["k"] != "v" {
			t.Errorf("%v: %v, %v", place, v, err)
		}
	}
}

func TestWrongKeyFileIsReplaced(t *testing.T) {
	k, _ := newKey()
	other, _ := newKey()
	f := &keyFiles{dir: t.TempDir()}
	if err := os.WriteFile(f.path(k.id), []byte(other.text), 0o600); err != nil || f.get(k.id) != nil {
		t.Fatalf("a wrong key was taken (%v)", err)
	}
	if err := f.add(k); err != nil || f.read(k.id) == nil {
		t.Fatalf("the file was not repaired (%v)", err)
	}
}

func TestEnough(t *testing.T) {
	for need, ok := range map[int]bool{1: true, 2: false} {
		err := enough(t.Context(), []consensus.Server{{ID: "up"}, {}, {}}, need, func(_ context.Context, s consensus.Server) error {
			return map[string]error{"": os.ErrClosed}[s.ID]
		})
		if (err == nil) != ok {
			t.Errorf("one of %d: %v", need, err)
		}
	}
}
