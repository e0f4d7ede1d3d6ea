package base

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/steppe-project/steppe/api"
)

func TestPackageTokenGoesOnlyToItsAgent(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	defer func(path string) { packageToken = path }(packageToken)
	packageToken = filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(packageToken, []byte("packaged\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	tunnel := func(context.Context, string, string) (net.Conn, error) { return nil, io.EOF }
	for _, c := range []struct {
		cfg  api.Config
		want string
	}{
		{api.Config{}, "packaged"}, {api.Config{Address: "localhost:4646"}, "packaged"}, {api.Config{Token: "own"}, "own"},
		{api.Config{Address: "http://192.0.2.1:4646"}, ""}, {api.Config{Address: "http://127.0.0.1:5646"}, ""}, {api.Config{Dial: tunnel}, ""},
	} {
		if got := (&IO{Err: io.Discard}).WithSaved(c.cfg).Token; got != c.want {
			t.Errorf("%q gets the token %q, want %q", c.cfg.Address, got, c.want)
		}
	}
}
