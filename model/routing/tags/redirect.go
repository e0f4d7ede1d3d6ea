package tags

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"

	"github.com/steppe-project/steppe/model"
)

const (
	// marker and someHost are placeholders for testing a redirect pattern: marker for the rest of a request's path, and
	// someHost for a name that a wildcard matches.
	marker   = "/rest.of/the-path"
	someHost = "some-host.invalid"
	// maxPattern and maxPaths limit a redirect's pattern, and the paths that it lists as alternatives.
	maxPattern = 500
	maxPaths   = 8
)

func complexRedirect() error {
	return errors.New("the regex is more than a host and literal paths with an optional (.*) at the end: simplify it, or let the service redirect")
}

// redirectRegex infers a redirect's target by running its pattern on sample URLs. A pattern that matches only some of the
// router's paths produces additional routes.
func (b *builder) redirectRegex(s settings) error {
	pattern, replacement := s.take("regex"), s.take("replacement")
	permanent, err := s.takeBool("permanent")
	if err != nil {
		return err
	}
	paths, open := redirectedPaths(pattern)
	re, err := regexp.Compile(pattern)
	if err != nil || len(paths) == 0 || b.target != b.c.Path {
		return complexRedirect()
	}
	for _, path := range paths {
		route := &model.Route{Hosts: b.c.Hosts, Path: prefixPath(path), Exact: !open, MatchHeaders: b.c.MatchHeaders}
		if !open && path != "" {
			route.Path = path
		}
		_, covers := below(b.c.Path, route.Path)
		whole := open && covers || b.c.Exact && b.c.Path == route.Path
		if whole {
			route.Path, route.Exact = b.c.Path, b.c.Exact
		} else if _, within := below(route.Path, b.c.Path); !within || b.c.Exact {
			continue
		}
		if route.Redirect, err = b.tryRedirect(re, replacement, route, whole); err != nil {
			return err
		} else if route.Redirect == nil {
			continue
		}
		if permanent {
			route.Redirect.Status = 301
		}
		if !whole {
			route.Hosts = append([]string(nil), route.Hosts...)
			b.redirects = append(b.redirects, route)
		} else if b.c.Redirect == nil {
			b.c.Redirect = route.Redirect
		}
	}
	return nil
}

// tryRedirect returns where the pattern redirects a route's requests. It returns nil if they are not redirected, or only to HTTPS.
func (b *builder) tryRedirect(re *regexp.Regexp, replacement string, route *model.Route, whole bool) (*model.RouteRedirect, error) {
	host := someHost
	if len(route.Hosts) > 0 && !strings.HasPrefix(route.Hosts[0], "*") {
		host = route.Hosts[0]
	}
	rest := host + route.Path
	if !route.Exact {
		rest = strings.TrimSuffix(rest, "/") + marker
	}
	url := "https://" + rest
	if b.c.plain && !b.c.secure || (b.c.plain || !b.c.secure) && !re.MatchString(url) {
		url = "http://" + rest
	}
	to := re.ReplaceAllString(url, replacement)
	switch {
	case to != url && to == "https://"+rest && whole:
		b.c.upgrades = true
		return nil, nil
	case host == someHost:
		return nil, errors.New("the router has no single host to try the regex on: name its hosts with Host")
	case to == url:
		return nil, nil
	case to == "https://"+rest:
		return nil, complexRedirect()
	}
	to, keepsPath := strings.CutSuffix(to, marker)
	if strings.Contains(to, marker[1:]) {
		return nil, complexRedirect()
	}
	return &model.RouteRedirect{To: to, DropPath: !keepsPath}, nil
}

// redirectedPaths returns the literal paths in a URL pattern, or none if the pattern is too complex. open is set if the pattern
// also matches everything below those paths.
func redirectedPaths(pattern string) (paths []string, open bool) {
	if len(pattern) > maxPattern {
		return nil, false
	}
	pattern = strings.NewReplacer(`\/`, "/", "[^/]", "[^_]", "[^#]*", ".*").Replace(pattern)
	pattern, anchored := strings.CutSuffix(pattern, "$")
	for _, tail := range []string{"(.*)", "(.+)", "(/.*)?", "(/.*)", ".*"} {
		if pattern, open = strings.CutSuffix(pattern, tail); open {
			break
		}
	}
	if head, found := strings.CutSuffix(pattern, ".*)"); found && !open {
		pattern, open = head+")", true
	}
	_, afterScheme, found := strings.Cut(pattern, "://")
	if !found {
		return nil, false
	}
	start := strings.IndexByte(afterScheme, '/')
	if start < 0 {
		return []string{"/"}, open || !anchored
	}
	if start > 0 && afterScheme[start-1] == '(' {
		start--
	}
	tree, err := syntax.Parse(afterScheme[start:], syntax.Perl)
	if err != nil {
		return nil, false
	}
	paths = literals(tree)
	// If the pattern is not anchored at the end, the rest of the URL is kept after the replacement.
	return paths, open || !anchored
}

// literals returns all strings that a regular expression matches, or none if there are more than a few. It treats a dot as a
// literal dot, which is nearly always what the author meant.
func literals(re *syntax.Regexp) []string {
	switch re.Op {
	case syntax.OpLiteral:
		return []string{string(re.Rune)}
	case syntax.OpEmptyMatch:
		return []string{""}
	case syntax.OpAnyCharNotNL:
		return []string{"."}
	case syntax.OpCapture, syntax.OpConcat, syntax.OpAlternate, syntax.OpQuest:
	default:
		return nil
	}
	var texts []string
	if re.Op != syntax.OpAlternate {
		texts = []string{""}
	}
	for _, sub := range re.Sub {
		parts := literals(sub)
		if re.Op == syntax.OpAlternate || re.Op == syntax.OpQuest {
			texts = append(texts, parts...)
		} else {
			texts = concatenations(texts, parts)
		}
		if len(parts) == 0 || len(texts) > maxPaths {
			return nil
		}
	}
	return texts
}

func concatenations(heads, tails []string) []string {
	var texts []string
	for _, head := range heads {
		for _, tail := range tails {
			texts = append(texts, head+tail)
		}
	}
	return texts
}
