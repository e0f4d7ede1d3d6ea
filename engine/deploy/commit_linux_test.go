package deploy

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFailureHasNoSecret(t *testing.T) {
	file := filepath.Join(t.TempDir(), "env")
	if err := os.WriteFile(file, []byte("PW='of the file'\nN=1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"API_TOKEN": "hunter22", "MODE": "production"}
	if got := conceal("line 1: of the file, hunter22, production", env, file); got != "line 1: ***, ***, production" {
		t.Errorf("got %q", got)
	}
}
