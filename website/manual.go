// Package website serves the manual as a site.
//
// The site consists of the unmodified Markdown in docs and the static files in site. Docsify renders each page to HTML in the
// browser. A static site generator is not used, because make build and go install must work without it: we would have to commit
// a second copy of every page, each with a sidebar, and a search index that changes with every edit. With docsify, an edit
// changes one file, the site cannot be out of date, and the agent links no Markdown library and keeps nothing in memory. The
// drawback is that reading needs JavaScript; without it, /docs/NAME.md is plain text.
//
// docs/moved.txt has a line "OLD NEW" or "OLD NEW#HEADING" for each page that was renamed or merged into another. The agent,
// site.js and site/build.sh follow it, so that old addresses keep working.
//
// make docs copies the same files to dist/docs, for any static host.
package website

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"time"
)

// Prefix is the path below which agents serve the manual.
const Prefix = "/docs/"

//go:embed docs site/index.html site/*.js site/*.css site/lib
var files embed.FS

// policy is the Content-Security-Policy, which allows only the site's own files. Images in data URLs are allowed too, for the
// icons in docsify's style sheet.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// picturePolicy lets an SVG file use its own style sheet, which holds its dark mode colours.
const picturePolicy = "default-src 'none'; style-src 'unsafe-inline'; sandbox"

// ServeManual answers requests below Prefix.
func ServeManual(w http.ResponseWriter, r *http.Request) {
	name := cmp.Or(strings.TrimPrefix(r.URL.Path, Prefix), "index.html")
	header := w.Header()
	header.Set("Content-Security-Policy", policy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	content, ok := read(name)
	if !ok {
		redirect(w, r, strings.TrimSuffix(name, "/"))
		return
	}
	if path.Ext(name) == ".svg" {
		header.Set("Content-Security-Policy", picturePolicy)
	}
	header.Set("Content-Type", contentType(name))
	header.Set("Cache-Control", "no-cache") // the pages change when the agent is upgraded
	header.Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256(content)))
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
}

// Pages returns the Markdown of every page by its name, such as "cli/deploy".
func Pages() map[string]string {
	pages := map[string]string{}
	for _, pattern := range []string{"docs/*.md", "docs/*/*.md"} {
		names, _ := fs.Glob(files, pattern) // fails only for a malformed pattern
		for _, name := range names {
			content, _ := files.ReadFile(name) // embedded, so it is there
			pages[strings.TrimSuffix(strings.TrimPrefix(name, "docs/"), ".md")] = string(content)
		}
	}
	return pages
}

func read(name string) ([]byte, bool) {
	for _, dir := range []string{"docs/", "site/"} {
		if content, err := files.ReadFile(dir + name); err == nil {
			return content, true
		}
	}
	return nil, false
}

// redirect redirects /docs/NAME to that page. It passes the name in the query string, where site.js reads it, because a
// fragment in the redirect would replace the #HEADING of /docs/NAME#HEADING. It also redirects the old addresses of pages.
func redirect(w http.ResponseWriter, r *http.Request, name string) {
	for _, page := range []string{name, name + "/index"} {
		if _, err := fs.Stat(files, "docs/"+page+".md"); err == nil {
			http.Redirect(w, r, Prefix+"?page="+page, http.StatusFound)
			return
		}
	}
	old, plain := strings.CutSuffix(name, ".md")
	if to, ok := moved()[old]; ok {
		target := "?page=" + to
		if plain {
			page, _, _ := strings.Cut(to, "#")
			target = page + ".md"
		}
		http.Redirect(w, r, Prefix+target, http.StatusFound)
		return
	}
	http.Error(w, "the manual has no such page: its overview is at "+Prefix, http.StatusNotFound)
}

// moved maps the old name of each page to its new name, which may end in #HEADING.
func moved() map[string]string {
	list, _ := read("moved.txt")
	pages := map[string]string{}
	for line := range strings.Lines(string(list)) {
		if names := strings.Fields(line); len(names) == 2 {
			pages[names[0]] = names[1]
		}
	}
	return pages
}

// contentType returns a file's media type. It avoids package mime, whose results depend on the machine and whose tables stay in memory.
func contentType(name string) string {
	switch path.Ext(name) {
	case ".html":
		return "text/html; charset=utf-8"
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".json":
		return "application/json"
	case ".svg":
		return "image/svg+xml"
	case ".png":
		return "image/png"
	case ".webp":
		return "image/webp"
	}
	return "text/plain; charset=utf-8"
}
