package bridge

import (
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// restartTime is how long a port that another program used must stay free before it becomes a node port, in case
// that program is only restarting.
const restartTime = time.Minute

// nodePort is a port that a service requests on all addresses of the machine.
type nodePort struct {
	service  plugins.ServiceName
	reserved *portReservation
	// marker is an abstract Unix socket whose existence tells other agents on this machine that an agent serves the port.
	marker  net.PacketConn
	problem error
	takenAt time.Time // when another program last had the port
	// yielded is set from when an allocation takes the port until it is a node port again. Its record is saved only later.
	yielded bool
}

func (p *nodePort) release() {
	if p.reserved != nil {
		p.reserved.release()
	}
	if p.marker != nil {
		p.marker.Close()
	}
	p.reserved, p.marker = nil, nil
}

// take reserves the port, unless another agent or program has it.
func (p *nodePort) take(number int) {
	port := plugins.PublishedPort{HostPort: number, Label: p.service.Name}
	sign := fmt.Sprintf("@steppe-node-port-%d-%08x", number, crc32.ChecksumIEEE(fmt.Append(nil, p.service)))
	if c, err := net.Dial("unixgram", sign); err == nil {
		c.Close()
		p.problem, p.takenAt = nil, time.Time{}
		return
	}
	switch h, proto, err := bindBoth(port); {
	case err != nil && p.yielded:
	case err != nil:
		if p.takenAt.IsZero() {
			p.problem = bindError(port, proto, err)
		}
		p.takenAt = time.Now()
	case time.Since(p.takenAt) < restartTime:
		h.release()
	default:
		p.reserved, p.problem, p.yielded = h, nil, false
		p.marker, _ = net.ListenPacket("unixgram", sign) // error ignored: other agents then merely report the port as taken
	}
}

// publishes reports whether a network publishes the host port. It checks the records, because a new process has
// not reserved their ports yet.
func (d *Driver) publishes(port int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.networks {
		if n.record != nil && slices.ContainsFunc(n.record.Ports, func(p plugins.PublishedPort) bool { return p.HostPort == port }) {
			return true
		}
	}
	return false
}

// wantNodePorts updates the set of node ports from the catalogue. A port stays with its service as long as the
// service requests it.
func (s *services) wantNodePorts() {
	for number, p := range s.nodePorts {
		if now := s.all[p.service]; now == nil || !slices.ContainsFunc(now.Endpoints, func(e plugins.Endpoint) bool { return e.NodePort == number }) {
			p.release()
			delete(s.nodePorts, number)
		}
	}
	for name, service := range s.all {
		for i := range service.Endpoints {
			if n := service.Endpoints[i].NodePort; n > 0 && n <= 65535 && s.nodePorts[n] == nil {
				s.nodePorts[n] = &nodePort{service: name}
			}
		}
	}
}

// reserveNodePorts reserves the node ports that are free, and returns the services that got one. A port that another program
// was using may belong to an agent that is only temporarily stopped. So it is retried only when our agent requests it, which
// the argument asked indicates. The caller holds services.mu.
func (d *Driver) reserveNodePorts(asked bool) (opened []*plugins.Service) {
	s := &d.services
	for number, p := range s.nodePorts {
		switch {
		case p.reserved != nil, !asked && !p.takenAt.IsZero():
		case d.publishes(number):
			p.problem, p.takenAt = fmt.Errorf("port %d (%q) is a published port of an allocation", number, p.service.Name), time.Time{}
			p.yielded = true
		default:
			p.take(number)
			if p.reserved != nil {
				opened = append(opened, s.all[p.service])
			}
		}
	}
	d.serveNodePorts()
	return opened
}

// reserveOverNodePort is reservePort, but a node port of the same number gives way. The servers allow both only within one job,
// while an update turns the node port into a static port. The old instances on other nodes still ask for it meanwhile.
func (d *Driver) reserveOverNodePort(p plugins.PublishedPort) (*portReservation, error) {
	s := &d.services
	s.mu.Lock()
	defer s.mu.Unlock()
	if held := s.nodePorts[p.HostPort]; held != nil && held.reserved != nil && !p.Soft {
		held.release()
		held.yielded = true
		d.serveNodePorts()
		if err := d.balance([]*plugins.Service{s.all[held.service]}, nil); err != nil {
			return nil, plugins.Recoverable(err)
		}
	}
	return reservePort(p)
}

// serveNodePorts passes the reserved node ports to the balancer and the firewall. The caller holds services.mu.
func (d *Driver) serveNodePorts() {
	s := &d.services
	open := map[uint16]plugins.ServiceName{}
	for number, p := range s.nodePorts {
		if p.reserved != nil {
			open[uint16(number)] = p.service
		}
	}
	s.balancer.SetNodePorts(open)
	d.openToIPv6(open)
	// Node ports need the bridge, since setting it up also enables forwarding and opens other firewalls.
	if need := len(open)+len(s.standIns) > 0; need != s.forwards.Load() || s.forwardErr != nil {
		s.forwardErr = d.forwardNodePorts(need)
	}
}

// openToIPv6 passes the stand-ins to the firewall, and the node ports that admit everybody. Source ranges are of IPv4, and admit
// no other client.
func (d *Driver) openToIPv6(open map[uint16]plugins.ServiceName) {
	s := &d.services
	var ports []uint16
	for port, name := range open {
		isLimited := func(e plugins.Endpoint) bool {
			if e.NodePort != int(port) {
				return false
			}
			_, limited := plugins.SourceRanges(e.Tags)
			return limited
		}
		if d.ipv6.wanted.Load() && !slices.ContainsFunc(s.all[name].Endpoints, isLimited) {
			ports = append(ports, port)
		}
	}
	if err := d.firewall.SetServices(ports, s.standIns); err != nil {
		d.log.Error("cannot change the rules of IPv6 for services", "error", err) // reconcile tries again
	}
}

func (d *Driver) forwardNodePorts(need bool) error {
	if !need {
		d.services.forwards.Store(false)
		return d.tearDown()
	}
	d.base.Lock()
	defer d.base.Unlock()
	if err := d.chooseBridge(); err != nil {
		return err
	}
	d.services.forwards.Store(true)
	if d.isUp {
		return nil
	}
	return d.setUp()
}

// closedNodePorts returns an error that lists the node ports this machine cannot serve, or nil.
func (s *services) closedNodePorts() error {
	var words []string
	for _, number := range seq.SortedKeys(s.nodePorts) {
		if err := s.nodePorts[number].problem; err != nil {
			words = append(words, err.Error())
		}
	}
	if s.forwardErr != nil {
		words = append(words, s.forwardErr.Error())
	}
	if words == nil {
		return nil
	}
	return errors.New(plugins.NodePortsClosed + strings.Join(words, "; "))
}

func (s *services) releaseNodePorts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.nodePorts {
		p.release()
	}
}
