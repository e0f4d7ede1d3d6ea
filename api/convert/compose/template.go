package compose

import (
	"cmp"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
)

var (
	// templateSign matches what only Coolify's templates have. A variable with a value or a default is no such sign.
	templateSign = lazy.Regexp(`(?m)^# slogan:|\bSERVICE_(PASSWORD|URL|FQDN|(REAL)?BASE64|HEX)_\w+([^\w:=-]|=/|:?$)|type: bind(\n.*){1,4} content:`)
	templateName = lazy.Regexp(`\bSERVICE_\w+`)
	siteName     = lazy.Regexp(`^SERVICE_(URL|FQDN)_(\w+?)(?:_(\d+))?$`)
	portComment  = lazy.Regexp(`(?m)^# port: *(\d+)`)
	defaultValue = lazy.Regexp(`\$\{(\w+):?-([^${}]+)\}`)
	// In a template, the text of a required variable is its default. In Compose it is a message, which must not become a password.
	requiredValue = lazy.Regexp(`\$\{(\w+):?\?([^}]+)`)
	volumeSource  = lazy.Regexp(`^\w[\w.-]*$`)
)

// coolify is what a template has beyond Compose.
type coolify struct {
	convert.Template
	port     string            // of the main site, from a comment
	routes   []siteRoute       // in the order of the file
	contents map[string]string // of mounted files, by their paths
	defaults map[string]string
}

// siteRoute says that a service answers for a site.
type siteRoute struct{ service, site, port, path string }

func field(n *yaml.Node, name string) *yaml.Node {
	_, value := child(n, name)
	return cmp.Or(value, &yaml.Node{})
}

// ensure returns the mapping under a key, which it adds if that is missing.
func ensure(n *yaml.Node, name string) *yaml.Node {
	value := field(n, name)
	if value.IsZero() {
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name, Line: n.Line}, value)
	}
	if value.IsZero() || value.Tag == "!!null" {
		*value = yaml.Node{Kind: yaml.MappingNode, Line: n.Line}
	}
	return value
}

// drop removes keys from a mapping.
func drop(n *yaml.Node, names ...string) {
	for i := len(n.Content) - 2; i >= 0 && n.Kind == yaml.MappingNode; i -= 2 {
		if slices.Contains(names, n.Content[i].Value) {
			n.Content = slices.Delete(n.Content, i, i+2)
		}
	}
}

// readTemplate makes a document valid Compose if it belongs to a template, and reports whether it does.
func (p *project) readTemplate(source convert.Source, root *yaml.Node) bool {
	text := textfile.Unchecked(source.Data)
	if p.options.Template == nil || root.Kind != yaml.MappingNode || !templateSign().Match(text) {
		return false
	}
	p.coolify = cmp.Or(p.coolify, &coolify{contents: map[string]string{}, defaults: map[string]string{}})
	c, services := p.coolify, field(root, "services")
	if match := portComment().FindSubmatch(text); match != nil {
		c.port = string(match[1])
	}
	for i := 1; i < len(services.Content); i += 2 {
		s := resolved(services.Content[i])
		drop(s, "exclude_from_hc")
		c.readSites(services.Content[i-1].Value, field(s, "environment"))
		for _, mount := range field(s, "volumes").Content {
			p.readTemplateMount(root, resolved(mount))
		}
	}
	for _, n := range scalars(root) {
		for _, match := range requiredValue().FindAllStringSubmatch(strings.ReplaceAll(n.Value, "$$", ""), -1) {
			if match[2][0] == '$' || !LooksSecret(match[1], match[2]) {
				n.Value = strings.Replace(n.Value, match[0], "${"+match[1]+":-"+match[2], 1)
			}
		}
		for _, name := range templateName().FindAllString(n.Value, -1) {
			seq.AddOnce(&c.Names, name)
		}
		for _, match := range defaultValue().FindAllStringSubmatch(strings.ReplaceAll(n.Value, "$$", ""), -1) {
			c.defaults[match[1]] = cmp.Or(c.defaults[match[1]], match[2])
		}
	}
	return true
}

// readSites finds the variables that declare a site: those with no value, a path, or the site's own address.
func (c *coolify) readSites(service string, environment *yaml.Node) {
	for i, n := range environment.Content {
		name, value, _ := strings.Cut(n.Value, "=")
		prefix := name + "="
		if environment.Kind == yaml.MappingNode {
			n = environment.Content[i|1]
			value, prefix = n.Value, ""
		}
		match := siteName().FindStringSubmatch(name)
		if match == nil {
			continue
		}
		route := siteRoute{service: service, site: match[2], port: match[3], path: "/"}
		if own := siteName().FindStringSubmatch(strings.Trim(value, "${}")); own != nil && own[2] == route.site && value[0] == '$' {
			route.port = cmp.Or(route.port, own[3])
		} else if path.IsAbs(value) {
			route.path = value
			n.Value = prefix + "${" + name + "}" + strings.TrimSuffix(value, "/")
		} else if value != "" {
			continue
		}
		c.addRoute(route)
	}
}

