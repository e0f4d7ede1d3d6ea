package command

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// echoAgent knows every token but "bad", and lists a job that is named after the namespace and the token of the request.
func echoAgent(t *testing.T, name string) string {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := r.Header.Get("X-Nomad-Token") + strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		switch {
		case token == "bad":
			http.Error(w, "ACL token not found", http.StatusForbidden)
		case r.URL.Path == "/v1/acl/token/self":
			fmt.Fprintf(w, `{"AccessorID": "a", "SecretID": %q, "Type": %q}`, token, strings.Replace(token, "s3cret", "client", 1))
		default:
			fmt.Fprintf(w, `[{"ID": "%s/%s/%s"}, {"ID": "$(date)"}]`, name, r.URL.Query().Get("namespace"), token)
		}
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}

func TestContexts(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	prod, dev := echoAgent(t, "prod"), echoAgent(t, "dev")
	run := func(want int, line string) {
		t.Helper()
		if code, out, talk := invoke(words(line)...); code != want || strings.Contains(out+talk, "s3cret") {
			t.Fatalf("%s: got exit %d, %q, %q, want exit %d and no secret", line, code, out, talk, want)
		}
	}
	reaches := func(options, want string) {
		t.Helper()
		var names strings.Builder
		Run([]string{"__complete"}, strings.NewReader("steppe stop "+options+" "), &names, io.Discard)
		if _, out, _ := invoke(words("alloc list -json " + options)...); !strings.Contains(out, `"`+want+`"`) || names.String() != want+"\n" {
			t.Errorf("%s: got %.80q and the completions %q, want %s", options, out, &names, want)
		}
	}
	run(0, "context create prod -namespace shop -address "+prod)
	run(0, "context create twin -address "+prod)
	run(0, "context use prod")
	run(1, "context use typo")
	run(1, "job list -context typo")
	run(0, "login -json -token s3cret")
	run(1, "login -token bad")
	run(0, "context list -json")
	reaches("", "prod/shop/s3cret")
	reaches("-n other -token mine", "prod/other/mine")
	reaches("-context twin", "prod//")
	reaches("-address "+dev, "dev//")
	reaches("-context prod -address "+dev, "dev//")

	t.Setenv("STEPPE_ADDR", dev)
	reaches("", "dev//")
	t.Setenv("STEPPE_TOKEN", "for-dev")
	reaches("-context prod", "prod/shop/s3cret")
	reaches("-context twin", "prod//")
	t.Setenv("STEPPE_ADDR", "")
	reaches("", "prod/shop/for-dev")
	t.Setenv("STEPPE_TOKEN", "")

	run(0, "context set prod -address "+dev)
	reaches("", "dev/shop/")
	run(0, "login -token management")
	run(1, "login -token s3cret")
	run(1, "logout")
	run(0, "logout -yes")
	reaches("", "dev/shop/")

	file := filepath.Join(os.Getenv("XDG_CONFIG_HOME"), "steppe", "contexts.json")
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
		t.Errorf("got %v, %v, want a file of mode 0600", info, err)
	}
	if err := os.WriteFile(file, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	run(1, "job list") // it must not fall back to another cluster
	reaches("-address "+dev, "dev//")
}
