package proxy

import (
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	// Browsers take a cookie whose name begins with __Host- only from its own host, so no other host below the domain can plant one.
	// The cookies of the login page begin in the same way.
	ownCookiePrefix = "__Host-steppe-"
	passCookie      = ownCookiePrefix + "app"
	// A wordCookie has the random word of a login that has begun. Its name ends with a part of the word's digest, so that tabs
	// which begin at the same time do not overwrite each other's.
	wordCookie = passCookie + "-"
)

// takeCredentials takes the token and the login's cookies out of the request. It does so on all routes, because scripts and browsers
// go on sending them to a host whose login has ended.
func (x *exchange) takeCredentials() {
	x.token = x.request.Header.Get(pass.TokenHeader)
	replaceHeader(x.request.Header, pass.TokenHeader)
	lines := x.request.Header["Cookie"]
	if !slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, ownCookiePrefix) }) {
		return
	}
	var others []string
	for _, line := range lines {
		for cookie := range strings.SplitSeq(line, ";") {
			if cookie = strings.TrimSpace(cookie); strings.HasPrefix(cookie, ownCookiePrefix) {
				x.ownCookies = append(x.ownCookies, cookie)
			} else if cookie != "" {
				others = append(others, cookie)
			}
		}
	}
	delete(x.request.Header, "Cookie")
	if len(others) > 0 {
		x.request.Header["Cookie"] = []string{strings.Join(others, "; ")}
	}
}

// ownCookie returns the value of the first of the login's cookies whose name and equals sign begin with a prefix, or "".
func (x *exchange) ownCookie(prefix string) string {
	for _, cookie := range x.ownCookies {
		if strings.HasPrefix(cookie, prefix) {
			_, value, _ := strings.Cut(cookie, "=")
			return value
		}
	}
	return ""
}

// setOwnCookie sets a cookie, or deletes it if its life is not above zero.
func (x *exchange) setOwnCookie(name, value string, life time.Duration) {
	pass.SetCookie(x, name, value, life)
	x.Header().Set("Cache-Control", "no-store")
}

func (x *exchange) visitorOfCookie() *visitor {
	if value := x.ownCookie(passCookie + "="); value != "" {
		if v := x.table.passes.ofCookie(value); x.table.accepts(v, x.host, x.began) {
			return v
		}
	}
	return nil
}

// checkLogin lets only teammates through a route with a login.
func (x *exchange) checkLogin() bool {
	x.visitor = nil
	login := x.route.Login
	if login == nil || isOpen(login.Open, x.match.Path) {
		return true
	}
	if x.table.loginPage == nil {
		return x.refuse(http.StatusServiceUnavailable, "This address needs a login, and the cluster has no login page. See: steppe route list")
	}
	v, status := x.visitorOfCookie(), http.StatusUnauthorized
	if x.token != "" {
		v, status = x.holderOfToken()
	}
	switch {
	case status == http.StatusServiceUnavailable:
		return x.refuse(status, "The token cannot be checked now, because the cluster's servers do not answer.")
	case status == http.StatusForbidden, v != nil && !v.Admitted(x.route.entry.Namespace, login):
		return x.refuse(http.StatusForbidden, "You are logged in, but have none of the roles that this address needs. To log out, open %s", pass.LogoutPath)
	case v == nil:
		return x.beginLogin()
	case x.token == "" && x.comesFromOtherOrigin():
		return x.refuse(http.StatusForbidden, "A page of another address has sent this request, so it does not count as logged in.")
	}
	x.visitor = v
	return true
}

