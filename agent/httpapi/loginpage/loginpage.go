// Package loginpage serves the page on which teammates log in for the routes that have a login.
//
// It has a host name to itself, so no app ever sees a token. Its cookie has a signed session and no token either. Package pass
// describes what it sends to the other hosts.
package loginpage

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	sessionCookie = "__Host-steppe-login"
	// An attemptCookie remembers a single sign-on while the visitor is at the provider. Each attempt has its own.
	attemptCookie = sessionCookie + "-"
	attemptLife   = 10 * time.Minute
	callbackPath  = "/callback"
	// patience bounds a request, which may wait for the provider.
	patience = 30 * time.Second
)

// visit is one request.
type visit struct {
	ctx     context.Context
	servers rpc.Caller
	w       http.ResponseWriter
	r       *http.Request
	// page is the URL at which the browser has found the page.
	page *url.URL
	// to is where the visitor wants to go, or nil, and state is from the proxy there.
	to    *url.URL
	state string
}

// Serve answers a request below routing.LoginPrefix that has come through the ingress.
func Serve(servers rpc.Caller, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	v := &visit{ctx: ctx, servers: servers, w: w, r: r, page: &url.URL{Scheme: cmp.Or(r.Header.Get("X-Forwarded-Proto"), "https"), Host: r.Host}}
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Referrer-Policy", "same-origin")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Security-Policy", contentPolicy())
	if err := v.dispatch(); err != nil {
		v.fail(err)
	}
}

func (v *visit) dispatch() error {
	if new(http.CrossOriginProtection).Check(v.r) != nil {
		return model.Errorf(model.CodeDenied, "a page of another address has sent this form")
	}
	if err := v.setDestination(v.r.FormValue("to"), v.r.FormValue("state")); err != nil {
		return err
	}
	switch v.r.Method + " " + cmp.Or(strings.TrimPrefix(v.r.URL.Path, routing.LoginPrefix), "/") {
	case "GET /":
		return v.proceed(v.request())
	case "POST /token":
		return v.withToken()
	case "POST /sso":
		return v.beginSignOn()
	case "GET " + callbackPath:
		return v.finishSignOn()
	case "GET /logout":
		return v.logOut()
	case "GET " + pass.ExchangePath:
		return v.exchange()
	}
	return model.Errorf(model.CodeNotFound, "there is no such page")
}

// setDestination checks the form of a return address. The servers check that its host has a login.
func (v *visit) setDestination(to, state string) error {
	if to == "" {
		return nil
	}
	u, err := url.Parse(to)
	if err != nil || u.Scheme != v.page.Scheme || u.Port() != v.page.Port() || u.User != nil || u.Hostname() == "" || state == "" {
		return model.Errorf(model.CodeInvalid, "the address to return to is none of this cluster's")
	}
	v.to, v.state = u, state
	return nil
}

func (v *visit) options() msg.WriteOptions { return msg.WriteOptions{From: v.r.RemoteAddr} }

// request returns the question about the visitor's session and destination.
func (v *visit) request() *msg.LoginRequest {
	r := &msg.LoginRequest{WriteOptions: v.options(), Page: model.CanonicalHost(v.page.Hostname()), State: v.state}
	if cookie, err := v.r.Cookie(sessionCookie); err == nil {
		r.Session = cookie.Value
	}
	if v.to != nil {
		r.Host = model.CanonicalHost(v.to.Hostname())
	}
	return r
}

// proceed sends a visitor on who is known and admitted, and shows the form to any other.
func (v *visit) proceed(r *msg.LoginRequest) error {
	out, err := msg.LoginVisit.Call(v.ctx, v.servers, r)
	switch {
	case err != nil:
		return err
	case out.Name == "" && r.Secret != "":
		return v.showForm(http.StatusUnauthorized, "This token is not known, or has expired.")
	case out.Name == "":
		return v.showForm(http.StatusOK, "")
	}
	pass.SetCookie(v.w, sessionCookie, out.Session, time.Until(time.Unix(out.Expires, 0)))
	switch {
	case v.to == nil:
		v.show(http.StatusOK, "Logged in", paragraph("You are logged in as "+out.Name+".")+logoutLink)
	case out.Pass == "":
		return v.showForm(http.StatusForbidden,
			"You are logged in as "+out.Name+", who has no access to this address. Ask an administrator, or log in as somebody else.")
	default:
		to := "/" + strings.TrimLeft(v.to.RequestURI(), "/")
		if v.to.Fragment != "" {
			to += "#" + v.to.EscapedFragment()
		}
		query := url.Values{"pass": {out.Pass}, "to": {to}}
		back := url.URL{Scheme: v.to.Scheme, Host: v.to.Host, Path: pass.ReturnPath, RawQuery: query.Encode()}
		http.Redirect(v.w, v.r, back.String(), http.StatusSeeOther)
	}
	return nil
}

