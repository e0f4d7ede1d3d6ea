package routing

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

// JobStopped is the Problem of the guarded entries of a stopped job, which has no others.
const JobStopped = "its job is stopped, and the guarded path answers 503 until the job is started or deleted"

// InForce returns the entries as a proxy needs them: the served ones, with the guards that generated names take, and those that
// block paths. The entries must have passed apps.MarkGenerated.
func InForce(entries []*Entry) []*Entry {
	owners := map[string]string{}
	for _, e := range seq.Select(entries, (*Entry).Served) {
		owners[e.Host] = e.Namespace
		if e.LeadsToAgent() { // no job may block a path of these
			owners[e.Host] = e.JobID
		}
	}
	if len(owners) == 0 {
		return nil
	}
	return seq.Select(withoutRelieved(TakeGuards(entries)), func(e *Entry) bool {
		return e.Served() || e.Closes() && cmp.Or(owners[e.Host], owners[Wildcard(e.Host)], owners[model.AnyHost], e.Namespace) == e.Namespace
	})
}

// withoutRelieved leaves out each guarded entry that is not served, if another one guards the same requests in its place.
func withoutRelieved(entries []*Entry) []*Entry {
	guards := map[string][]*Entry{}
	for _, e := range entries {
		if e.Served() && guarded(e) {
			guards[Key(e.Namespace, e.Host)] = append(guards[Key(e.Namespace, e.Host)], e)
		}
	}
	return seq.Select(entries, func(e *Entry) bool {
		return e.Served() || e.Route.Closed != "" ||
			!slices.ContainsFunc(guards[Key(e.Namespace, e.Host)], func(other *Entry) bool { return matchAlike(e.Route, other.Route) })
	})
}

// TakeGuards gives each generated name the guards that its service has under other names. An entry that changes is replaced by a
// copy, and followed by a further copy for each guarded path below it.
func TakeGuards(entries []*Entry) []*Entry {
	if !slices.ContainsFunc(entries, guarded) {
		return entries
	}
	x := index{byService: map[string][]*Entry{}, byJob: map[string][]*Entry{}, byHost: map[string][]*Entry{}}
	for _, e := range withoutRelieved(entries) {
		if e.Host != "" && (e.Served() || e.Closes()) {
			x.add(e)
		}
	}
	var out []*Entry
	for _, e := range entries {
		if !e.Generated || !e.Served() || e.Route.Redirect != nil {
			out = append(out, e)
			continue
		}
		out = append(out, x.withGuards(e)...)
	}
	return out
}

// index has the entries by the Key of their service, job and host.
type index struct{ byService, byJob, byHost map[string][]*Entry }

func (x index) add(e *Entry) {
	service, job, host := Key(e.Namespace, e.Service), Key(e.Namespace, e.JobID), Key(e.Namespace, e.Host)
	x.byService[service] = append(x.byService[service], e)
	x.byJob[job] = append(x.byJob[job], e)
	x.byHost[host] = append(x.byHost[host], e)
}

// guard is a part of a service that visitors reach only past the rules of an entry.
type guard struct {
	*Entry
	// inner is the path as the instances see it, without a final slash unless the entry is exact.
	inner string
}

// innerPath returns what a route makes of a path at or below its own.
func innerPath(r *model.Route, path string) string {
	if !r.StripPrefix && r.Rewrite == "" {
		return path
	}
	return strings.TrimSuffix(r.Rewrite, "/") + strings.TrimPrefix(path, matchedPath(r))
}

// guardsOf returns the guards that the service of a generated entry has at other hosts, the narrowest first.
func (x index) guardsOf(e *Entry) []guard {
	ways := seq.Select(slices.Concat(x.byService[Key(e.Namespace, e.Service)], x.byJob[Key(e.Namespace, e.JobID)]), func(way *Entry) bool {
		return way.Host != e.Host && way.Route.Redirect == nil && mayBeOnePort(way.Port, e.Port)
	})
	own := seq.Map(seq.Select(ways, guarded), func(way *Entry) guard { return guard{way, innerPath(way.Route, matchedPath(way.Route))} })
	found := slices.Clone(own)
	// Another service's guard below an open route keeps visitors from that path of this service too.
	for _, way := range seq.Select(ways, func(way *Entry) bool { return !guarded(way) && !way.Route.Exact }) {
		for _, other := range x.byHost[Key(way.Namespace, way.Host)] {
			path := matchedPath(other.Route)
			if !guarded(other) || !subpath.Below(path, matchedPath(way.Route)) {
				continue
			}
			if inner := innerPath(way.Route, path); !slices.ContainsFunc(own, func(g guard) bool { return g.covers(inner, other.Route.Exact) }) {
				found = append(found, guard{other, inner})
			}
		}
	}
	slices.SortStableFunc(found, func(a, b guard) int { return cmp.Or(len(b.inner)-len(a.inner), a.rank()-b.rank()) })
	return found
}

