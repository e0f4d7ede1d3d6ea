package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/drivers/cri/podnet"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// dialTimeout bounds a connection attempt. It can be short, because both ends are on this machine.
const dialTimeout = 5 * time.Second

// Target is where a port of an allocation is reached on its node.
type Target struct {
	// Path is the path of the network namespace to dial in, or "" for the host network.
	Path string
	// Hosts are tried one after the other.
	Hosts []string
	Port  int
	// Errand is set if the job has chosen the host to dial, which may then be an instance that a network policy protects.
	Errand bool
}

// site is a network that an allocation's tasks use, with the ports that are published there.
type site struct {
	tasks []string
	path  string // the network namespace; "" for the host network
	hosts []string
	ports []sitePort
}

// sitePort is a port as seen from inside an allocation's network.
type sitePort struct {
	label string
	port  int
	host  string // the host address that the scheduler assigned
}

// Find resolves a TCP port of an allocation, given as a label or as a number inside its network. task may be "" if the port is
// unambiguous. On the host network, it finds only ports that are assigned to the allocation. The argument given describes the
// allocation's attached networks. Errors are worded for users.
func (h *Attacher) Find(ctx context.Context, a attach.Alloc, given *attach.Result, task, port string) (*Target, error) {
	contained, err := h.contained(ctx, a.Group)
	if err != nil {
		return nil, err
	}
	nets, err := Plan(a, func(driver string) bool { return contained[driver] })
	if err != nil {
		return nil, err
	}
	return find(sites(a, nets, given), task, port)
}

// sites returns the networks of an allocation's tasks, with the host network last.
func sites(a attach.Alloc, nets []*Net, given *attach.Result) []site {
	var all []site
	var apart []string
	for _, n := range nets {
		apart = append(apart, n.Tasks...)
		if len(n.Tasks) == 0 || given.Task(n.Tasks[0]).Network == nil {
			continue
		}
		own := given.Task(n.Tasks[0]).Network
		p := site{tasks: n.Tasks, path: own.Path, hosts: []string{"127.0.0.1", "::1"}}
		if own.Address != "" {
			p.hosts = append(p.hosts, own.Address)
		}
		for _, published := range n.Request.Ports {
			p.ports = append(p.ports, sitePort{label: published.Label, port: cmp.Or(published.To, published.HostPort)})
		}
		all = append(all, p)
	}
	machine := site{hosts: []string{"127.0.0.1"}}
	for _, t := range a.Group.Tasks {
		if !slices.Contains(apart, t.Name) {
			machine.tasks = append(machine.tasks, t.Name)
		}
	}
	for _, p := range ports(a.Alloc) {
		machine.ports = append(machine.ports, sitePort{label: p.Label, port: p.Value, host: p.HostIP})
	}
	if len(machine.tasks) > 0 {
		all = append(all, machine)
	}
	return all
}

// find returns the target for a port, in whichever of the allocation's networks has it.
func find(all []site, task, port string) (*Target, error) {
	if task != "" {
		all = slices.DeleteFunc(all, func(p site) bool { return !slices.Contains(p.tasks, task) })
	}
	if len(all) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "the allocation has no network on this node (yet)")
	}
	number, err := strconv.Atoi(port)
	isNumber := err == nil
	if isNumber && (number < 1 || number > 65535) {
		return nil, model.Errorf(model.CodeInvalid, "%s is not a port: use a number from 1 to 65535", port)
	}
	var found []*Target
	var owners []string
	for _, p := range all {
		for _, in := range p.ports {
			if in.label == port || isNumber && in.port == number {
				t := &Target{Path: p.path, Hosts: p.hosts, Port: in.port}
				if ip := net.ParseIP(in.host); p.path == "" && ip != nil && !ip.IsUnspecified() {
					t.Hosts = append(slices.Clone(p.hosts), in.host)
				}
				found, owners = append(found, t), append(owners, strings.Join(p.tasks, ", "))
				break
			}
		}
	}
	apart := slices.DeleteFunc(slices.Clone(all), func(p site) bool { return p.path == "" })
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return nil, model.Errorf(model.CodeInvalid, "several tasks have a port %s, name one: %s", port, strings.Join(owners, ", "))
	case isNumber && len(apart) == 1:
		return &Target{Path: apart[0].path, Hosts: apart[0].hosts, Port: number}, nil
	case isNumber && len(apart) > 1:
		return nil, model.Errorf(model.CodeInvalid, "each task has a network of its own, name one: %s", strings.Join(tasksOf(apart), ", "))
	case isNumber:
		return nil, model.Errorf(model.CodeDenied, "the allocation is on its machine's network, and port %d is not one of its own%s",
			number, describePorts(all))
	}
	return nil, model.Errorf(model.CodeNotFound, "the allocation has no port with the label %q%s", port, describePorts(all))
}

func tasksOf(all []site) []string {
	var names []string
	for _, p := range all {
		names = append(names, p.tasks...)
	}
	return names
}

// describePorts lists the available ports for an error message.
func describePorts(all []site) string {
	var out []string
	for _, p := range all {
		for _, in := range p.ports {
			out = append(out, fmt.Sprintf("%s (%d)", in.label, in.port))
		}
	}
	if len(out) == 0 {
		return ": it has none"
	}
	return "; it has " + strings.Join(out, ", ")
}

// Dial connects to the target. Errors are worded for users.
func (t *Target) Dial(ctx context.Context) (*net.TCPConn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var first error
	for _, host := range t.Hosts {
		conn, err := t.dial(ctx, net.JoinHostPort(host, strconv.Itoa(t.Port)))
		if err == nil {
			return conn, nil
		}
		first = cmp.Or(first, err)
	}
	if address := podnet.Lent(t.Path); address != "" {
		return t.fromOutside(address).Dial(ctx)
	}
	if errors.Is(first, unix.ECONNREFUSED) {
		return nil, model.Errorf(model.CodeUnavailable, "connection refused: nothing in the instance listens on port %d", t.Port)
	}
	return nil, model.Errorf(model.CodeUnavailable, "port %d of the allocation: %w", t.Port, first)
}

// fromOutside returns the target as the node reaches it when a sandbox with a network stack of its own has taken its network.
func (t *Target) fromOutside(address string) *Target {
	return &Target{Hosts: []string{address}, Port: t.Port}
}

// dial creates the socket on a thread in the target's network namespace. The socket stays in that namespace afterwards.
func (t *Target) dial(ctx context.Context, address string) (*net.TCPConn, error) {
	var conn net.Conn
	connect := func() (err error) {
		conn, err = (&net.Dialer{FallbackDelay: -1}).DialContext(ctx, "tcp", address) // parallel dialing would use other threads, outside the namespace
		return err
	}
	var err error
	if t.Errand && os.Geteuid() == 0 {
		err = onErrand(connect)
	} else {
		err = netns.Within(t.Path, connect)
	}
	tcp, _ := conn.(*net.TCPConn)
	return tcp, err
}

// onErrand runs f on a thread whose sockets get the GID plugins.ErrandGroup, so that network policies apply to them although
// the agent is root.
func onErrand(f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	was, err := unix.SetfsgidRetGid(plugins.ErrandGroup)
	if err != nil {
		return err
	}
	err = f()
	return cmp.Or(unix.Setfsgid(was), err)
}

// Listen listens at a TCP port in the network namespace at path.
func Listen(path string, port int) (l net.Listener, err error) {
	err = netns.Within(path, func() error {
		l, err = net.Listen("tcp4", ":"+strconv.Itoa(port))
		return err
	})
	return l, err
}
