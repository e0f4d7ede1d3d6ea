//go:build linux

package cluster

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model/join"
)

const tokenVariable = "STEPPE_JOIN_TOKEN"

// direct dials without a proxy.
var direct = new(net.Dialer).DialContext

// Join is "join".
var Join = &base.Command{
	Name: "join", Synopsis: "Add this machine to a cluster", Args: "ADDRESS [TOKEN]", MinArgs: 1, MaxArgs: 2, Offline: true,
	Long: `Gets a certificate from the server at ADDRESS (its rpc port, 4647 by default), writes the configuration, starts the agent, and waits until it is a member. The token says whether the machine becomes a server or a client. It is sent only to a server of the cluster that made it.

To keep the token out of the process list and sudo's log, give - and write it to standard input, or use -token-file or STEPPE_JOIN_TOKEN.

A token of steppe join-token create -agent readmits an existing agent: only its certificate is written.`,
	Example: "sudo steppe join 10.0.0.1 steppe-client-...\nsudo steppe join 10.0.0.1 - < token.txt",
	New:     func() base.Runner { return &joinCmd{} },
}

type joinCmd struct {
	machine
	tokenFile string
	federate  bool
}

func (c *joinCmd) Flags(fs *flag.FlagSet) {
	c.machine.Flags(fs)
	fs.StringVar(&c.tokenFile, "token-file", "", "The `file` that holds the token.")
	fs.StringVar(&c.region, "region", "", "The region's `name`. Default: the token's.")
	fs.BoolVar(&c.federate, "federate", false, "With a token for servers: start the new region that -region names, federated with the token's.")
}

func (c *joinCmd) ticket(o *base.IO, args []string) (join.Ticket, error) {
	text := os.Getenv(tokenVariable)
	switch {
	case strings.HasPrefix(args[0], "steppe-") && len(args[0]) > 80 && !strings.Contains(args[0], "."):
		return join.Ticket{}, refuse("the address comes first: steppe join ADDRESS TOKEN")
	case len(args) == 2 && c.tokenFile != "":
		return join.Ticket{}, refuse("give TOKEN or -token-file, not both")
	case c.tokenFile != "":
		raw, err := os.ReadFile(c.tokenFile)
		if err != nil {
			return join.Ticket{}, err
		}
		text = string(textfile.Decode(raw))
	case len(args) == 2 && args[1] == "-":
		text, _ = bufio.NewReader(o.In).ReadString('\n')
	case len(args) == 2:
		text = args[1]
	case text == "":
		return join.Ticket{}, refuse("the token is missing: steppe join-token create makes one")
	}
	return join.Parse(text)
}

// rpcAddress also takes the default address of the HTTP API or of gossip, which people have at hand.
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
	t, err := c.ticket(o, args)
	addr := rpcAddress(args[0])
	c.server, c.region = t.Role == join.Server, cmp.Or(c.region, t.Region)
	switch {
	case err != nil:
		return err
	case c.federate && (!c.server || t.Readmits || c.region == t.Region):
		return refuse("-federate needs a token for servers, and -region with a name other than %q", t.Region)
	case !c.federate && c.region != t.Region:
		return refuse("the join token is of region %q, not %q: get one of that region, or start it with -federate", t.Region, c.region)
	case !c.server && !c.client:
		return refuse("-client=false needs a token for servers, and this one is for clients")
	case t.Readmits:
		return c.readmit(ctx, o, addr, t)
	}
	c.peers = []string{addr} // until the server has named them
	if err := c.inspect(fmt.Sprintf("join %s %x", t.Role, t.Pin)); err != nil {
		return err
	}
	if tasks, _ := filepath.Glob(filepath.Join(base.DefaultDataDir, "alloc", "*-*")); c.packaged && !c.federate && len(tasks) > 0 {
		return refuse("this machine is a cluster of its own and has allocations: stop its jobs and run steppe system gc first")
	}
	grant, err := c.ask(ctx, addr, t)
	if err != nil {
		return err
	}
	if c.key, c.peers = grant.GossipKeys[0], grant.Gossip; c.bind+c.advertise == "" {
		c.advertise = routeTo(addr)
	}
	if c.federate {
		if c.peers, c.wanPeers = nil, grant.WAN; len(grant.WAN) == 0 {
			return refuse("the servers of region %q do not federate: their ports.wan is -1", t.Region)
		}
		return c.found(ctx, o, map[string][]byte{trust.AuthorityKey: grant.ServerKeys[trust.AuthorityKey]})
	}
	if err := c.checkAdvertised(ctx, o, addr, grant.Gossip); err != nil {
		return err
	}
	if err := c.write(func(dir *datadir.Dir) error {
		if err := c.setAside(o, dir); err != nil {
			return err
		}
		return c.dir().Accept(grant, port.StageOwn)
	}); err != nil {
		return err
	}
	problems := c.examine(ctx)
	if c.noStart {
		o.Say("Start the agent with: %s", c.startLine())
	} else if err := c.start(ctx, o, c.member); err != nil {
		return err
	}
	c.remember(o)
	o.Print("This machine has joined region %s as a %s.", t.Region, t.Role)
	if c.server {
		o.Say("It gets a vote once it has been stable for about ten seconds: see steppe operator raft list-peers.")
	}
	defer report(o, problems)
	return c.finish()
}

func (c *joinCmd) ask(ctx context.Context, addr string, t join.Ticket) (*trust.Grant, error) {
	id, err := c.id()
	if err != nil {
		return nil, err
	}
	host, _ := os.Hostname()
	grant, err := c.dir().Join(ctx, addr, t, id, cmp.Or(c.name, c.cfg.Name, host))
	if failure := new(net.OpError); errors.As(err, &failure) && failure.Op == "dial" && !errors.As(err, new(*net.DNSError)) {
		_, number, _ := net.SplitHostPort(addr)
		err = fmt.Errorf("%w\nCheck the address and that the server runs, and open %s/tcp in its firewall and in the provider's", err, number)
	}
	return grant, err
}

// routeTo is this machine's address on the way to a server. It is "" where the agent chooses the
// same by itself, so that the address may change later.
func routeTo(addr string) string {
	conn, err := net.Dial("udp", addr) // sends nothing
	if err != nil {
		return ""
	}
	defer conn.Close()
	ip := conn.LocalAddr().(*net.UDPAddr).IP
	if ip.IsLoopback() || ip.String() == config.OutwardIP() {
		return ""
	}
	return ip.String()
}

// setAside keeps the state of the one-machine cluster that the package has started.
func (c *joinCmd) setAside(o *base.IO, dir *datadir.Dir) error {
	if !c.packaged || !exists(c.dir().Path("server/raft")) {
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
	if c.cfg = config.Default(); !named && exists(c.configDir) {
		if err := config.Load([]string{c.configDir}, c.cfg); err != nil {
			return err
		}
		c.dataDir = cmp.Or(c.cfg.DataDir, c.dataDir)
	}
	info, err := os.Stat(c.dir().Path("agent-id"))
	if err != nil {
		return refuse("this token readmits an existing agent, and %s holds none: name its directory with -data-dir", c.dataDir)
	}
	if owner := int(info.Sys().(*syscall.Stat_t).Uid); owner != os.Geteuid() {
		return refuse("the agent of %s runs as user %d: run this as that user", c.dataDir, owner)
	}
	grant, err := c.ask(ctx, addr, t)
	if err != nil {
		return err
	}
	if err := c.dir().Accept(grant, grant.Stage); err != nil {
		return err
	}
	o.Print("The agent has a new certificate as a %s. If it runs, it uses it within seconds; otherwise start it.", t.Role)
	return c.dir().Joined()
}
