package compose

import (
	"cmp"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// adopt imports Traefik's global settings, which apply to all routes, and reports those that cannot be carried over.
func (s *service) adopt(c *staticConfig) {
	x := &s.p.proxy
	x.adopted = append(x.adopted, s)
	x.optIn = x.optIn || c.unread != ""
	for _, key := range keys(c.values) {
		value := c.values[key]
		switch rest, isEntryPoint := strings.CutPrefix(key, "entrypoints."); {
		case isEntryPoint:
			name, option, _ := strings.Cut(rest, ".")
			s.adoptEntryPoint(name, option, value)
		case strings.HasSuffix(key, ".exposedbydefault"):
			x.optIn = x.optIn || !strings.EqualFold(value, "true")
		case value != "" && slices.Contains([]string{"providers.docker.constraints", "providers.swarm.constraints", "docker.constraints", "constraints"}, key):
			x.constraints = append(x.constraints, value)
		case key == "providers.file.filename", key == "providers.file.directory":
			s.checkFileProvider(path.Join("/", value))
		case strings.HasSuffix(key, "forwardingtimeouts.responseheadertimeout"):
			var err error
			if x.timeout, err = tags.ParseDuration(value); err != nil {
				s.noteOption(key, value)
			}
		default:
			s.noteOption(key, value)
		}
	}
	if len(x.entryPoints) == 0 && c.unread == "" {
		s.adoptEntryPoint("http", "address", ":80") // Traefik's default
	}
	if s.NetworkMode != "host" && !slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return publicAddress(p.HostIP) }) {
		x.unsafe = s.Name +
			" publishes no port to everybody, as the ingress would: publish 80 and 443, and add an ipallowlist middleware to the routers that are not public"
	}
	if c.guards {
		x.unsafe = c.unread +
			" may put an authentication in front of all routes, and only YAML is read: convert it, or move its middlewares to labels and delete its mount"
	} else if c.unread != "" {
		s.p.note(s.at(""), differs,
			"%s is not read: if it has constraints, private entry points or middlewares on entry points, guard the routers with middlewares", c.unread)
		for _, p := range s.Ports {
			if _, why := s.outerPort("web", fmt.Sprint(":", p.Target)); why != "" && (p.Target == 80 || p.Target == 443) {
				x.unsafe = "an entry point may be a private one, because " + why +
					": publish it at all addresses, and add an ipallowlist middleware to the routers that are not public"
			}
		}
	}
	if slices.ContainsFunc(s.traefikLabels(), func(label string) bool { return strings.Contains(strings.ToLower(label), ".routers.") }) {
		s.note(s.labelField(), differs, "its own routers, such as the dashboard's, are left out with it; its middlewares still count")
	}
}

func (s *service) adoptEntryPoint(name, option, value string) {
	x := &s.p.proxy
	point := x.entryPoints[name]
	switch first, _, _ := strings.Cut(option, "."); {
	case option == "address":
		port, why := s.outerPort(name, value)
		point.Port, point.Private = port, cmp.Or(point.Private, why) // keep an earlier reason: two Traefiks may use the same entry point name
	case option == "asdefault":
		point.Default = !strings.EqualFold(value, "false")
	case option == "http.middlewares":
		point.Middlewares = append(point.Middlewares, seq.Map(strings.Split(value, ","), strings.TrimSpace)...)
		s.p.note(s.at(""), differs,
			"the routes of other projects and jobs do not get the middlewares of its entry point %s: define them there, and add them to each router", name)
	case strings.HasPrefix(option, "http.redirections."), option == "redirect.entrypoint":
		point.Redirects = true
	case option == "http.tls.options" && !strings.HasPrefix(value, "default"):
		x.unsafe = "the entry point " + name + " of " + s.Name +
			" has tls.options, which may ask for client certificates: delete them if the services are safe without"
	case first == "auth", first == "ca", strings.HasPrefix(first, "whitelist"):
		x.unsafe = "the entry point " + name + " of " + s.Name + " has Auth, WhiteList or CA, as in Traefik 1: guard each service with labels, and delete that"
	default:
		s.noteOption("entrypoints."+name+"."+option, value)
	}
	x.entryPoints[name] = point
}

// staticOptions holds the report notes for Traefik options that are not converted. The first entry that matches part of the key
// applies; ^ and $ anchor the match. Entries without a text are options that do not affect how a site is reached.
var staticOptions = [...]struct{ parts, text string }{
	{".trustedips", "trustedIPs: name the proxies in front of the nodes with steppe ingress set -trusted-proxies"},
	{".forwardedheaders.insecure .proxyprotocol.insecure", "forwarded headers count only from the proxies named with steppe ingress set -trusted-proxies"},
	{"acme.dnschallenge",
		"dnsChallenge: a wildcard, or a host that the internet does not reach, gets a trusted certificate once you connect its zone with steppe dns connect"},
	{"acme.caserver", "caServer: choose the authority with steppe ingress set -directory URL"},
	{".tls.domains", "tls.domains has no effect: each host gets a certificate of its own"},
	{".defaultrule", "defaultRule has no effect: give each router a rule with Host"},
	{"timeouts.", "of its timeouts, only responseHeaderTimeout is taken over: a route has one limit on waiting, which x-steppe: {route: {timeout: 10m}} sets"},
	{".http3", "http3: the ingress speaks HTTP/1 and HTTP/2"},
	{"^accesslog", "accessLog: turn it on with steppe ingress set -access-log=true"},
	{`^$ ^api ^log ^ping ^metrics ^tracing ^global. ^debug ^configfile ^core. ^docker ^providers.docker ^providers.swarm ^providers.file.watch
		^providers.providersthrottleduration insecureskipverify acme.email acme.storage acme.httpchallenge acme.tlschallenge acme.keytype
		.tls$ .tls.certresolver .tls.options .name$ .observability.`, ""},
}

