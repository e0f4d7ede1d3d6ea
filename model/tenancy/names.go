package tenancy

import (
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// nothing is the value that forbids every name when it is the sole entry of an allowlist. An empty allowlist allows everything.
const nothing = "none"

// allowed reports whether a list is empty, or has an entry that matches.
func allowed(list []string, matches func(entry string) bool) bool {
	return len(list) == 0 || list[0] != nothing && slices.ContainsFunc(list, matches)
}

// coversHost reports whether a name or pattern matches a host. A pattern such as *.example.com matches subdomains at any depth.
func coversHost(pattern, host string) bool {
	pattern = strings.ToLower(pattern)
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	suffix, wildcard := strings.CutPrefix(pattern, "*")
	return pattern == host || wildcard && strings.HasSuffix(host, suffix)
}

// rules returns the namespace's capabilities, which are empty if it has none.
func (n *Namespace) rules() Capabilities {
	if n.Capabilities == nil {
		return Capabilities{}
	}
	return *n.Capabilities
}

// HostViolation returns why the namespace's routes may not use a host name, or "" if they may.
func (n *Namespace) HostViolation(host string) string {
	list := n.rules().RouteHosts
	if allowed(list, func(pattern string) bool { return coversHost(pattern, host) }) {
		return ""
	}
	return fmt.Sprintf("the host %s is not in route_hosts (%s)", host, strings.Join(list, ", "))
}

// Reservation scores how specifically the namespace's route_hosts match a host or, for a wildcard host, a name below it. Only
// the namespaces with the highest score may use the host. If that score is 0, all may.
func (n *Namespace) Reservation(host string) (labels int) {
	for _, pattern := range n.rules().RouteHosts {
		_, parent, _ := strings.Cut(pattern, ".")
		if pattern != nothing && (coversHost(pattern, host) || strings.EqualFold("*."+parent, host)) {
			labels = max(labels, strings.Count(pattern, ".")+1-strings.Count(pattern, "*"))
		}
	}
	return labels
}

// BackendViolation says why the ingress or a server may not connect to a host or address for the namespace, or returns "".
func (n *Namespace) BackendViolation(host string) string {
	list := n.rules().OutsideBackends
	address, _ := netip.ParseAddr(host)
	matches := func(entry string) bool {
		if block, err := netip.ParsePrefix(entry); err == nil {
			return block.Contains(address.Unmap())
		}
		return !strings.Contains(host, "${") && coversHost(entry, host)
	}
	if allowed(list, matches) {
		return ""
	}
	return fmt.Sprintf("%s is not in outside_backends (%s)", host, strings.Join(list, ", "))
}

// outsideHosts returns the hosts outside the job that a service can make the ingress connect to. The service's address is
// included even if it has no route, because another job's route can refer to the service.
func outsideHosts(s *model.Service) (hosts []string) {
	if s.Address != "" {
		hosts = append(hosts, s.Address)
	}
	var urls []string
	for _, r := range s.Routes {
		if r.ForwardAuth != nil {
			urls = append(urls, r.ForwardAuth.URL)
		}
	}
	for _, tag := range slices.Concat(s.Tags, s.CanaryTags) {
		if key, value, _ := strings.Cut(tag, "="); strings.Contains(strings.ToLower(key), ".forwardauth.address") {
			urls = append(urls, strings.TrimSpace(value))
		}
	}
	for _, text := range urls {
		if host := hostOf(text); !model.PlainName(host, MaxNameBytes, "-_") { // a plain name without dots is a service in the namespace
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// hostOf returns the host of a URL.
func hostOf(url string) string {
	_, rest, _ := strings.Cut(url, "://")
	authority := rest[:strings.IndexAny(rest+"/", "/?#")]
	if strings.Contains(authority, "${") {
		return "${...}"
	}
	authority = authority[strings.LastIndexByte(authority, '@')+1:]
	if address, _, bracketed := strings.Cut(authority, "]"); bracketed {
		return strings.TrimPrefix(address, "[")
	}
	host, _, _ := strings.Cut(authority, ":")
	return host
}

// ImageViolation returns why the namespace forbids a task's image, or "" if it is allowed.
func (n *Namespace) ImageViolation(t *model.Task) string {
	list := n.rules().Registries
	imageless := t.Config["deployer"] == true || t.Config["pause"] == true // these run Steppe's own program
	if len(list) == 0 || footprint.Driver(t.Driver) != footprint.Container || imageless {
		return ""
	}
	if archive := t.Config["load"]; archive != nil && archive != "" {
		return "it loads its image from an archive, and registries allows only " + strings.Join(list, ", ")
	}
	written, _ := t.Config["image"].(string)
	name, _, _ := strings.Cut(written, "@")
	if open := strings.IndexAny(name, "$%"); open >= 0 {
		name = name[:open] // the rest contains a variable that only the node can resolve
	} else {
		name = images.Canonical(name)
	}
	matches := func(entry string) bool {
		return strings.HasPrefix(name, entry+"/") || strings.Contains(entry, "/") && strings.HasPrefix(name, entry+":")
	}
	if allowed(list, matches) && !strings.Contains(written, "..") {
		return ""
	}
	return fmt.Sprintf("the image %s is not from registries (%s)", written, strings.Join(list, ", "))
}

// HeldImageViolation returns why the namespace forbids an image that the cluster holds, or "". A digest finds such an image
// whatever name stands before it, so one of its own names must be allowed. n and img may be nil.
func (n *Namespace) HeldImageViolation(img *images.Image) string {
	if n == nil || img == nil || img.Namespace != "" || len(n.rules().Registries) == 0 { // a build was held to the rule
		return ""
	}
	for _, name := range img.Names {
		if n.ImageViolation(&model.Task{Driver: footprint.Container, Config: map[string]any{"image": name.Ref}}) == "" {
			return ""
		}
	}
	return fmt.Sprintf("the image %s was loaded under no name from registries (%s)", img.Digest, strings.Join(n.rules().Registries, ", "))
}

// ExportViolation says why the namespace may not mount an NFS export, or returns "".
func (n *Namespace) ExportViolation(source string) string {
	list := n.rules().NFSExports
	server, dir, _ := model.ParseNFS(source)
	matches := func(entry string) bool {
		allowedServer, allowedDir, _ := model.ParseNFS(entry)
		return strings.EqualFold(server, allowedServer) && Below(dir, allowedDir)
	}
	if allowed(list, matches) {
		return ""
	}
	return fmt.Sprintf("%s is not in nfs_exports (%s)", source, strings.Join(list, ", "))
}

// Below reports whether an absolute path equals a given directory or lies inside it.
func Below(name, dir string) bool {
	return strings.HasPrefix(path.Clean(name)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
}

func isHostPattern(entry string) bool { return model.CheckHost(strings.ToLower(entry)) == nil }

func isBackend(entry string) bool {
	_, noRange := netip.ParsePrefix(entry)
	_, noAddress := netip.ParseAddr(entry)
	return noRange == nil || noAddress == nil || isHostPattern(entry)
}

func isRegistry(entry string) bool {
	plain := model.PlainName(entry, MaxDescriptionBytes, "-_./:") && !strings.HasSuffix(entry, "/")
	return plain && strings.HasPrefix(images.Canonical(entry+"/a/b"), entry+"/")
}

func isExport(entry string) bool {
	_, _, err := model.ParseNFS(entry)
	return err == nil
}

// maxAllowedNames bounds each list of hosts, backends, registries and exports.
const maxAllowedNames = 1000

func (n *Namespace) validateNames() error {
	c := n.rules()
	for _, rule := range []struct {
		name, example string
		list          []string
		valid         func(string) bool
	}{
		{"route_hosts", "shop.example.com or *.example.com", c.RouteHosts, isHostPattern},
		{"outside_backends", "auth.example.com or 192.168.1.0/24", c.OutsideBackends, isBackend},
		{"registries", "registry.example.com or registry.example.com/team", c.Registries, isRegistry},
		{"nfs_exports", "nas:/export/team", c.NFSExports, isExport},
	} {
		if len(rule.list) > maxAllowedNames {
			return invalid("namespace %q: %s has %d entries; at most %d", n.Name, rule.name, len(rule.list), maxAllowedNames)
		}
		for _, entry := range rule.list {
			if entry == nothing && len(rule.list) > 1 || entry != nothing && !rule.valid(entry) {
				return invalid("namespace %q: %s has %.100q: write entries such as %s, or only %q", n.Name, rule.name, entry, rule.example, nothing)
			}
		}
	}
	return nil
}