// addRoute keeps the first route for a site and a path, unless only a later one has a port.
func (c *coolify) addRoute(r siteRoute) {
	seq.AddOnce(&c.Sites, r.site)
	if i := slices.IndexFunc(c.routes, func(o siteRoute) bool { return o.site == r.site && o.path == r.path }); i < 0 {
		c.routes = append(c.routes, r)
	} else if c.routes[i].port == "" && r.port != "" {
		c.routes[i] = r
	}
}

// readTemplateMount declares a mount's volume, or takes out the content of its file.
func (p *project) readTemplateMount(root, mount *yaml.Node) {
	source := field(mount, "source")
	name, _, _ := strings.Cut(cmp.Or(source.Value, mount.Value), ":")
	if content := field(mount, "content"); !content.IsZero() {
		source.Value = "." + path.Join("/", source.Value)
		p.coolify.contents[filepath.Join(p.WorkingDir, source.Value)] = content.Value
	} else if volumeSource().MatchString(name) && field(mount, "type").Value != "bind" {
		ensure(ensure(root, "volumes"), name)
	}
	drop(mount, "content", "is_directory", "isDirectory")
}

// fillTemplate asks for the values of a template's variables.
func (p *project) fillTemplate() error {
	c := p.coolify
	if c == nil {
		return nil
	}
	for _, name := range c.Names {
		if match := siteName().FindStringSubmatch(name); match != nil && !slices.Contains(c.Sites, match[2]) {
			p.guessRoute(name, siteRoute{site: match[2], port: match[3], path: "/"})
		}
	}
	name := cmp.Or(p.options.Project, p.env["COMPOSE_PROJECT_NAME"], field(p.documents[0].root, "name").Value, filepath.Base(p.WorkingDir))
	c.Project = cmp.Or(loader.NormalizeProjectName(name), "default")
	c.Env, c.URLs = p.env, map[string]string{}
	if err := p.options.Template(&c.Template); err != nil {
		return err
	}
	for _, name := range c.Names {
		if match := siteName().FindStringSubmatch(name); match != nil && c.URLs[match[2]] != "" {
			p.env[name] = c.URLs[match[2]]
			if match[1] == "FQDN" {
				p.env[name] = c.host(match[2])
			}
		}
	}
	for name, value := range c.defaults { // in a template, the first default holds wherever the variable is used
		if _, set := p.env[name]; !set {
			p.env[name] = value
		}
	}
	return nil
}

// guessRoute gives a site that no service declares to the service of its name, if that uses its address and has no other.
func (p *project) guessRoute(variable string, r siteRoute) {
	for _, d := range p.documents {
		for _, name := range []string{strings.ToLower(r.site), strings.ReplaceAll(strings.ToLower(r.site), "_", "-")} {
			served := slices.ContainsFunc(p.coolify.routes, func(other siteRoute) bool { return other.service == name })
			if !served && mention(field(field(d.root, "services"), name), variable) != nil {
				r.service = name
			}
		}
		if mention(d.root, variable) != nil {
			p.coolify.addRoute(r)
		}
	}
}

func (c *coolify) host(site string) string {
	address, _ := url.Parse(c.URLs[site])
	return cmp.Or(address, &url.URL{}).Hostname()
}

// followTemplate adds a service's routes, and Coolify's defaults for restarts.
func (s *service) followTemplate() {
	c := s.p.coolify
	if c == nil {
		return
	}
	for i, r := range c.routes {
		route := map[string]any{"host": c.host(r.site), "path": r.path}
		if r.port != "" || i == 0 && c.port != "" {
			route["port"] = cmp.Or(r.port, c.port)
		}
		switch {
		case c.URLs[r.site] == "":
		case r.service == "":
			s.p.note(s.p.at("services"), differs, "nothing answers at %s: list SERVICE_URL_%s in the environment of a service", c.URLs[r.site], r.site)
		case r.service == s.Name:
			s.extension.Routes = append(s.extension.Routes, route)
		}
	}
	if s.Restart == "no" && len(s.extension.Routes) == 0 && probe(s.HealthCheck) == nil {
		s.Deploy.Mode = cmp.Or(s.Deploy.Mode, "replicated-job")
	} else if !s.ends() {
		s.Restart = cmp.Or(s.Restart, "unless-stopped")
	}
}

// checkStandalone refuses the fields that read other files.
func checkStandalone(file string, root *yaml.Node) error {
	var doc struct {
		Include                    any
		Services, Secrets, Configs map[string]map[string]any
	}
	at := convert.Place{File: file, Line: root.Line}
	if err := root.Decode(&doc); err != nil {
		return fault(at, "%v", err)
	}
	const advice = "%s needs other files, and a downloaded one may read none of yours: deploy its repository, or a copy in a directory"
	if doc.Include != nil {
		return fault(at, advice, "include")
	}
	for _, section := range []map[string]map[string]any{doc.Services, doc.Secrets, doc.Configs} {
		for _, name := range keys(section) {
			for _, key := range []string{"build", "env_file", "label_file", "extends", "file"} {
				if section[name][key] != nil {
					return fault(at, advice, name+"."+key)
				}
			}
		}
	}
	return nil
}
