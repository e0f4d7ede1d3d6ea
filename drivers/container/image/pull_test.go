package image

import (
	"archive/tar"
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/steppe-project/steppe/plugins"
)

// simple is an image with one file.
func simple(t testing.TB, body string) *built {
	return build(t, packings["gzip"], nil, tarOf(t, file{name: "a", body: body}))
}

// TestFresh checks that a tag is resolved again only on request, and that its previous image stays, without the
// name.
func TestFresh(t *testing.T) {
	h := newHub(t, nil)
	one, two := simple(t, "one"), simple(t, "two")
	ref := h.push(t, "web", "latest", one)
	s := open(t, Options{})
	pull := func(r Request) *Image {
		t.Helper()
		img, err := s.Pull(t.Context(), r, nil)
		if err != nil {
			t.Fatal(err)
		}
		return img
	}
	pull(Request{Ref: ref})
	h.push(t, "web", "latest", two)
	if got := pull(Request{Ref: ref}); got.Digest != one.digest() {
		t.Errorf("the registry was asked for %s", got.Digest)
	}
	if got := pull(Request{Ref: ref, Fresh: true}); got.Digest != two.digest() {
		t.Errorf("fresh: %s", got.Digest)
	}
	if got := pull(Request{Ref: ref, Fresh: true, Digest: one.digest()}); got.Digest != one.digest() || len(got.Names) != 0 {
		t.Errorf("the one of others: %+v", got)
	}
	if got, err := s.Find(ref); err != nil || got.Digest != two.digest() {
		t.Errorf("%+v, %v", got, err)
	}
	h.Close()
	if _, err := s.Pull(t.Context(), Request{Ref: ref, Fresh: true}, nil); err == nil || !plugins.IsRecoverable(err) {
		t.Errorf("without a registry: %v", err)
	}
}

// TestTogether: a hundred pulls of images with the same layers fetch each blob once.
func TestTogether(t *testing.T) {
	var blobs atomic.Int64
	h := newHub(t, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
				blobs.Add(1)
			}
			next.ServeHTTP(w, r)
		})
	})
	base := tarOf(t, file{name: "base", body: strings.Repeat("x", 1<<20)})
	var refs []string
	for i := range 4 {
		img := build(t, packings["gzip"], object{"created": fmt.Sprintf("200%d-01-01T00:00:00Z", i)}, base, base)
		refs = append(refs, h.push(t, fmt.Sprint("web", i), "1", img))
	}
	s := open(t, Options{})
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() {
			img, err := s.Pull(t.Context(), Request{Ref: refs[i%len(refs)]}, nil)
			if err == nil {
				err = s.Use(img.Digest, fmt.Sprint(i))
			}
			if err != nil || len(img.Layers) != 1 {
				t.Errorf("%+v, %v", img, err)
			}
		})
	}
	all.Wait()
	if n := blobs.Load(); n != 5 { // four configurations, one layer
		t.Errorf("%d blobs were fetched", n)
	}
	s.background.Wait()
	if left, err := os.ReadDir(s.tmp); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// TestGivenUp checks that a shared pull is cancelled only when its last waiter gives up.
func TestGivenUp(t *testing.T) {
	asked, answer := make(chan struct{}, 1), make(chan struct{})
	h := newHub(t, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
				select {
				case asked <- struct{}{}:
				default:
				}
				select {
				case <-answer:
				case <-r.Context().Done():
					return
				}
			}
			next.ServeHTTP(w, r)
		})
	})
	ref := h.push(t, "web", "1", simple(t, "one"))
	s := open(t, Options{})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 2)
	for _, ctx := range []context.Context{ctx, t.Context()} {
		go func() {
			_, err := s.Pull(ctx, Request{Ref: ref}, nil)
			ended <- err
		}()
	}
	<-asked
	for joined := false; !joined; runtime.Gosched() { // both wait
		s.mu.RLock()
		for _, p := range s.pulls {
			joined = p.waiting == 2
		}
		s.mu.RUnlock()
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the first: %v", err)
	}
	close(answer)
	if err := <-ended; err != nil {
		t.Errorf("the second: %v", err)
	}
}