// isOpen reports whether a path needs no login. One that an app could read as another path always does.
func isOpen(open []string, path string) bool {
	if len(open) == 0 {
		return false
	}
	plain, err := url.PathUnescape(path)
	if err != nil || strings.Contains(plain, "..") || strings.ContainsAny(plain, `%;\`) || strings.Count(plain, "/") != strings.Count(path, "/") {
		return false
	}
	return slices.ContainsFunc(open, func(prefix string) bool { return subpath.Within(plain, strings.TrimSuffix(prefix, "/")) })
}

// comesFromOtherOrigin reports whether another host's page sends a form, opens a websocket, or embeds something. Browsers add the
// cookie to that if both hosts are below one domain, as a preview with anybody's code and an app may be.
func (x *exchange) comesFromOtherOrigin() bool {
	r := x.request
	origin, site := r.Header["Origin"], r.Header.Get("Sec-Fetch-Site")
	acts := origin != nil && (!isSafe(r.Method) || r.Header["Upgrade"] != nil)
	embeds := site == "same-site" && isEmbedded(r) && !isWorkersNavigation(r)
	if site == "same-origin" || !acts && !embeds {
		return false
	}
	_, host, _ := strings.Cut(r.Header.Get("Origin"), "://")
	return !strings.EqualFold(host, r.Host) && (x.route.CORS == nil || !x.route.CORS.Credentials || x.allowedOrigin() == "")
}

// isEmbedded reports whether a browser asks for a part of a page, such as a script, an image or a frame.
func isEmbedded(r *http.Request) bool {
	destination := r.Header.Get("Sec-Fetch-Dest")
	return destination != "" && destination != "document"
}

// isWorkersNavigation reports whether the app's service worker passes on a request for a page, which then loses its destination.
// Only the browser still knows whether that page is for a frame: see keepPrivate.
func isWorkersNavigation(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Dest") == "empty" && r.Header.Get("Sec-Fetch-Mode") == "navigate"
}

// urlAt returns the URL of a path on one of the cluster's hosts, at the port that the client has used.
func (x *exchange) urlAt(host, path string) string {
	if x.hostPort != "" {
		host += ":" + x.hostPort
	}
	return x.scheme + "://" + host + path
}

// beginLogin sends a browser to the login page. It returns false.
func (x *exchange) beginLogin() bool {
	r := x.request
	mode := r.Header.Get("Sec-Fetch-Mode")
	// A navigation gets the mode same-origin when a service worker copies it with other options.
	navigates := mode == "navigate" || (mode == "" || mode == "same-origin") && strings.Contains(r.Header.Get("Accept"), "text/html")
	if x.token != "" {
		return x.refuse(http.StatusUnauthorized, "The token in %s is not known, or has expired.", pass.TokenHeader)
	}
	if !navigates || r.Method != http.MethodGet {
		return x.refuse(http.StatusUnauthorized, "This address needs a login. Open it in a browser, or send a token in the header %s.", pass.TokenHeader)
	}
	word := x.ownCookie(wordCookie)
	if len(word) != len(rand.Text()) {
		word = rand.Text()
	}
	x.setOwnCookie(wordCookieOf(acl.Digest(word)), word, pass.Lifetime)
	query := url.Values{"to": {x.urlAt(x.host, x.withQuery(x.match.Path))}, "state": {acl.Digest(word)}}
	x.redirect(http.StatusSeeOther, x.urlAt(x.table.loginPage.entry.Host, "/?"+query.Encode()))
	return false
}

func wordCookieOf(state string) string { return wordCookie + state[:min(8, len(state))] }

// answerLogin serves the paths that belong to the login on its hosts, and reports whether the request was for one.
func (x *exchange) answerLogin() bool {
	if !x.table.loginHosts[x.host] || x.table.loginPage == nil || x.scheme != "https" && !isForMachines(x.host) {
		return false
	}
	switch x.request.URL.Path {
	case pass.ReturnPath:
		x.finishLogin()
	case pass.LogoutPath:
		if isEmbedded(x.request) && x.request.Header.Get("Sec-Fetch-Site") != "same-origin" {
			x.refuse(http.StatusForbidden, "A page of another address cannot log you out.")
			break
		}
		x.setOwnCookie(passCookie, "", 0)
		x.redirect(http.StatusSeeOther, x.urlAt(x.table.loginPage.entry.Host, "/logout"))
	case pass.KeysPath:
		x.Header().Set("Content-Type", "application/json")
		x.WriteHeader(http.StatusOK)
		_ = json.NewEncoder(x).Encode(pass.KeySet(x.table.Logins.Keys)) // the client may have gone
	default:
		return false
	}
	return true
}

// finishLogin turns the pass that the login page has sent into a cookie, if this browser has asked for it.
func (x *exchange) finishLogin() {
	query := x.request.URL.Query()
	to, v := query.Get("to"), x.table.passes.parse(query.Get("pass"))
	x.Header().Set("Referrer-Policy", "no-referrer")
	if !isLocalPath(to) {
		x.refuse(http.StatusBadRequest, "The login would lead to another address than this one.")
		return
	}
	if v == nil || !v.ValidFor(x.host, x.began) {
		x.refuse(http.StatusBadRequest, "This is no login for this address, or it has expired. Open the address again.")
		return
	}
	if !x.awaitMember(v) {
		x.refuse(http.StatusServiceUnavailable, "This machine has not heard of your login yet, or it has ended. Open the address again in a moment.")
		return
	}
	name := wordCookieOf(v.Proof.State)
	word := x.ownCookie(name + "=")
	switch {
	case word != "" && acl.Digest(word) == v.Proof.State:
		x.setOwnCookie(name, "", 0)
		x.setOwnCookie(passCookie, word+"."+v.header[0], v.Expiry.Time().Sub(x.began))
	case x.visitorOfCookie() == nil: // otherwise another tab has finished the same login
		x.refuse(http.StatusBadRequest, "This browser has not begun this login, took too long, or keeps no cookies. Open the address again.")
		return
	}
	x.redirect(http.StatusSeeOther, to)
}

// awaitMember waits a moment for the catalogue to bring a token that single sign-on has just made.
func (x *exchange) awaitMember(v *visitor) bool {
	patience := time.After(3 * time.Second)
	for t := x.table; !t.accepts(v, x.host, x.began); t = x.proxy.table.Load() {
		select {
		case <-t.replaced:
		case <-patience:
			return false
		case <-x.request.Context().Done():
			return false
		}
	}
	return true
}

// isLocalPath reports whether a browser would stay on its host when it is sent to a location.
func isLocalPath(location string) bool {
	return strings.HasPrefix(location, "/") && !strings.HasPrefix(location, "//") &&
		!strings.HasPrefix(location, `/\`) && !strings.ContainsFunc(location, func(c rune) bool { return c <= ' ' })
}
