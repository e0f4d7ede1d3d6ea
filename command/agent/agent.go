// Package agent implements the command that runs an agent: the one command that is not a
// client of the HTTP API.
package agent

import (
	"cmp"
	"context"
	"flag"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/steppe-project/steppe/agent"
	"github.com/steppe-project/steppe/agent/config"
	agentlogs "github.com/steppe-project/steppe/agent/logs"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/version"
	"github.com/steppe-project/steppe/model"
)

// Agent is "agent".
var Agent = &base.Command{
	Name: "agent", Synopsis: "Run an agent: a server, a client, or both", Offline: true, StopsSlowly: true,
	Long: `With -dev, the agent is both server and client, listens on loopback only, and stops its tasks and deletes its data when it exits. ` +
		`If you give it a data directory, it works in a new subdirectory and leaves everything else there alone.
Without -dev, the configuration determines the agent's roles. You can repeat -config, ` +
		`with files or with directories of *.hcl and *.json files. Later files override earlier ones, and other options override all files.
SIGINT and SIGTERM stop the agent. A client's tasks keep running, and the agent takes them over when it starts again. ` +
		`SIGHUP reopens the log file, and reloads log_level and the certificates.
Nomad options that Steppe does not implement (-consul-*, -vault-*, -rejoin, ...) give a warning, or an error if they would turn a feature on.`,
	Example: "steppe agent -dev\nsteppe agent -config /etc/steppe.d",
	New:     func() base.Runner { return &run{} },
}

type run struct {
	dev, server, client                    bool
	configs, join, joinWAN, servers, meta  base.Strings
	dataDir, bind, region, dc, name, level string
	encrypt, pool, class                   string
	expect                                 int
	json, location, background, describe   bool
	fs                                     *flag.FlagSet // to find out which options were given
}

func (r *run) Flags(fs *flag.FlagSet) {
	r.fs = fs
	fs.BoolVar(&r.dev, "dev", false, "Run as server and client on loopback, and delete all data at exit.")
	fs.Var(&r.configs, "config", "A `file or directory` with configuration, HCL or JSON; may be given many times.")
	fs.BoolVar(&r.background, "background", false, "Return once the agent runs. Its log is agent.log in the data directory.")
	fs.BoolVar(&r.describe, "describe", false, base.Unlisted) // steppe upgrade asks a new binary with it
	fs.BoolVar(&r.server, "server", false, "Enable the server role.")
	fs.Bool("acl-enabled", false, "Turn access control on, for good. With =false, run without it even where other machines can connect.")
	fs.BoolVar(&r.client, "client", false, "Enable the client role.")
	fs.IntVar(&r.expect, "bootstrap-expect", 0, "The number of servers to wait for before founding a new cluster.")
	fs.StringVar(&r.dataDir, "data-dir", "", "The `directory` that holds all state.")
	fs.StringVar(&r.bind, "bind", "", "The IP `address` of all listeners.")
	fs.StringVar(&r.region, "region", "", "The region's `name`.")
	fs.StringVar(&r.dc, "dc", "", "The datacenter's `name`.")
	fs.StringVar(&r.name, "node", "", "The agent's `name`. Default: the host's.")
	fs.StringVar(&r.pool, "node-pool", "", "The client's node `pool`.")
	fs.StringVar(&r.class, "node-class", "", "The client's `class`.")
	fs.Var(&r.meta, "meta", "An entry `key=value` of the client's metadata; may be given many times.")
	fs.Var(&r.join, "retry-join", "The `address` of any agent, to join until it answers; may be given many times.")
	fs.Var(&r.joinWAN, "retry-join-wan", "The WAN `address` of a server of another region, to federate with until it answers; may be given many times.")
	fs.Var(&r.servers, "servers", "The `address` of any agent, for a client; may be given many times, or with commas.")
	fs.StringVar(&r.encrypt, "encrypt", "", "The region's `key` in base64.")
	fs.StringVar(&r.level, "log-level", "", "The `level` of the log: trace, debug, info, warn, error.")
	fs.BoolVar(&r.json, "log-json", false, "Write the log as JSON lines.")
	fs.BoolVar(&r.location, "log-include-location", false, "Add the source file and line to each entry of the log.")
	fs.Var(&r.join, "join", "An `address` to join, as -retry-join.")
	fs.String("plugin-dir", "", "The `directory` of plugins. Default: plugins in the data directory.")
	fs.String("state-dir", "", "The `directory` of the client's state. Default: client in the data directory.")
	fs.String("host-volumes-dir", "", "The `directory` of volumes. Default: host_volumes in the data directory.")
	fs.String("alloc-dir", "", "The `directory` of allocations. Default: alloc in the data directory.")
	fs.String("network-interface", "", "The `interface` whose address tasks get.")
	registerOthers(fs)
}

// configuration reads the files and lays the options over them.
func (r *run) configuration() (*config.Config, error) {
	cfg := config.Default()
	if r.dev {
		cfg.SetDev("")
	}
	if err := config.Load(r.configs, cfg); err != nil {
		return nil, err
	}
	return cfg, r.apply(cfg)
}

