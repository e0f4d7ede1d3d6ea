package routing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

// Opening is an address that admits more people after a change than before it.
type Opening struct {
	Address string
	// Was has answered the address before the change, and Now answers it after.
	Was, Now *Entry
	// Loss says what has become of the guard, as in "no longer has an allow list".
	Loss string
}

// String describes the opening in a sentence.
func (o Opening) String() string {
	if o.Now.Route.Guarded() {
		return o.Address + " " + o.Loss
	}
	return fmt.Sprintf("%s %s: %s serves it to everybody", o.Address, o.Loss, o.Now.Owner())
}

// Owner names the job or the Kubernetes object that has the entry.
func (e *Entry) Owner() string {
	if e.Gateway != nil {
		return "the " + e.JobID
	}
	return fmt.Sprintf("job %q", e.JobID)
}

// Openings compares two sets of entries by who gets an answer. Only an address that one of the entries names can differ.
func Openings(before, after []*Entry) (found []Opening) {
	before, after = InForce(before), InForce(after)
	old, next := NewMatcher(before), NewMatcher(after)
	seen := map[[2]*Entry]bool{}
	for _, e := range slices.Concat(after, before) {
		for _, path := range e.probes() {
			was, now := old.answer(e, path), next.answer(e, path)
			loss := lossAt(path, was, now)
			if pair := [2]*Entry{was, now}; loss != "" && !seen[pair] {
				seen[pair] = true
				found = append(found, Opening{Address: e.Host + e.Route.Path, Was: was, Now: now, Loss: loss})
			}
		}
	}
	return found
}

// LoginAbove returns the entry whose login a new entry would take a part of its address from, or nil.
func (m *Matcher) LoginAbove(e *Entry) *Entry {
	for _, path := range e.probes() {
		if was := m.answer(e, path); lossAt(path, was, e) != "" && was.Route.Login != nil {
			return was
		}
	}
	return nil
}

// probes returns paths that stand for all of the entry's requests.
func (e *Entry) probes() []string {
	if e.Route.Exact {
		return []string{e.Route.Path}
	}
	paths := []string{e.Route.Path, strings.TrimSuffix(e.Route.Path, "/") + "/~"}
	if e.Route.Login != nil {
		paths = append(paths, e.Route.Login.Open...)
	}
	return paths
}

// answer returns the entry that serves a path at e's host, for a request with the headers that e asks for. It may return nil.
func (m *Matcher) answer(e *Entry, path string) *Entry {
	header := func(name string) string {
		for key, value := range e.Route.MatchHeaders {
			if strings.EqualFold(key, name) {
				return value
			}
		}
		if name == MatchScheme {
			return "https"
		}
		return ""
	}
	match, _ := m.Match(e.Host, path, header) // the proxy refuses an invalid path, so nobody gets an answer
	if len(match.Entries) == 0 {
		return nil
	}
	return match.Entries[0]
}

// lossAt describes how a path admits more people under one entry than under another, or returns "". Both may be nil.
func lossAt(path string, was, now *Entry) string {
	reachesApp := now != nil && !now.Closes() && now.Route.Redirect == nil && now.Fails() == 0
	if was == nil || !reachesApp {
		return ""
	}
	old, next := was.Route, now.Route
	switch {
	case was.Closes() && !next.Guarded():
		return "is no longer closed"
	case asksLogin(old, path) && !asksLogin(next, path):
		return "no longer asks for the login"
	case asksLogin(old, path) && len(old.Login.Roles) > 0 && !isPartOf(next.Login.Roles, old.Login.Roles):
		return "admits " + next.Login.Describe() + ", instead of " + old.Login.Describe()
	case (old.BasicAuth != nil || old.ForwardAuth != nil) && !next.Authenticates():
		return "no longer asks for authentication"
	case len(old.Allow) > 0 && len(next.Allow) == 0 && !next.Authenticates():
		return "no longer has an allow list"
	case len(old.Allow) > 0 && !isPartOf(next.Allow, old.Allow):
		return "admits clients that are not on its earlier allow list"
	}
	return ""
}

func asksLogin(r *model.Route, path string) bool {
	isOpen := func(open string) bool { return subpath.Within(path, strings.TrimSuffix(open, "/")) }
	return r.Login != nil && !slices.ContainsFunc(r.Login.Open, isOpen)
}

// isPartOf reports whether a list has items, and only such as another has. An empty list of roles or addresses admits all.
func isPartOf(part, whole []string) bool {
	return len(part) > 0 && !slices.ContainsFunc(part, func(item string) bool { return !slices.Contains(whole, item) })
}
