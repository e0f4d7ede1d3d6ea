//go:build linux

// Package doctor holds the command that checks a machine and its cluster.
package doctor

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/doctor"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const systemConfig = "/etc/steppe.d"

// Doctor is "doctor".
var Doctor = &base.Command{
	Name: "doctor", Synopsis: "Check this machine, and the ports and clocks of its cluster",
	Long: `Checks the kernel, control groups and the firewall's rules, and tests mounting an image, ` +
		`creating a container network and running a confined container. It prints one line for each check, with the fix if something is wrong. ` +
		`The exit code is 1 if a check has failed.
If an agent is reachable, it runs the checks on its machine, and also tests the ports and compares the clocks between itself and the other ` +
		`agents. Otherwise the command checks this machine directly, which requires root.`,
	Example: "sudo steppe doctor\nsteppe doctor -address https://10.0.0.2:4646 -json",
	New:     func() base.Runner { return &command{} },
}

type command struct {
	base.DataOptions
	configs base.Strings
	dataDir string
}

func (c *command) Flags(fs *flag.FlagSet) {
	c.DataFlags(fs)
	fs.Var(&c.configs, "config", "Without an agent: a `file` or directory with the configuration to check for. Default: /etc/steppe.d.")
	fs.StringVar(&c.dataDir, "data-dir", "", "Without an agent: the `directory` of the agent's state. Default: the configured one, or /var/lib/steppe.")
}

func (c *command) Run(ctx context.Context, o *base.IO, _ []string) error {
	findings, err := o.Client.Cluster().Doctor(ctx)
	switch {
	case err == nil && (len(c.configs) > 0 || c.dataDir != ""):
		o.Say("The agent has checked with its own configuration; -config and -data-dir apply only when no agent runs.")
	case err != nil && (ctx.Err() != nil || o.Tunnel != nil || !isLocal(o.Client.Config().Address)):
		return err
	case err != nil && os.Geteuid() != 0:
		return needsRoot(err)
	case err != nil:
		if findings, err = c.alone(ctx, err); err != nil {
			return err
		}
	}
	done, err := o.Data(c.DataOptions, findings)
	if !done {
		rows := seq.Map(findings, func(f api.Finding) []string { return []string{f.Check, f.Result, f.Message} })
		o.Table([]string{"Check", "Result", "Message"}, rows)
	}
	if err == nil && slices.ContainsFunc(findings, func(f api.Finding) bool { return f.Result == api.FindingFailed }) {
		return &base.Exit{Code: base.ExitError}
	}
	return err
}

// needsRoot returns the error for a user who can neither ask the agent nor check the machine directly. The argument
// is the error from asking the agent.
func needsRoot(asked error) error {
	if model.CodeOf(asked) == model.CodeDenied {
		return fmt.Errorf("nothing was checked, because the agent refused: %w\n"+
			"Run sudo steppe doctor, or set STEPPE_TOKEN to a token with agent:write and node:write", asked)
	}
	return fmt.Errorf("nothing was checked: %w\nTo check this machine without an agent, run sudo steppe doctor", asked)
}

// isLocal reports whether the address of an agent is one of this machine.
func isLocal(address string) bool {
	u, err := url.Parse(address)
	if err != nil {
		return false
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "unix" || u.Hostname() == "localhost" || net.IP(ip.AsSlice()).IsLoopback() || slices.Contains(config.OutwardIPs(), ip)
}

// alone checks this machine directly, because no agent could be asked.
func (c *command) alone(ctx context.Context, asked error) ([]api.Finding, error) {
	cfg := config.Default()
	if _, err := os.Stat(systemConfig); err == nil && len(c.configs) == 0 {
		c.configs = []string{systemConfig}
	}
	if err := config.Load(c.configs, cfg); err != nil {
		return nil, fmt.Errorf("the agent's configuration: %w", err)
	}
	dataDir := cmp.Or(c.dataDir, cfg.DataDir, base.DefaultDataDir)
	allocDir := filepath.Join(dataDir, "alloc")
	if c.dataDir == "" {
		allocDir = cmp.Or(cfg.Client.AllocDir, allocDir)
	}
	findings := doctor.Machine{
		AllocDir: allocDir, Network: doctor.WithoutAgent(cfg.Client.BridgeNetworkName, cfg.Client.BridgeNetworkSubnet, cfg.Client.DNSForwarders),
	}.Check(ctx)
	findings = append(findings, doctor.Setup(cfg, dataDir)...)
	if why := admin.Excluded(dataDir); why != "" {
		return append(findings, doctor.Found("agent", api.FindingFailed, "%s", why)), nil
	}
	if errors.Is(asked, api.ErrNoAgent) {
		return append(findings, doctor.Found("agent", api.FindingOK, "none runs here, so no cluster was checked")), nil
	}
	return append(findings, doctor.Found("agent", api.FindingWarning,
		"the cluster was not checked; that needs an agent of this version and a token with agent:write and node:write: %v", asked)), nil
}
