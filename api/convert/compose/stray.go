package compose

import (
	"slices"
	"strings"
)

// Compose ignores extensions and labels that it does not know. A login in one that is misplaced would leave its host open.

// guardNames are the attributes of a route that restrict who gets in.
var guardNames = []string{"login", "basic_auth", "forward_auth", "allow"}

// mentions reports whether a value has a mapping with a key, at any depth.
func mentions(value any, key string) bool {
	switch value := value.(type) {
	case []any:
		return slices.ContainsFunc(value, func(item any) bool { return mentions(item, key) })
	case map[string]any:
		return slices.ContainsFunc(keys(value), func(name string) bool { return name == key || mentions(value[name], key) })
	}
	return false
}

func resemblesExtension(name string) bool { return strings.HasPrefix(strings.ToLower(name), "x-step") }

// refuseStrayGuards refuses the access rules of a service that are written where they have no effect.
func (s *service) refuseStrayGuards() {
	const cure = "it has no effect, so the host would be open: write " + extensionField + ": {route: {%s: ...}} directly below the service"
	for _, guard := range guardNames {
		for _, name := range keys(s.Extensions) {
			if name != extensionField && resemblesExtension(name) && mentions(s.Extensions[name], guard) {
				s.refuseExtension(name, cure, guard)
			}
		}
		for _, name := range keys(s.Deploy.Extensions) {
			if resemblesExtension(name) && mentions(s.Deploy.Extensions[name], guard) {
				s.refuseExtension("deploy."+name, cure, guard)
			}
		}
	}
	isLogin := func(label string) bool { return strings.HasPrefix(strings.ToLower(label), "steppe.io/login") }
	if slices.ContainsFunc(keys(s.Labels), isLogin) {
		s.refuseExtension("labels", "steppe.io/login is for an Ingress; here "+cure, "login")
	} else if slices.ContainsFunc(keys(s.Deploy.Labels), isLogin) {
		s.refuseExtension("deploy.labels", "steppe.io/login is for an Ingress; here "+cure, "login")
	}
}

// noteStrayExtension refuses Steppe's extension field at the top level of a file, where it has no effect. It may be a YAML anchor
// if a service has the field too, and some service has each of its access rules.
func (p *project) noteStrayExtension(services []*service) {
	top := p.Extensions[extensionField]
	unused := func(key string) bool {
		return !slices.ContainsFunc(services, func(s *service) bool { return mentions(map[string]any(s.Extensions), key) })
	}
	if top != nil && unused(extensionField) || slices.ContainsFunc(guardNames, func(guard string) bool { return mentions(top, guard) && unused(guard) }) {
		p.note(p.at(extensionField), refused, "%s has an effect only below a service or a volume: move it there", extensionField)
	}
}
