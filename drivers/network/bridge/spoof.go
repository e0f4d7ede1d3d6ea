package bridge

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Offsets in an Ethernet frame.
const (
	frameDest   = 0
	frameSource = 6
	frameType   = 12
	ipv4Source  = 26
	ipv6Source  = 22
	ipv6Dest    = 38
	ipv6End     = 54
	arpSender   = 28
	// shortestFrame is the length of a frame with an empty IPv4 packet. Shorter ones are dropped explicitly,
	// because an out-of-bounds load would let them pass.
	shortestFrame = 34
)

// ownFrames is a filter that passes a frame only if it is IPv4 or ARP, and comes from the
// network's own addresses. With net_raw a task could otherwise claim its neighbours' addresses
// and receive their traffic.
func ownFrames(addr netip.Addr) []bpf.Instruction {
	mac := macAddress(addr)
	ip := binary.BigEndian.Uint32(addr.AsSlice())
	return []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtLen},
		bpf.JumpIf{Cond: bpf.JumpLessThan, Val: shortestFrame, SkipTrue: 12},
		bpf.LoadAbsolute{Off: frameSource, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(mac)), SkipTrue: 10},
		bpf.LoadAbsolute{Off: frameSource + 2, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: binary.BigEndian.Uint32(mac[2:]), SkipTrue: 8},
		bpf.LoadAbsolute{Off: frameType, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_ARP, SkipTrue: 3},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.ETH_P_IP, SkipTrue: 5},
		bpf.LoadAbsolute{Off: ipv4Source, Size: 4},
		bpf.Jump{Skip: 1},
		bpf.LoadAbsolute{Off: arpSender, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: ip, SkipTrue: 1},
		bpf.RetConstant{Val: nextFilter},
		bpf.RetConstant{Val: uint32(netlink.TC_ACT_SHOT)},
	}
}

// toMachineOnly is a BPF filter that drops IPv4 frames addressed to other containers on the bridge, including broadcast and
// multicast. Other frames fall through to the instructions that follow it.
func toMachineOnly(gateway netip.Addr) []bpf.Instruction {
	mac := macAddress(gateway)
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: frameType, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.ETH_P_IP, SkipTrue: 6},
		bpf.LoadAbsolute{Off: frameDest, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: groupBit, SkipTrue: 3},
		// not a MAC that we assign, such as that of an operator's bridge
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(binary.BigEndian.Uint16(mac)), SkipTrue: 3},
		bpf.LoadAbsolute{Off: frameDest + 2, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(mac[2:]), SkipTrue: 1},
		bpf.RetConstant{Val: uint32(netlink.TC_ACT_SHOT)},
	}
}

// ownIPv6Frames is a filter that passes an IPv6 frame only if it comes from the network's own addresses, and goes to a routable
// address by way of the machine. So it allows no router advertisement, and nothing between neighbours. Other frames fall through to
// the instructions that follow it.
func ownIPv6Frames(addr netip.Addr, router net.HardwareAddr) []bpf.Instruction {
	const firstLocal = 0xfe // the first byte of link-local and multicast addresses is at least this
	drop := bpf.RetConstant{Val: uint32(netlink.TC_ACT_SHOT)}
	checks := []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtLen}, bpf.JumpIf{Cond: bpf.JumpGreaterOrEqual, Val: ipv6End, SkipTrue: 1}, drop,
		bpf.LoadAbsolute{Off: ipv6Dest, Size: 1}, bpf.JumpIf{Cond: bpf.JumpLessThan, Val: firstLocal, SkipTrue: 1}, drop,
	}
	equal := func(at int, want []byte) {
		for i := 0; i < len(want); i += 4 {
			checks = append(checks, bpf.LoadAbsolute{Off: uint32(at + i), Size: 4},
				bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(want[i:]), SkipTrue: 1}, drop)
		}
	}
	equal(frameDest, slices.Concat(router, macAddress(addr)))
	equal(ipv6Source, address6(addr).AsSlice())
	return slices.Concat([]bpf.Instruction{
		bpf.LoadAbsolute{Off: frameType, Size: 2}, bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.ETH_P_IPV6, SkipTrue: uint8(len(checks) + 1)},
	}, checks, []bpf.Instruction{bpf.RetConstant{Val: nextFilter}})
}

// groupBit marks broadcast and multicast in the first two bytes of a MAC address.
const groupBit = 0x0100

// nextFilter is TC_ACT_UNSPEC, which lets the frame continue to the next filter, including those of other programs.
const nextFilter = 1<<32 - 1

var warnOfSpoofing sync.Once

// guard attaches the anti-spoofing filter (ownFrames) to the host end of a network's link, where its tasks cannot remove it. If
// strict is set, the filter includes toMachineOnly, and missing kernel support is an error. Otherwise missing support only logs
// a warning.
func (h *hostNamespace) guard(index int, addr netip.Addr, b bridge, strict bool) error {
	program := ownFrames(addr)
	if strict {
		program = append(toMachineOnly(b.gateway()), program...)
	}
	if router, err := net.ParseMAC(b.router); err == nil {
		program = append(ownIPv6Frames(addr, router), program...)
	}
	err := h.socket.send(newChange("clsact", unix.RTM_NEWQDISC, unix.NLM_F_CREATE|unix.NLM_F_EXCL,
		&nl.TcMsg{Ifindex: int32(index), Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_CLSACT}, textAttr(nl.TCA_KIND, "clsact")))
	if err == nil || errors.Is(err, unix.EEXIST) {
		err = h.attachFilter(index, program)
	}
	if err != nil && strict {
		return fmt.Errorf("network policies need the kernel modules sch_ingress and cls_bpf: %w", err)
	}
	if err != nil {
		warnOfSpoofing.Do(func() {
			slog.Warn("containers can spoof each other's addresses on the bridge: the kernel needs the modules sch_ingress and cls_bpf", "error", err)
		})
	}
	return nil
}

// attachFilter adds a classic BPF program at a link's ingress.
func (h *hostNamespace) attachFilter(index int, program []bpf.Instruction) error {
	raw, err := bpf.Assemble(program)
	if err != nil {
		return err
	}
	code, err := binary.Append(nil, binary.NativeEndian, raw)
	if err != nil {
		return err
	}
	header := &nl.TcMsg{
		Ifindex: int32(index), Handle: 1, Parent: netlink.HANDLE_MIN_INGRESS, Info: netlink.MakeHandle(1, nl.Swap16(unix.ETH_P_ALL)),
	}
	options := nl.NewRtAttr(nl.TCA_OPTIONS, nil)
	options.AddRtAttr(nl.TCA_BPF_OPS_LEN, nl.Uint16Attr(uint16(len(raw))))
	options.AddRtAttr(nl.TCA_BPF_OPS, code)
	options.AddRtAttr(nl.TCA_BPF_FLAGS, nl.Uint32Attr(nl.TCA_BPF_FLAG_ACT_DIRECT))
	return h.socket.send(newChange("filter", unix.RTM_NEWTFILTER, createOrReplace, header, textAttr(nl.TCA_KIND, "bpf"), options))
}