// guard is a middleware that requires basic authentication, or a token that it issues in exchange for that.
func guard(bearer bool) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			user, password, _ := r.BasicAuth()
			known := user == "ann" && password == "secret"
			switch {
			case r.Method != http.MethodGet:
				next.ServeHTTP(w, r)
			case r.URL.Path == "/token" && known:
				fmt.Fprintf(w, `{"token": %q}`, "for "+r.URL.Query().Get("scope"))
			case r.URL.Path == "/token":
				http.Error(w, "secret", http.StatusUnauthorized)
			case bearer && r.Header.Get("Authorization") == "Bearer for repository:web:pull", !bearer && known:
				next.ServeHTTP(w, r)
			default:
				challenge := `Basic realm="x"`
				if bearer {
					challenge = fmt.Sprintf(`Bearer realm="http://%s/token",service="hub, here"`, r.Host)
				}
				w.Header().Set("WWW-Authenticate", challenge)
				w.WriteHeader(http.StatusUnauthorized)
			}
		})
	}
}

// TestCredentials checks that the job's credentials take precedence over Docker's config, and that a rejection
// names their source.
func TestCredentials(t *testing.T) {
	for name, bearer := range map[string]bool{"basic": false, "bearer": true} {
		t.Run(name, func(t *testing.T) {
			h := newHub(t, guard(bearer))
			ref := h.push(t, "web", "1", simple(t, "one"))
			dir := t.TempDir()
			t.Setenv("PATH", dir)
			helper := "#!/bin/sh\nread -r server\nif [ \"$server\" = " + h.host +
				" ]; then echo '{\"Username\": \"ann\", \"Secret\": \"secret\"}'; else echo credentials not found in native keychain; exit 1; fi\n"
			if err := os.WriteFile(filepath.Join(dir, "docker-credential-test"), []byte(helper), 0o700); err != nil {
				t.Fatal(err)
			}
			auths := func(password string) string {
				return fmt.Sprintf(`{"auths": {"http://%s/v1/": {"auth": %q}}}`, h.host, base64.StdEncoding.EncodeToString([]byte("ann:"+password)))
			}
			for name, c := range map[string]struct {
				config, helper string
				auth           *Auth
				want           string // part of the error
			}{
				"job":              {auth: &Auth{"ann", "secret"}},
				"job before file":  {config: auths("secret"), auth: &Auth{"ann", "wrong-one"}, want: "refuses the credentials of the job"},
				"file":             {config: auths("secret")},
				"wrong in file":    {config: auths("wrong-one"), want: "refuses the credentials of CONFIG"},
				"store of helpers": {config: `{"credsStore": "test", "auths": {"` + h.host + `": {}}}`},
				"helper of host":   {config: `{"credHelpers": {"` + h.host + `": "test"}}`},
				"helper of all":    {helper: "test"},
				"other host":       {config: `{"auths": {"other.example": {"auth": "YTpi"}}}`, want: "wants credentials"},
				"no helper":        {helper: "missing", want: "docker-credential-missing"},
				"damaged file":     {config: `{"auths": secret`, want: "CONFIG is not in the format"},
				"none":             {want: "wants credentials"},
			} {
				t.Run(name, func(t *testing.T) {
					if c.config == "" {
						c.config = "{}"
					}
					path := filepath.Join(t.TempDir(), "config.json")
					if err := os.WriteFile(path, []byte(c.config), 0o600); err != nil {
						t.Fatal(err)
					}
					s := open(t, Options{DockerConfig: path, CredentialHelper: c.helper})
					_, err := s.Pull(t.Context(), Request{Ref: ref, Auth: c.auth}, nil)
					want := strings.ReplaceAll(c.want, "CONFIG", path)
					if (err == nil) != (want == "") || err != nil &&
						(!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") || strings.Contains(err.Error(), "wrong-one")) {
						t.Errorf("%v, want %q", err, want)
					}
				})
			}
		})
	}
}

