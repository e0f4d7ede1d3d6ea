package compose

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// proxy is what the project says about the proxy in front of its services.
type proxy struct {
	// keeper is the service that has port 80 or 443. If there is one, labels do not become routes.
	keeper *service
	// leftOut holds Traefik and its helper services, which are not converted because Steppe's ingress replaces them.
	leftOut     map[string]*service
	middlewares tags.Definitions
	entryPoints map[string]tags.EntryPoint
	// adopted lists the Traefik services whose configuration is converted.
	adopted []*service
	// optIn is set if an adopted Traefik may have served only the services with traefik.enable=true.
	optIn bool
	// constraints are the adopted Traefiks' filters on which services they serve.
	constraints []string
	// timeout is the adopted Traefiks' response timeout, or 0 for none.
	timeout time.Duration
	// asked holds the routes that the labels of all services request.
	asked []tags.Route
	// placed holds the routes converted so far, foreign the routes of other projects' jobs, and former the routes of this
	// project's earlier jobs.
	placed, foreign, former claims
	// unsafe, if set, is the reason why any converted route might lack some of its access restrictions.
	unsafe string
	// secrets caches labelSecrets.
	secrets []string
}

// program returns the last part of an image's name, without its tag.
func program(image string) string {
	name, _, _ := strings.Cut(image, "@")
	name, _, _ = strings.Cut(path.Base(name), ":")
	return name
}

func isDockerSocket(name string) bool {
	return strings.HasSuffix(name, "docker.sock") || strings.HasSuffix(name, "podman.sock")
}

func (s *service) mountsDockerSocket() bool {
	return slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return isDockerSocket(v.Source) || isDockerSocket(v.Target) })
}

// holdsWebPort reports whether the service takes port 80 or 443 of its node.
func (s *service) holdsWebPort() bool {
	if s.NetworkMode == "host" {
		return slices.Contains([]string{"traefik", "nginx", "nginx-proxy", "nginx-proxy-manager", "caddy", "haproxy", "swag"}, program(s.Image))
	}
	return slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return p.Published == "80" || p.Published == "443" })
}

// replaceTraefik drops each Traefik service that takes its routes from Docker, so that Steppe's ingress serves them instead. It
// does not if another service uses the ingress's ports, 80 and 443.
func (p *project) replaceTraefik() {
	p.proxy = proxy{leftOut: map[string]*service{}, entryPoints: map[string]tags.EntryPoint{}, placed: claims{}, foreign: claimsOf(p.site.Others)}
	gone := seq.Select(keys(p.ownJobs), func(name string) bool { return p.services[name] == nil })
	p.proxy.former = claimsOf(seq.Map(gone, func(name string) *model.JobOutline { return p.ownJobs[name].Outline() }))
	found := map[string]*staticConfig{}
	for _, name := range keys(p.services) {
		s := p.services[name]
		p.proxy.middlewares.Add(s.traefikLabels())
		if c := s.replaceable(); c != nil {
			found[name] = c
		} else if s.holdsWebPort() && p.proxy.keeper == nil {
			p.proxy.keeper = s
		}
	}
	if p.proxy.keeper != nil {
		return
	}
	for _, name := range keys(found) {
		s := p.services[name]
		p.leaveOut(s, "it is not needed: the ingress of every node serves the project's routes, and steppe ingress set -email ADDRESS gets their certificates")
		s.adopt(found[name])
	}
	for _, name := range keys(p.DisabledServices) { // a Traefik in an inactive profile still defines what the labels refer to
		if s := (&service{ServiceConfig: p.DisabledServices[name], p: p}); len(found) == 0 && program(s.Image) == "traefik" {
			s.Deploy = cmp.Or(s.Deploy, &types.DeployConfig{})
			p.proxy.middlewares.Add(s.traefikLabels())
			s.adopt(s.readStaticConfig())
		}
	}
	for _, name := range keys(found) {
		if helper := p.socketProxy(found[name]); helper != nil && helper.mountsDockerSocket() && !p.uses(helper) {
			p.leaveOut(helper, "it is not needed: it only gave "+name+" access to Docker's socket")
		}
	}
}