// rank orders the guards of one path. One that admits somebody goes before one that is closed.
func (g guard) rank() (rank int) {
	if !g.Route.Exact {
		rank += 2
	}
	if g.RefusesAll() {
		rank++
	}
	return rank
}

// mayBeOnePort is true for a label and a number too, because only the job says what the label stands for.
func mayBeOnePort(a, b string) bool {
	_, notA := strconv.Atoi(a)
	_, notB := strconv.Atoi(b)
	return a == b || (notA == nil) != (notB == nil)
}

func (g guard) covers(inner string, exact bool) bool {
	if g.Route.Exact {
		return exact && cmp.Or(inner, "/") == cmp.Or(g.inner, "/")
	}
	return subpath.Within(inner, g.inner)
}

// withGuards returns what takes the place of a generated entry.
func (x index) withGuards(e *Entry) []*Entry {
	guards, outer := x.guardsOf(e), matchedPath(e.Route)
	inner := innerPath(e.Route, outer)
	out := []*Entry{e}
	if i := slices.IndexFunc(guards, func(g guard) bool { return g.covers(inner, e.Route.Exact) }); i >= 0 {
		out[0] = guards[i].over(e, *e.Route, false)
	}
	for _, g := range guards {
		if e.Route.Exact || !subpath.Within(g.inner, inner) || g.covers(inner, false) {
			continue
		}
		part := *e.Route
		part.Path, part.Exact = cmp.Or(outer+g.inner[len(inner):], "/"), g.Route.Exact
		if inner != outer {
			part.StripPrefix, part.Rewrite = false, cmp.Or(g.inner, "/")
		}
		has := slices.ContainsFunc(out, func(other *Entry) bool { return matchAlike(other.Route, &part) })
		if !has && !slices.ContainsFunc(x.byHost[Key(e.Namespace, e.Host)], func(other *Entry) bool { return takesOver(other.Route, e.Route, &part) }) {
			split := g.over(e, part, true)
			split.PartOf = cmp.Or(e.PartOf, e.Route.Path)
			out = append(out, split)
		}
	}
	return out
}

// takesOver reports whether a route gets all requests for a part of a broader one.
func takesOver(r, broader, part *model.Route) bool {
	if len(r.MatchHeaders) > 0 || r.Exact {
		return matchAlike(r, part)
	}
	return subpath.Below(matchedPath(r), matchedPath(broader)) && subpath.Within(matchedPath(part), matchedPath(r))
}

// over returns e with the route r and the guard's rules. r keeps a rule of the same kind, unless the guard is for a narrower path.
func (g guard) over(e *Entry, r model.Route, narrower bool) *Entry {
	from := g.Route
	if g.RefusesAll() {
		r.Closed = cmp.Or(g.Problem, from.Closed)
		from = &model.Route{}
	}
	out := *e
	if len(from.Allow) > 0 && (narrower || len(r.Allow) == 0) {
		r.Allow = from.Allow
	}
	if from.BasicAuth != nil && (narrower || r.BasicAuth == nil) {
		r.BasicAuth, out.UsersIndex = from.BasicAuth, g.UsersIndex
	}
	if from.ForwardAuth != nil && (narrower || r.ForwardAuth == nil) {
		r.ForwardAuth = from.ForwardAuth
	}
	if from.Login != nil {
		r.Login = g.loginOver(&r, narrower)
	}
	if !narrower && SameRoute(&r, e.Route) {
		return e
	}
	out.Route = &r
	return &out
}

// loginOver returns the login of a route that takes the guard. One for all teammates is no way around one for some roles.
func (g guard) loginOver(r *model.Route, narrower bool) *model.RouteLogin {
	own, login := r.Login, *g.Route.Login
	if matchedPath(g.Route) != g.inner || innerPath(r, matchedPath(r)) != matchedPath(r) { // the open paths would mean others here
		login.Open = nil
	}
	if own == nil {
		return &login
	}
	if !narrower && (len(own.Roles) > 0 || len(login.Roles) == 0) {
		return own
	}
	if len(login.Roles) == 0 {
		login.Roles = own.Roles
	}
	login.Open = seq.Select(own.Open, func(path string) bool { return slices.Contains(login.Open, path) })
	return &login
}
