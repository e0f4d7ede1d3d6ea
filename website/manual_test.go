package website

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
)

func get(target string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, target, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	ServeManual(w, r)
	return w
}

func TestAddresses(t *testing.T) {
	for _, c := range []struct {
		target       string
		status       int
		header, want string
	}{
		{"/docs/", 200, "Content-Type", "text/html"},
		{"/docs/ingress.md", 200, "Content-Type", "text/plain"},
		{"/docs/concepts.svg", 200, "Content-Type", "image/svg+xml"},
		{"/docs/lib/minisearch.js", 200, "Content-Type", "text/javascript"},
		{"/docs/ingress", 302, "Location", "/docs/?page=ingress"},
		{"/docs/drivers/docker/", 302, "Location", "/docs/?page=drivers/docker"},
		{"/docs/cli", 302, "Location", "/docs/?page=cli/index"},
		{"/docs/top", 302, "Location", "/docs/?page=command-line#watching-in-a-terminal"},
		{"/docs/top.md", 302, "Location", "/docs/command-line.md"},
		{"/docs/moved.txt", 200, "Content-Type", "text/plain"},
		{"/docs/nothing.md", 404, "Content-Type", "text/plain"},
		{"/docs/nothing", 404, "Content-Type", "text/plain"},
		{"/docs/lib", 404, "Content-Type", "text/plain"},
		{"/docs/%2e%2e/site/site.js", 404, "Content-Type", "text/plain"},
	} {
		w := get(c.target)
		if got := w.Header().Get(c.header); w.Code != c.status || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %d, %s %q; want %d, %q", c.target, w.Code, c.header, got, c.status, c.want)
		}
		if !strings.HasPrefix(w.Header().Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("%s has no content policy", c.target)
		}
	}
}

func TestPublishedPagesLeadSomewhere(t *testing.T) {
	list, err := os.ReadFile("testdata/published.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, names, _ := strings.Cut(string(list), "\n")
	for name := range strings.FieldsSeq(names) {
		text := get(Prefix + name + ".md")
		if text.Code == http.StatusFound {
			text = get(text.Header().Get("Location"))
		}
		page, _, _ := strings.Cut(strings.TrimPrefix(get(Prefix+name).Header().Get("Location"), Prefix+"?page="), "#")
		if text.Code != http.StatusOK || get(Prefix+page+".md").Code != http.StatusOK {
			t.Errorf("the page %s is gone: add a line to docs/moved.txt that names the page with its subject", name)
		}
	}
}

func TestUnchangedFilesAreNotSentAgain(t *testing.T) {
	tag := get("/docs/README.md").Header().Get("ETag")
	if w := get("/docs/README.md", "If-None-Match", tag); w.Code != http.StatusNotModified {
		t.Errorf("the same page: %d", w.Code)
	}
	if w := get("/docs/install.md", "If-None-Match", tag); w.Code != http.StatusOK {
		t.Errorf("another page: %d", w.Code)
	}
}

func TestTheSiteLoadsOnlyItsOwnFiles(t *testing.T) {
	loaded := regexp.MustCompile(`(?:src=|stylesheet" href=|from |import\()"([^"]+)"|!\[[^]]*\]\(([^)]+)\)`)
	count := 0
	for _, pattern := range []string{"site/index.html", "site/*.js", "docs/*.md"} {
		names, err := fs.Glob(files, pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			text, _ := files.ReadFile(name)
			for _, m := range loaded.FindAllStringSubmatch(string(text), -1) {
				if strings.HasSuffix(name, ".md") && m[2] == "" {
					continue // an example
				}
				count++
				if _, ok := read(strings.TrimPrefix(m[1]+m[2], "./")); !ok {
					t.Errorf("%s loads %s, which the agent does not serve", name, m[1]+m[2])
				}
			}
		}
	}
	if count < 7 {
		t.Errorf("only %d references were found", count)
	}
}
