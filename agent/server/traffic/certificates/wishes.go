package certificates

import (
	"strings"
	"time"

	"golang.org/x/net/publicsuffix"

	"github.com/steppe-project/steppe/agent/server/traffic/frontdoor"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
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

// wisher says which certificates the routes of one state ask for.
type wisher struct {
	snap  *state.Snapshot
	names *frontdoor.Names
	// mayShare is set if the hosts of the cluster's domain may get the certificate of its wildcard, and isFailing if that cannot be had.
	mayShare, isFailing bool
}

func newWisher(snap *state.Snapshot, now time.Time) *wisher {
	x := &wisher{snap: snap, names: frontdoor.NamesOf(snap)}
	settings := snap.IngressSettings()
	ofWildcard, _ := x.ofRoutes(x.names.Wildcard)
	x.mayShare = settings.Email != "" && orderable(settings, x.names.Wildcard) && ofWildcard.variable == ""
	if row := snap.Certificate(x.names.Wildcard); row != nil && row.Progress.Failures >= sharedAttempts {
		x.isFailing = row.Source != routing.SourceACME || now.UnixNano() > row.NotAfter-(row.NotAfter-row.NotBefore)/6
	}
	return x
}

func hasHTTPS(e *routing.Entry) bool { return e.Route.HTTPS != model.HTTPSOff }

func (x *wisher) ofRoutes(host string) (w wish, routed bool) {
	for e := range seq.Filter(x.snap.RoutesOfHost(host), hasHTTPS) {
		w.namespace, routed = e.Namespace, true
		named := e.Route.Certificate
		if w.variable == "" {
			w.variable, w.keeper = named, e.CertificateNamespace()
		} else if named != "" && named != w.variable {
			w.ignored = named
		}
	}
	return w, routed
}

// sharesWildcard reports whether a host is one for whose sake the domain's wildcard is ordered.
func (x *wisher) sharesWildcard(host string) bool {
	if !x.mayShare || !x.names.Covered(host) || host == x.names.Wildcard {
		return false
	}
	w, routed := x.ofRoutes(host)
	return routed && w.variable == ""
}

// of returns the wish of a host, if it needs a certificate.
func (x *wisher) of(host string) (w wish, needed bool) {
	w, needed = x.ofRoutes(host)
	switch {
	case !needed && host == model.AnyHost:
		return w, seq.Any(x.snap.ServedRoutes(), hasHTTPS)
	case !needed && host == x.names.Wildcard && x.mayShare:
		return wish{dns: true}, seq.Any(x.snap.RoutesBelow(host), func(e *routing.Entry) bool { return x.sharesWildcard(e.Host) })
	case !x.names.Covered(host) || host == x.names.Wildcard:
		w.dns = x.snap.ZoneOf(host) != nil && x.names.Refusal(w.namespace, host) == ""
	default:
		w.shared = x.sharesWildcard(host) && !x.isFailing
	}
	return w, needed
}

// whyNoOrders says why a host's certificate does not come from the ACME directory, or returns "" if it does.
func whyNoOrders(settings *routing.Settings, wishes *wisher, host string) string {
	w, needed := wishes.of(host)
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
