package tags

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// maxRuleDepth limits the nesting of parentheses.
const maxRuleDepth = 20

// match is one of the OR-ed alternatives of a Traefik rule. The zero value represents a router without a rule.
type match struct {
	host, path string
	exact      bool
	headers    map[string]string
}

func (m match) route() *model.Route {
	r := &model.Route{Path: cmp.Or(m.path, "/"), Exact: m.exact, MatchHeaders: maps.Clone(m.headers)}
	if m.host != "" {
		r.Hosts = []string{m.host}
	}
	return r
}

// and returns the intersection of two matches.
func (m match) and(other match) (match, error) {
	if m.host != "" && other.host != "" || m.path != "" && other.path != "" {
		return m, errors.New("&& joins two hosts or two paths: use || for alternatives")
	}
	both := match{host: m.host + other.host, path: m.path + other.path, exact: m.exact || other.exact, headers: maps.Clone(m.headers)}
	for name, value := range other.headers {
		if _, found := both.headers[name]; found {
			return m, fmt.Errorf("&& joins two values of the header %.80q: use || for alternatives", name)
		}
		put(&both.headers, name, value)
	}
	return both, nil
}

// parseRule returns the alternatives of a rule of Traefik 2 or 3.
func parseRule(rule string) ([]match, error) { return (&ruleParser{rest: rule}).parse() }

func (p *ruleParser) parse() ([]match, error) {
	matches, err := p.alternatives(0)
	if err != nil {
		return nil, err
	}
	if strings.TrimSpace(p.rest) != "" && !p.lenient {
		return nil, p.expected("&& or ||")
	}
	for i := range matches {
		matches[i].host = cmp.Or(matches[i].host, model.AnyHost)
	}
	return matches, nil
}

type ruleParser struct {
	rest string
	// lenient makes the parser treat unsupported rule terms as matching every request.
	lenient bool
}

// accept consumes a token if it comes next.
func (p *ruleParser) accept(token string) (found bool) {
	p.rest, found = strings.CutPrefix(strings.TrimSpace(p.rest), token)
	return found
}

func (p *ruleParser) expected(what string) error {
	if p.rest == "" {
		return fmt.Errorf("it ends where %s should follow: write it like Host(`example.com`) && PathPrefix(`/api`)", what)
	}
	return fmt.Errorf("%s should come before %.20q: write it like Host(`example.com`) && PathPrefix(`/api`)", what, p.rest)
}

func tooManyMatches() error {
	return fmt.Errorf("it has more than %d alternatives: use a wildcard", model.MaxJobRoutes)
}

func (p *ruleParser) alternatives(depth int) ([]match, error) {
	var all []match
	for more := true; more; more = p.accept("||") {
		matches, err := p.conjunction(depth)
		if err != nil {
			return nil, err
		}
		if all = append(all, matches...); len(all) > model.MaxJobRoutes {
			return nil, tooManyMatches()
		}
	}
	return all, nil
}

func (p *ruleParser) conjunction(depth int) ([]match, error) {
	const maxTerms = 32
	all := []match{{}}
	for terms := 0; terms == 0 || p.accept("&&"); terms++ {
		matches, err := p.term(depth)
		if err != nil {
			return nil, err
		}
		if terms == maxTerms {
			return nil, fmt.Errorf("&& joins more than %d matchers: shorten it", maxTerms)
		}
		if len(all)*len(matches) > model.MaxJobRoutes {
			return nil, tooManyMatches()
		}
		var product []match
		for _, left := range all {
			for _, right := range matches {
				both, err := left.and(right)
				if err != nil {
					return nil, err
				}
				product = append(product, both)
			}
		}
		all = product
	}
	return all, nil
}

