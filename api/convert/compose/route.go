package compose

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// route is an ingress route to a port of a job's network.
type route struct {
	*model.Route
	port int
}

// traefikLabels returns the service's labels for Traefik, as KEY=VALUE.
func (s *service) traefikLabels() (found []string) {
	for _, labels := range []types.Labels{s.Labels, s.Deploy.Labels} {
		for _, key := range seq.Select(keys(labels), func(key string) bool { return tags.IsTraefik(key) || tags.Misspelt(key) }) {
			found = append(found, key+"="+labels[key])
		}
	}
	return found
}

// labelField returns the name of the Compose field that defines the service's routes.
func (s *service) labelField() string {
	if slices.ContainsFunc(keys(s.Labels), tags.IsTraefik) {
		return "labels"
	}
	if (s.Extensions[extensionField] != nil || len(s.extension.Routes) > 0) && len(s.traefikLabels()) == 0 {
		return extensionField
	}
	return "deploy.labels"
}

// otherLabels returns labels without those that have become routes, so that a change of a route restarts nothing.
func (s *service) otherLabels(labels types.Labels) types.Labels {
	if s.routed {
		labels = maps.Clone(labels)
		maps.DeleteFunc(labels, func(key, _ string) bool { return tags.IsTraefik(key) })
	}
	return labels
}

// readLabels reads the routes that Traefik's labels and the extension ask for.
func (s *service) readLabels() {
	x, field := &s.p.proxy, s.labelField()
	routes, notes, refusal := tags.Read(tags.Service{
		Names: []string{s.Name, s.Name + "-" + s.p.Name, s.Name + "_" + s.p.Name, s.p.Name + "-" + s.Name}, Tags: s.traefikLabels(),
		Middlewares: []*tags.Definitions{&x.middlewares}, EntryPoints: x.entryPoints, ExposedByDefault: len(x.adopted) > 0 && !x.optIn, NeedsRule: true,
		Timeout: cmp.Or(x.timeout, routing.LongTimeout),
	})
	if x.keeper != nil {
		if len(routes)+len(notes) > 0 || refusal != nil {
			s.note(field, differs,
				"Traefik's labels stay labels, and no route leads here, because %s has port 80 or 443: delete those ports to use the ingress", x.keeper.Name)
		}
		if len(s.extension.Route)+len(s.extension.Routes) > 0 {
			s.note(extensionField, refused, "no route leads here, because %s has port 80 or 443: delete those ports to use the ingress", x.keeper.Name)
		}
		return
	}
	if refusal == nil {
		routes = s.extendRoutes(routes)
	}
	s.asked = routes
	if s.refusal = cmp.Or(refusal, s.refusal, s.checkRoutes(routes)); s.refusal != nil {
		s.asked, notes = tags.Closed(tags.Service{Tags: s.traefikLabels()}), nil
	}
	x.asked = append(x.asked, s.asked...)
	for _, note := range notes {
		s.note(field, differs, "%s", s.p.redact(note))
	}
}

// placeRoutes adds the service's routes to its job or, if they are refused, blocks their paths.
func (s *service) placeRoutes() {
	verdict, refusal := s.verdictWithoutRoutes(), cmp.Or(s.refusal, tags.Bypass(s.asked, s.p.proxy.asked))
	if refusal == nil {
		verdict, refusal = refused, s.collision()
	}
	if refusal == nil {
		for _, r := range s.asked {
			s.addRoute(r)
		}
		return
	}
	s.note(s.labelField(), verdict, "no route leads here: %s", s.p.redact(refusal.Origin+": "+refusal.Problem))
	for _, r := range tags.Closed(tags.Service{Tags: s.traefikLabels()}) {
		if s.p.secretIn(r.Route) == "" && holder(s.p.proxy.foreign, r.Route) == "" { // do not block a route that another project serves
			s.host.closed = append(s.host.closed, r.Route)
			s.note(s.labelField(), differs, "%s is closed: it answers 503 if another route serves the host", convert.DescribeRoute(r.Route))
		}
	}
}

// verdictWithoutRoutes returns the verdict for a service whose routes cannot be converted. It refuses the project if the
// service would lose its existing routes, or its access through the project's Traefik. Otherwise the service runs unpublished.
func (s *service) verdictWithoutRoutes() convert.Verdict {
	job := s.p.ownJobs[s.host.Name]
	if len(s.p.proxy.leftOut)+len(s.extension.Routes) > 0 || job != nil && slices.ContainsFunc(routing.Blocks(job), (*routing.Entry).Served) {
		return refused
	}
	return differs
}

// collision refuses a route that another service already has. The servers would not refuse it: both routes have a weight, so
// requests would be split between them.
func (s *service) collision() *tags.Refusal {
	x := &s.p.proxy
	for _, r := range s.asked {
		if other := cmp.Or(holder(x.placed, r.Route), holder(x.foreign, r.Route)); other != "" {
			return &tags.Refusal{Origin: r.Origin, Problem: fmt.Sprintf("%s is already a route of %s: choose another host or path, or remove that route",
				convert.DescribeRoute(r.Route), other)}
		}
	}
	return nil
}

