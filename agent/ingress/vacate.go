package ingress

import (
	"context"
	"encoding/binary"
	"errors"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Vacate has the proxy take no new connections at an IPv4 address for a moment, and end the others. It returns how many are left. A
// proxy that cannot do that has none to wait for.
func (r *Runner) Vacate(ctx context.Context, address netip.Addr) int {
	p := r.current.Load()
	if p == nil {
		return 0
	}
	left, err := p.vacate(ctx, address)
	if err != nil {
		r.config.Logger.Warn("the ingress proxy cannot let its requests finish before the floating address moves", "error", err)
	}
	return left
}

// vacate attaches the filters itself, because that needs root. The proxy removes them, and so is asked before and after.
func (p *process) vacate(ctx context.Context, address netip.Addr) (left int, err error) {
	state, _, err := p.ask(ctx, request{Op: opVacate, Address: address}, nil)
	if err != nil {
		return 0, err
	}
	for _, l := range state.Listeners {
		_, socket, err := p.ask(ctx, request{Op: opSocket, Listener: l}, nil)
		if err != nil {
			return 0, err
		}
		if err := errors.Join(ignoreNewConnections(socket, address), socket.Close()); err != nil {
			return 0, err
		}
	}
	state, _, err = p.ask(ctx, request{Op: opVacate, Address: address}, nil)
	return state.Left, err
}

// ignoreNewConnections makes a listening socket drop the first packet of each connection to an address.
func ignoreNewConnections(socket *os.File, address netip.Addr) error {
	const (
		destination = 1<<32 - 0x100000 + 16 // SKF_NET_OFF, and the offset in the IP header
		tcpFlags    = 13
		syn         = 0x02
	)
	program := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: destination},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: binary.BigEndian.Uint32(address.AsSlice()), Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: tcpFlags},
		{Code: unix.BPF_JMP | unix.BPF_JSET, K: syn, Jf: 1},
		{Code: unix.BPF_RET, K: 0},
		{Code: unix.BPF_RET, K: 1<<32 - 1},
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var attached error
	err = raw.Control(func(fd uintptr) {
		attached = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
	})
	return errors.Join(err, attached)
}
