package proxy

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/ingress/pass"
)

const (
	forwardedFor    = "X-Forwarded-For"
	forwardedHost   = "X-Forwarded-Host"
	forwardedPort   = "X-Forwarded-Port"
	forwardedPrefix = "X-Forwarded-Prefix"
	forwardedProto  = "X-Forwarded-Proto"
	realIP          = "X-Real-Ip"
)

// plain normalizes an address, so that it can be matched against address ranges.
func plain(address netip.Addr) netip.Addr { return address.Unmap().WithZone("") }

// sameHeader reports whether applications may treat two header names as equal. CGI-style interfaces turn hyphens into
// underscores, and PHP does that with dots too.
func sameHeader(a, b string) bool {
	return len(a) == len(b) && strings.EqualFold(withHyphens(a), withHyphens(b))
}

func withHyphens(name string) string {
	return strings.ReplaceAll(strings.ReplaceAll(name, "_", "-"), ".", "-")
}

// isForwarding reports whether a header is one that proxies use to describe the original request, and so must not be trusted
// from clients. That includes X-Original-Url and X-Rewrite-Url, because some frameworks would serve that path instead of the
// one that the ingress checked.
func isForwarding(name string) bool {
	const family = "X-Forwarded-"
	if name[0] != 'X' {
		return name == "Forwarded"
	}
	return sameHeader(name[:min(len(name), len(family))], family) ||
		sameHeader(name, realIP) || sameHeader(name, "X-Original-Url") || sameHeader(name, "X-Rewrite-Url")
}

// identifyClient finds the client's address and scheme, measures the headers, and removes those that the peer may not send.
func (x *exchange) identifyClient() {
	r := x.request
	peer, _ := netip.ParseAddrPort(r.RemoteAddr) // an invalid address matches no range
	x.peer = plain(peer.Addr())
	x.client = x.peer
	x.trusted = x.table.trusts(x.peer)
	x.ownMachine = x.conn.fromOwnMachine() && !isRelayed(r.Header)
	x.scheme = "http"
	if r.TLS != nil {
		x.scheme = "https"
	}
	for name, values := range r.Header {
		for _, value := range values {
			x.headerBytes += headerLineBytes + len(name) + len(value)
		}
		// A trusted proxy spells these headers with hyphens, so any other spelling comes from its client.
		if isForwarding(name) && (!x.trusted || name != withHyphens(name) || strings.HasSuffix(name, "-Url")) || sameHeader(name, pass.Header) {
			delete(r.Header, name)
		}
	}
	if !x.trusted {
		return
	}
	scheme, _, _ := strings.Cut(strings.ToLower(r.Header.Get(forwardedProto)), ",")
	switch strings.TrimSpace(scheme) {
	case "https", "wss":
		x.scheme = "https"
	case "http", "ws":
		x.scheme = "http"
	}
	chain := cmp.Or(strings.Join(r.Header[forwardedFor], ","), r.Header.Get(realIP))
	if chain == "" {
		return
	}
	// Each proxy appends its peer, so everything before the last untrusted address may be made up.
	for _, text := range slices.Backward(strings.Split(chain, ",")) {
		if x.client = parseHop(strings.TrimSpace(text)); !x.table.trusts(x.client) {
			return
		}
	}
}

// parseHop reads an address with or without a port. Other text gives 0.0.0.0.
func parseHop(text string) netip.Addr {
	if address, err := netip.ParseAddr(text); err == nil {
		return plain(address)
	}
	if address, err := netip.ParseAddrPort(text); err == nil {
		return plain(address.Addr())
	}
	return netip.IPv4Unspecified()
}

// setForwarded sets the forwarding headers of an outgoing request, which describe the client's request.
func (x *exchange) setForwarded(h http.Header) {
	in := x.request.Header
	client := x.client.String()
	chain, host, port := client, x.request.Host, cmp.Or(x.hostPort, defaultPort(x.scheme))
	if x.trusted {
		chain = strings.Join(append(slices.Clip(in[forwardedFor]), x.peer.String()), ", ")
		host = cmp.Or(in.Get(forwardedHost), host)
		port = cmp.Or(in.Get(forwardedPort), port)
		if forwarded := in["Forwarded"]; forwarded != nil {
			h["Forwarded"] = forwarded
		}
	}
	values := []string{chain, host, port, x.scheme, client} // one memory allocation for all header values
	for i, name := range [...]string{forwardedFor, forwardedHost, forwardedPort, forwardedProto, realIP} {
		h[name] = values[i : i+1 : i+1]
	}
}

// markPass records in the request that it has passed through an ingress, for loop detection.
func (x *exchange) markPass(h http.Header) {
	h[loopHeader] = append(slices.Clip(x.request.Header[loopHeader]), loopName)
}

// replaceHeader sets a header, or removes it if there are no values, and removes its other spellings.
func replaceHeader(h http.Header, name string, values ...string) {
	for other := range h {
		if sameHeader(other, name) {
			delete(h, other)
		}
	}
	if len(values) > 0 {
		h[http.CanonicalHeaderKey(name)] = values
	}
}
