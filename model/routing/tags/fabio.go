package tags

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
)

const (
	fabioPrefix = "urlprefix-"
	// fabioWeight is the default weight of a Fabio tag. Every route gets a weight, because Fabio balances a prefix across all
	// services that register it.
	fabioWeight = 100
)

func isFabio(tag string) bool { return strings.HasPrefix(strings.TrimSpace(tag), fabioPrefix) }

func (r *reader) fabio() error {
	for _, tag := range r.Tags {
		if !isFabio(tag) {
			continue
		}
		fields := strings.Fields(tag)
		r.origin = fmt.Sprintf("Fabio tag %.80q", fields[0])
		if strings.Contains(tag, "${") {
			return errors.New("it has a variable that only a node knows: use a variable of the job file, such as ${var.host}")
		}
		options := settings{}
		for _, field := range fields[1:] {
			key, value, _ := strings.Cut(field, "=")
			earlier, found := options[key]
			options[key] = setting{value: value, twice: found && (earlier.twice || earlier.value != value)}
		}
		if err := options.unambiguous(); err != nil {
			return err
		}
		if err := r.urlPrefix(fields[0][len(fabioPrefix):], options); err != nil {
			return err
		}
	}
	return nil
}

// fabioMatch parses the HOST:PORT/PATH part of a Fabio tag.
func fabioMatch(prefix string) (m match, port string) {
	address, path, _ := strings.Cut(prefix, "/")
	host, port, _ := strings.Cut(address, ":")
	return match{host: cmp.Or(model.CanonicalHost(host), model.AnyHost), path: prefixPath("/" + path)}, port
}

func (r *reader) urlPrefix(prefix string, s settings) error {
	m, port := fabioMatch(prefix)
	protocol := s.take("proto")
	switch {
	case strings.Contains(protocol, "tcp"):
		r.note("TCP is not served, because the ingress speaks only HTTP: give the service a node_port instead")
		return nil
	case prefix == "":
		return errors.New("it has neither a host nor a path: write it like urlprefix-example.com/api")
	case port != "" && port != "80" && port != "443":
		return fmt.Errorf("port %.20s may be a private one, and the ingress serves everybody on ports 80 and 443: "+
			"delete the port, and add allow= if the service is not public", port)
	}
	route := m.route()
	c := &candidate{Route: Route{Route: route, Origin: r.origin}, plain: port != "443", secure: port != "80"}
	switch protocol {
	case "", "http":
	case "grpc":
		c.Protocol = model.RouteH2C
	case "grpcs":
		c.Protocol = model.RouteHTTPS
	default:
		c.Protocol = protocol
	}
	s.take("tlsskipverify") // ignored, since backend certificates are not verified anyway
	if s.takeBelow("register") {
		r.note("register has no effect")
	}
	if err := fabioRedirect(c, s); err != nil {
		return err
	}
	if err := fabioPath(route, s); err != nil {
		return err
	}
	if err := fabioAllow(route, s); err != nil {
		return err
	}
	if err := r.fabioShare(route, s); err != nil {
		return err
	}
	if err := s.understood(); err != nil {
		return err
	}
	return r.add(c)
}

func fabioPath(route *model.Route, s settings) error {
	strip := s.take("strip")
	rest, found := below(route.Path, strip)
	if !found {
		return fmt.Errorf("strip=%.80s is not the beginning of the path: strip whole segments of it", strip)
	}
	target := strings.TrimSuffix(s.take("prepend"), "/") + rest
	if route.Redirect == nil {
		setTarget(route, prefixPath(target))
	} else if !route.Redirect.DropPath {
		route.Redirect.To += strings.TrimSuffix(target, "/")
	}
	return nil
}

// fabioRedirect reads redirect=STATUS,URL, where the URL may have $host, and $path at its end.
func fabioRedirect(c *candidate, s settings) error {
	if _, found := s["redirect"]; !found {
		return nil
	}
	code, to, _ := strings.Cut(s.take("redirect"), ",")
	status, err := strconv.Atoi(code)
	if err != nil {
		return errors.New("redirect has no status: write it like redirect=301,https://example.com$path")
	}
	to, keepsPath := strings.CutSuffix(to, "$path")
	if keepsPath {
		to = strings.TrimSuffix(to, "/")
	}
	if keepsPath && s["strip"].value == "" && (to == "https://$host" || to == "https://"+c.Hosts[0]) {
		c.upgrades, c.plain, c.secure = true, true, false
		return nil
	}
	if to = strings.ReplaceAll(to, "$host", c.Hosts[0]); strings.ContainsAny(to, "$*") {
		return errors.New("redirect can have $path only at its end, and $host only for a single host: write the URL out")
	}
	c.Redirect = &model.RouteRedirect{To: to, DropPath: !keepsPath, Status: status}
	return nil
}

func fabioAllow(route *model.Route, s settings) error {
	if _, found := s["allow"]; !found {
		return nil
	}
	for item := range strings.SplitSeq(s.take("allow"), ",") {
		addresses, found := strings.CutPrefix(item, "ip:")
		if !found {
			return errors.New("allow lists something other than addresses: write it like allow=ip:10.0.0.0/8,ip:192.0.2.1")
		}
		route.Allow = append(route.Allow, addresses)
	}
	return nil
}

// fabioShare converts a fraction of the requests to a weight, assuming one other service with the default weight.
func (r *reader) fabioShare(route *model.Route, s settings) error {
	const most = 0.9999
	share, err := strconv.ParseFloat(cmp.Or(s.take("weight"), "0"), 64)
	if err != nil || math.IsNaN(share) {
		return errors.New("weight is not a number: write it like weight=0.2")
	}
	route.Weight = fabioWeight
	if share > 0 {
		share = min(share, most)
		route.Weight = max(1, int(math.Round(fabioWeight*share/(1-share))))
		r.note("its weight is %d, and that of a service without one is %d", route.Weight, fabioWeight)
	}
	return nil
}
