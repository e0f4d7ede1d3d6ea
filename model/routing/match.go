package routing

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Errors of Match. They are shown to the client.
var (
	errNotAPath  = errors.New("the path does not begin with a slash")
	errAmbiguous = errors.New(`servers could read the path as one that is protected or not published, because it has one of %2F \ ; // or a hidden ".."`)
	errSpelling  = errors.New("the path differs from that of a protected route only in letter case or a final slash")
)

// Matcher finds the routes for a request. It is safe for concurrent use.
type Matcher struct {
	names     map[string]*site
	wildcards map[string]*site // keyed by the domain after "*."
	// deep has the wildcards of Gateway API again, which also stand for several labels.
	deep    map[string]*site
	anyHost *site
}

// site holds the routes of one host.
type site struct {
	namespace string
	paths     node
	// folded holds the same routes with normalized paths, to model backends that ignore case and a trailing slash.
	folded  node
	guarded bool
	// restricted holds the normalized first path segment of each restricted route, or "" if its path has no segment.
	restricted map[string]bool
}

// node is a segment in a tree of paths.
type node struct {
	children      map[string]*node
	exact, prefix variants
}

// variants are the routes of one path, sorted so that the most specific come first.
type variants []*variant

// variant holds the routes of one path that match on the same header names, keyed by the header values.
type variant struct {
	names    []string // sorted, in lower case
	rank     int      // see specificity
	byValues map[string][]*Entry
}

// NewMatcher builds a Matcher for the active routes, as returned by InForce.
func NewMatcher(entries []*Entry) *Matcher {
	none := &Matcher{names: map[string]*site{}, wildcards: map[string]*site{}, deep: map[string]*site{}}
	return none.With(entries, entries)
}

// With returns a Matcher for other routes, which differ from those of m only at the hosts of the changed ones.
func (m *Matcher) With(entries, changed []*Entry) *Matcher {
	m = &Matcher{names: maps.Clone(m.names), wildcards: maps.Clone(m.wildcards), deep: maps.Clone(m.deep)}
	hosts := map[string]bool{}
	for _, e := range changed {
		hosts[e.Host] = true
		if parent, wildcard := strings.CutPrefix(e.Host, "*."); wildcard {
			delete(m.wildcards, parent)
			delete(m.deep, parent)
		} else {
			delete(m.names, e.Host)
		}
	}
	for _, e := range entries {
		if hosts[e.Host] {
			m.add(e)
		}
	}
	m.anyHost = m.names[model.AnyHost]
	return m
}

func (m *Matcher) add(e *Entry) {
	parent, wildcard := strings.CutPrefix(e.Host, "*.")
	if !wildcard {
		addToSite(m.names, e.Host, e)
		return
	}
	addToSite(m.wildcards, parent, e)
	if e.Gateway != nil {
		addToSite(m.deep, parent, e)
	}
}

func addToSite(sites map[string]*site, key string, e *Entry) {
	if sites[key] == nil {
		sites[key] = &site{namespace: e.Namespace}
	}
	s := sites[key]
	s.guarded = s.guarded || guarded(e)
	s.noteRestriction(e)
	s.paths.add(routeSegments(e.Route), e)
	s.folded.add(fold(routeSegments(e.Route)), e)
}

func guarded(e *Entry) bool { return e.Route.Guarded() }

// restricts reports whether the route imposes a restriction that a client might try to bypass.
func restricts(e *Entry) bool {
	return guarded(e) || e.Fails() != 0 || e.Route.RateLimit != nil || e.Route.MaxBodyBytes > 0
}

func (s *site) noteRestriction(e *Entry) {
	if !restricts(e) {
		return
	}
	seq.Put(&s.restricted, cmp.Or(fold(routeSegments(e.Route))...), true)
}

func routeSegments(r *model.Route) []string {
	path := cmp.Or(r.Path, "/")
	if !r.Exact {
		path = strings.TrimSuffix(path, "/")
	}
	return strings.Split(path, "/")[1:]
}

func (n *node) add(segments []string, e *Entry) {
	for _, segment := range segments {
		if n.children == nil {
			n.children = map[string]*node{}
		}
		if n.children[segment] == nil {
			n.children[segment] = &node{}
		}
		n = n.children[segment]
	}
	if e.Route.Exact {
		n.exact.add(e)
	} else {
		n.prefix.add(e)
	}
}

func (list *variants) add(e *Entry) {
	wanted := map[string]string{}
	for name, value := range e.Route.MatchHeaders {
		wanted[strings.ToLower(name)] = value
	}
	names := seq.SortedKeys(wanted)
	i, found := slices.BinarySearchFunc(*list, names, func(v *variant, names []string) int {
		return cmp.Or(specificity(names)-v.rank, slices.Compare(v.names, names))
	})
	if !found {
		*list = slices.Insert(*list, i, &variant{names: names, rank: specificity(names), byValues: map[string][]*Entry{}})
	}
	v := (*list)[i]
	key := v.values(func(name string) string { return wanted[name] })
	v.byValues[key] = strictest(append(v.byValues[key], e))
}

// strictest selects which of several routes with the same match receive requests. If any is guarded, the unguarded ones get
// none, because a client could otherwise retry until it hit one.
func strictest(entries []*Entry) []*Entry {
	for _, strict := range []func(*Entry) bool{(*Entry).Closes, guarded} {
		if slices.ContainsFunc(entries, strict) {
			return seq.Select(entries, strict)
		}
	}
	return entries
}

func (v *variant) values(header func(string) string) string {
	key := ""
	for _, name := range v.names {
		key += header(name) + "\n"
	}
	return key
}

