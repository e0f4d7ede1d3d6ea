package frontdoor

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/traffic/frontdoor/provider"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/routing"
)

// Beside each of its names the cluster keeps a marker, a TXT record of the form "steppe OWNER BORN VALUE...". It lists the
// values that the cluster wrote. A restored cluster has the same owner and is born later, so it takes the names over, and an
// original that still runs leaves them alone from then on.
const (
	markerLabel   = "_steppe."
	wildcardLabel = "_steppe-wildcard."
	// handOver is the marker with which a user gives the cluster a name that has addresses.
	handOver = "steppe take"
)

func markerName(name string) string {
	if routing.IsWildcard(name) {
		return wildcardLabel + parent(name)
	}
	return markerLabel + name
}

// listing is the content of a zone.
type listing struct {
	zone   *routing.Zone
	owner  string // a digest of the zone's Owner, because markers are public
	born   int64
	byName map[string][]provider.Record
}

func newListing(z *routing.Zone, born int64, all []provider.Record) *listing {
	l := &listing{zone: z, owner: fmt.Sprintf("%.5x", sha256.Sum256([]byte(z.Owner))), born: born, byName: map[string][]provider.Record{}}
	for _, r := range all {
		l.byName[r.Name] = append(l.byName[r.Name], r)
	}
	return l
}

func (l *listing) records(name string, types ...string) []provider.Record {
	return seq.Select(l.byName[name], func(r provider.Record) bool { return slices.Contains(types, r.Type) })
}

// claim is what the markers of a name say.
type claim struct {
	markers []provider.Record // the cluster's, and a handOver
	values  []string
	given   bool // by a handOver
	other   bool // another cluster has a marker
}

func (l *listing) claim(name string) (c claim) {
	all := l.records(markerName(name), "TXT")
	c.given = slices.ContainsFunc(all, func(r provider.Record) bool { return r.Value == handOver })
	for _, r := range all {
		var owner string
		var born int64
		_, err := fmt.Sscanf(r.Value, "steppe %s %d", &owner, &born)
		switch {
		case err == nil && owner == l.owner && born <= l.born:
			c.markers = append(c.markers, r)
			c.values = append(c.values, strings.Fields(r.Value)[3:]...)
		case c.given && strings.HasPrefix(r.Value, "steppe "):
			c.markers = append(c.markers, r)
		case err == nil:
			c.other = true
		}
	}
	return c
}

// keptByAnother reports whether another cluster has a name, and no user has handed it over.
func (l *listing) keptByAnother(name string) bool {
	c := l.claim(name)
	return c.other && !c.given && !strings.HasPrefix(name, challengeLabel)
}

// own returns the names at which the cluster has written something.
func (l *listing) own() (names []string) {
	for marker := range l.byName {
		for _, name := range []string{parent(marker), "*." + parent(marker)} {
			if markerName(name) == marker && len(l.claim(name).values) > 0 && !l.claim(name).given {
				names = append(names, name)
			}
		}
	}
	return names
}

// obstacle says why the cluster must leave a name alone, or returns "".
func (l *listing) obstacle(name string) string {
	for above := name; len(above) > len(l.zone.Name); above = parent(above) {
		if len(l.records(above, "NS")) > 0 {
			return above + " is a zone of its own: connect that"
		}
	}
	c := l.claim(name)
	advice := fmt.Sprintf("to hand it over, add the TXT record %s with the text %q", markerName(name), handOver)
	switch {
	case len(l.records(name, "CNAME")) > 0:
		return "it has a CNAME record: to hand it over, delete that"
	case strings.HasPrefix(name, challengeLabel): // texts of several owners do not disturb each other
		return l.hides(parent(name))
	case c.given:
		return ""
	case c.other:
		return "another cluster keeps it: " + advice
	case slices.ContainsFunc(l.records(name, "A", "AAAA"), func(r provider.Record) bool { return !slices.Contains(c.values, r.Value) }):
		return "it has a record that this cluster did not make: " + advice
	case len(c.markers) > 0 || name == apiName(l.zone):
		return ""
	}
	for above := parent(name); l.zone.Contains(above); above = parent(above) {
		if len(l.claim("*."+above).markers) > 0 {
			break
		}
		if len(l.records("*."+above, "A", "AAAA", "CNAME")) > 0 {
			// The TXT record alone would hide the name from the wildcard; see hides.
			return "the record *." + above + " answers for it: first give it an A record of its own with the same address; then, " + advice
		}
	}
	return ""
}

// hides says why no record may be added below a name, or returns "". A wildcard answers neither for a name that has
// records below it, nor for the other names there (RFC 4592, 2.2.2), and resolvers remember such a gap for long.
func (l *listing) hides(name string) string {
	exists := map[string]bool{}
	for below := range l.byName {
		for ; l.zone.Contains(below) && !exists[below]; below = parent(below) {
			exists[below] = true
		}
	}
	closest := name
	for l.zone.Contains(closest) && !exists[closest] {
		closest = parent(closest)
	}
	wildcard := "*." + closest
	if closest == name || len(l.records(wildcard, "A", "AAAA", "CNAME")) == 0 || len(l.claim(wildcard).markers) > 0 {
		return ""
	}
	return fmt.Sprintf("it would hide %s and the names below it from your record %s: give them records of their own", name, wildcard)
}

// change brings one name to its values.
type change struct {
	name        string
	values      []string
	add, remove []provider.Record
}

// change adds the new marker first and removes the old one last, so that an interruption leaves no value without one.
func (l *listing) change(name string, values []string) change {
	c := l.claim(name)
	var want []provider.Record
	if len(values) > 0 {
		text := fmt.Sprintf("steppe %s %d %s", l.owner, l.born, strings.Join(values, " "))
		want = append(want, provider.Record{Name: markerName(name), Type: "TXT", Value: text})
	}
	for _, value := range values {
		r := provider.Record{Name: name, Type: "A", Value: value}
		if strings.HasPrefix(name, challengeLabel) {
			r.Type = "TXT"
		} else if strings.Contains(value, ":") {
			r.Type = "AAAA"
		}
		want = append(want, r)
	}
	have := append(seq.Select(l.records(name, "A", "AAAA", "TXT"), func(r provider.Record) bool {
		return slices.Contains(c.values, r.Value) || c.given && r.Type != "TXT"
	}), c.markers...)
	return change{
		name: name, values: values,
		add:    seq.Select(want, func(r provider.Record) bool { return !slices.Contains(l.byName[r.Name], r) }),
		remove: seq.Select(have, func(r provider.Record) bool { return !slices.Contains(want, r) }),
	}
}
