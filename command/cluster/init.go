//go:build linux

package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/job"
	"github.com/steppe-project/steppe/command/route"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/routing"
)

func newInit() base.Runner { return &initCmd{example: job.Init.New()} }

type initCmd struct {
	machine
	example  base.Runner
	recovery recovery
	network  firstNetwork
	remote   overSSH
	// forPackage is set by the script that installs the package.
	forPackage bool
}

func (c *initCmd) Flags(fs *flag.FlagSet) {
	c.machine.Flags(fs)
	c.foundingFlags(fs, &c.network)
	c.remote.Flags(fs)
	c.recovery.Flags(fs)
	fs.BoolVar(&c.recovery.follow, "follow", false, "With -restore, make a standby cluster: it restores each new backup until you resume it.")
	c.example.Flags(fs)
	fs.Lookup("short").Usage = base.Unlisted
	fs.BoolVar(&c.forPackage, "package", false, base.Unlisted)
}

func (c *initCmd) Run(ctx context.Context, o *base.IO, args []string) error {
	example := len(args) > 0
	option := ""
	c.flags.Visit(func(f *flag.Flag) {
		if slices.Contains([]string{"short", "connect", "template", "list-templates"}, f.Name) {
			example = true
		} else if !strings.HasSuffix(f.Name, "-color") {
			option = f.Name
		}
	})
	switch {
	case c.forPackage:
		return c.closePackaged()
	case namesMachines(args) && !base.Given(c.flags, "short"):
		return c.remote.run(ctx, o, &c.options, args)
	case len(args) > 1:
		return refuse("-short writes one example job: give one file, or leave it out to make a cluster of machines")
	case len(args) > 0 && net.ParseIP(args[0]) != nil:
		return refuse("init takes the machine's address as an option: steppe init -advertise %s. To set it up over SSH: steppe init root@%[1]s", args[0])
	case len(c.given(onlyOverSSH...)) > 0:
		return refuse("-from, -context and -servers need machines, written as USER@HOST or ssh://HOST")
	case example && option != "":
		return refuse("-%s is for a new cluster, which takes no argument; steppe job init writes an example job", option)
	case !example && option == "" && os.Geteuid() != 0:
		return refuse("a new cluster needs root: run sudo steppe init, or steppe init -data-dir DIR for one without containers. " +
			"For an example job file: steppe job init")
	case example:
		return c.example.Run(ctx, o, args)
	}
	defer c.recovery.close()
	if err := c.plan(ctx, o); err != nil {
		return err
	}
	if c.recovery.run != nil {
		return c.restoreCluster(ctx, o)
	}
	o.Say("Starting a new cluster. (For an example job file: steppe job init)")
	return c.found(ctx, o, nil)
}

// plan checks the options and the machine, and changes nothing.
func (c *initCmd) plan(ctx context.Context, o *base.IO) error {
	if err := routing.CheckEmail(c.email); err != nil {
		return refuse("-%v", err)
	}
	if c.email != "" && c.noStart {
		return refuse("-email needs a running agent: leave it out, and once the agent runs use steppe ingress set -email")
	}
	if err := c.checkNetworkFlags(); err != nil {
		return err
	}
	c.server = true
	if err := c.recovery.prepare(ctx, o, &c.machine); err != nil {
		return err
	}
	if err := c.inspect("init", false); err != nil || c.recovery.run != nil {
		return err
	}
	return c.planNetwork(o)
}

// found creates a cluster with a new gossip key.
func (c *initCmd) found(ctx context.Context, o *base.IO, keys map[string][]byte) error {
	c.mentionPrivate(o)
	c.key = make([]byte, authority.KeyBytes)
	_, _ = rand.Read(c.key) // never fails
	return c.createCluster(ctx, o, keys)
}

// createCluster sets up the first server of a region. keys may contain the certificate authority of another
// region.
func (m *machine) createCluster(ctx context.Context, o *base.IO, keys map[string][]byte) error {
	m.token = cmp.Or(m.token, uuid.NewString())
	err := m.write(func(dir *datadir.Dir) error {
		if err := m.dir().AddServerKeys(keys); err != nil {
			return err
		}
		return errors.Join(m.dir().Found(authority.Identity{ID: dir.ID(), Role: join.Server, Region: m.region}, port.StageOwn),
			dir.Write(trust.FoundingFile, m.token))
	})
	if err != nil {
		return err
	}
	problems := m.examine(ctx)
	w := welcome{address: m.localURL(), caFile: m.dir().Path(trust.CAFile), token: m.token}
	if m.noStart {
		o.Say("Start the agent with: %s\nThen steppe join-token create prints the line for further machines.", m.startLine())
	} else if err := m.start(ctx, o, func(ctx context.Context, c *api.Client) error {
		if err := m.member(ctx, c); err != nil {
			return err
		}
		if err := isOperator(ctx, c); err != nil {
			return err
		}
		if err := m.enableACME(ctx, c); err != nil || m.guided {
			return err
		}
		if err := w.invite(ctx, c); err != nil {
			return err
		}
		local, _ := m.localHost()
		host, _, _ := net.SplitHostPort(w.joins[0].Address)
		_, httpPort, _ := net.SplitHostPort(local)
		w.address = "https://" + net.JoinHostPort(host, httpPort)
		return nil
	}); err != nil {
		return err
	}
	m.remember(o, w.address)
	if err := m.afterFounding(ctx); err != nil {
		return err
	}
	if m.guided {
		m.mentionShared(o)
		return m.finish()
	}
	defer report(o, problems)
	defer m.mentionShared(o)
	defer w.print(o) // print after finish, because a closed pipe would kill the process
	return m.finish()
}

// afterFounding calls m.founded. If that fails, it stops the agent, so that the command can be repeated.
func (m *machine) afterFounding(ctx context.Context) error {
	if m.founded == nil {
		return nil
	}
	c, err := m.ownClient()
	if err == nil {
		err = m.founded(ctx, c)
	}
	if err != nil {
		m.started.stop()
		return fmt.Errorf("%w. The agent is stopped: remove the cause and run this command again", err)
	}
	return nil
}

func (m *machine) enableACME(ctx context.Context, c *api.Client) error {
	if m.email == "" {
		return nil
	}
	_, err := route.Change(ctx, c, func(s *routing.Settings) { s.Email = m.email })
	return err
}