// reloadLog reopens the log file and reloads the log level, on SIGHUP.
func (r *run) reloadLog(out *logOutput, logs *agentlogs.Hub) {
	if err := out.reopen(); err != nil {
		logs.Logger().Error("log_file was not reopened", "error", err)
	}
	cfg, err := r.configuration()
	if err == nil {
		err = logs.SetLevel(cfg.LogLevel)
	}
	if err != nil {
		logs.Logger().Error("log_level is unchanged: the configuration cannot be read", "error", config.WithoutSource(err))
	}
}

func (r *run) Run(ctx context.Context, o *base.IO, args []string) error {
	hangups := make(chan os.Signal, 1) // once this is registered, SIGHUP no longer ends the process
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	ignored, err := checkOthers(r.fs)
	if err != nil {
		return err
	}
	cfg, err := r.configuration()
	if err != nil {
		return err
	}
	if r.background {
		return startInBackground(ctx, o, cfg)
	}
	if r.dev {
		if !cfg.Client.Enabled { // generated configurations set enabled = false and expect -dev to override it
			cfg.Client.Enabled = true
			o.Say("Warning: -dev runs a client although client.enabled is false; for a server alone, leave -dev out")
		}
		remove, err := devDirs(cfg)
		defer remove()
		if err != nil {
			return err
		}
	}
	warnings, err := cfg.Validate()
	if err != nil {
		return &base.Exit{Code: base.ExitError, Text: "The configuration has errors:\n" + err.Error()}
	}
	if r.describe {
		build, err := upgrade.Describe(cfg.DataDir)
		if err = cmp.Or(err, agent.CheckClosed(cfg)); err != nil {
			return err
		}
		return o.PrintJSON(build)
	}
	if ended, err := upgrade.Supervise(ctx, cfg.DataDir); ended {
		return err
	} else if err != nil {
		warnings = append(warnings, "an upgrade has not succeeded, and the installed binary runs: "+err.Error())
	}
	out, err := openLog(cfg, o.Err)
	if err != nil {
		return err
	}
	defer out.close()
	logs, err := agentlogs.New(cfg, out)
	if err != nil {
		return err
	}
	for _, w := range append(ignored, warnings...) {
		logs.Logger().Warn(w)
	}
	// A signal before this only ends ctx, which takes a moment. So there must be time between here and the look at ctx in serve.
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if upgrade.OnTrial() {
		signal.Notify(signals, upgrade.StopSignal)
	}
	defer signal.Stop(signals)
	a, err := agent.New(cfg, logs)
	if err != nil {
		return err
	}
	o.Say("Steppe v%s agent: region %s, datacenter %s, roles %s", version.Number, cfg.Region, cfg.Datacenter, roles(cfg))
	p := &process{run: r, cfg: cfg, logs: logs, out: out, signals: signals, hangups: hangups}
	return p.serve(ctx, a)
}

func roles(cfg *config.Config) string {
	var out []string
	if cfg.Server.Enabled {
		out = append(out, "server")
	}
	if cfg.Client.Enabled {
		out = append(out, "client")
	}
	return strings.Join(out, " and ")
}

func (r *run) apply(cfg *config.Config) error {
	texts := map[string]*string{
		"data-dir": &cfg.DataDir, "bind": &cfg.BindAddr, "region": &cfg.Region, "dc": &cfg.Datacenter, "node": &cfg.Name,
		"log-level": &cfg.LogLevel, "encrypt": &cfg.Encrypt, "node-pool": &cfg.Client.NodePool, "node-class": &cfg.Client.NodeClass,
		"host-volumes-dir": &cfg.Client.HostVolumesDir,
		"plugin-dir":       &cfg.PluginDir, "state-dir": &cfg.Client.StateDir, "alloc-dir": &cfg.Client.AllocDir,
		"network-interface": &cfg.Client.NetworkInterface,
	}
	r.fs.Visit(func(f *flag.Flag) { // options that were given override the files, even when false
		switch f.Name {
		case "acl-enabled":
			cfg.ACL.Enabled, cfg.ACL.Chosen = f.Value.String() == "true", true
		case "server":
			cfg.Server.Enabled = r.server
		case "client":
			cfg.Client.Enabled = r.client
		case "log-json":
			cfg.LogJSON = r.json
		case "log-include-location":
			cfg.LogIncludeLocation = r.location
		case "bootstrap-expect":
			cfg.Server.BootstrapExpect = r.expect
		default:
			if into := texts[f.Name]; into != nil {
				*into = f.Value.String()
			}
		}
	})
	cfg.Server.RetryJoin = append(cfg.Server.RetryJoin, r.join...)
	cfg.Server.RetryJoinWAN = append(cfg.Server.RetryJoinWAN, r.joinWAN...)
	for _, s := range r.servers {
		cfg.Client.Servers = append(cfg.Client.Servers, strings.Split(s, ",")...)
	}
	for _, m := range r.meta {
		k, v, ok := strings.Cut(m, "=")
		if !ok {
			return model.Errorf(model.CodeInvalid, "-meta %q is not key=value", m)
		}
		cfg.Client.MetaMap[k] = v
	}
	return cfg.ResolveTemplates()
}