func (list variants) find(header func(string) string) (best []*Entry) {
	for i, v := range list {
		if best != nil && v.rank < list[i-1].rank {
			break
		}
		if entries := v.byValues[v.values(header)]; entries != nil && (best == nil || entries[0].precedes(best[0])) {
			best = entries
		}
	}
	return best
}

// find returns the best routes for decoded segments, and how many of the segments they match.
func (n *node) find(segments []string, header func(string) string) (entries []*Entry, depth int) {
	if len(segments) == 0 {
		entries = n.exact.find(header)
	} else if child := n.children[segments[0]]; child != nil {
		entries, depth = child.find(segments[1:], header)
		depth++
	}
	if entries != nil {
		return entries, depth
	}
	return n.prefix.find(header), 0
}

// Match is the result of a lookup.
type Match struct {
	// Entries is empty if no route matches. If there are several, requests are split by their weights.
	Entries []*Entry
	// Path is the request's path without dot segments, still percent-encoded.
	Path string
	// Rest is the end of Path, below the route's own path. It is empty or begins with a slash.
	Rest string
}

// Match looks up a request by its canonical host without a port, its percent-encoded path, and its headers. It returns an error
// if a backend could interpret the path in a way that bypasses a route's access checks. header is called with lower-case names,
// and may be nil.
func (m *Matcher) Match(host, path string, header func(name string) string) (Match, error) {
	path = cmp.Or(path, "/")
	if path[0] != '/' {
		return Match{}, errNotAPath
	}
	if header == nil {
		header = func(string) string { return "" }
	}
	path = removeDots(path)
	sites := m.sites(host)
	var buffer [16]string
	segments := reading(0).segments(buffer[:0], path)
	entries, depth := sites.find(segments, header)
	if entries == nil {
		return Match{Path: path}, nil
	}
	if err := sites.checkReadings(path, entries[0], header); err != nil {
		return Match{Path: path}, err
	}
	return Match{Entries: entries, Path: path, Rest: skipSegments(path, depth)}, nil
}

// Serves reports whether any route is for a host.
func (m *Matcher) Serves(host string) bool { return m.sites(host) != levels{} }

// levels are the sites that can match a host, most specific first. Some may be nil.
type levels [4]*site

func (m *Matcher) sites(host string) levels {
	_, parent, _ := strings.Cut(host, ".")
	sites := levels{m.names[host], m.wildcards[parent], nil, m.anyHost}
	for len(m.deep) > 0 && parent != "" && sites[2] == nil {
		_, parent, _ = strings.Cut(parent, ".")
		sites[2] = m.deep[parent]
	}
	owner := cmp.Or(sites[:]...)
	for i, s := range sites {
		if s != nil && s.namespace != owner.namespace {
			sites[i] = nil
		}
	}
	return sites
}

func (l levels) find(segments []string, header func(string) string) ([]*Entry, int) {
	for _, s := range l {
		if s == nil {
			continue
		}
		if entries, depth := s.paths.find(segments, header); entries != nil {
			return entries, depth
		}
	}
	return nil, 0
}

// checkReadings returns an error if a backend could interpret the path as belonging to another, restricted route, or as lying
// outside the paths that the chosen route publishes.
func (l levels) checkReadings(path string, chosen *Entry, header func(string) string) error {
	onePath := !slices.ContainsFunc(l[:], func(s *site) bool { return s != nil && len(s.paths.children) > 0 })
	open := len(chosen.Route.Path) <= 1 && !slices.ContainsFunc(l[:], func(s *site) bool { return s != nil && s.restricted != nil })
	if (onePath || open) && chosen.Route.Rewrite == "" {
		return nil
	}
	possible := possibleReadings(path)
	if possible&cutsParameters != 0 && separatorInParameter(path) && l.mentionsRestricted(path) {
		return errAmbiguous
	}
	var buffer [16]string
	for r := possible; ; r = (r - 1) & possible { // iterates over every subset of the bits in possible
		segments := r.segments(buffer[:0], path)
		// Reject any hidden "..", because its effect depends on the order in which a backend normalizes the path, and on prefix rewriting.
		entries, _ := l.find(segments, header)
		if entries == nil || entries[0] != chosen && slices.ContainsFunc(entries, restricts) || slices.Contains(segments, "..") {
			return errAmbiguous
		}
		if l.nearGuarded(segments, chosen, header) {
			return errSpelling
		}
		if r == 0 {
			return nil
		}
	}
}

// mentionsRestricted reports whether any piece of a path is "." or "..", or equals the first segment of a restricted route.
func (l levels) mentionsRestricted(path string) bool {
	pieces := strings.Split(strings.NewReplacer(`\`, "/", ";", "/").Replace(unescape(unescape(path[1:]))), "/")
	return slices.ContainsFunc(fold(pieces), func(piece string) bool {
		return piece == "." || piece == ".." || slices.ContainsFunc(l[:], func(s *site) bool { return s != nil && s.restricted[piece] })
	})
}

// nearGuarded reports whether a case-insensitive backend would treat the path as that of another, guarded route. Unguarded
// routes are ignored, because /API and /api may be two different pages. It modifies segments.
func (l levels) nearGuarded(segments []string, chosen *Entry, header func(string) string) bool {
	if !slices.ContainsFunc(l[:], func(s *site) bool { return s != nil && s.guarded }) {
		return false
	}
	segments = fold(segments)
	for _, s := range l {
		if s == nil {
			continue
		}
		if entries, _ := s.folded.find(segments, header); entries != nil {
			return !slices.Contains(entries, chosen) && slices.ContainsFunc(entries, guarded)
		}
	}
	return false
}
