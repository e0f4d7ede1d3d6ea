// Package console serves the web console. Its sources are in src, and `make console` builds them into dist, which is
// committed so that building Steppe needs no Node.js.
//
// The console is a client like any other: it uses the public HTTP API with the viewer's token, and these files hold
// no data of the cluster.
package console

import (
	"bytes"
	"crypto/rand"
	"embed"
	"io/fs"
	"net/http"
	"path"
	"strings"
)

// Prefix is the path below which the console is served.
const Prefix = "/ui/"

//go:embed dist
var built embed.FS

// noncePlaceholder is the text that vite.config.ts puts in the page where the CSP nonce belongs.
const noncePlaceholder = "STEPPE_NONCE"

// policy is the Content-Security-Policy. It limits the page to its own origin, and forbids turning strings into markup or code.
// The editor and the terminal create style elements, which the nonce allows.
const policy = "default-src 'none'; script-src 'self'; style-src 'self' 'nonce-" + noncePlaceholder + "'; img-src 'self'; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// Serve serves the built files below Prefix. Any other path is a client-side route, and gets the app's HTML page.
func Serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	name := strings.TrimPrefix(r.URL.Path, Prefix)
	file := path.Join("dist", name)
	info, err := fs.Stat(built, file)
	isAsset := strings.HasPrefix(name, "assets/")
	switch {
	case err == nil && !info.IsDir() && info.Name() != "index.html":
		if isAsset { // safe to cache: an asset's name contains a hash of its content
			w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
		}
		http.ServeFileFS(w, r, built, file)
	case isAsset:
		http.Error(w, "This file belongs to another version of the console: reload the page.", http.StatusNotFound)
	default:
		servePage(w)
	}
}

func servePage(w http.ResponseWriter) {
	page, err := built.ReadFile("dist/index.html")
	if err != nil {
		http.Error(w, "This binary was built without the console: run make console, and build it again.", http.StatusInternalServerError)
		return
	}
	nonce := rand.Text()
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", strings.Replace(policy, noncePlaceholder, nonce, 1))
	h.Set("Cache-Control", "no-store")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Referrer-Policy", "same-origin")                                         // the URL can contain a login code
	_, _ = w.Write(bytes.ReplaceAll(page, []byte(noncePlaceholder), []byte(nonce))) // a write error only means that the client has disconnected
}
