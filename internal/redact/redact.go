// Package redact removes secrets from another service's response, so that it can be shown to users. Error pages often echo part
// of the request.
package redact

import (
	"encoding/json"
	"html"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/lazy"
)

const (
	// MaxInput is how many bytes of a response are examined, and maxOutput is how many are shown.
	MaxInput  = 16 << 10
	maxOutput = 250
	// A secret of at least minSecret characters is masked even inside a longer word. A fragment of a secret is masked if it has
	// at least minPart characters.
	minSecret = 4
	minPart   = 10
	mask      = "***"
)

var (
	markup = lazy.Regexp(`(?is)<style.*?(</style>|$)|<script.*?(</script>|$)|<[^>]*(>|$)`)
	words  = lazy.Regexp(`[\pL\pN]+`)
)

// OfRequest returns the parts of a request that may be secret: its path, query and credentials.
func OfRequest(req *http.Request) []string {
	user, password, _ := req.BasicAuth()
	_, credentials, _ := strings.Cut(req.Header.Get("Authorization"), " ")
	secrets := []string{user, password, credentials, req.URL.RawQuery, req.URL.EscapedPath(), req.URL.Path}
	secrets = append(secrets, strings.FieldsFunc(req.URL.Path, func(r rune) bool { return r == '/' || r == ':' })...)
	for _, values := range req.URL.Query() {
		secrets = append(secrets, values...)
	}
	return secrets
}

// Answer returns the beginning of a response body as one line of printable text, with HTML and the given secrets removed.
func Answer(text string, secrets []string) string {
	text = strings.TrimSpace(text[:min(len(text), MaxInput)])
	if text == "" {
		return ""
	}
	hide := hider(secrets)
	text = hide.Replace(text)
	if strings.HasPrefix(text, "<") && strings.Contains(text, "</") {
		text = hide.Replace(html.UnescapeString(markup().ReplaceAllString(text, " ")))
	}
	text = words().ReplaceAllStringFunc(text, func(word string) string {
		lower := strings.ToLower(word)
		for _, secret := range secrets {
			if word == secret || len(word) >= minPart && strings.Contains(strings.ToLower(secret), lower) {
				return mask
			}
		}
		return word
	})
	text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
	if len(text) > maxOutput {
		text = text[:maxOutput] + "..."
	}
	return strings.ToValidUTF8(text, "")
}

// hider replaces the secrets in their usual encodings, the longest first.
func hider(secrets []string) *strings.Replacer {
	var forms []string
	for _, s := range secrets {
		if len(s) < minSecret {
			continue
		}
		quoted, _ := json.Marshal(s) // a string always has an encoding
		escaped := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s)
		forms = append(forms, s, url.QueryEscape(s), url.PathEscape(s), html.EscapeString(s))
		forms = append(forms, string(quoted[1:len(quoted)-1]), escaped, strings.ReplaceAll(escaped, "/", `\/`))
	}
	slices.SortFunc(forms, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, form := range forms {
		pairs = append(pairs, form, mask)
	}
	return strings.NewReplacer(pairs...)
}
