// Package dns is a node's name server: it answers for services and forwards the rest.
//
//	names := dns.NewNames()
//	names.Update(services, nil)
//	s, err := dns.Listen(addr, dns.Config{Names: names, Asker: namespaceOf, Forwarders: list, Log: log})
//
// Invariants:
//   - The zones steppe, svc, default, cluster.local and consul are never forwarded to the host's servers. Neither
//     are localhost and the reverse names of containers and services.
//   - What a name means follows from the catalogue alone, and no lookup of a service waits for a forwarder. A short name that
//     could be a public domain too follows its plugins.Zone.
//   - Queries in flight and TCP connections are bounded.
package dns

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/net/netutil"
)

const (
	// maxDatagram is the largest answer over UDP: common networks do not fragment it.
	maxDatagram    = 1232
	maxConnections = 1024
	// readBuffer is the UDP receive buffer's size, enough for a burst of a few thousand queries.
	readBuffer = 4 << 20
)

// Config configures a Server.
type Config struct {
	Names *Names
	// Asker returns the client at an address, and false for an unknown one.
	Asker func(netip.Addr) (Caller, bool)
	// Forwarders returns the servers for other names, and the machine's search domains.
	// It is called at most once a second.
	Forwarders func() (servers []netip.AddrPort, searches []string)
	// Own, if set, returns the forwarder of a container that has servers of its own, else nil.
	Own func(netip.Addr) *Forwarder
	// Ranges, if set, returns the addresses of containers and services, whose reverse names are not forwarded.
	Ranges func() []netip.Prefix
	// LacksRoute, if set, reports whether an IPv4 address is out of reach because the machine has only IPv6.
	LacksRoute func(netip.Addr) bool
	Log        *slog.Logger
}

// Server answers over UDP and TCP.
type Server struct {
	// UDP and TCP are the ports of its sockets.
	UDP, TCP uint16

	config  Config
	forward *Forwarder
	servers []*dns.Server
	serving sync.WaitGroup
}

// Listen serves at free ports of addr until Close.
func Listen(addr netip.Addr, c Config) (*Server, error) {
	udp, err := net.ListenUDP("udp4", &net.UDPAddr{IP: addr.AsSlice()})
	if err != nil {
		return nil, fmt.Errorf("name server: %w", err)
	}
	tcp, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: addr.AsSlice()})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("name server: %w", err), udp.Close())
	}
	_ = udp.SetReadBuffer(readBuffer) // on failure the default buffer size still works
	s := &Server{
		UDP: addrOf(udp.LocalAddr()).Port(), TCP: addrOf(tcp.Addr()).Port(), config: c, forward: newForwarder(c),
		servers: []*dns.Server{{PacketConn: udp, UDPSize: maxDatagram},
			{Listener: netutil.LimitListener(timedListener{tcp}, maxConnections), MaxTCPQueries: -1}},
	}
	for _, server := range s.servers {
		started := make(chan struct{})
		server.Handler, server.NotifyStartedFunc = dns.HandlerFunc(s.serve), sync.OnceFunc(func() { close(started) })
		s.serving.Go(func() {
			defer server.NotifyStartedFunc()
			if err := server.ActivateAndServe(); err != nil {
				c.Log.Error("the name server has ended", "error", err)
			}
		})
		<-started
	}
	return s, nil
}

// Close stops the server and cancels the queries in flight.
func (s *Server) Close() {
	s.forward.cancel()
	for _, server := range s.servers {
		_ = server.Shutdown() // it fails if the server has ended already
	}
	s.serving.Wait()
	s.forward.probes.Wait()
}

func addrOf(a net.Addr) netip.AddrPort {
	return a.(interface{ AddrPort() netip.AddrPort }).AddrPort()
}

func (s *Server) serve(w dns.ResponseWriter, q *dns.Msg) {
	network := w.RemoteAddr().Network()
	m := s.resolve(q, addrOf(w.RemoteAddr()).Addr().Unmap(), network)
	size := dns.MinMsgSize
	if opt := q.IsEdns0(); opt != nil {
		size = min(int(opt.UDPSize()), maxDatagram)
		if m.IsEdns0() == nil {
			m.SetEdns0(maxDatagram, opt.Do())
		}
	}
	if network == "tcp" {
		size = dns.MaxMsgSize
	}
	m.Truncate(size)
	if w.WriteMsg(m) != nil {
		_ = w.Close() // the client will retry
	}
}

func reply(q *dns.Msg, code int) *dns.Msg {
	m := new(dns.Msg).SetRcode(q, code)
	m.RecursionAvailable = true
	return m
}

func (s *Server) answer(q *dns.Msg, from netip.Addr, network string) *dns.Msg {
	caller, known := s.config.Asker(from)
	switch {
	case !known:
		return reply(q, dns.RcodeRefused)
	case q.IsEdns0() != nil && q.IsEdns0().Version() != 0:
		return reply(q, dns.RcodeBadVers)
	case len(q.Question) != 1:
		return reply(q, dns.RcodeFormatError)
	case q.Opcode != dns.OpcodeQuery, q.Question[0].Qtype == dns.TypeAXFR, q.Question[0].Qtype == dns.TypeIXFR:
		return reply(q, dns.RcodeNotImplemented)
	}
	name := strings.ToLower(strings.TrimSuffix(q.Question[0].Name, "."))
	forward := s.forward
	if s.config.Own != nil {
		forward = cmp.Or(s.config.Own(from), forward)
	}
	if s.forward.returned(name) {
		forward.returned(name)
		return reply(q, dns.RcodeNameError)
	}
	if m := s.local(q, name); m != nil {
		return m
	}
	found, zone := s.config.Names.find(name, caller)
	switch {
	case zone != "" && found == nil && forward != s.forward && !strings.HasSuffix(zone, "steppe"):
		return forward.ask(q, from, network) // the container's own server may be Consul or a Kubernetes cluster's DNS
	case zone != "" && zone == name && asksForZone(q.Question[0].Qtype):
		return apex(q, zone)
	case zone != "":
		return found.answer(q, zone)
	}
	switch meaning := s.meaning(name, found, caller); {
	case meaning == meansDomain && caller.Namespace != "" && forward == s.forward:
		return s.reachable(forward.ask(q, from, network), q, from, network)
	case meaning == meansDomain || asksForZone(q.Question[0].Qtype):
		return forward.ask(q, from, network)
	case meaning == meansNothing:
		return (*match)(nil).answer(q, name)
	}
	return found.answer(q, name)
}

// asksForZone reports whether a query type concerns a zone. A resolver's query about "com" must not be answered
// for a service with that name.
func asksForZone(kind uint16) bool {
	return kind == dns.TypeNS || kind == dns.TypeSOA || kind == dns.TypeDS || kind == dns.TypeDNSKEY
}

// writeTimeout ends a connection whose client does not read. The library sets no such deadline.
const writeTimeout = 2 * time.Second

type timedListener struct{ net.Listener }

// Accept implements net.Listener.
func (l timedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return timedConn{c}, nil
}

type timedConn struct{ net.Conn }

// Write implements net.Conn.
func (c timedConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
