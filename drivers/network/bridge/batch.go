package bridge

import (
	"encoding/binary"
	"fmt"
	"os"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// routeSocket changes links, addresses and routes in the network namespace in which it was opened. It sends many requests in
// one write, where package netlink takes a round trip for each, and often a socket and a lookup too.
type routeSocket int

func openRouteSocket() (routeSocket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	return routeSocket(fd), os.NewSyscallError("netlink socket", err)
}

func (s routeSocket) close() { unix.Close(int(s)) }

// routeChange is one request. Its text starts the error.
type routeChange struct {
	text string
	*nl.NetlinkRequest
}

// createOrReplace are the flags of a request that can be repeated.
const createOrReplace = unix.NLM_F_CREATE | unix.NLM_F_REPLACE

func newChange(text string, kind, flags int, parts ...nl.NetlinkRequestData) routeChange {
	r := routeChange{text, nl.NewNetlinkRequest(kind, flags)}
	r.Data = parts
	return r
}

// send returns the error of the first request that fails; the kernel carries out the later ones all the same. It has handled
// them all when the write returns, and answers only those that failed.
func (s routeSocket) send(requests ...routeChange) error {
	var all []byte
	for i, r := range requests {
		r.Seq = uint32(i)
		all = append(all, r.Serialize()...)
	}
	if _, err := unix.Write(int(s), all); err != nil {
		return fmt.Errorf("%s: %w", requests[0].text, err)
	}
	var first error
	for {
		var answer [unix.SizeofNlMsghdr + 4]byte // the header and the error; the copy of the request is cut off
		_, _, err := unix.Recvfrom(int(s), answer[:], unix.MSG_DONTWAIT)
		if err == unix.EAGAIN {
			return first
		}
		if err != nil {
			return os.NewSyscallError("netlink recvfrom", err)
		}
		seq, code := binary.NativeEndian.Uint32(answer[8:]), int32(binary.NativeEndian.Uint32(answer[unix.SizeofNlMsghdr:]))
		if first == nil && int(seq) < len(requests) {
			first = fmt.Errorf("%s: %w", requests[seq].text, syscall.Errno(-code))
		}
	}
}

// index returns the index of a link. The error for a missing one is ENODEV.
func (s routeSocket) index(name string) (int, error) {
	r, err := unix.NewIfreq(name)
	if err != nil {
		return 0, err
	}
	err = unix.IoctlIfreq(int(s), unix.SIOCGIFINDEX, r)
	return int(r.Uint32()), err
}

func linkHeader(family uint8, index int) *nl.IfInfomsg {
	return &nl.IfInfomsg{IfInfomsg: unix.IfInfomsg{Family: family, Index: int32(index)}}
}

// linkUp is the header of a request that brings a link up.
func linkUp(index int) *nl.IfInfomsg {
	return &nl.IfInfomsg{IfInfomsg: unix.IfInfomsg{Index: int32(index), Flags: unix.IFF_UP, Change: unix.IFF_UP}}
}

func numberAttr(kind, value int) *nl.RtAttr { return nl.NewRtAttr(kind, nl.Uint32Attr(uint32(value))) }

func textAttr(kind int, value string) *nl.RtAttr { return nl.NewRtAttr(kind, nl.ZeroTerminated(value)) }
