package kubernetes

import (
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
)

// snippetToken matches a comment, the end of a directive, or one of its words. Blocks, variables and escapes match nothing.
var snippetToken = lazy.Regexp(`^\s*(?:#[^\n]*|(;)|("[^"$\\]*"|'[^'$\\]*'|[^\s;"'$\\{}#]+)(?:\s|(;)))`)

// directives splits a piece of nginx's configuration. It reports false unless that is a plain list of directives.
func directives(text string) (all [][]string, ok bool) {
	var words []string
	for strings.TrimSpace(text) != "" {
		m := snippetToken().FindStringSubmatch(text)
		if m == nil {
			return nil, false
		}
		text = text[len(m[0]):]
		if word := m[2]; word != "" && strings.ContainsAny(word[:1], `"'`) {
			words = append(words, word[1:len(word)-1])
		} else if word != "" {
			words = append(words, word)
		}
		if m[1]+m[3] != "" && words != nil {
			all, words = append(all, words), nil
		}
	}
	return all, words == nil
}

// snippets converts those that only compress, or set fixed headers. Any other directive may be a protection.
func (o *annotations) snippets() {
	for _, name := range []string{"server-snippet", "configuration-snippet"} { // the inner one wins
		text := o.take(name)
		if text == "" {
			continue
		}
		all, ok := directives(text)
		for _, words := range all {
			ok = ok && applyDirective(&o.route, name == "server-snippet", words[0], words[1:])
		}
		switch {
		case !ok:
			o.refuse(name, "only gzip and fixed headers are understood, and skipping the rest could drop a protection: "+
				"delete it if the service is safe without it")
		case name == "server-snippet":
			o.note(o.lineOf(name), differs, "server-snippet: it applies to the paths of this Ingress, and not to others of its hosts")
		}
	}
}

// applyDirective reports whether a route can do what a directive says.
func applyDirective(r *model.Route, ofServer bool, name string, args []string) bool {
	switch name {
	case "gzip":
		r.Compress = len(args) == 1 && args[0] == "on"
		return r.Compress || len(args) == 1 && args[0] == "off"
	case "proxy_set_header": // nginx does not pass a server's on to its locations, which have their own
		if len(args) != 2 || ofServer {
			return false
		}
		r.RequestHeaders = withHeader(r.RequestHeaders, args[0], args[1])
		return true
	case "more_set_headers", "more_clear_headers":
		for _, arg := range args {
			header, value, _ := strings.Cut(arg, ":")
			if strings.HasPrefix(arg, "-") || strings.Contains(header, "*") { // a condition, or a pattern
				return false
			}
			if name == "more_clear_headers" {
				value = ""
			}
			r.ResponseHeaders = withHeader(r.ResponseHeaders, header, strings.TrimSpace(value))
		}
		return len(args) > 0
	}
	return false
}