// claims indexes routes by host. Each route's Service field describes its owner.
type claims map[string][]*routing.Entry

// claimsOf returns the route blocks that jobs serve.
func claimsOf(jobs []*model.JobOutline) claims {
	c := claims{}
	for _, job := range jobs {
		for _, r := range job.Routes {
			for _, host := range r.Hosts {
				c[host] = append(c[host], &routing.Entry{Service: "job " + job.ID, Route: r})
			}
		}
	}
	return c
}

// holder returns the owner of a route that matches the same requests as the given unweighted route, or "".
func holder(c claims, r *model.Route) string {
	for _, host := range r.Hosts {
		if i := slices.IndexFunc(c[host], (&routing.Entry{Route: r}).Collides); i >= 0 {
			return c[host][i].Service
		}
	}
	return ""
}

// checkRoutes returns why the service cannot have its routes, or nil.
func (s *service) checkRoutes(routes []tags.Route) *tags.Refusal {
	for _, r := range routes {
		problem := cmp.Or(s.p.proxy.unsafe, s.unmetConstraint())
		if name := s.p.secretIn(r.Route); name != "" {
			problem = fmt.Sprintf("${%s} looks secret, and a route is part of the job, which others can read: "+
				"write the value out, or rename the variable, if that is acceptable", name)
		} else if r.Port != "" && len(portRange(r.Port)) != 1 {
			problem = "its port is not a number from 1 to 65535: correct it"
		} else if s.host.NetworkMode == "none" {
			problem = "the service has no network: delete network_mode"
		} else if r.BasicAuth != nil && r.BasicAuth.Variable == "" && model.ValidateVariablePath(s.usersPath(r)) != nil {
			problem = "the name of its basicauth middleware cannot be part of a variable's path: use a short one of letters, digits and hyphens"
		}
		if problem != "" {
			return &tags.Refusal{Origin: r.Origin, Problem: problem}
		}
	}
	return nil
}

func (s *service) addRoute(r tags.Route) {
	field := s.labelField()
	port := s.routePort(r.Port)
	s.routed = true
	if other := holder(s.p.proxy.former, r.Route); other != "" {
		s.note(field, differs, "%s, which is no longer in the project, shares the requests for %s until it is stopped: apply with -prune",
			other, convert.DescribeRoute(r.Route))
	}
	r.Weight = cmp.Or(r.Weight, routing.UsualWeight)
	for _, host := range r.Hosts {
		s.p.proxy.placed[host] = append(s.p.proxy.placed[host], &routing.Entry{Service: "service " + s.Name, Route: r.Route})
	}
	s.host.routes = append(s.host.routes, route{r.Route, port})
	target := fmt.Sprint("leads to port ", port)
	if r.Redirect != nil {
		target = "redirects to " + r.Redirect.To
	}
	s.note(field, mapped, "%s: %s %s%s", s.p.redact(r.Origin), convert.DescribeRoute(r.Route), target, convert.DescribeGuards(r.Route))
	if r.BasicAuth != nil && r.BasicAuth.Variable == "" {
		s.hideUsers(r.BasicAuth, s.usersPath(r))
	}
	if r.ForwardAuth != nil {
		s.p.scanAddresses(r.ForwardAuth.URL)
	}
}

// routePort returns the port that a label specifies. Without one it returns the container's lowest known port, as Traefik does.
func (s *service) routePort(given string) int {
	hint := "to choose, add the label traefik.http.services.NAME.loadbalancer.server.port"
	if s.labelField() == extensionField {
		hint = "to choose, give the route a port"
	}
	if given != "" {
		return portRange(given)[0]
	}
	options := s.p.options
	if options.ExposedTCP != nil {
		options.Exposed = options.ExposedTCP
	}
	exposed, _ := options.Ports(s.image())
	ports := slices.Clone(exposed)
	published := seq.Map(s.Ports, func(p types.ServicePortConfig) string { return fmt.Sprint(p.Target, "/", p.Protocol) })
	for _, text := range append(published, s.Expose...) {
		if !strings.HasSuffix(strings.ToLower(text), "/udp") {
			ports = append(ports, portRange(text)...)
		}
	}
	slices.Sort(ports)
	if ports = slices.Compact(ports); len(ports) == 0 {
		s.note(s.labelField(), differs, "no port is known, so routes lead to port 80: %s", hint)
		return 80
	} else if len(ports) > 1 {
		s.note(s.labelField(), differs, "routes lead to port %d, the lowest of several: %s", ports[0], hint)
	}
	return ports[0]
}

// usersPath returns the path of the variable that holds a route's basic auth users. The path includes the middleware's name, so
// that an older version of the job never reads the users of a different route.
func (s *service) usersPath(r tags.Route) string {
	return strings.Join([]string{"compose", s.p.Name, "users", s.Name, r.UsersFrom}, "/")
}

// hideUsers moves password hashes into a variable, to keep them out of the job file.
func (s *service) hideUsers(a *model.RouteBasicAuth, path string) {
	s.p.store(path, map[string]string{"users": strings.Join(a.Users, "\n") + "\n"})
	a.Users, a.Variable = nil, path
	s.note(s.labelField(), mapped, "the variable %s holds the users of basicauth", a.Variable)
}

