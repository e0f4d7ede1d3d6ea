package route

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/routing"
)

// lookupTimeout bounds the lookup of a host in DNS.
const lookupTimeout = 3 * time.Second

// Explanation says what the ingress would do with a request.
type Explanation struct {
	URL string
	// Routes lists the routes that would serve the request. If there are several, they share requests by weight.
	Routes []*routing.Status
	// Reason explains why no route would serve the request.
	Reason string `json:",omitempty"`
	// DNS says where the name points, as seen from the machine that asks.
	DNS      string `json:",omitempty"`
	Problems []string
}

// IsURL reports whether an argument is a URL, and not a name or an id.
func IsURL(text string) bool { return strings.Contains(text, "://") }

// parseURL reads a URL, in which the scheme may be left out.
func parseURL(text string) (*url.URL, error) {
	if !IsURL(text) {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || !slices.Contains([]string{"http", "https", "ws", "wss"}, u.Scheme) {
		return nil, model.Errorf(model.CodeInvalid, "this is not a URL such as https://shop.example.com/cart")
	}
	return u, nil
}

// Explain prints which route would answer a URL, or why none would.
func Explain(ctx context.Context, o *base.IO, text string, data base.DataOptions) error {
	u, err := parseURL(text)
	if err != nil {
		return err
	}
	all, _, err := o.Client.Ingress().Routes(ctx, "", &api.Query{Namespace: model.AllNamespaces})
	if err != nil {
		return err
	}
	e := explain(all, u)
	e.DNS = lookUp(ctx, model.CanonicalHost(u.Hostname()), all.Nodes.Addresses, slices.ContainsFunc(e.Routes, redirectsToHTTPS))
	done, err := o.Data(data, e)
	if !done {
		e.print(o, all)
	}
	if err == nil && !slices.ContainsFunc(e.Routes, answers) {
		return &base.Exit{Code: base.ExitPlacement}
	}
	return err
}

func answers(s *routing.Status) bool {
	return !s.RefusesAll() && !s.AuthDown && (s.Ready > 0 || s.Idle || s.Route.Redirect != nil)
}

func (e *Explanation) print(o *base.IO, all *routing.List) {
	if len(e.Routes) == 0 {
		o.Print("No route answers %s: %s", base.Clean(e.URL), base.Clean(e.Reason))
	}
	for _, s := range e.Routes {
		o.Print("%s is answered by this route:\n", base.Clean(e.URL))
		show(o, all, s)
	}
	if e.DNS != "" {
		o.Print("\n%s", base.Clean(e.DNS))
	}
	printProblems(o, e.Problems)
}

func explain(all *routing.List, u *url.URL) *Explanation {
	host := model.CanonicalHost(u.Hostname())
	statuses := map[string]*routing.Status{}
	var entries []*routing.Entry
	var refused []*routing.Status
	for _, s := range all.Routes {
		statuses[s.Key()] = cmp.Or(statuses[s.Key()], s)
		entries = append(entries, &s.Entry)
		if !s.Served() && (s.Host == host || s.Host == "") {
			refused = append(refused, s)
		}
	}
	served := routing.InForce(entries)
	e := &Explanation{URL: u.Redacted()}
	match, err := routing.NewMatcher(served).Match(host, cmp.Or(u.EscapedPath(), "/"), func(key string) string {
		value, _ := routing.RequestValue(key, http.MethodGet, u.Scheme, u.Query().Get)
		return value
	})
	e.Routes = seq.Map(match.Entries, func(entry *routing.Entry) *routing.Status {
		s := *statuses[entry.Key()]
		s.Entry = *entry
		return &s
	})
	relevant := *all
	relevant.Routes = e.Routes
	switch {
	case err != nil:
		e.Reason = "the ingress refuses the request with 400: " + err.Error()
	case len(e.Routes) == 0:
		e.Reason = unmatched(served, host)
		relevant.Routes = refused
	}
	e.Problems = append(schemeProblems(&all.Nodes, u, e.Routes), problems(&relevant)...)
	return e
}

// unmatched says why no route matches a request for a host.
func unmatched(served []*routing.Entry, host string) string {
	var paths, hosts []string
	for _, e := range served {
		hosts = append(hosts, e.Host)
		if e.Host != host && e.Host != routing.Wildcard(host) {
			continue
		}
		path := e.Route.Path
		if e.Route.Exact {
			path += " (exactly)"
		}
		if len(e.Route.MatchHeaders) > 0 {
			path += " (with the header " + strings.Join(seq.SortedKeys(e.Route.MatchHeaders), ", ") + ")"
		}
		paths = append(paths, path)
	}
	if len(paths) > 0 {
		return fmt.Sprintf("the routes of %s are only for %s", host, strings.Join(slices.Compact(paths), ", "))
	}
	reason := fmt.Sprintf("no running job that you may read has a route with the host %s", host)
	if closest := base.Closest(host, slices.Compact(hosts)); closest != "" {
		reason += ". Did you mean " + closest + "?"
	}
	return reason
}

// schemeProblems checks a URL's scheme and port against those that are served.
func schemeProblems(nodes *routing.Nodes, u *url.URL, routes []*routing.Status) []string {
	var out []string
	scheme, port, usual := "HTTP", nodes.HTTPPort, routing.DefaultHTTPPort
	if u.Scheme == "https" || u.Scheme == "wss" {
		scheme, port, usual = "HTTPS", nodes.HTTPSPort, routing.DefaultHTTPSPort
		if slices.ContainsFunc(routes, func(s *routing.Status) bool { return s.Route.HTTPS == model.HTTPSOff }) {
			out = append(out, `The route has https = "off": use http://`)
		}
	}
	asked := cmp.Or(u.Port(), strconv.Itoa(usual))
	switch {
	case nodes.Count == 0:
	case port == 0:
		out = append(out, fmt.Sprintf("The nodes have no port for %s: see client.ingress in their configuration", scheme))
	case asked != strconv.Itoa(port):
		out = append(out, fmt.Sprintf("The nodes serve %s on port %d, not %s", scheme, port, asked))
	}
	return out
}

// lookUp resolves a host in DNS and describes where it points. nodes holds the nodes' addresses, from routing.Nodes.Addresses.
func lookUp(ctx context.Context, host string, nodes map[string]string, redirects bool) string {
	if reach.OfHost(host) == reach.Machines {
		return host + " works only on the cluster's own machines, outside of containers. Everybody else gets 404."
	}
	if _, err := netip.ParseAddr(host); err == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, err := net.DefaultResolver.LookupHost(ctx, host)
	text := describeLookup(host, found, err, nodes)
	if redirects {
		text += loopHint(found, nodes)
	}
	return text
}

func redirectsToHTTPS(s *routing.Status) bool {
	mode := cmp.Or(s.Route.HTTPS, model.HTTPSAuto)
	return mode == model.HTTPSRequired || mode == model.HTTPSAuto && s.Certificate.Trusted()
}

// loopHint returns a hint about redirect loops for a route that redirects to HTTPS. It is empty unless the host resolves to
// something other than a node.
func loopHint(found []string, nodes map[string]string) string {
	for _, address := range found {
		if _, isNode := nodes[address]; !isNode && len(nodes) > 0 {
			return " If that is a CDN such as Cloudflare, and browsers report too many redirects, it passes HTTPS on as HTTP: " +
				"let it use HTTPS, or name its addresses with steppe ingress set -trusted-proxies."
		}
	}
	return ""
}

func describeLookup(host string, found []string, err error, nodes map[string]string) string {
	var dnsErr *net.DNSError
	if errors.As(err, &dnsErr) && dnsErr.IsNotFound {
		return fmt.Sprintf("%s has no address in DNS: add an A or AAAA record with the public address of a node.", host)
	}
	if err != nil {
		return fmt.Sprintf("This machine cannot look up %s: %v", host, err)
	}
	text := fmt.Sprintf("%s points to %s", host, strings.Join(found, ", "))
	var elsewhere, reasons []string
	for _, address := range found {
		if reason, isNode := nodes[address]; !isNode {
			elsewhere = append(elsewhere, address)
		} else if reason != "" {
			reasons = append(reasons, reason)
		}
	}
	switch {
	case len(nodes) == 0:
		return text + "."
	case len(reasons) > 0:
		return text + ", but " + strings.Join(slices.Compact(reasons), ", and ") + "."
	case len(elsewhere) == 0:
		return text + ", where the ingress runs."
	}
	return fmt.Sprintf("%s. No node has the address %s: correct the record, unless a router or load balancer there forwards to the nodes.",
		text, strings.Join(elsewhere, " or "))
}
