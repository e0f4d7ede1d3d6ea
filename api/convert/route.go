package convert

import (
	"strings"

	"github.com/steppe-project/steppe/model"
)

// AddRoute appends a route block to a service block.
func (b *Block) AddRoute(r *model.Route) {
	route := b.Add("route")
	if len(r.Hosts) == 1 {
		route.Set("host", r.Hosts[0])
	} else {
		route.Set("host", r.Hosts)
	}
	if r.Path != "/" || r.Exact {
		route.Set("path", r.Path)
	}
	route.setGiven("exact", r.Exact).Set("match_headers", r.MatchHeaders).setGiven("weight", r.Weight)
	route.Set("closed", r.Closed).setGiven("strip_prefix", r.StripPrefix).Set("rewrite", r.Rewrite)
	route.Set("request_headers", r.RequestHeaders).Set("response_headers", r.ResponseHeaders)
	route.Set("allow", r.Allow).setGiven("max_body_bytes", r.MaxBodyBytes).Set("sticky_cookie", r.StickyCookie)
	route.Set("protocol", r.Protocol).Set("tls_server_name", r.TLSServerName).setGiven("timeout", r.Timeout).setGiven("idle", r.Idle)
	route.Set("https", r.HTTPS).Set("certificate", r.Certificate).setGiven("compress", r.Compress)
	if to := r.Redirect; to != nil {
		route.Add("redirect").Set("to", to.To).setGiven("drop_path", to.DropPath).setGiven("status", to.Status)
	}
	if a := r.BasicAuth; a != nil {
		route.Add("basic_auth").Set("realm", a.Realm).Set("users", a.Users).Set("variable", a.Variable)
	}
	if a := r.ForwardAuth; a != nil {
		route.Add("forward_auth").Set("url", a.URL).Set("copy_headers", a.CopyHeaders)
	}
	if l := r.Login; l != nil {
		route.Add("login").Set("roles", l.Roles).Set("open", l.Open)
	}
	if c := r.CORS; c != nil {
		cors := route.Add("cors").Set("origins", c.Origins).Set("methods", c.Methods).Set("headers", c.Headers)
		cors.Set("expose_headers", c.ExposeHeaders).setGiven("credentials", c.Credentials).setGiven("max_age", c.MaxAge)
	}
	if l := r.RateLimit; l != nil {
		route.Add("rate_limit").Set("requests", l.Requests).setGiven("per", l.Per).setGiven("burst", l.Burst)
	}
	if c := r.Canary; c != nil {
		route.Add("canary").Set("percent", c.Percent).Set("header", c.Header).Set("value", c.Value)
	}
}

// setGiven sets a number, duration or bool unless it is zero.
func (b *Block) setGiven(name string, value any) *Block {
	if text := expression(value); text == "0" || text == "false" || text == `"0s"` {
		return b
	}
	return b.Set(name, value)
}

// DescribeGuards returns the end of a sentence that describes a route's access restrictions, or "" if it has none.
func DescribeGuards(r *model.Route) string {
	var guards []string
	if r.BasicAuth != nil {
		guards = append(guards, "a password")
	}
	if r.Login != nil {
		guards = append(guards, "a login")
	}
	if r.ForwardAuth != nil {
		guards = append(guards, "forward authentication")
	}
	if len(r.Allow) > 0 {
		guards = append(guards, "an allow list")
	}
	if guards == nil {
		return ""
	}
	return ", behind " + strings.Join(guards, " and ")
}

// DescribeRoute names the requests that a route matches, for the report.
func DescribeRoute(r *model.Route) string {
	if len(r.Hosts) == 0 {
		return r.Path + " of a name below the cluster's domain"
	}
	var places []string
	for _, host := range r.Hosts {
		if host == model.AnyHost {
			places = append(places, r.Path+" of any other host")
		} else {
			places = append(places, host+r.Path)
		}
	}
	text := strings.Join(places, ", ")
	if r.Exact {
		text = "exactly " + text
	}
	if len(r.MatchHeaders) > 0 {
		text += " with certain headers"
	}
	return text
}