// secretIn returns the name of an interpolated secret that a route would show, or "".
func (p *project) secretIn(r *model.Route) string {
	texts := slices.Concat(r.Hosts, r.Allow, []string{r.Path, r.Rewrite, r.StickyCookie})
	for _, headers := range []map[string]string{r.MatchHeaders, r.RequestHeaders, r.ResponseHeaders} {
		texts = slices.AppendSeq(texts, maps.Values(headers))
	}
	if r.Redirect != nil {
		texts = append(texts, r.Redirect.To)
	}
	if r.ForwardAuth != nil {
		texts = append(texts, r.ForwardAuth.URL)
	}
	if r.BasicAuth != nil {
		texts = append(texts, r.BasicAuth.Realm)
	}
	all := strings.ToLower(strings.Join(texts, "\n"))
	for _, name := range p.labelSecrets() {
		if strings.Contains(all, strings.ToLower(p.passwords[name])) {
			return name
		}
	}
	return ""
}

// labelSecrets returns the names of the secrets that interpolation put into labels whose values end up in routes.
func (p *project) labelSecrets() []string {
	if p.proxy.secrets != nil {
		return p.proxy.secrets
	}
	// A name such as AUTH_HOST looks secret, but stands for an address, which a route makes public anyway.
	address := regexp.MustCompile(`(?i)(host(name)?|domain|fqdn|url|address|port)s?$`)
	reference := regexp.MustCompile(`(?i)\.(users|basic|middlewares|enable|entrypoints|certresolver|tls|service)$`)
	names := []string{}
	for _, s := range slices.Concat(slices.Collect(maps.Values(p.services)), slices.Collect(maps.Values(p.proxy.leftOut)), p.proxy.adopted) {
		for _, text := range publicTexts(s.Extensions[extensionField]) {
			names = append(names, p.filledWith[text]...)
		}
		for _, label := range s.traefikLabels() {
			if key, value, _ := strings.Cut(label, "="); !reference.MatchString(key) {
				names = slices.Concat(names, p.filledWith[label], p.filledWith[value])
			}
		}
	}
	slices.Sort(names)
	p.proxy.secrets = append([]string{}, slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return address.MatchString(name) && !LooksSecret("", p.passwords[name])
	})...)
	return p.proxy.secrets
}

// redact replaces the secrets in a message about labels by their names.
func (p *project) redact(text string) string {
	for _, name := range p.labelSecrets() {
		value := p.passwords[name]
		text = strings.NewReplacer(value, "${"+name+"}", strings.ToLower(value), "${"+name+"}").Replace(text)
	}
	return text
}

// nameAuthServers rewrites forward_auth URLs to use the names under which services are registered.
func (s *service) nameAuthServers() {
	for _, r := range s.routes {
		if r.ForwardAuth == nil {
			continue
		}
		scheme, rest, _ := strings.Cut(r.ForwardAuth.URL, "://")
		end := strings.IndexAny(rest+"/", ":/?#")
		if server := s.p.serviceNamed(rest[:end]); server != nil && !server.isGuest() {
			r.ForwardAuth.URL = scheme + "://" + server.nameWithoutDot() + rest[end:]
		} else if name, _ := r.ForwardAuth.Service(); name != "" {
			s.note(s.labelField(), differs,
				"forwardauth asks %s, which is not in this project: requests fail until a job of the namespace has a service of that name", name)
		}
	}
}

// nameWithoutDot returns a name by which a route can refer to the service. If another job has the service's own
// name, it registers a further one.
func (s *service) nameWithoutDot() string {
	own := s.names()[0]
	if i := slices.IndexFunc(s.catalog[own], func(name string) bool { return !strings.Contains(name, ".") }); i >= 0 {
		return s.catalog[own][i]
	}
	stem := strings.ReplaceAll(strings.ToLower(s.p.site.Prefix)+"-"+own, ".", "-")
	name := stem
	for n := 2; ; n++ {
		if _, taken := s.p.taken[name]; !taken && s.p.serviceNamed(name) == nil {
			break
		}
		name = fmt.Sprint(stem, "-", n)
	}
	s.catalog[own] = append(s.catalog[own], name)
	return name
}

// writeRoutes adds the routes that lead to a port to its service block.
func (s *service) writeRoutes(b *convert.Block, port int) {
	for _, r := range s.routes {
		if r.port == port {
			b.AddRoute(r.Route)
		}
	}
}

// servesProxy reports whether a network was the one on which Traefik reached the services.
func (p *project) servesProxy(network string) bool {
	for _, s := range p.proxy.leftOut {
		if _, on := s.Networks[network]; on {
			return true
		}
	}
	for _, s := range p.services {
		for _, label := range s.traefikLabels() {
			key, value, _ := strings.Cut(label, "=")
			if p.proxy.keeper == nil && strings.HasSuffix(strings.ToLower(key), ".network") && value == p.Networks[network].Name {
				return true
			}
		}
	}
	return false
}
