package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/steppe-project/steppe/drivers/network/dns"
	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/network/tunnel"
	"github.com/steppe-project/steppe/drivers/network/vip"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/serve"
)

// Name of the plugin, and the version of this implementation.
const (
	Name    = "bridge"
	version = "1.0.0"
)

// The defaults of the configuration.
const (
	defaultBridge  = "steppe0"
	defaultSubnet  = "172.26.64.0/20"
	defaultMaxPort = 32000
)

// Driver implements plugins.Network.
type Driver struct {
	files    files
	log      *slog.Logger
	firewall *firewall.Table
	sweeper  sweeper
	services services
	mesh     mesh
	policy   policy
	kept     kept
	ipv6     secondFamily

	// base is held while the bridge, the rules and the machine's settings are made,
	// compared or removed. It is taken before mu.
	base      sync.Mutex
	isUp      bool
	shared    sharedState
	bridge    bridge
	installed firewall.Mesh // the cluster network settings that the last setUp installed
	// noRouter and plainBridges are those of the installed rules.
	noRouter     bool
	plainBridges []string

	// mu guards the fields below. It is not held during system calls.
	mu        sync.Mutex
	config    config
	networks  map[string]*network
	byAddress map[netip.Addr]*record
	// last is the address last assigned from the bridge's subnet. lastInBlocks is the same for this node's subnets of the cluster's network.
	last, lastInBlocks netip.Addr
	portTurn           int           // number of ports chosen so far, for round-robin
	changed            chan struct{} // closed and replaced when a fingerprint may change
	stop               func()        // nil before the first SetConfig
	spareFor           time.Duration // see spareTime; zero outside the plugin's own process
	sparedAt           time.Time     // when a network was last removed; zero once spareFor has passed

	watching       sync.WaitGroup
	lastStaleError string // the last error of removeStale, which only watch calls

	handsOver bool     // at shutdown, pass the networks to the next process; see Serve
	turn      *os.File // file lock that makes this process the owner of the networks; guarded by mu

	trials trials
	alone  bool // running without an agent; see Trial
}

var _ plugins.Network = (*Driver)(nil)

// config is the agent's configuration of the plugin.
type config struct {
	bridge          string
	subnet          netip.Prefix
	hairpin         bool
	allowAgentPorts bool
	forwarders      []netip.AddrPort
	keptDir         string
	// minPort and maxPort bound the dynamic port range, which the scheduler allocates from.
	minPort, maxPort int
}

// New returns the driver for the network namespace of this process. It keeps its
// namespaces and records in dir, which is made with the first network.
func New(dir string) *Driver {
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs // namespace paths are passed to other processes
	}
	rules := firewall.New()
	log := serve.Logger(Name)
	d := &Driver{
		files: files{dir}, log: log, firewall: rules, sweeper: sweeper{firewall: rules, log: log},
		networks: map[string]*network{}, byAddress: map[netip.Addr]*record{}, changed: make(chan struct{}),
		trials: trials{probeTime: probeTime}, mesh: mesh{tunnel: tunnel.New(dir, log)},
		services: services{
			names: dns.NewNames(), unsaved: make(chan struct{}, 1), all: map[plugins.ServiceName]*plugins.Service{}, nodePorts: map[int]*nodePort{},
			standIns: map[netip.Addr]netip.Addr{},
		},
	}
	d.services.balancer = vip.New(dir, rules, log, d.clients)
	d.policy.table, d.policy.table6 = rules.NewPolicy(), rules.NewPolicy()
	d.services.file.Path = d.files.services()
	return d
}

// PluginInfo implements plugins.Base.
func (d *Driver) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeNetwork, Name: Name, Version: version, APIVersions: []string{plugins.NetworkVersion}}, nil
}

// ConfigSchema implements plugins.Base.
func (d *Driver) ConfigSchema(context.Context) (*plugins.Spec, error) {
	return &plugins.Spec{Object: map[string]*plugins.Spec{
		"bridge_network_name":         plugins.WithDefault(plugins.Attr("bridge_network_name", "string", false), `"`+defaultBridge+`"`),
		"bridge_network_subnet":       plugins.WithDefault(plugins.Attr("bridge_network_subnet", "string", false), `"`+defaultSubnet+`"`),
		"bridge_network_hairpin_mode": plugins.WithDefault(plugins.Attr("bridge_network_hairpin_mode", "bool", false), "true"),
		"allow_agent_ports":           plugins.WithDefault(plugins.Attr("allow_agent_ports", "bool", false), "false"),
		"dns_forwarders":              plugins.Attr("dns_forwarders", "list(string)", false),
		"addresses_dir":               plugins.Attr("addresses_dir", "string", false),
	}}, nil
}

// maxLinkName is the longest name of a link.
const maxLinkName = 15

func parseConfig(msgpack []byte) (config, error) {
	b := settings.Parse(msgpack)
	c := config{bridge: b.String("bridge_network_name"), hairpin: b.Bool("bridge_network_hairpin_mode"), allowAgentPorts: b.Bool("allow_agent_ports")}
	c.keptDir = b.String("addresses_dir")
	subnet := b.String("bridge_network_subnet")
	for _, text := range b.Strings("dns_forwarders") {
		server, err := plugins.ParseForwarder(text)
		if err != nil {
			return c, fmt.Errorf("dns_forwarders: %w", err)
		}
		c.forwarders = append(c.forwarders, server)
	}
	if err := b.Err(); err != nil {
		return c, err
	}
	return c.withSubnet(subnet)
}

// withSubnet fills in the range and the defaults, and checks them.
func (c config) withSubnet(subnet string) (config, error) {
	c.bridge = cmp.Or(c.bridge, defaultBridge)
	subnet = cmp.Or(subnet, defaultSubnet)
	if len(c.bridge) > maxLinkName || !validID(c.bridge) {
		return c, fmt.Errorf("bridge_network_name %q is not a valid interface name: use at most %d letters, digits, dots, dashes and underscores",
			c.bridge, maxLinkName)
	}
	var err error
	if c.subnet, err = netip.ParsePrefix(subnet); err != nil || !c.subnet.Addr().Is4() || c.subnet.Bits() < 8 || c.subnet.Bits() > 29 {
		return c, fmt.Errorf("bridge_network_subnet %q is not an IPv4 range such as %s, from /8 to /29", subnet, defaultSubnet)
	}
	c.subnet = c.subnet.Masked()
	return c, nil
}

// validID reports whether id is a valid network ID, which must also be safe as a file name.
func validID(id string) bool {
	for _, c := range []byte(id) {
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '.' || c == '-' || c == '_') {
			return false
		}
	}
	return id != "" && id != "." && id != ".." && len(id) <= maxID
}

// maxID is the longest id of a network.
const maxID = 128

// errNotRoot is returned if the process lacks the privileges to create networks.
var errNotRoot = errors.New("networks need root: start the agent as root, or give it CAP_NET_ADMIN and CAP_SYS_ADMIN")

func isRoot() bool { return os.Geteuid() == 0 }
