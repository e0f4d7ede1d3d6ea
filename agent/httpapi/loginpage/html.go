package loginpage

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"html"
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const layout = `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>%[1]s</title>
<style>
:root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
main { max-width: 24rem; margin: 12vh auto; padding: 0 1rem }
h1 { font-size: 1.3rem; overflow-wrap: anywhere }
form { display: grid; gap: .5rem; margin: 1.25rem 0 }
input, button { font: inherit; padding: .5rem .75rem; min-width: 0 }
[role=alert] { border-left: 4px solid #c2410c; padding-left: .75rem; overflow-wrap: anywhere }
</style>
<main><h1>%[1]s</h1>
%[2]s
</main></html>
`

// keepFragment adds the part of the address after # to the forms. Redirects carry it along, but no server sees it.
const keepFragment = `for (const to of document.getElementsByName('to')) if (!to.value.includes('#')) to.value += location.hash`

func contentPolicy() string {
	sum := sha256.Sum256([]byte(keepFragment))
	return "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'; script-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

const logoutLink = `<p><a href="/logout">Log out</a></p>`

func paragraph(text string) string { return "<p>" + html.EscapeString(text) + "</p>" }

func alert(text string) string { return `<p role="alert">` + html.EscapeString(text) + "</p>" }

func hidden(name, value string) string {
	return fmt.Sprintf(`<input type="hidden" name="%s" value="%s">`, name, html.EscapeString(value))
}

// show answers with a page. body is HTML.
func (v *visit) show(status int, title, body string) {
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.w.WriteHeader(status)
	fmt.Fprintf(v.w, layout, html.EscapeString(title), body)
}

// destination returns the fields with which a form keeps the visitor's way.
func (v *visit) destination() string {
	if v.to == nil {
		return ""
	}
	return hidden("to", v.to.String()) + hidden("state", v.state)
}

// showToken follows an invitation, whose link works only once.
func (v *visit) showToken(secret string) {
	v.show(http.StatusOK, "You are invited", paragraph("This is your token. Keep it in a password manager: you need it for your next login, "+
		"and for the console.")+`<form method="post" action="/token">`+v.destination()+
		`<input name="token" aria-label="Your token" readonly value="`+html.EscapeString(secret)+`"><button>Continue</button></form>`)
}

// showForm offers the ways to log in. problem may be empty.
func (v *visit) showForm(status int, problem string) error {
	methods, err := msg.ACLRead.Call(v.ctx, v.servers, &msg.ACLQuery{Noun: acl.AuthMethods})
	if err != nil {
		return err
	}
	title, destination, body := "Log in", v.destination(), ""
	if v.to != nil {
		title = "Log in to " + v.to.Hostname()
	}
	if problem != "" {
		body = alert(problem)
	}
	for _, row := range methods.Rows {
		if m := row.Method; m.Type == acl.MethodOIDC {
			body += fmt.Sprintf(`<form method="post" action="/sso">%s%s<button>Log in with %s</button></form>`,
				destination, hidden("method", m.Name), html.EscapeString(m.Name))
		}
	}
	body += `<form method="post" action="/token">` + destination + `<label for="token">Your token, or the link of your invitation</label>` +
		`<input id="token" name="token" type="password" autocomplete="current-password" required><button>Log in</button></form>`
	v.show(status, title, body+"<script>"+keepFragment+"</script>")
	return nil
}

func (v *visit) fail(err error) {
	status, text := http.StatusBadRequest, err.Error()
	switch model.CodeOf(err) {
	case model.CodeInvalid, model.CodeNotFound, model.CodeDenied:
	default: // such an error may name the cluster's machines
		status, text = http.StatusServiceUnavailable, "the cluster's servers do not answer now: try again in a moment"
	}
	v.show(status, "The login has failed", alert("Reason: "+text+"."))
}
