package cluster

import (
	"flag"
	"path/filepath"
	"slices"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/model/mesh"
)

// Init is "init".
var Init = &base.Command{
	Name: "init", Synopsis: "Start a new, secure cluster on this machine, or on others over SSH", Args: "[USER@HOST... | FILE]", MaxArgs: -1,
	Offline: true, StopsSlowly: true,
	Long: `With machines as arguments, it logs in to each with your ssh, as root or with sudo, and checks them all. ` +
		`Then it installs Steppe, makes them a cluster, runs steppe doctor, and saves a context that reaches the cluster through SSH. ` +
		`Write ssh://HOST for a single host of your SSH configuration. If the command fails, run it again.
Without arguments, it sets up this machine, which needs Linux. It writes the configuration, creates the cluster's keys and certificate authority, ` +
		`and starts an agent that is both server and client, with access control and the encrypted network between nodes on. ` +
		`It prints a management token, which is shown only this once, and the commands that join further machines. ` +
		`Afterwards, your steppe commands on this machine work without further setup.
The command refuses to change a machine that already has an agent; see steppe reset. ` +
		`The exception is the agent that the package starts: if you have not changed its configuration, that is replaced with its token, and its jobs are kept.
With -restore, the new cluster gets the jobs, variables, tokens and volumes of a backup, whose key the command asks for. ` +
		`It is on hold until you run steppe backup resume. With -follow it is a standby, which restores each new backup until then.
If you give a FILE or -short, it acts as steppe job init and writes an example job.`,
	Example: "steppe init root@a root@b root@c\nsteppe init -context prod -from dist/1.2.0 deploy@a\n" +
		"sudo steppe init\nsudo steppe init -email ops@example.com\nsudo steppe init -advertise 10.0.0.1 -client=false\n" +
		"sudo -E steppe init -restore s3://backups/production\nsudo -E steppe init -restore s3://backups/production -follow",
	New: newInit,
}

// NodeAdd is "node add".
var NodeAdd = &base.Command{
	Name: "node add", Synopsis: "Add machines to the cluster over SSH", Args: "USER@HOST...", MinArgs: 1, MaxArgs: -1, StopsSlowly: true,
	Long: `Logs in to each machine with your ssh, as root or with sudo, and checks them all. Then it installs the binary that the cluster runs, ` +
		`joins each machine with a token for one use, and runs steppe doctor. It needs a management token.
A working member stays as it is, unless -role changes it. Any other former member is brought back, as steppe join does. ` +
		`If the command fails, run it again.`,
	Example: "steppe node add deploy@d\nsteppe node add -role server root@b root@c\nsteppe node add -from steppe-1.2.0-linux-arm64.tar.gz pi@e",
	New:     func() base.Runner { return &nodeAdd{} },
}

// options are those of init and join that also work over SSH.
type options struct {
	dataDir, with, name, dc, advertise string
	client, upgrades                   bool
	region                             string
	email                              string // the ACME contact address; set only by init
	flags                              *flag.FlagSet
}

func (m *options) Flags(fs *flag.FlagSet) {
	m.flags = fs
	fs.StringVar(&m.dataDir, "data-dir", "", "The `directory` of the agent's state. Default: /var/lib/steppe; without root ~/.local/state/steppe.")
	fs.StringVar(&m.with, "with", "", "A `file` with further settings, which is copied into the configuration. Machines that join get those of init.")
	fs.StringVar(&m.name, "name", "", "The agent's `name`. Default: the host's.")
	fs.StringVar(&m.dc, "dc", "", "The datacenter's `name`. Default: dc1.")
	fs.StringVar(&m.advertise, "advertise", "", "The IP `address` at which other machines reach this one; over SSH also a range, such as 10.0.0.0/24. "+
		"Default: the machine's first address, or for join the one that has a route to the server.")
	fs.BoolVar(&m.client, "client", true, "Run tasks here; -client=false makes a server that runs none.")
	fs.BoolVar(&m.upgrades, "allow-upgrade", true, "Let root on a server replace this machine's steppe, and reboot it; -allow-upgrade=false forbids that.")
}

// foundingFlags registers the options that describe a new cluster.
func (m *options) foundingFlags(fs *flag.FlagSet, n *firstNetwork) {
	fs.StringVar(&m.region, "region", "global", "The region's `name`.")
	fs.StringVar(&m.email, "email", "",
		"Have Let's Encrypt issue certificates for routes, with this contact `address`. You thereby agree to its terms. Failures raise alerts, not mail.")
	fs.BoolVar(&n.on, "network", true, "Turn on the encrypted network between nodes; -network=false leaves it off.")
	fs.StringVar(&n.addresses, "network-range", "", "The network's IPv4 `range`, from /8 to /23. Default: "+
		mesh.DefaultRange+", or another private one if this machine has a route there.")
}

// firstNetwork is the network that init gives a new cluster.
type firstNetwork struct {
	on        bool
	addresses string
	// note says why addresses is not the default range, or is empty.
	note string
}

// Over SSH, these options are passed on as they are: to every machine, and to the first of a new cluster.
var (
	everyMachine = []string{"data-dir", "name", "dc", "allow-upgrade"}
	firstMachine = []string{"region", "email", "network", "network-range"}
)

// given returns those of the named options that were on the command line.
func (m *options) given(names ...string) (args []string) {
	m.flags.Visit(func(f *flag.Flag) {
		if slices.Contains(names, f.Name) {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	return args
}

// namesMachines reports whether the arguments of init are machines, and not the file of an example job.
func namesMachines(args []string) bool {
	return len(args) > 1 || len(args) == 1 && ssh.LooksLike(args[0]) && !slices.Contains([]string{".hcl", ".nomad"}, filepath.Ext(args[0]))
}
