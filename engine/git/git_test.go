package git

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func serve(t *testing.T, h http.HandlerFunc) *Remote {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	r, err := Parse(server.URL + "/.git")
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// repository commits what a script makes, and serves it to the holder of a token.
func repository(t *testing.T, script string) (r *Remote, dir string) {
	dir = t.TempDir()
	cmd := exec.Command("sh", "-ec", `git init -qb trunk; git config user.name t; git config user.email t@example.com
		git commit -qm old --allow-empty; `+script+`; git add .; git commit -qm Subject -m Body; git branch fix/a`)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH")}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	backend := &cgi.Handler{Path: "/usr/bin/env", Args: []string{"git", "http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + dir, "GIT_HTTP_EXPORT_ALL=1"}}
	r = serve(t, func(w http.ResponseWriter, r *http.Request) {
		if _, token, _ := r.BasicAuth(); token != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		body, _ := io.ReadAll(r.Body)
		if r.Method == http.MethodPost && !bytes.Contains(body, []byte(" multi_ack")) { // as Azure does
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		backend.ServeHTTP(w, r)
	})
	r.Login.Token = "secret"
	return r, dir
}

func checkout(t *testing.T) Checkout {
	return Checkout{Branch: "trunk", Into: t.TempDir(), MaxFiles: 30, MaxBytes: 1 << 20, Timeout: time.Minute, Say: func(string) {}}
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v, want %q and no secret", err, want)
	}
}

func TestFetchGivesTheFilesOfGit(t *testing.T) {
	r, dir := repository(t, `mkdir -p 'a b/ü'; for n in 1 2 3 4; do seq $n 20000 >"a b/ü/$n"; done; : >empty; echo x >run; chmod +x run; ln -s ../out link`)
	refs, err := r.List(t.Context())
	if err != nil || refs.Default != "trunk" || len(refs.Heads) != 2 {
		t.Fatalf("got %+v, %v, want two branches", refs, err)
	}
	c := checkout(t)
	if got, err := r.Fetch(t.Context(), c); err != nil || got.ID != refs.Heads["fix/a"] || got.Subject != "Subject" || got.Author == "" {
		t.Fatalf("got %+v, %v", got, err)
	}
	if out, err := exec.Command("git", "--git-dir", filepath.Join(dir, ".git"), "--work-tree", c.Into, "status", "-s").CombinedOutput(); err != nil ||
		len(out) > 0 {
		t.Errorf("the files differ: %s %v", out, err)
	}
	r.Login.Token = "user:other-secret"
	_, err = r.List(t.Context())
	wantError(t, err, "refuses access (401)")
}

func TestRefusedCommits(t *testing.T) {
	for script, want := range map[string]string{
		"seq 300000 >a":                   "more than 30 files or 1.0 MiB",
		"seq 90000 | tee a b >c":          "more than 30 files or 1.0 MiB",
		"touch $(seq 40)":                 "more than 30 files",
		"echo " + lfsPointer + "v1 >logo": `the pointer of "logo" is damaged`,
		"git clone -q . theme":            `the submodule "theme": .gitmodules has no url`,
		"git branch -m other; touch a":    `no branch "trunk": name one of fix/a, other`,
	} {
		r, _ := repository(t, script)
		_, err := r.Fetch(t.Context(), checkout(t))
		wantError(t, err, want)
	}
}

func TestFaultyServers(t *testing.T) {
	branches := func(count int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/x-git-upload-pack-advertisement")
			for i := range count {
				fmt.Fprintf(w, "003e%040d refs/heads/%05[1]d\n", i)
			}
		}
	}
	elsewhere := serve(t, func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") })
	for want, h := range map[string]http.HandlerFunc{
		"no complete list":         branches(2),
		"more than 10000 branches": branches(maxBranches + 1),
		"no git repository":        func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "a secret page") },
		"redirects to":             http.RedirectHandler(elsewhere.URL.String(), http.StatusFound).ServeHTTP,
	} {
		_, err := serve(t, h).List(t.Context())
		wantError(t, err, want)
	}
	c := checkout(t)
	c.Timeout = 50 * time.Millisecond
	_, err := serve(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }).Fetch(t.Context(), c)
	wantError(t, err, "has not finished its answer within 50ms")
}

func TestRefusedAddresses(t *testing.T) {
	for _, address := range []string{"file:///srv/a", "git://example.com/a", "git@example.com:a'b",
		"git@example.com:-a", "https://example.com/a?t=secret", ""} {
		_, err := Parse(address)
		wantError(t, err, "write the repository as")
	}
	_, err := Parse("https://secret@example.com/a")
	wantError(t, err, "-git-token-file")
}
