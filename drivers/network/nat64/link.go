package nat64

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/ipnet"
)

// Link is the name of the translator's link. It begins like a tunnel's, so a firewall that was told to trust those needs no further rule.
const Link = "stwg-nat64"

const (
	device = "/dev/net/tun"
	// linkMTU is above that of any real link, which leaves it to those to say that a packet is too big.
	linkMTU   = 65000
	frameSize = offloadSize + header6Size + 1<<16
)

// Translator serves one queue of the link. The zero value is ready for Ensure. It is not safe for concurrent use.
type Translator struct {
	queue *os.File
	ended chan struct{} // closed when the queue is no longer read, as after the link was deleted
}

// Ensure makes the link and its routes if they are missing, and starts to translate.
func (t *Translator) Ensure() error {
	if !t.runs() {
		t.Close()
		queue, err := openQueue(true)
		if err != nil {
			return fmt.Errorf("link %s, which needs %s of the kernel module tun: %w", Link, device, err)
		}
		t.queue, t.ended = queue, make(chan struct{})
		go serve(queue, t.ended)
	}
	if err := configure(); err != nil {
		return fmt.Errorf("link %s: %w", Link, err)
	}
	return nil
}

func (t *Translator) runs() bool {
	select {
	case <-t.ended:
		return false
	default:
		return t.queue != nil
	}
}

// settings are the link's sysctls, in the order in which they are written. It gets no address.
var settings = [][2]string{
	{"/proc/sys/net/ipv6/conf/" + Link + "/addr_gen_mode", "1\n"},
	{"/proc/sys/net/ipv6/conf/" + Link + "/accept_ra", "0\n"},
	{"/proc/sys/net/ipv6/conf/" + Link + "/disable_ipv6", "0\n"},
	{"/proc/sys/net/ipv4/conf/" + Link + "/forwarding", "1\n"},
}

var routed = []netip.Prefix{StandIns, Translated}

func configure() error {
	link, err := netlink.LinkByName(Link)
	if err != nil {
		return err
	}
	for _, s := range settings {
		if err := os.WriteFile(s[0], []byte(s[1]), 0); err != nil {
			return err
		}
	}
	errs := []error{netlink.LinkSetMTU(link, linkMTU), netlink.LinkSetUp(link)}
	for _, to := range routed {
		errs = append(errs, netlink.RouteReplace(&netlink.Route{LinkIndex: link.Attrs().Index, Dst: ipnet.Of(to), Scope: netlink.SCOPE_LINK}))
	}
	return errors.Join(errs...)
}

// Intact reports whether all is as Ensure has left it.
func (t *Translator) Intact() bool {
	link, err := netlink.LinkByName(Link)
	if err != nil || link.Attrs().Flags&net.FlagUp == 0 || !t.runs() {
		return false
	}
	for _, s := range settings {
		if value, err := os.ReadFile(s[0]); err != nil || string(value) != s[1] {
			return false
		}
	}
	return !slices.ContainsFunc(routed, func(to netip.Prefix) bool { return !hasRoute(link, to) })
}

func hasRoute(link netlink.Link, to netip.Prefix) bool {
	if way, err := netlink.RouteGet(to.Addr().Next().AsSlice()); err == nil && len(way) > 0 && way[0].LinkIndex == link.Attrs().Index {
		return true
	}
	// Another program's route may only hide it, which no repair would change.
	routes, _ := netlink.RouteList(link, netlink.FAMILY_ALL)
	return slices.ContainsFunc(routes, func(r netlink.Route) bool { return r.Dst.String() == to.String() })
}

// openQueue attaches to the link, and creates it if necessary. A persistent link stays without any queue, and drops its packets.
func openQueue(persistent bool) (*os.File, error) {
	request, err := unix.NewIfreq(Link)
	if err != nil {
		return nil, err
	}
	// The runtime must not poll the file before it is attached, so os.Open will not do.
	fd, err := unix.Open(device, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR | unix.IFF_MULTI_QUEUE)
	persist := 0
	if persistent {
		persist = 1
	}
	if err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err == nil {
		err = errors.Join(unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4|unix.TUN_F_TSO6),
			unix.IoctlSetInt(fd, unix.TUNSETPERSIST, persist))
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), device), nil
}

// serve translates until the queue is closed or its link is deleted.
func serve(queue *os.File, ended chan<- struct{}) {
	defer close(ended)
	raw, err := queue.SyscallConn()
	if err != nil {
		return
	}
	t := translation{send: func(head, payload []byte) {
		_ = raw.Control(func(fd uintptr) { _, _ = unix.Writev(int(fd), [][]byte{head, payload}) }) // a packet may be lost, as on any link
	}}
	for frame := make([]byte, frameSize); ; {
		n, err := queue.Read(frame)
		if err != nil {
			return
		}
		t.translate(frame[:n])
	}
}

// Close stops translating. The link stays for the next process.
func (t *Translator) Close() {
	if t.queue != nil {
		t.queue.Close()
		<-t.ended
	}
	t.queue, t.ended = nil, nil
}

// Remove is like Close, but the link goes with the last process that serves it. An earlier process may have made it.
func (t *Translator) Remove() error {
	t.Close()
	if _, err := netlink.LinkByName(Link); errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil
	}
	queue, err := openQueue(false)
	if err != nil {
		return fmt.Errorf("removing link %s: %w", Link, err)
	}
	return queue.Close()
}