// TestMirrors checks that mirrors are tried in order before the registry itself, and never get the job's
// credentials.
func TestMirrors(t *testing.T) {
	empty := newHub(t, nil)
	var leaked atomic.Bool
	full := newHub(t, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Authorization") != "" {
				leaked.Store(true)
			}
			next.ServeHTTP(w, r)
		})
	})
	main := newHub(t, nil)
	one, two := simple(t, "one"), simple(t, "two")
	full.push(t, "cache/web", "1", one)
	main.push(t, "web", "2", two)
	s := open(t, Options{Registries: map[string]Registry{main.host: {Mirrors: []string{empty.URL, full.host + "/cache"}}}})
	for tag, want := range map[string]*built{"1": one, "2": two} {
		ref := main.host + "/web:" + tag
		img, err := s.Pull(t.Context(), Request{Ref: ref, Auth: &Auth{"ann", "secret"}}, nil)
		if err != nil || img.Digest != want.digest() || img.Names[0] != ref {
			t.Errorf("%s: %+v, %v", ref, img, err)
		}
	}
	if leaked.Load() {
		t.Error("a mirror saw the job's credentials")
	}
}

// TestRefused checks that a failed pull is explained in one line.
func TestRefused(t *testing.T) {
	h := newHub(t, nil)
	h.push(t, "web", "7.2.1", simple(t, "one"))
	h.push(t, "web", "8", simple(t, "two"))
	layer := tarOf(t, file{name: "a", body: "one"})
	other := build(t, packings["gzip"], object{"architecture": "mips"}, layer)
	foreign := build(t, packing{"application/vnd.docker.image.rootfs.foreign.diff.tar.gzip", gzipped}, nil, layer)
	xz := build(t, packing{packings["plain"].mediaType, func([]byte) []byte { return []byte("\xfd7zXZ\x00 and more") }}, nil, layer)
	wrong := build(t, packing{packings["gzip"].mediaType, func([]byte) []byte { return gzipped(tarOf(t, file{name: "a", body: "two"})) }}, nil, layer)
	cut := build(t, packing{packings["gzip"].mediaType, func(b []byte) []byte { return gzipped(b)[:40] }}, nil, layer)
	chart := simple(t, "one")
	chart.manifest = []byte(strings.ReplaceAll(string(chart.manifest), "vnd.oci.image.config.v1", "vnd.cncf.helm.config.v1"))
	s := open(t, Options{})
	for ref, want := range map[string]string{
		h.host + "/nothing:1":                "has no such image",
		h.host + "/web:7.2":                  `no tag "7.2" of it, but 7.2.1, 8`,
		h.host + "/web@" + digestOf(nil):     "no image with this digest",
		h.push(t, "x/other", "1", other):     "it is available for linux/mips, not for this machine's",
		h.push(t, "x/foreign", "1", foreign): "foreign.diff.tar.gzip, which is not supported",
		h.push(t, "x/xz", "1", xz):           "packed with xz",
		h.push(t, "x/wrong", "1", wrong):     "is damaged: unpacked it is",
		h.push(t, "x/cut", "1", cut):         "unexpected EOF",
		h.push(t, "x/chart", "1", chart):     "not a container image, but application/vnd.cncf.helm",
		digestOf(nil):                        "names no registry",
	} {
		_, err := s.Pull(t.Context(), Request{Ref: ref}, nil)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") || plugins.IsRecoverable(err) {
			t.Errorf("%s: %v, want %q", ref, err, want)
		}
	}
	for _, dir := range []string{s.tmp, s.path("layers"), s.path("images")} {
		if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
			t.Errorf("left behind in %s: %v, %v", dir, left, err)
		}
	}
}

// TestFullDisk: an image that does not fit is refused before the disk is full, and leaves nothing.
func TestFullDisk(t *testing.T) {
	h := newHub(t, nil)
	ref := h.push(t, "web", "1",
		build(t, packings["gzip"], nil, tarOf(t, file{name: "small", body: "x"}), tarOf(t, file{name: "large", body: strings.Repeat("x", 3<<20)})))
	asked := atomic.Int64{}
	main := newHub(t, func(http.Handler) http.Handler {
		return http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked.Add(1) })
	})
	s := open(t, Options{Parallel: 1, Registries: map[string]Registry{main.host: {Mirrors: []string{h.host}}}})
	s.budget.disk = func() (disk, error) { return disk{size: 20 << 20, free: 3 << 20}, nil } // 1 MB is the reserve
	_, err := s.Pull(t.Context(), Request{Ref: main.host + strings.TrimPrefix(ref, h.host)}, nil)
	if asked.Load() != 0 {
		t.Error("another registry was asked, as if that made room")
	}
	if err == nil || !plugins.IsRecoverable(err) || !strings.Contains(err.Error(), "the disk is full: 3 MB are needed, and 2 MB are free") {
		t.Errorf("%v", err)
	}
	if left, err := os.ReadDir(s.path("layers")); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// TestIndex checks that this machine's platform is picked from a multi-platform image, and that both digests find
