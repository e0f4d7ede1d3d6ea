package proxy

import (
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// table is a routing.Table made ready for requests. Its maps are never changed.
type table struct {
	*routing.Table
	matcher      *routing.Matcher
	routes       map[*routing.Entry]*route
	byKey        map[string]*route
	certificates map[string]*certificate
	listeners    map[string]*certificate // see listenerCertificates
	// loginPage and passes are nil unless a route has a login. loginHosts has the hosts of those routes.
	loginPage  *route
	passes     *passes
	loginHosts map[string]bool
	// replaced is closed when a newer table replaces this one.
	replaced chan struct{}
}

// route is a routing entry with the data derived from it. It is immutable.
type route struct {
	*model.Route
	*routeState
	entry *routing.Entry
	key   string // identifies the route's routeState
	meter *meter

	allow []netip.Prefix
	// listed are the users that the route defines inline. stored are the users from the Steppe variable that the route refers to.
	listed, stored accounts
	users          *routing.Users // the source of stored
	authURL        *url.URL
	// used are the endpoints of its instances.
	used []*endpoint
	// awaitedUntil is the latest AwaitedUntil of its services.
	awaitedUntil time.Time
}

// routeState is the state of a route that survives changes to its settings or instances.
type routeState struct {
	// id identifies the route in the limiter.
	id                     uint64
	instances, authServers balancer
	// credit is the counter for the weighted round robin among routes that match equally well.
	credit int
	// held counts the requests that wait for an instance to start. wantedAt is when the proxy last asked the agent to start one.
	held     atomic.Int64
	wantedAt atomic.Pointer[time.Time]
}

var lastRouteID atomic.Uint64

func (t *table) trusts(address netip.Addr) bool { return inRanges(t.TrustedProxies, address) }

func inRanges(ranges []netip.Prefix, address netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Contains(address) })
}
