package certificates

import (
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/routing"
)

// wish holds the certificate settings that the routes of one host ask for.
type wish struct {
	namespace string
	// variable is the first certificate variable that a route names. ignored is a conflicting one named by another route.
	variable, ignored string
	// keeper is the namespace of variable, which a Gateway may lend to the routes of others.
	keeper string
	// dns is set if the host may use the dns-01 challenge, and shared if it gets the certificate of its wildcard.
	dns, shared bool
}

// wishes returns the hosts that need a certificate.
func wishes(snap *state.Snapshot, now time.Time) map[string]wish {
	all := map[string]wish{}
	for e := range snap.ServedRoutes() {
		if e.Route.HTTPS == model.HTTPSOff {
			continue
		}
		w := all[e.Host]
		w.namespace = e.Namespace
		named := e.Route.Certificate
		if w.variable == "" {
			w.variable, w.keeper = named, e.CertificateNamespace()
		} else if named != "" && named != w.variable {
			w.ignored = named
		}
		all[e.Host] = w
	}
	if _, routed := all[model.AnyHost]; !routed && len(all) > 0 {
		all[model.AnyHost] = wish{}
	}
	useZones(snap, all, now)
	return all
}

// whyNoOrders says why a host's certificate does not come from the ACME directory, or returns "" if it does.
func whyNoOrders(settings *routing.Settings, wanted map[string]wish, host string) string {
	w, needed := wanted[host]
	switch {
	case !needed:
		return `its routes have https = "off"`
	case w.variable != "":
		return "it comes from the variable " + w.variable + ", which is read again whenever it changes"
	case settings.Email == "":
		return "ACME is off; turn it on with steppe ingress set -email ADDRESS"
	case routing.IsWildcard(host) && !w.dns:
		return wildcardProblem
	case !orderable(settings, host):
		return "it is not a public name"
	}
	return ""
}

const wildcardProblem = "a wildcard needs the dns-01 challenge, and so steppe dns connect and, outside the default namespace, an entry in route_hosts; " +
	"or store a certificate in a variable and name it in the route's certificate attribute"

// Orders reports whether a host that gets a route will get a certificate by ACME.
func Orders(settings *routing.Settings, host string) bool {
	return settings.Email != "" && orderable(settings, host)
}

// orderable reports whether the ACME server may issue a certificate for a name. Only Let's Encrypt is known to refuse names
// that are not public.
func orderable(settings *routing.Settings, name string) bool {
	if name == model.AnyHost || reach.OfHost(name) == reach.Machines {
		return false
	}
	return !strings.Contains(settings.DirectoryURL(), ".api.letsencrypt.org/") || public(strings.TrimPrefix(name, "*."))
}

// public reports whether a name is below a top-level domain of the internet.
func public(name string) bool {
	if !routing.PublicHost(name) || strings.HasSuffix(name, ".onion") {
		return false
	}
	// Only the last label is looked up, because a suffix such as duckdns.org is not ICANN's, and yet is public.
	_, icann := publicsuffix.PublicSuffix("name" + name[strings.LastIndexByte(name, '.'):])
	return icann
}