// withToken logs in with a token, or with the link of an invitation.
func (v *visit) withToken() error {
	r := v.request()
	r.Session, r.Secret = "", strings.TrimSpace(v.r.PostFormValue("token"))
	if _, code, invited := strings.Cut(r.Secret, "invitation="); invited {
		out, err := msg.ACLExchange.Call(v.ctx, v.servers, &msg.ACLSecretRequest{WriteOptions: v.options(), Secret: code})
		if model.CodeOf(err) == model.CodeDenied {
			return v.showForm(http.StatusUnauthorized, "This invitation is not known, was used before, or has expired.")
		} else if err != nil {
			return err
		}
		v.showToken(out.Row.Token.SecretID)
		return nil
	}
	return v.proceed(r)
}

func (v *visit) signOnRequest(attempt url.Values) *msg.ACLLoginRequest {
	login := acl.Login{AuthMethodName: attempt.Get("method"), ClientNonce: attempt.Get("nonce"), RedirectURI: v.page.String() + callbackPath}
	return &msg.ACLLoginRequest{WriteOptions: v.options(), Login: login}
}

func attemptCookieOf(oauthState string) string { return attemptCookie + acl.Digest(oauthState)[:8] }

func (v *visit) beginSignOn() error {
	attempt := url.Values{"method": {v.r.PostFormValue("method")}, "nonce": {rand.Text()}}
	if v.to != nil {
		to := *v.to
		if len(url.QueryEscape(to.String())) > maxAddressBytes { // it would not fit into the cookie
			to = url.URL{Scheme: to.Scheme, Host: to.Host, Path: "/"}
		}
		attempt["to"], attempt["state"] = []string{to.String()}, []string{v.state}
	}
	out, err := msg.ACLAuthURL.Call(v.ctx, v.servers, v.signOnRequest(attempt))
	if err != nil {
		return err
	}
	provider, err := url.Parse(out.AuthURL)
	if err != nil {
		return err
	}
	pass.SetCookie(v.w, attemptCookieOf(provider.Query().Get("state")), attempt.Encode(), attemptLife)
	http.Redirect(v.w, v.r, out.AuthURL, http.StatusSeeOther)
	return nil
}

const maxAddressBytes = 2000

func (v *visit) finishSignOn() error {
	answer := v.r.URL.Query()
	cookie, err := v.r.Cookie(attemptCookieOf(answer.Get("state")))
	if err != nil {
		return model.Errorf(model.CodeInvalid, "this browser has not begun this login, or took too long: open the app's address again")
	}
	pass.SetCookie(v.w, cookie.Name, "", 0)
	attempt, _ := url.ParseQuery(cookie.Value) // what is malformed fails the servers' check
	v.to = nil
	if err := v.setDestination(attempt.Get("to"), attempt.Get("state")); err != nil {
		return err
	}
	if problem := answer.Get("error"); problem != "" {
		return v.showForm(http.StatusUnauthorized, "The provider has refused the login: "+cmp.Or(answer.Get("error_description"), problem))
	}
	completion := v.signOnRequest(attempt)
	completion.Login.State, completion.Login.Code, completion.Login.Iss = answer.Get("state"), answer.Get("code"), answer.Get("iss")
	out, err := msg.ACLCompleteAuth.Call(v.ctx, v.servers, completion)
	if err != nil {
		return err
	}
	r := v.request()
	r.Secret, r.Disposable = out.Row.Token.SecretID, true
	return v.proceed(r)
}

func (v *visit) logOut() error {
	if destination := v.r.Header.Get("Sec-Fetch-Dest"); destination != "" && destination != "document" {
		return model.Errorf(model.CodeDenied, "a page of another address cannot log you out")
	}
	r := v.request()
	if r.Session != "" {
		_, err := msg.LoginEnd.Call(v.ctx, v.servers, r)
		if model.CodeOf(err) == model.CodeInvalid {
			pass.SetCookie(v.w, sessionCookie, "", 0)
			v.show(http.StatusOK, "Logged out here", alert("This browser is logged out, but "+err.Error()+"."))
			return nil
		}
		if err != nil {
			return model.Errorf(model.CodeOf(err), "you are not logged out everywhere yet, so load this page again: %w", err)
		}
	}
	pass.SetCookie(v.w, sessionCookie, "", 0)
	v.show(http.StatusOK, "Logged out", paragraph("You are logged out."))
	return nil
}

// exchange tells a proxy who holds the token that a script has sent.
func (v *visit) exchange() error {
	r := v.request()
	r.Session, r.Secret, r.Host = "", v.r.Header.Get(pass.TokenHeader), v.r.FormValue("host")
	out, err := msg.LoginVisit.Call(v.ctx, v.servers, r)
	switch {
	case err != nil:
		return err
	case out.Name == "":
		v.w.WriteHeader(http.StatusUnauthorized)
	case out.Pass == "":
		v.w.WriteHeader(http.StatusForbidden)
	default:
		_, _ = io.WriteString(v.w, out.Pass) // the proxy may have gone
	}
	return nil
}