func (p *ruleParser) term(depth int) ([]match, error) {
	switch {
	case depth > maxRuleDepth:
		return nil, fmt.Errorf("parentheses are nested more than %d deep: simplify it", maxRuleDepth)
	case p.lenient && p.accept("!"):
		_, err := p.term(depth + 1)
		return []match{{}}, err
	case p.accept("!"):
		return nil, errors.New("a route cannot exclude requests with !: give them a router of their own, since the longest path wins")
	case p.accept("("):
		matches, err := p.alternatives(depth + 1)
		if err == nil && !p.accept(")") {
			err = p.expected(")")
		}
		return matches, err
	}
	after := strings.TrimLeftFunc(p.rest, unicode.IsLetter)
	name := p.rest[:len(p.rest)-len(after)]
	if name == "" {
		return nil, p.expected("a matcher")
	}
	p.rest = after
	arguments, err := p.arguments()
	if err != nil {
		return nil, err
	}
	matches, err := matcher(name, arguments)
	if err != nil && p.lenient && !strings.HasPrefix(strings.ToLower(name), "host") {
		return []match{{}}, nil
	}
	return matches, err
}

func (p *ruleParser) arguments() ([]string, error) {
	if !p.accept("(") {
		return nil, p.expected("(")
	}
	var arguments []string
	for more := true; more; more = p.accept(",") {
		p.rest = strings.TrimSpace(p.rest)
		quoted, err := strconv.QuotedPrefix(p.rest)
		if err != nil || quoted[0] == '\'' {
			return nil, p.expected("a text in backticks")
		}
		p.rest = p.rest[len(quoted):]
		text, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it
		arguments = append(arguments, text)
	}
	if !p.accept(")") {
		return nil, p.expected(")")
	}
	return arguments, nil
}

func matcher(name string, arguments []string) ([]match, error) {
	kind := strings.ToLower(name)
	if kind == "header" || kind == "headers" {
		if len(arguments) != 2 {
			return nil, fmt.Errorf("%s takes a name and a value: write it like Header(`X-Version`, `2`)", name)
		}
		return []match{{headers: map[string]string{headerName(arguments[0]): arguments[1]}}}, nil
	}
	var matches []match
	for _, text := range arguments {
		var m match
		switch kind {
		case "host", "hostheader":
			m.host = model.CanonicalHost(text)
		case "hostregexp":
			if m.host = wildcardOf(text); m.host == "" {
				return nil, fmt.Errorf("HostRegexp(%.80q) is more than a wildcard for the first label: list the names with Host", text)
			}
		case "path", "pathprefix":
			if strings.Contains(text, "{") {
				return nil, fmt.Errorf("the path %.80q has a pattern or a variable: use PathPrefix with the part before it", text)
			}
			if m.path, m.exact = text, kind == "path"; !m.exact {
				m.path = prefixPath(text)
			}
		case "clientip":
			return nil, errors.New("a route cannot depend on ClientIP: use an ipallowlist middleware")
		default:
			return nil, fmt.Errorf("the matcher %.40s is not understood: use Host, Path, PathPrefix and Header", name)
		}
		if text == "" || m.host == "" && m.path == "" {
			return nil, fmt.Errorf("%s has an empty argument: fill it in, or set the variable that it comes from", name)
		}
		matches = append(matches, m)
	}
	return matches, nil
}

// wildcardOf returns the host that a HostRegexp stands for, or "" if it has no simple form.
func wildcardOf(pattern string) string {
	const anyLabel = `(?:\.|\[\^\.\]|\[(?:a-z|A-Z|0-9|\\w|\\?-|_)+\]|\\w)[+*]`
	pattern = strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(pattern, "(?i)"), "^"), "$")
	label := regexp.MustCompile(`^(?:\{\w+(?::` + anyLabel + `)?\}|\(` + anyLabel + `\)|` + anyLabel + `)`).FindString(pattern)
	host := strings.ReplaceAll(pattern[len(label):], `\.`, ".")
	switch {
	case label != "" && host == "" && strings.Contains(label, ".") && !strings.Contains(label, "["):
		return model.AnyHost
	case label != "" && strings.HasPrefix(host, "."):
		host = "*" + host
	case label != "":
		return ""
	}
	if host = model.CanonicalHost(host); model.CheckHost(host) != nil {
		return ""
	}
	return host
}

// headerName writes the name of a header in the usual case, so that two spellings are one key.
func headerName(name string) string {
	words := strings.Split(strings.ToLower(name), "-")
	for i, word := range words {
		if word != "" && word[0] <= unicode.MaxASCII {
			words[i] = strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return strings.Join(words, "-")
}

// put sets a header in a map that may be nil.
func put(headers *map[string]string, name, value string) {
	seq.Put(headers, headerName(name), value)
}
