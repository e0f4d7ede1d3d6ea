//go:build linux

package cluster

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/ipnet"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model/join"
)

const tokenVariable = "STEPPE_JOIN_TOKEN"

// direct dials without a proxy.
var direct = new(net.Dialer).DialContext

// Join is "join".
var Join = &base.Command{
	Name: "join", Synopsis: "Add this machine to a cluster, bring it back, or change its role",
	Args: "ADDRESS [TOKEN]", MinArgs: 1, MaxArgs: 2, Offline: true, StopsSlowly: true,
	Long: `Gets a certificate from the server at ADDRESS (its RPC port, 4647 by default), writes the configuration, starts the agent, ` +
		`and waits until it is a member of the cluster. The token determines whether the machine becomes a server or a client. ` +
		`It is only ever sent to a server of the cluster that created it.
The command also repairs a machine that was a member before, even if it has lost its data. ` +
		`The machine gets its volumes back and keeps its settings. If it still has its node identity, its tasks keep running. ` +
		`You can use this to turn a client into a server, or a server into a client, by joining with a token for the other role.
To keep the token out of the process list and sudo's log, give - and write it to standard input, or use -token-file or STEPPE_JOIN_TOKEN.
A token from steppe join-token create -agent lets an existing agent back in, and only replaces its certificate.
With -federate and -restore, a lost region returns to its federation from a backup, as with steppe init -restore.`,
	Example: "sudo steppe join 10.0.0.1 steppe-client-...\nsudo steppe join 10.0.0.1 - < token.txt",
	New:     func() base.Runner { return &joinCmd{} },
}

type joinCmd struct {
	machine
	recovery    recovery
	tokenFile   string
	federate    bool
	takesShared bool
}

func (c *joinCmd) Flags(fs *flag.FlagSet) {
	c.machine.Flags(fs)
	fs.StringVar(&c.tokenFile, "token-file", "", "The `file` that holds the token.")
	fs.StringVar(&c.region, "region", "", "The region's `name`. Default: the token's.")
	fs.BoolVar(&c.takesShared, "cluster-settings", true, "Take the settings that steppe init -with gave; -cluster-settings=false does without.")
	fs.BoolVar(&c.federate, "federate", false, "With a token for servers: start the new region that -region names, federated with the token's.")
	c.recovery.Flags(fs)
}

func (c *joinCmd) ticket(ctx context.Context, o *base.IO, args []string) (join.Ticket, error) {
	text := os.Getenv(tokenVariable)
	switch {
	case strings.HasPrefix(args[0], "steppe-") && len(args[0]) > 80 && !strings.Contains(args[0], "."):
		return join.Ticket{}, refuse("the address comes first: steppe join ADDRESS TOKEN")
	case len(args) == 2 && c.tokenFile != "":
		return join.Ticket{}, refuse("give TOKEN or -token-file, not both")
	case c.tokenFile != "":
		raw, err := os.ReadFile(c.tokenFile)
		if err == nil {
			raw, err = textfile.Decode(c.tokenFile, raw)
		}
		if err != nil {
			return join.Ticket{}, err
		}
		text = string(raw)
	case len(args) == 2 && args[1] == "-":
		line, err := o.ReadLine(ctx)
		if err != nil {
			return join.Ticket{}, err
		}
		text = line
	case len(args) == 2:
		text = args[1]
	case text == "":
		return join.Ticket{}, refuse("the token is missing: steppe join-token create makes one")
	}
	return join.Parse(text)
}

// rpcAddress returns a server's RPC address. It also accepts the default HTTP or gossip address, which people tend
// to have at hand.
func rpcAddress(addr string) string {
	if _, rest, ok := strings.Cut(addr, "://"); ok {
		addr = strings.TrimSuffix(rest, "/")
	}
	host, at, err := net.SplitHostPort(addr)
	if err != nil {
		host = strings.Trim(addr, "[]")
	} else if at != strconv.Itoa(config.DefaultHTTPPort) && at != strconv.Itoa(config.DefaultSerfPort) {
		return addr
	}
	return net.JoinHostPort(host, strconv.Itoa(config.DefaultRPCPort))
}