// replaceable returns the configuration of a Traefik that reads Docker's socket, and nil for any other service.
func (s *service) replaceable() *staticConfig {
	if program(s.Image) != "traefik" {
		return nil
	}
	for _, other := range s.p.services {
		if s.p.referred(other.NetworkMode) == s {
			return nil
		}
	}
	c := s.readStaticConfig()
	if !s.mountsDockerSocket() && c.dockerHost() == "" && s.p.socketProxy(c) == nil {
		return nil
	}
	return c
}

// socketProxy returns the service through which Traefik reaches Docker, or nil. If Traefik's configuration is unknown, it looks
// for a known socket proxy image.
func (p *project) socketProxy(c *staticConfig) *service {
	for _, name := range keys(p.services) {
		if s := p.services[name]; c.unread != "" && strings.HasSuffix(program(s.Image), "socket-proxy") {
			return s
		}
	}
	return p.serviceNamed(c.dockerHost())
}

func (p *project) leaveOut(s *service, why string) {
	p.note(s.at(""), dropped, "%s", why)
	p.proxy.leftOut[s.Name] = s
	delete(p.services, s.Name)
}

// serviceNamed returns the service that answers to a host name, or nil.
func (p *project) serviceNamed(host string) *service {
	if s := p.services[host]; s != nil {
		return s
	}
	for _, name := range keys(p.services) {
		if slices.Contains(p.services[name].names(), strings.ToLower(host)) {
			return p.services[name]
		}
	}
	return p.referred("container:" + cmp.Or(host, "/"))
}

// uses reports whether another service depends on a service, or has its name in a setting.
func (p *project) uses(s *service) bool {
	for _, other := range p.services {
		_, depends := other.DependsOn[s.Name]
		text := strings.ToLower(strings.Join(slices.Concat(other.Command, other.Environment.ToMapping().Values()), " "))
		if other != s && (depends || slices.ContainsFunc(s.names(), func(name string) bool { return strings.Contains(text, name) })) {
			return true
		}
	}
	return false
}

// staticConfig is the configuration that Traefik reads when it starts.
type staticConfig struct {
	// values are by lower-case key, such as entrypoints.web.address. Lists are joined by commas.
	values map[string]string
	// unread names a configuration file that could not be read. guards is set if it is known to have middlewares.
	unread string
	guards bool
}

// dockerHost returns the host through which Traefik reaches Docker, or "" if it uses no TCP for that.
func (c *staticConfig) dockerHost() string {
	address, found := strings.CutPrefix(cmp.Or(c.values["providers.docker.endpoint"], c.values["providers.swarm.endpoint"]), "tcp://")
	if !found {
		return ""
	}
	host, _, _ := strings.Cut(address, ":")
	return host
}

func (s *service) readStaticConfig() *staticConfig {
	c := &staticConfig{values: map[string]string{}}
	environment := types.Mapping{}
	for _, file := range s.EnvFiles {
		data, _ := readFile(file.Path, maxCarried) // error ignored: without this file, Traefik could not have started either
		values, _ := s.p.parseEnv(s.p.shown(file.Path), data, file.Format, s.p.env)
		environment = types.Mapping(values).Clone().Merge(environment)
	}
	for name, value := range s.Environment.ToMapping().Merge(environment) {
		if key, found := strings.CutPrefix(name, "TRAEFIK_"); found {
			c.values[strings.ToLower(strings.ReplaceAll(key, "_", "."))] = value
		}
	}
	words := slices.Concat(s.Entrypoint, s.Command)
	for i, word := range words {
		key, value, found := strings.Cut(word, "=")
		if !found && i+1 < len(words) && !strings.HasPrefix(words[i+1], "-") {
			value = words[i+1]
		}
		if strings.HasPrefix(key, "--") {
			c.set(strings.ToLower(key[2:]), value)
		}
	}
	for _, name := range []string{"traefik.toml", "traefik.yaml", "traefik.yml"} {
		for _, target := range []string{c.values["configfile"], "/etc/traefik/" + name, "/" + name} {
			if s.readStaticFile(c, target) {
				return c
			}
		}
	}
	if s.Build != nil {
		c.unread = "the configuration that build puts into its image"
	}
	return c
}

