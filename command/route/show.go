package route

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/routing"
)

// announced limits the URLs that are printed after a job was run.
const announced = 10

// expiresSoon is how long before expiry to warn about a certificate that the cluster cannot renew.
const expiresSoon = 14 * 24 * time.Hour

// Table prints routes, followed by the problems that keep any of them from working.
func Table(o *base.IO, all *routing.List) {
	o.Table([]string{"URL", "Job", "Namespace", "Service", "Ready", "Access", "Certificate"}, seq.Map(all.Routes, func(s *routing.Status) []string {
		return []string{base.Dash(s.URL), s.JobID, s.Namespace, target(s), readiness(s), access(s), certificateWord(s)}
	}))
	printProblems(o, problems(all))
}

// AdviseHTTPS says in one line how routes that lack a trusted certificate get one. acme is set if the cluster orders certificates.
func AdviseHTTPS(o *base.IO, routes []*routing.Status, acme bool) {
	if waiting := seq.Find(slices.Values(routes), awaitsCertificate); waiting != nil && acme {
		o.Say("HTTPS follows once the certificate is issued. See: steppe route status %s", base.Clean(waiting.Host))
	} else if waiting != nil {
		o.Say("For HTTPS that browsers trust: steppe ingress set -email you@example.com")
	}
}

// Announce prints the URLs at which a job that has just been run is served. The argument all may be nil.
func Announce(o *base.IO, all *routing.List) {
	if all == nil {
		return
	}
	served := seq.Select(all.Routes, func(s *routing.Status) bool { return s.Served() })
	for _, s := range served[:min(len(served), announced)] {
		limits := ""
		if word := access(s); word != public {
			limits = " (" + word + ")"
		}
		o.Say("Route %s leads to %s%s", base.Clean(s.URL), base.Clean(target(s)), base.Clean(limits))
	}
	if len(served) > announced {
		o.Say("%d more routes: steppe route list -job %s", len(served)-announced, base.Clean(served[0].JobID))
	}
	AdviseHTTPS(o, served, all.ACME)
	for _, problem := range problems(all) {
		o.Say("* %s", base.Clean(problem))
	}
}

// IsForMachines reports whether a URL works only on the cluster's own machines.
func IsForMachines(address string) bool {
	u, err := url.Parse(address)
	return err == nil && reach.OfHost(u.Hostname()) == reach.Machines
}

func awaitsCertificate(s *routing.Status) bool {
	c := s.Certificate
	return s.Route.HTTPS != model.HTTPSOff && s.Route.Certificate == "" && !c.Trusted() && (c == nil || c.Problem == "") && routing.PublicHost(s.Host)
}

func target(s *routing.Status) string {
	if s.Gateway != nil {
		return gatewayTarget(&s.Entry)
	}
	if s.Route.Redirect != nil {
		return "redirect to " + s.Route.Redirect.To
	}
	if s.Port == "" {
		return s.Service
	}
	return s.Service + ":" + s.Port
}

func gatewayTarget(e *routing.Entry) string {
	switch rule := e.Gateway; {
	case rule.Status != 0:
		return fmt.Sprint("status ", rule.Status)
	case e.Route.Redirect != nil && rule.RedirectScheme != "":
		return "redirect to " + rule.RedirectScheme + "://" + cmp.Or(rule.RedirectHost, e.Host) + e.Route.Redirect.To
	case e.Route.Redirect != nil:
		return "redirect to " + rule.RedirectHost + e.Route.Redirect.To
	case rule.ServiceNamespace != "":
		return fmt.Sprintf("%s.%s:%d", e.Service, rule.ServiceNamespace, rule.ServicePort)
	}
	return fmt.Sprintf("%s:%d", e.Service, e.Gateway.ServicePort)
}

func readiness(s *routing.Status) string {
	switch {
	case !s.Served():
		return "not served"
	case s.Route.Redirect != nil, s.Fails() != 0:
		return "-"
	case s.Idle:
		return "idle"
	}
	return fmt.Sprintf("%d/%d", s.Ready, s.Instances)
}

// public is the access description of a route that has no access restrictions.
const public = "public"

// access says in a few words whom a route serves.
func access(s *routing.Status) string {
	if s.Closes() {
		return "closed"
	}
	if !s.Served() {
		return "-"
	}
	if s.IsRegistry() {
		return "token"
	}
	var words []string
	if len(s.Route.Allow) > 0 {
		words = append(words, "allow list")
	}
	if s.Route.Login != nil {
		words = append(words, "login")
	}
	if s.Route.BasicAuth != nil {
		words = append(words, "password")
	}
	if s.Route.ForwardAuth != nil {
		words = append(words, "forward auth")
	}
	if reach.OfHost(s.Host) == reach.Machines {
		words = append(words, "machines only")
	}
	if len(words) == 0 {
		words = append(words, public)
	}
	if slices.ContainsFunc(seq.SortedKeys(s.Route.MatchHeaders), func(key string) bool { return key != routing.MatchScheme }) { // the URL shows that
		words = append(words, "by header")
	}
	return strings.Join(words, ", ")
}