func (c *joinCmd) Run(ctx context.Context, o *base.IO, args []string) error {
	t, err := c.ticket(ctx, o, args)
	addr := rpcAddress(args[0])
	c.server, c.region = t.Role == join.Server, cmp.Or(c.region, t.Region)
	switch {
	case err != nil:
		return err
	case c.federate && (!c.server || t.Readmits || c.region == t.Region):
		return refuse("-federate needs a token for servers, and -region with a name other than %q", t.Region)
	case !c.federate && base.Given(c.flags, "restore"):
		return refuse("-restore starts a region: give -federate and -region, or use steppe init -restore")
	case !c.federate && c.region != t.Region:
		return refuse("the join token is of region %q, not %q: get one of that region, or start it with -federate", t.Region, c.region)
	case !c.server && !c.client:
		return refuse("-client=false needs a token for servers, and this one is for clients")
	case t.Readmits:
		return c.readmit(ctx, o, addr, t)
	}
	c.peers = []string{addr} // until the server has sent the real peers
	if err := c.inspect(fmt.Sprintf("join %s %x", t.Role, t.Pin), !c.federate); err != nil {
		return err
	}
	if err := c.checkIdle(); err != nil {
		return err
	}
	if err := c.recovery.prepare(ctx, o, &c.machine); err != nil {
		return err
	}
	defer c.recovery.close()
	admitted, err := c.apply(ctx, addr, t)
	if err != nil {
		return cmp.Or(ctx.Err(), err) // after Ctrl-C, report the cancellation instead of the request's error
	}
	if c.bind+c.advertise == "" && (c.before == nil || c.before.Advertise.Serf == "" && c.before.BindAddr == config.Default().BindAddr) {
		c.advertise = routeTo(addr)
	}
	if err := c.takeShared(o, admitted.grant.Settings); err != nil {
		return err
	}
	if c.federate {
		return c.foundRegion(ctx, o, t, admitted.grant)
	}
	if err := c.checkAdvertised(ctx, o, addr, admitted.grant.Gossip, admitted.grant.NetworkPort); err != nil || ctx.Err() != nil {
		return cmp.Or(ctx.Err(), err)
	}
	return unfinished(ctx, c.enter(ctx, o, addr, t, admitted))
}

// checkIdle refuses to end the cluster that the package has started, if that runs something.
func (c *joinCmd) checkIdle() error {
	if tasks, _ := filepath.Glob(filepath.Join(base.DefaultDataDir, "alloc", "*-*")); c.packaged && !c.federate && len(tasks) > 0 {
		return refuse("this machine is a cluster of its own and has allocations: run steppe reset -force first, which keeps its volumes")
	}
	return nil
}

// foundRegion starts a region that shares the authority and the gossip key of the one that has granted them.
func (c *joinCmd) foundRegion(ctx context.Context, o *base.IO, t join.Ticket, grant *trust.Grant) error {
	if len(grant.WAN) == 0 {
		return refuse("the servers of region %q do not federate: their ports.wan is -1", t.Region)
	}
	if len(grant.Keys.Trusted) > 1 {
		return refuse("region %q is replacing its authority: run steppe rotate authority -finish there first", t.Region)
	}
	c.key = grant.GossipKeys[0]
	c.peers = nil
	c.wanPeers = grant.WAN
	keys := map[string][]byte{}
	maps.Copy(keys, c.recovery.keys)
	keys[trust.AuthorityKey] = grant.SignerKey()
	if err := c.createCluster(ctx, o, keys); err != nil {
		return err
	}
	if c.recovery.run != nil {
		c.recovery.sayNext(o)
	} else {
		o.Say("Traffic between this region's nodes is in the clear until you run: steppe network enable")
	}
	return nil
}

// enter configures and starts the agent of a machine that the cluster has admitted.
func (c *joinCmd) enter(ctx context.Context, o *base.IO, addr string, t join.Ticket, a admission) error {
	if err := c.retireOld(ctx, o, addr, t, &a); err != nil {
		return err
	}
	c.key, c.peers = a.grant.GossipKeys[0], a.grant.Gossip
	if err := c.write(func(dir *datadir.Dir) error {
		if err := c.setAside(o, dir); err != nil {
			return err
		}
		return c.dir().Accept(a.grant, port.StageOwn)
	}); err != nil {
		return err
	}
	var problems []api.Finding
	// Skip the slow checks for a node whose tasks keep running, because the servers wait for it only briefly.
	if !a.stays {
		problems = c.examine(ctx)
		if c.client && c.before == nil { // only on a first join: an earlier agent's own routes would look like an overlap
			warnOfOverlap(o, a.grant.NetworkRange, c.obstacle)
		}
	}
	if c.noStart {
		o.Say("Start the agent with: %s", c.startLine())
	} else if err := c.start(ctx, o, c.member); err != nil {
		return err
	}
	c.remember(o)
	o.Print("This machine has joined region %s as a %s.", t.Region, t.Role)
	tellVolumes(o, a)
	if c.server {
		o.Say("It gets a vote once it has been stable for about ten seconds: see steppe operator raft list-peers.")
	}
	defer report(o, problems)
	return errors.Join(c.finish(), repair.Machine{Config: c.cfg}.Settled())
}