// set stores a value. Middlewares add up, so that none is lost if two sources list some.
func (c *staticConfig) set(key, value string) {
	key, _, _ = strings.Cut(key, "[")
	if key == "entrypoints" || key == "defaultentrypoints" {
		c.setVersion1(key, strings.ToLower(strings.Trim(value, `'"`)))
		return
	}
	if earlier := c.values[key]; earlier != "" && strings.HasSuffix(key, ".middlewares") {
		value = earlier + "," + value
	}
	c.values[key] = value
}

// setVersion1 stores an option of Traefik 1, such as --entryPoints='Name:http Address::80', under the keys that current Traefik versions use.
func (c *staticConfig) setVersion1(key, value string) {
	_, name, _ := strings.Cut(" "+value, " name:")
	name, _, _ = strings.Cut(name, " ")
	for _, field := range strings.Fields(strings.ReplaceAll(value, ",", " ")) {
		if key == "defaultentrypoints" {
			c.values["entrypoints."+field+".asdefault"] = "true"
		} else {
			option, text, _ := strings.Cut(field, ":")
			c.values["entrypoints."+name+"."+option] = text
		}
	}
}

// readStaticFile reads the file that the container has at a path, and reports whether the project puts one there.
func (s *service) readStaticFile(c *staticConfig, target string) bool {
	source, data, found := s.fileAt(target)
	if !found {
		return false
	}
	docs, err := convert.Documents(convert.Source{Name: source, Data: data})
	if path.Ext(target) == ".toml" || err != nil || len(docs) == 0 {
		c.unread = source
		c.guards = regexp.MustCompile(`(?im)^[^#\n]*(middlewares|auth|whitelist|clientca)`).Match(data)
	} else {
		c.flatten("", docs[0])
	}
	return true
}

// fileAt returns the project's file that the container has at a path. data is nil if it cannot be read.
func (s *service) fileAt(target string) (source string, data []byte, found bool) {
	for _, config := range s.Configs {
		object := s.p.Configs[config.Source]
		if cmp.Or(config.Target, "/"+config.Source) == target {
			data, _ = readFile(object.File, maxCarried)
			return "the config " + config.Source, append(data, object.Content...), true
		}
	}
	for _, v := range s.Volumes {
		if v.Type != types.VolumeTypeBind || target == "" || !within(target, path.Clean(v.Target)) {
			continue
		}
		rest := strings.TrimPrefix(target, path.Clean(v.Target))
		if s.p.options.Standalone {
			return s.p.shown(v.Source), nil, true
		}
		if data, err := readFile(v.Source+rest, maxCarried); err == nil || rest == "" {
			return s.p.shown(v.Source + rest), data, true
		}
		if _, err := confine.Stat(v.Source); err != nil { // the directory is on a node
			return s.p.shown(v.Source), nil, true
		}
	}
	return "", nil, false
}

func (c *staticConfig) flatten(key string, n *yaml.Node) {
	if n = resolved(n); n.Kind != yaml.MappingNode {
		values := seq.Map(scalars(n), func(item *yaml.Node) string { return item.Value })
		c.set(key, strings.Join(values, ","))
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if name := strings.ToLower(n.Content[i].Value); name == "<<" {
			c.flatten(key, n.Content[i+1])
		} else {
			c.flatten(strings.TrimPrefix(key+"."+name, "."), n.Content[i+1])
		}
	}
}
