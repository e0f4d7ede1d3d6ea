package tags

import (
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

const (
	traefikPrefix    = "traefik."
	middlewarePrefix = "http.middlewares."
)

// IsTraefik reports whether a tag or the key of a label is meant for Traefik.
func IsTraefik(tag string) bool {
	tag = strings.TrimSpace(tag)
	return len(tag) >= len(traefikPrefix) && strings.EqualFold(tag[:len(traefikPrefix)], traefikPrefix)
}

// setting is the value of one KEY=VALUE tag.
type setting struct {
	value string
	// twice is set if the key was also given another value.
	twice bool
}

// settings maps lower-case keys to their values.
type settings map[string]setting

// parse returns Traefik's tags, without the prefix of their keys.
func parse(tags []string) settings {
	all := settings{}
	for _, tag := range tags {
		if !IsTraefik(tag) {
			continue
		}
		key, value, _ := strings.Cut(tag, "=")
		key = strings.TrimSpace(key)[len(traefikPrefix):]
		// If a tag lacks its equals sign, cut off the value, so that messages do not quote it as part of the key.
		if end := strings.IndexAny(key, ": \t\n"); end >= 0 {
			key = key[:end] + "..."
		}
		s := setting{value: strings.TrimSpace(value)}
		key = strings.ToLower(key)
		earlier, found := all[key]
		s.twice = found && (earlier.twice || earlier.value != s.value)
		all[key] = s
	}
	return all
}

// take removes a key and returns its value, so that only unsupported keys remain at the end.
func (s settings) take(key string) string {
	value := s[key].value
	delete(s, key)
	return value
}

// takeBelow removes a key and all below it, and reports whether there were any.
func (s settings) takeBelow(key string) bool {
	before := len(s)
	maps.DeleteFunc(s, func(k string, _ setting) bool {
		return k == key || strings.HasPrefix(k, key+".") || strings.HasPrefix(k, key+"[")
	})
	return len(s) < before
}

// takeBool is like take, for a boolean. A missing key is false.
func (s settings) takeBool(key string) (bool, error) {
	if _, found := s[key]; !found {
		return false, nil
	}
	on, err := strconv.ParseBool(s.take(key))
	if err != nil {
		return false, fmt.Errorf("%s is neither true nor false: correct it", key)
	}
	return on, nil
}

// takeInt is like take, for an integer. A missing key is 0.
func (s settings) takeInt(key string) (int, error) {
	if _, found := s[key]; !found {
		return 0, nil
	}
	n, err := strconv.Atoi(s.take(key))
	if err != nil {
		return 0, fmt.Errorf("%s is not a whole number: correct it", key)
	}
	return n, nil
}

// takeList is like take, for a comma-separated list of names. An empty name is an error, because it may come from an unset
// variable that was meant to name an authentication middleware.
func (s settings) takeList(key string) ([]string, error) {
	_, found := s[key]
	value := s.take(key)
	names := list(value)
	if found && len(names) <= strings.Count(value, ",") {
		return nil, fmt.Errorf("%s has an empty name: set the variable that it comes from, or delete it", key)
	}
	return names, nil
}

// takeNamed removes the keys that consist of the prefix followed by NAME.REST, and returns their values indexed by NAME and then REST.
func (s settings) takeNamed(prefix string) map[string]settings {
	named := map[string]settings{}
	for key, value := range s {
		after, found := strings.CutPrefix(key, prefix)
		if !found {
			continue
		}
		name, rest, _ := strings.Cut(after, ".")
		if named[name] == nil {
			named[name] = settings{}
		}
		named[name][rest] = value
		delete(s, key)
	}
	return named
}

// unambiguous returns an error if a key has two values.
func (s settings) unambiguous() error {
	for _, key := range seq.SortedKeys(s) {
		if s[key].twice {
			return fmt.Errorf("%.120s is set twice, to different values: delete one", key)
		}
	}
	return nil
}

// understood returns an error if any key remains that take has not consumed.
func (s settings) understood() error {
	if len(s) == 0 {
		return nil
	}
	return fmt.Errorf("the option %.120q is not understood: delete it if the service is safe without it", seq.SortedKeys(s)[0])
}

// Definitions are Traefik's middlewares by name. The zero value and nil have none.
type Definitions struct {
	// byName holds nil for a name with two different definitions.
	byName map[string]settings
}

// Add collects the middlewares that the tags of one service define.
func (d *Definitions) Add(tags []string) { d.add(parse(tags).takeNamed(middlewarePrefix)) }

func (d *Definitions) add(named map[string]settings) {
	if d.byName == nil {
		d.byName = map[string]settings{}
	}
	equal := func(a, b setting) bool { return a.value == b.value && a.twice == b.twice }
	for name, options := range named {
		if earlier, found := d.byName[name]; !found {
			d.byName[name] = options
		} else if !maps.EqualFunc(earlier, options, equal) {
			d.byName[name] = nil
		}
	}
}

// definition returns a copy of the options of a middleware.
func (r *reader) definition(reference string) (settings, error) {
	name, fromTags := localName(reference)
	if !fromTags {
		return nil, fmt.Errorf("it is defined in Traefik's own configuration, which Steppe does not read: "+
			"define it beside the router, as traefik.http.middlewares.%.80s.KIND.OPTION, and refer to it without the @", name)
	}
	for _, d := range append([]*Definitions{r.own}, r.Middlewares...) {
		if d == nil {
			continue
		}
		options, found := d.byName[name]
		if found && options == nil {
			return nil, fmt.Errorf("two services define it differently: make them agree, or rename one")
		} else if found {
			return maps.Clone(options), options.unambiguous()
		}
	}
	return nil, fmt.Errorf("no service defines it: define it beside the router, as traefik.http.middlewares.%.80s.KIND.OPTION", name)
}

// localName splits NAME@PROVIDER, and reports whether the provider is one that reads labels or tags.
func localName(reference string) (name string, fromTags bool) {
	name, provider, _ := strings.Cut(strings.ToLower(reference), "@")
	switch provider {
	case "", "docker", "swarm", "nomad", "consulcatalog":
		return name, true
	}
	return name, false
}
