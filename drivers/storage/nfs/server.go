package nfs

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
)

// Numbers of RPC programs.
const (
	rpcbindProgram = 100000
	nfsProgram     = 100003
)

var errSilent = errors.New("it does not answer")

// peer is a server address to try mounting from.
type peer struct {
	addr netip.Addr
	// local is this machine's address as the NFS server sees it, if known.
	local netip.Addr
	// onlyVersion3 is set if nothing listens on the server's NFSv4 port.
	onlyVersion3 bool
}

// findServer returns the first address of the server that answers. The kernel would wait minutes for one that does
// not, and cannot be interrupted.
func (c *client) findServer(ctx context.Context, req *request) (*peer, error) {
	t := transportOf(req.options)
	addrs, err := resolve(ctx, t.network(), req.server)
	if err != nil {
		return nil, plugins.Recoverable(fmt.Errorf("the server's name has no address on this machine (%w): correct the name, or use an address", err))
	}
	if !t.canPing() {
		return &peer{addr: addrs[0]}, nil
	}
	var first error
	for _, addr := range addrs {
		local, err := c.ping(ctx, netip.AddrPortFrom(addr, t.port), nfsProgram, 4)
		if err == nil {
			return &peer{addr: addr, local: local}, nil
		}
		first = cmp.Or(first, err)
		if !errors.Is(err, unix.ECONNREFUSED) || has(req.options, "port") || !slices.Contains(req.versions, version3) {
			continue
		}
		// Ping rpcbind instead, because an NFSv3 server may listen on any port.
		local, err = c.ping(ctx, netip.AddrPortFrom(addr, c.rpcbindPort), rpcbindProgram, 2)
		if err == nil {
			return &peer{addr: addr, local: local, onlyVersion3: true}, nil
		}
	}
	return nil, unreachable(req, first)
}

func resolve(ctx context.Context, network, server string) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(server); err == nil {
		return []netip.Addr{addr}, nil
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, network, server)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	return addrs, err
}

func unreachable(req *request, cause error) error {
	var errno unix.Errno
	if errors.As(cause, &errno) {
		cause = errno
	}
	port := cmp.Or(transportOf(req.options).port, nfsPort)
	return plugins.Recoverable(fmt.Errorf("the server %s is unreachable (%w): check that NFS runs there, and that no firewall blocks port %d",
		req.server, cause, port))
}

// offersVersion3 reports whether NFSv3 is worth trying. It is not if the kernel would hang waiting for the server's rpcbind.
func (c *client) offersVersion3(ctx context.Context, req *request, p *peer) bool {
	if p.onlyVersion3 || has(req.options, "mountport", "mountaddr") || !transportOf(req.options).canPing() {
		return true
	}
	_, err := c.ping(ctx, netip.AddrPortFrom(p.addr, c.rpcbindPort), rpcbindProgram, 2)
	return err == nil
}

// ping calls procedure 0 of an RPC program, which does nothing (RFC 5531), and returns this machine's address. The server also
// counts as alive if it rejects the call, or closes the connection, as some servers do for clients on unprivileged ports.
func (c *client) ping(ctx context.Context, server netip.AddrPort, program, version uint32) (netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeouts.ping)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", server.String())
	var netErr net.Error
	if errors.As(err, &netErr) && netErr.Timeout() {
		return netip.Addr{}, errSilent
	}
	if err != nil {
		return netip.Addr{}, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()

	const lastFragment, id, rpcVersion = 1 << 31, 1, 2
	// The words after the version are the procedure, and empty credentials with their verifier.
	call := [11]uint32{lastFragment | 40, id, 0, rpcVersion, program, version}
	err = binary.Write(conn, binary.BigEndian, call)
	if err == nil {
		_, err = io.ReadFull(conn, make([]byte, 4))
	}
	if err != nil && ctx.Err() != nil {
		return netip.Addr{}, errSilent
	}
	return conn.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone(""), nil
}
