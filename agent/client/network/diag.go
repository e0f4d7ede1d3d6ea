package network

import (
	"encoding/binary"
	"errors"
	"net"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Sizes and offsets of inet_diag_req_v2 and inet_diag_msg, as in sock_diag(7).
const (
	diagRequestSize, diagStatesAt = 56, 4
	diagIDAt, diagCookieAt        = 8, 48
	diagPortAt, diagAddressAt     = 4, 8
	diagNoCookie                  = 1<<64 - 1
)

// diagRequest returns a request for TCP sockets that listen.
func diagRequest(family byte) []byte {
	request := make([]byte, diagRequestSize)
	request[0], request[1] = family, unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(request[diagStatesAt:], 1<<unix.BPF_TCP_LISTEN)
	return request
}

// tcpListeners asks the kernel for the listening sockets of the calling thread's network. That takes a hundredth of the time of
// /proc/net/tcp, which walks through the table of the whole machine's connections even if it is empty.
func tcpListeners() (list []*net.TCPAddr, err error) {
	conn, err := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for _, family := range []struct{ number, ipSize byte }{{unix.AF_INET, net.IPv4len}, {unix.AF_INET6, net.IPv6len}} {
		header := netlink.Header{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: netlink.Request | netlink.Dump}
		answers, err := conn.Execute(netlink.Message{Header: header, Data: diagRequest(family.number)})
		if err != nil {
			return nil, err
		}
		for _, m := range answers {
			end := diagAddressAt + int(family.ipSize)
			if len(m.Data) < end {
				return nil, errors.New("the kernel's description of a socket is too short")
			}
			list = append(list, &net.TCPAddr{IP: m.Data[diagAddressAt:end], Port: int(binary.BigEndian.Uint16(m.Data[diagPortAt:]))})
		}
	}
	return list, nil
}