func (c *joinCmd) ask(ctx context.Context, addr string, t join.Ticket, id string, past *join.Return) (*trust.Grant, error) {
	host, _ := os.Hostname()
	from := ""
	if past != nil && past.Stopped {
		from = cmp.Or(c.cfg.Advertise.HTTP, c.cfg.BindAddr)
	}
	grant, err := c.dir().Rejoin(ctx, addr, from, t, trust.Request{ID: id, Name: cmp.Or(c.name, c.cfg.Name, host), Return: past})
	if failure := new(net.OpError); errors.As(err, &failure) && failure.Op == "dial" && !errors.As(err, new(*net.DNSError)) {
		_, number, _ := net.SplitHostPort(addr)
		err = fmt.Errorf("%w\nCheck the address and that the server runs, and open %s/tcp in its firewall and in the provider's", err, number)
	}
	return grant, err
}

// routeTo returns the local address that is used to reach a server. It returns "" if the agent would choose the
// same one itself, so that the address remains free to change.
func routeTo(addr string) string {
	conn, err := net.Dial("udp", addr) // dialing UDP sends nothing; it only selects a route
	if err != nil {
		return ""
	}
	defer conn.Close()
	ip := lasting(conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap().WithZone(""), ipnet.Temporary(), config.OutwardIPs())
	if !ip.IsValid() || ip.IsLoopback() || ip.String() == config.OutwardIP() {
		return ""
	}
	return ip.String()
}

// lasting replaces a temporary IPv6 address, which the kernel soon drops, with a stable one of the same network, or with none.
func lasting(ip netip.Addr, temporary, stable []netip.Addr) netip.Addr {
	if !slices.Contains(temporary, ip) {
		return ip
	}
	if i := slices.IndexFunc(stable, netip.PrefixFrom(ip, 64).Contains); i >= 0 {
		return stable[i]
	}
	return netip.Addr{}
}

// setAside backs up the state of the single-node cluster that the OS package started.
func (c *joinCmd) setAside(o *base.IO, dir *datadir.Dir) error {
	if !c.packaged || !durable.Exists(c.dir().Path("server/raft")) {
		return nil
	}
	aside, err := os.MkdirTemp(dir.Path(), "before-join-")
	if err != nil {
		return err
	}
	for _, name := range []string{"client", "server"} {
		if err := os.Rename(c.dir().Path(name), filepath.Join(aside, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	o.Say("The state of this machine's former cluster is kept in %s.", aside)
	return nil
}

// readmit gives an existing agent a new key and certificate. A running one reads them by itself.
func (c *joinCmd) readmit(ctx context.Context, o *base.IO, addr string, t join.Ticket) error {
	named := c.dataDir != ""
	if err := c.locate(); err != nil {
		return err
	}
	c.cfg = config.Default()
	if !named && durable.Exists(c.configDir) {
		if err := config.Load([]string{c.configDir}, c.cfg); err != nil {
			return err
		}
		c.dataDir = cmp.Or(c.cfg.DataDir, c.dataDir)
	}
	if !durable.Exists(c.dir().Path("agent-id")) {
		return refuse("this token readmits an existing agent, and %s holds none: name its directory with -data-dir. "+
			"If its files are lost, use an ordinary token of steppe join-token create", c.dataDir)
	}
	if err := c.checkOwner(); err != nil {
		return err
	}
	id, err := c.id()
	if err != nil {
		return err
	}
	grant, err := c.ask(ctx, addr, t, id, nil)
	if err != nil {
		return err
	}
	if err := c.dir().Accept(grant, grant.Stage); err != nil {
		return err
	}
	o.Print("The agent has a new certificate as a %s. If it runs, it uses it within seconds; otherwise start it.", t.Role)
	return c.dir().Joined()
}