// it.
func TestIndex(t *testing.T) {
	h := newHub(t, nil)
	mine, other := simple(t, "mine"), simple(t, "other")
	h.push(t, "web", "a", mine)
	h.push(t, "web", "b", other)
	entry := func(b *built, arch string) object {
		return object{"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": b.digest(),
			"size": len(b.manifest), "platform": object{"os": "linux", "architecture": arch}}
	}
	index := encode(t, object{"schemaVersion": 2, "manifests": []object{entry(other, "mips"), entry(mine, runnable()[0].arch)}})
	h.send(t, http.MethodPut, "/v2/web/manifests/1", "application/vnd.oci.image.index.v1+json", index)
	s := open(t, Options{})
	img, err := s.Pull(t.Context(), Request{Ref: h.host + "/web:1"}, nil)
	if err != nil || img.Digest != digestOf(index) || img.Manifest != mine.digest() {
		t.Fatalf("%+v, %v", img, err)
	}
	for _, ref := range []string{img.Digest, img.Manifest, h.host + "/web@" + img.Manifest} {
		if again, err := s.Find(ref); err != nil || again.Digest != img.Digest {
			t.Errorf("%s: %+v, %v", ref, again, err)
		}
	}
}

// TestLowerLinks checks that a layer with links to files in lower layers is stored separately for each set of
// lower layers.
func TestLowerLinks(t *testing.T) {
	h := newHub(t, nil)
	s := open(t, Options{})
	link := tarOf(t, file{name: "b", kind: tar.TypeLink, body: "a"})
	for _, body := range []string{"one", "two"} {
		ref := h.push(t, "web", body, build(t, packings["zstd"], nil, tarOf(t, file{name: "a", body: body}), link))
		img, err := s.Pull(t.Context(), Request{Ref: ref}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if data, err := os.ReadFile(filepath.Join(img.Layers[0], "b")); err != nil || string(data) != body {
			t.Errorf("%q, %v; want %q", data, err, body)
		}
	}
}

// TestPullQuota: an unchanged tag costs no GET of a manifest, and a rate limit is reported after
// one request when the image is here.
func TestPullQuota(t *testing.T) {
	var gets, limited atomic.Int64
	h := newHub(t, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if limited.Load() > 0 {
				limited.Add(1)
				w.WriteHeader(http.StatusTooManyRequests)
				return
			}
			if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/manifests/") {
				gets.Add(1)
			}
			next.ServeHTTP(w, r)
		})
	})
	request := Request{Ref: h.push(t, "web", "latest", simple(t, "one")), Fresh: true}
	s := open(t, Options{})
	for range 3 {
		if _, err := s.Pull(t.Context(), request, nil); err != nil {
			t.Fatal(err)
		}
	}
	if n := gets.Load(); n != 1 {
		t.Errorf("three pulls fetched the manifest %d times", n)
	}
	limited.Store(1)
	if _, err := s.Pull(t.Context(), request, nil); !RateLimited(err) || limited.Load() != 2 {
		t.Errorf("after %d requests: %v", limited.Load()-1, err)
	}
}

// TestPublicImageNeedsNoCredentials: a config.json copied from a desktop names a helper that servers lack.
func TestPublicImageNeedsNoCredentials(t *testing.T) {
	ref := newHub(t, nil).push(t, "web", "1", simple(t, "one"))
	for _, config := range []string{`{"credsStore": "missing"}`, `{"auths": `} {
		path := filepath.Join(t.TempDir(), "config.json")
		if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := open(t, Options{DockerConfig: path}).Pull(t.Context(), Request{Ref: ref}, nil); err != nil {
			t.Errorf("%s: %v", config, err)
		}
	}
}

// TestCertificatesAreReadAgain: after a failed pull a new file of authorities counts without a restart.
func TestCertificatesAreReadAgain(t *testing.T) {
	h := newHub(t, nil)
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	s := open(t, Options{Registries: map[string]Registry{h.host: {CAFile: file}}})
	for _, want := range []string{"no such image", "no certificate in PEM form"} {
		if _, err := s.Pull(t.Context(), Request{Ref: h.host + "/none:1"}, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