// noteOption reports an option of a Traefik service that the conversion leaves out. The option's value may be secret.
func (s *service) noteOption(key, value string) {
	text := fmt.Sprintf("its option %.100s has no counterpart, and no effect", key)
	for _, o := range staticOptions {
		if slices.ContainsFunc(strings.Fields(o.parts), func(part string) bool { return strings.Contains("^"+key+"$", part) }) {
			if o.text == "" || value == "false" {
				return
			}
			text = o.text
			break
		}
	}
	s.p.note(s.at(""), differs, "%s", text)
}

// publicAddress reports whether everybody may reach a listener at an address, which is empty for all addresses.
func publicAddress(text string) bool {
	address, err := netip.ParseAddr(cmp.Or(text, "::"))
	shared := netip.MustParsePrefix("100.64.0.0/10") // as in Tailscale
	return err == nil && (address.IsUnspecified() || address.IsGlobalUnicast() && !address.IsPrivate() && !shared.Contains(address))
}

// outerPort returns 80 or 443 if a Traefik entry point was publicly reachable on that port, or else the reason why it was not.
func (s *service) outerPort(name, address string) (port int, why string) {
	host, inner, _ := net.SplitHostPort(strings.TrimSuffix(address, "/tcp"))
	if !publicAddress(host) {
		return 0, fmt.Sprintf("%s has it listen only at %.50s", s.Name, host)
	}
	ports := s.Ports
	if s.NetworkMode == "host" {
		number, _ := strconv.ParseUint(inner, 10, 16)
		ports = []types.ServicePortConfig{{Target: uint32(number), Published: inner}}
	}
	why = s.Name + " does not publish its port"
	for _, p := range ports {
		switch published, _ := strconv.Atoi(p.Published); {
		case fmt.Sprint(p.Target) != inner || p.Protocol == "udp":
		case !publicAddress(p.HostIP):
			why = fmt.Sprintf("port %s of %s is published only at %s", inner, s.Name, p.HostIP)
		case published == 80 || published == 443:
			return published, ""
		case tags.UsualPort(name) != 0:
			return tags.UsualPort(name), ""
		default:
			why = fmt.Sprintf("%s does not publish it at port 80 or 443", s.Name)
		}
	}
	return 0, why
}

// checkFileProvider checks whether the configuration of Traefik's file provider requires client certificates for all routers.
// target is the path of that file or directory in Traefik's container.
func (s *service) checkFileProvider(target string) {
	s.p.note(s.at(""), differs, "the routers of Traefik's file provider are not served: write them as labels")
	files := s.filesBelow(target)
	if len(files) == 0 {
		s.p.note(s.at(""), differs, "%s is not read: if its default TLS options ask for client certificates, guard the routers with middlewares", target)
	}
	for _, name := range keys(files) {
		asks := regexp.MustCompile(`(?im)^[^#\n]*clientauth`).Match(files[name])
		if docs, err := convert.Documents(convert.Source{Name: name, Data: files[name]}); asks && err == nil && len(docs) == 1 && path.Ext(name) != ".toml" {
			c := &staticConfig{values: map[string]string{}}
			c.flatten("", docs[0])
			asks = slices.ContainsFunc(keys(c.values), func(key string) bool { return key == "" || strings.HasPrefix(key, "tls.options.default.clientauth") })
		}
		if asks {
			s.p.proxy.unsafe = name + " has clientAuth, and the ingress asks for no client certificates: guard the routers with middlewares, and delete it"
		}
	}
}

// filesBelow returns the project's configuration files that the container has at or below a path.
func (s *service) filesBelow(target string) map[string][]byte {
	targets := []string{target}
	for _, config := range s.Configs {
		targets = append(targets, cmp.Or(config.Target, "/"+config.Source))
	}
	for _, v := range s.Volumes {
		mount := path.Clean(v.Target)
		root := v.Source
		if within(target, mount) {
			root, mount = root+strings.TrimPrefix(target, mount), target
		}
		if v.Type == types.VolumeTypeBind && within(mount, target) && confine.Check(root) == nil {
			_ = filepath.WalkDir(root, func(name string, _ fs.DirEntry, _ error) error { // the caller reports if nothing is found
				targets = append(targets, mount+filepath.ToSlash(strings.TrimPrefix(name, root)))
				return nil
			})
		}
	}
	files := map[string][]byte{}
	for _, name := range targets {
		if within(name, target) && slices.Contains([]string{".yml", ".yaml", ".toml"}, path.Ext(name)) {
			if source, data, _ := s.fileAt(name); data != nil {
				files[source] = data
			}
		}
	}
	return files
}

// unmetConstraint says why Traefik's constraints option may have excluded the service, or returns "". It understands only
// constraints that consist of a single Label(...) expression.
func (s *service) unmetConstraint() string {
	for _, text := range s.p.proxy.constraints {
		m := regexp.MustCompile("^\\s*Label\\(\\s*[`\"]([^`\"]+)[`\"]\\s*,\\s*[`\"]([^`\"]+)[`\"]\\s*\\)\\s*$").FindStringSubmatch(text)
		if m == nil || cmp.Or(s.Labels[m[1]], s.Deploy.Labels[m[1]]) != m[2] {
			return "the constraints of Traefik's provider may have kept it private: " +
				"set traefik.enable=false on the services that are not public, or delete the constraints"
		}
	}
	return ""
}
