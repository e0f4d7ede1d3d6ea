package network

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/netns"
)

// Watch asks again and again whether a TCP socket listens at a target. It has the kernel look up that one port, over a connection
// that stays in the target's network. A list of the listeners costs as much as the whole machine has.
type Watch struct {
	Target *Target
	conn   *netlink.Conn
}

// Listens reports whether it has found a listener. If not, Target.Open may still find another kind of socket.
func (w *Watch) Listens() bool {
	if w.conn == nil {
		err := netns.Within(w.Target.Path, func() (err error) {
			w.conn, err = netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
			return err
		})
		if err != nil {
			return false
		}
	}
	found := slices.ContainsFunc(w.Target.Hosts, w.listensAt)
	if !found {
		w.Close() // the task may get a new network
	}
	return found
}

func (w *Watch) listensAt(host string) bool {
	address, err := netip.ParseAddr(host)
	if err != nil {
		return false
	}
	family := byte(unix.AF_INET6)
	if address.Is4() {
		family = unix.AF_INET
	}
	request := diagRequest(family)
	binary.BigEndian.PutUint16(request[diagIDAt:], uint16(w.Target.Port))
	copy(request[diagIDAt+diagAddressAt-diagPortAt:], address.AsSlice())
	binary.NativeEndian.PutUint64(request[diagCookieAt:], diagNoCookie)
	answers, err := w.conn.Execute(netlink.Message{Header: netlink.Header{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: netlink.Request}, Data: request})
	return err == nil && len(answers) == 1 // only a listener matches a peer without an address
}

// Close lets go of the target's network. The Watch can be used again.
func (w *Watch) Close() {
	if w.conn != nil {
		w.conn.Close()
	}
	w.conn = nil
}
