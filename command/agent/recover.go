package agent

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/agent"
	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/config"
	agentlogs "github.com/steppe-project/steppe/agent/logs"
	"github.com/steppe-project/steppe/command/base"
)

// Recover is "operator raft recover".
var Recover = &base.Command{
	Name: "operator raft recover", Synopsis: "Recover from one server after the majority was lost for good", Offline: true,
	Long: `Use this when so many servers are permanently lost that the rest cannot elect a leader. ` +
		`Stop the agent of a surviving server, and run the command on its machine with the agent's configuration. ` +
		`That server becomes the cluster's only server, with the state that it has. Start its agent, and then join further servers to it.
If several servers have survived, choose the one with the highest log index. ` +
		`Without -yes, the command only prints that index and changes nothing. Any changes beyond that index are lost.
All other servers, including survivors, stop acting as servers when they learn of the recovery. ` +
		`Run steppe join on each, which keeps its tasks and volumes. If you wrote their configuration yourself, run steppe reset -force instead, ` +
		`and start them without bootstrap_expect. Clients need no action, and their tasks keep running.`,
	Example: "steppe operator raft recover -config /etc/steppe.d\nsteppe operator raft recover -config /etc/steppe.d -yes",
	New:     func() base.Runner { return &recovery{} },
}

type recovery struct {
	run
	yes  bool
	left bool
}

func (r *recovery) Flags(fs *flag.FlagSet) {
	r.fs = fs
	fs.Var(&r.configs, "config", "A `file or directory` with the agent's configuration; may be given many times.")
	fs.StringVar(&r.dataDir, "data-dir", "", "The `directory` that holds the agent's state, if the configuration does not say.")
	fs.StringVar(&r.bind, "bind", "", "The IP `address` of the agent's listeners, if the configuration does not say.")
	fs.BoolVar(&r.yes, "yes", false, "Make the change. Without this option, the command only says what it would do.")
	fs.BoolVar(&r.left, "left", false, "With -yes: recover even from a server that had left its cluster, or was removed. Others may have newer data.")
}

func (r *recovery) Run(_ context.Context, o *base.IO, _ []string) error {
	cfg := config.Default()
	cfg.Server.Enabled = len(r.configs) == 0
	if err := config.Load(r.configs, cfg); err != nil {
		return err
	}
	if err := r.apply(cfg); err != nil {
		return err
	}
	if _, err := cfg.Validate(); err != nil {
		return &base.Exit{Code: base.ExitError, Text: "The configuration has errors:\n" + err.Error()}
	}
	cfg.LogLevel = "ERROR" // the command prints its own progress
	logs, err := agentlogs.New(cfg, o.Err)
	if err != nil {
		return err
	}
	if admin.Marked(cfg.DataDir, admin.SupersededFile) {
		o.Say("Warning: the cluster was already recovered on another server, and this one's data is older. " +
			"Unless that server is lost too, run steppe join here instead.")
	}
	was, id, addr, err := agent.Recover(cfg, logs, r.yes, r.left)
	if err != nil {
		return err
	}
	var rows [][]string
	for _, s := range was.Servers {
		fate := "lost"
		if s.ID == id {
			fate = "the only one from now on, at " + addr
		}
		rows = append(rows, []string{s.ID, s.Addr, base.YesNo(s.Voter), fate})
	}
	o.Table([]string{"ID", "Address", "Voter", ""}, rows)
	o.Print("\nThis server has everything up to index %d (term %d).", was.Index, was.Term)
	if !was.Member {
		o.Say("It (%s) had left its cluster, or was removed, and may be behind: prefer one that belonged to it. To use it anyway, give -left as well as -yes.",
			id)
	} else if !was.Voter {
		o.Say("It had no vote and may be behind: prefer a survivor that had one.")
	}
	if !r.yes {
		o.Say("Nothing was changed. With -yes this server becomes the only one; the others must then join again.")
		return nil
	}
	o.Say("This server is the only one of its cluster now. Start its agent. " +
		"Then run the line of steppe join-token create -role server on the other servers, or on new ones.")
	return nil
}
