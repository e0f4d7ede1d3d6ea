package compose

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/reach"
)

// isolate adds the meta from which the nodes derive who reaches the service's job, and who knows its name.
func (s *service) isolate(meta map[string]string) {
	if len(s.published) > 0 {
		meta[reach.MetaPublished] = strings.Join(s.published, ",")
	}
	if s.NetworkMode == "host" && len(s.p.services) > 1 {
		s.note("network_mode", differs, "it is on none of the project's networks, so it reaches the other services only at the ports that they publish")
	}
	if s.p.options.SharesNamespace || !s.hasAddress() {
		return
	}
	networks := seq.Map(keys(s.Networks), s.p.networkName)
	if len(networks) == 0 { // network_mode: bridge
		networks = []string{"bridge"}
	}
	slices.Sort(networks)
	meta[reach.MetaNetworks] = convert.Literal(strings.Join(slices.Compact(networks), ","))
	isOutward := func(key string) bool { return !s.p.Networks[key].Internal }
	if len(s.Networks) > 0 && !slices.ContainsFunc(keys(s.Networks), isOutward) && !s.p.options.NetworkIs(convert.NetworkOff) {
		meta[reach.MetaInternal] = "true"
		s.note("networks", differs, "all are internal, so it connects only to the services on them; names of the outside still resolve")
	}
}

// networkName returns the name under which all projects of the namespace know a network.
func (p *project) networkName(key string) string {
	name := strings.ToLower(p.Networks[key].Name)
	if name == Domain(p.Name) {
		return Domain(p.site.Prefix)
	}
	return strings.Join(strings.FieldsFunc(name, func(r rune) bool { return strings.ContainsRune(" \t\n,!=()*", r) }), "_")
}