func certificateWord(s *routing.Status) string {
	c := s.Certificate
	switch {
	case !s.Served() || s.Route.HTTPS == model.HTTPSOff:
		return "-"
	case c == nil || c.NotAfter == 0:
		return "pending"
	case c.Lapsed != 0 || base.Now().UnixNano() > c.NotAfter:
		return "expired"
	case !c.Trusted():
		return "untrusted"
	}
	return "until " + time.Unix(0, c.NotAfter).Format(time.DateOnly)
}

// problems lists, each once, what keeps the routes from working.
func problems(all *routing.List) []string {
	var out []string
	seen := map[string]bool{}
	add := func(format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		if !seen[text] {
			out = append(out, text)
		}
		seen[text] = true
	}
	for _, s := range all.Routes {
		if !s.Served() {
			add("%s of job %q is not served: %s", cmp.Or(s.Origin, "The route "+s.Host+s.Route.Path), s.JobID, s.Problem)
			continue
		}
		if s.RefusesAll() {
			add("%s%s is closed, as that path is at another host of service %q: %s", s.Host, s.Route.Path, s.Service, s.Route.Closed)
		} else if s.Gateway != nil && s.Ready == 0 && s.Route.Redirect == nil {
			add("A rule of the %s has no valid backend that is ready. See: kubectl describe -n %s %[1]s", s.JobID, s.Namespace)
		} else if s.Foreign > 0 {
			add("Service %q has an address that belongs to another namespace, where a route cannot lead: change the service's address or port", s.Service)
		} else if s.Ready == 0 && s.IdleGroup != "" {
			if !s.Idle {
				add("Service %q has no ready instance on port %s, so its requests wait. See: steppe service status %s", s.Service, s.Port, s.Service)
			}
		} else if s.Ready == 0 && s.Route.Redirect == nil {
			add("Service %q has no ready instance on port %s, so its routes answer 503. See: steppe service status %s", s.Service, s.Port, s.Service)
		} else if s.Ready > 0 && s.Local == s.Ready && all.Nodes.Count > 1 {
			add("Only the nodes that run service %q reach port %s, and the others answer 503. See: steppe service status %s", s.Service, s.Port, s.Service)
		}
		if s.UsersProblem != "" {
			add("The variable %q with the users of %s: %s", s.UsersVariable(), s.Host, s.UsersProblem)
		}
		if s.AuthDown {
			name, _ := s.Route.ForwardAuth.Service()
			add("Service %q, which authenticates requests, has no ready instance, so its routes answer 503. See: steppe service status %s", name, name)
		}
		if path := s.UsersVariable(); path != "" && s.UsersIndex == 0 {
			add("The variable %q with the users of %s does not exist. Store htpasswd lines with: steppe var put %s users=@FILE", path, s.Host, path)
		}
		if c := s.Certificate; c != nil && c.Problem != "" {
			add("The certificate of %s: %s%s", s.Host, c.Problem, nextAttempt(c))
		} else if c != nil && c.Source == routing.SourceVariable && time.Unix(0, c.NotAfter).Sub(base.Now()) < expiresSoon {
			add("The certificate of %s expires on %s: put a new one into its variable", s.Host, base.Time(time.Unix(0, c.NotAfter)))
		}
	}
	return append(out, NodeProblems(&all.Nodes)...)
}

func nextAttempt(c *routing.CertificateStatus) string {
	if wait := time.Unix(0, c.RetryAt).Sub(base.Now()); wait > 0 {
		return fmt.Sprintf(" (next attempt in %s)", base.Age(wait))
	}
	return ""
}

// NodeProblems says why nodes do not serve routes, for instance because another program has port 80.
func NodeProblems(nodes *routing.Nodes) []string {
	if nodes.Count == 0 {
		return []string{"No node serves routes: none is ready, or all have the ingress disabled. See: steppe node status"}
	}
	out := seq.Map(nodes.Problems, func(p routing.NodeProblem) string { return fmt.Sprintf("Node %s: %s", p.Node, p.Problem) })
	if nodes.Impaired > len(out) {
		out = append(out, fmt.Sprintf("The ingress has a problem on %d of %d nodes, which an operator sees with: steppe node status NODE",
			nodes.Impaired, nodes.Count))
	}
	return out
}

func printProblems(o *base.IO, list []string) {
	if len(list) > 0 {
		o.Print("")
	}
	for _, problem := range list {
		o.Print("* %s", base.Clean(problem))
	}
}

// show prints one route.
func show(o *base.IO, all *routing.List, s *routing.Status) {
	fields := []string{"URL", base.Dash(s.URL), "Job", s.JobID, "Namespace", s.Namespace, "Service", target(s), "Ready", readiness(s)}
	if s.Origin != "" {
		fields = append(fields, "From", s.Origin)
	}
	if s.Served() {
		fields = append(fields, "Certificate", describeCertificate(all, s))
		fields = append(fields, conditions(s.Route)...)
		fields = append(fields, handling(s.Route)...)
	}
	o.Fields(fields...)
}

