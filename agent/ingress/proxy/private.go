package proxy

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

var (
	// sharedCacheHeaders, like those that end in -Cache-Control (RFC 9213), make some shared caches ignore Cache-Control.
	sharedCacheHeaders = []string{"Surrogate-Control", "Edge-Control", "X-Accel-Expires", "Expires"}
	// browserDirectives are those of Cache-Control that allow a shared cache nothing.
	browserDirectives = []string{
		"max-age", "no-store", "no-transform", "must-revalidate", "must-understand", "immutable", "stale-while-revalidate", "stale-if-error",
	}
)

// keepPrivate keeps the answer of a guarded route from shared caches and from the frames of other hosts. The app may not know of the
// guard. A password counts too, because public or s-maxage lets a cache share what was fetched with one (RFC 9111, section 3.5).
func (x *exchange) keepPrivate(h http.Header) {
	r := x.route
	if x.visitor == nil && len(r.Allow) == 0 && r.BasicAuth == nil && r.ForwardAuth == nil {
		return
	}
	if x.visitor != nil && isWorkersNavigation(x.request) && x.request.Header.Get("Sec-Fetch-Site") == "same-site" {
		h.Add("Content-Security-Policy", "frame-ancestors 'self'")
	}
	h.Set("Cache-Control", privateCacheControl(h, x.status))
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return strings.HasSuffix(name, "-Cache-Control") || slices.Contains(sharedCacheHeaders, name)
	})
}

// privateCacheControl returns a value that lets a browser keep an answer as long as its headers do.
func privateCacheControl(h http.Header, status int) string {
	kept := "private"
	for directive := range strings.SplitSeq(strings.ToLower(strings.Join(h["Cache-Control"], ",")), ",") {
		switch name, value, _ := strings.Cut(strings.TrimSpace(directive), "="); {
		case name == "no-cache": // its list of fields may have been split
			kept += ", no-cache"
		case slices.Contains(browserDirectives, name):
			kept += strings.TrimSuffix(", "+name+"="+strings.Trim(value, `"`), "=")
		}
	}
	switch {
	case h.Get("Expires") != "" && !strings.Contains(kept, "max-age"):
		expires, _ := http.ParseTime(h.Get("Expires")) // an invalid date is in the past
		return fmt.Sprintf("%s, max-age=%.0f", kept, max(0, time.Until(expires).Seconds()))
	case status == http.StatusNotModified && kept == "private": // this replaces the stored directives, which may have been stricter
		return "private, no-cache"
	}
	return kept
}
