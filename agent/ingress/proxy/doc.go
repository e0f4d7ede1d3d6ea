// Package proxy is the ingress's reverse proxy. It serves a routing.Table on the listeners that it is given, and knows
// nothing of agents or processes.
//
// A request passes these steps: ACME challenge, route, allow list, redirect to HTTPS, rate limit, CORS preflight,
// login and other authentication, the route's redirect, and then httputil.ReverseProxy to an instance. If the route's task group has been
// scaled to zero, the request waits in a bounded queue, with its body unread, until an instance has started.
//
// Invariants:
//
//   - A new table replaces the old one at once, and disturbs no connection. Balancers, rate limits and connections
//     to instances carry over.
//   - After Update has returned, no request begins at an instance that has left.
//   - A name for the cluster's machines is unknown to all but the programs of this one.
//   - A route whose protection cannot be checked refuses its requests.
//   - Connections, unfinished headers and requests in flight are bounded, and no client or namespace can take them
//     all. A connection with a request is never closed to make room.
//
// Example:
//
//	p := proxy.New(log, accessLog)
//	p.Update(table)
//	port := p.Serve(listener, false)
//	port.Close()
//	p.Wait()
package proxy