func describeCertificate(all *routing.List, s *routing.Status) string {
	c := s.Certificate
	switch {
	case s.Route.HTTPS == model.HTTPSOff:
		return `none, because the route has https = "off"`
	case c == nil || c.NotAfter == 0:
		return "pending"
	case c.Trusted():
		text := fmt.Sprintf("from %s, valid until %s", c.Issuer, base.Time(time.Unix(0, c.NotAfter)))
		if c.RenewAt != 0 {
			text += ", to be renewed at " + base.Time(time.Unix(0, c.RenewAt))
		}
		return text
	}
	const own = "from the cluster's own authority, which browsers do not trust"
	switch {
	case c.Problem != "":
		return own
	case !routing.PublicHost(s.Host):
		return own + "; the name is not public. To trust it, install what steppe ingress authority prints"
	case !all.ACME:
		return own + ". For one that they do: steppe ingress set -email you@example.com"
	}
	return own + ", until the order is through"
}

// fieldList collects the names and values of the settings that a route has.
type fieldList []string

func (f *fieldList) add(name, value string) {
	if value != "" {
		*f = append(*f, name, value)
	}
}

// conditions describes which requests a route serves.
func conditions(r *model.Route) []string {
	var f fieldList
	if r.Exact {
		f.add("Path", "exactly "+r.Path)
	}
	f.add("Only With Headers",
		strings.Join(seq.Map(seq.SortedKeys(r.MatchHeaders), func(name string) string { return name + ": " + r.MatchHeaders[name] }), ", "))
	if r.Weight > 0 {
		f.add("Weight", fmt.Sprint(r.Weight))
	}
	f.add("Allowed Clients", strings.Join(r.Allow, ", "))
	if a := r.BasicAuth; a != nil && a.Variable != "" {
		f.add("Basic Auth", "users in the variable "+a.Variable)
	} else if a != nil {
		f.add("Basic Auth", "users in the job")
	}
	if r.Login != nil {
		f.add("Login", r.Login.Describe())
	}
	if r.ForwardAuth != nil {
		f.add("Forward Auth", r.ForwardAuth.URL)
	}
	if l := r.RateLimit; l != nil {
		f.add("Rate Limit", fmt.Sprintf("%d requests in %s for each client", l.Requests, cmp.Or(l.Per, time.Second)))
	}
	if r.MaxBodyBytes > 0 {
		f.add("Largest Body", base.Bytes(r.MaxBodyBytes))
	}
	return f
}

// handling describes what a route does with a request. It leaves out the values of headers, which may be secret.
func handling(r *model.Route) []string {
	var f fieldList
	if r.StripPrefix || r.Rewrite != "" {
		f.add("Rewrite", r.Path+" becomes "+cmp.Or(r.Rewrite, "/"))
	}
	f.add("HTTPS", r.HTTPS)
	f.add("Protocol", r.Protocol)
	if r.Timeout != 0 {
		f.add("Timeout", r.Timeout.String())
	}
	f.add("Request Headers", strings.Join(seq.SortedKeys(r.RequestHeaders), ", "))
	f.add("Response Headers", strings.Join(seq.SortedKeys(r.ResponseHeaders), ", "))
	if r.Compress {
		f.add("Compression", "gzip")
	}
	if c := r.CORS; c != nil && c.Credentials {
		f.add("CORS", strings.Join(c.Origins, ", ")+", with credentials")
	} else if c != nil {
		f.add("CORS", strings.Join(c.Origins, ", "))
	}
	f.add("Sticky Cookie", r.StickyCookie)
	if c := r.Canary; c != nil && c.Header != "" {
		f.add("Canary", fmt.Sprintf("%d %%, and requests with the header %s", c.Percent, c.Header))
	} else if c != nil {
		f.add("Canary", fmt.Sprintf("%d %%", c.Percent))
	}
	return f
}

// instances prints the instances that the routes lead to.
func instances(ctx context.Context, o *base.IO, routes []*routing.Status) {
	var rows [][]string
	seen := map[[3]string]bool{}
	for _, s := range routes {
		key := [3]string{s.Namespace, s.Service, s.Port}
		if seen[key] || s.Instances == 0 || s.Route.Redirect != nil {
			continue
		}
		seen[key] = true
		c, _, err := o.Client.Services().Status(ctx, s.Service, "", &api.Query{Namespace: s.Namespace})
		if err != nil {
			o.Say("The instances cannot be shown: %s", base.Clean(err.Error()))
			return
		}
		for _, found := range c.Services {
			for _, i := range found.Instances {
				if s.Selects(i.ID, i.JobID) {
					rows = append(rows, []string{target(s), base.ShortID(i.AllocID, false), i.NodeName, cmp.Or(i.Out, i.Status)})
				}
			}
		}
	}
	o.Section("Instances", []string{"Service", "Allocation", "Node", "Status"}, rows)
}
