//go:build linux

package cluster

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/steppe-project/steppe/agent"
	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/hint"
)

// Reset is "reset".
var Reset = &base.Command{
	Name: "reset", Synopsis: "Take this machine out of its cluster, and keep its volumes", Offline: true, StopsSlowly: true,
	Long: `The agent leaves the cluster and exits. Its tasks are stopped, and its certificate, keys and state are deleted. ` +
		`Volumes, images and your settings are kept. Afterwards, steppe join brings the machine back with its volumes, or steppe init starts a new cluster.
The command asks for confirmation, and also works if the agent is not running or cannot start. ` +
		`Without -force, it refuses to run on the last server, if the remaining servers would have no majority, or while CSI or NFS volumes are mounted.`,
	Example: "sudo steppe reset\nsudo steppe reset -yes",
	New:     func() base.Runner { return &reset{} },
}

// Uninstall is "uninstall".
var Uninstall = &base.Command{
	Name: "uninstall", Synopsis: "Remove Steppe from this machine", Offline: true, StopsSlowly: true,
	Long: `Does everything that steppe reset does, and also removes the images, the logs, the systemd service, ` +
		`and the configuration that init or join wrote. No task, process, firewall rule, route, network interface, ` +
		`control group or mount is left. Volumes are kept unless you give -volumes. ` +
		`The steppe program itself is not deleted, so remove its package or its file afterwards.
The command lists what it will remove and asks for confirmation. Without -force, it refuses to run on the last server, ` +
		`if the remaining servers would have no majority, or while CSI or NFS volumes are mounted.`,
	Example: "sudo steppe uninstall\nsudo steppe uninstall -yes -force -volumes",
	New:     func() base.Runner { return &reset{uninstall: true} },
}

type reset struct {
	machine
	uninstall, yes, force bool
	volumes, keepConfig   bool
	// endsCluster is set if the cluster cannot go on without this server, which may then have the last copy of a key.
	endsCluster bool
}

func (r *reset) Flags(fs *flag.FlagSet) {
	fs.StringVar(&r.configDir, "config-dir", "", "The `directory` of the agent's configuration. Default: that of steppe init.")
	fs.StringVar(&r.dataDir, "data-dir", "", "The `directory` of the agent's state. Default: the configuration's.")
	fs.BoolVar(&r.yes, "yes", false, "Do not ask for confirmation.")
	fs.BoolVar(&r.force, "force", false, "Proceed even on the last server, if the other servers would have no majority, or with CSI or NFS volumes mounted.")
	if r.uninstall {
		fs.BoolVar(&r.volumes, "volumes", false, "Also delete the data of the volumes that Steppe has made, and the last server's key of the variables.")
		fs.BoolVar(&r.keepConfig, "keep-config", false, "Keep the settings, as steppe reset does.")
	}
}

func (r *reset) Run(ctx context.Context, o *base.IO, _ []string) error {
	if err := r.load(o); err != nil {
		return err
	}
	m := repair.Machine{Config: r.cfg}
	if err := m.CheckOwn(); err != nil {
		return refuse("%w", err)
	}
	if err := r.guard(ctx, o, m); err != nil {
		return err
	}
	r.announce(o, m)
	if !r.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
		if err := r.guard(ctx, o, m); err != nil { // check again: the user may have taken long to answer
			return err
		}
	}
	if r.endsCluster && !r.volumes {
		if err := m.KeepVariableKeys(); err != nil {
			return refuse("the key of the variables cannot be kept: %w\nNothing was changed", err)
		}
	}
	_, wasNode := m.Past()
	if err := r.leave(ctx, o, m); err != nil {
		return unfinished(ctx, err)
	}
	if err := r.forget(ctx, m); err != nil {
		return unfinished(ctx, fmt.Errorf("%w\nRemove the cause and run this command again", err))
	}
	if kept := len(m.Volumes()); kept > 0 {
		o.Say("Volumes kept in %s: %d", m.VolumesDir(), kept)
	}
	for _, file := range m.KeptVariableKeys() {
		o.Say("Kept %s, which steppe operator snapshot restore -key needs for the cluster's secrets.", file)
	}
	switch {
	case r.uninstall:
		o.Print("Steppe is removed from this machine, except for the program itself.")
		if wasNode {
			host, _ := os.Hostname() // error ignored: the name is only displayed
			o.Say("If the cluster goes on, it lists this node as down. To forget it, run there: steppe node delete %s", hint.Word(cmp.Or(r.cfg.Name, host)))
		}
	case r.cfg.Managed() || r.packaged || len(r.cfg.Files) == 0 || r.settingsLost():
		o.Print("This machine belongs to no cluster now. Next: steppe join ADDRESS TOKEN, or steppe init")
	default:
		o.Print("This machine belongs to no cluster now. Its configuration is unchanged: with bootstrap_expect in it, the agent may found a new cluster.\n" +
			"Once it is a node again, steppe volume adopt gives it its volumes back.")
	}
	return nil
}

// load reads the configuration. A broken one must not keep a machine from being cleaned.
func (r *reset) load(o *base.IO) error {
	named := r.dataDir != ""
	if !named && r.configDir != "" && !durable.Exists(r.configDir) {
		return refuse("%s does not exist: name the agent's directory with -data-dir", r.configDir)
	}
	foreign := named && r.configDir == ""
	if err := r.locate(); err != nil {
		return err
	}
	r.cfg = config.Default()
	if err := config.Load(r.configFiles(), r.cfg); err != nil {
		if !named {
			return refuse("%w\nCorrect the configuration, or name the agent's directory with -data-dir", err)
		}
		o.Say("Warning: the configuration cannot be read, so the defaults are used: %v", err)
		r.cfg = config.Default()
	}
	if named && r.cfg.DataDir != "" && filepath.Clean(r.cfg.DataDir) != r.dataDir {
		if !foreign {
			return refuse("the configuration in %s has the data_dir %s, not %s", r.configDir, r.cfg.DataDir, r.dataDir)
		}
		r.cfg, r.configDir = config.Default(), "" // the configuration found belongs to another agent
	}
	r.dataDir = filepath.Clean(cmp.Or(r.cfg.DataDir, r.dataDir))
	r.cfg.DataDir = r.dataDir
	r.packaged = r.configDir != "" && isPackaged(filepath.Join(r.configDir, configFile))
	_ = r.cfg.ResolveTemplates() // the addresses are needed only to notify the other agents
	if os.Geteuid() != 0 && !durable.Exists(r.dataDir) {
		return refuse("you have no agent in %s: for the machine's own, run this with sudo", r.dataDir)
	}
	if os.Geteuid() == 0 {
		return nil
	}
	return r.checkOwner()
}

// checkOwner refuses to run as a different user than the agent's. Such a user could not change the agent's files, or would
// leave them unreadable for the agent.
func (m *machine) checkOwner() error {
	info, err := os.Stat(m.dataDir)
	if err != nil {
		return nil
	}
	if owner := int(info.Sys().(*syscall.Stat_t).Uid); owner != os.Geteuid() {
		return refuse("the agent of %s runs as user %d: run this as that user", m.dataDir, owner)
	}
	return nil
}

// guard refuses the reset if the cluster still depends on this server, or waits for this node to let go of volumes.
func (r *reset) guard(ctx context.Context, o *base.IO, m repair.Machine) error {
	why := r.needed(ctx, m)
	r.endsCluster = why != ""
	advice := "steppe operator snapshot save and steppe var key export keep the cluster's state"
	if count := m.CSIVolumes(); why == "" && count > 0 {
		why = fmt.Sprintf("CSI or NFS volumes are mounted here (%d), and would stay attached to this node until steppe volume detach", count)
		advice = "steppe node drain -enable -self hands them to other nodes"
	}
	if why == "" || ctx.Err() != nil {
		return ctx.Err()
	}
	if r.force {
		o.Say("Warning: %s.", why)
		return nil
	}
	name := "reset"
	if r.uninstall {
		name = "uninstall"
	}
	return refuse("%s.\nNothing was changed. %s. To go on anyway: steppe %s -force", why, advice, name)
}

func (r *reset) needed(ctx context.Context, m repair.Machine) string {
	if !durable.Exists(r.dir().Path("server/raft")) {
		return ""
	}
	if s := r.standing(ctx); s != nil {
		if r.packaged && s.Unused { // the cluster was only created by installing the package
			return ""
		}
		return s.Needed
	}
	if m.Running() {
		return silentServer
	}
	stopped := agent.OpenStopped(r.cfg)
	defer stopped.Close()
	return stopped.Needed(ctx)
}

func (r *reset) announce(o *base.IO, m repair.Machine) {
	o.Say("This takes the machine out of its cluster, and removes:")
	o.Say("  - the agent's process, its plugins and all its tasks, with their files and logs")
	o.Say("  - their networks, links, routes, firewall rules, control groups and mounts")
	o.Say("  - the certificate, the keys and the state in %s", r.dataDir)
	if r.uninstall {
		o.Say("  - the images and the agent's own logs in %s", r.dataDir)
		if r.bySystemd() && r.ownsUnit() {
			o.Say("  - the service %s", unitFile)
		}
		for _, path := range r.ownFiles() {
			o.Say("  - %s", path)
		}
	}
	switch count := len(m.Volumes()); {
	case count > 0 && r.volumes:
		o.Say("  - ALL DATA of the volumes in %s (%d)", m.VolumesDir(), count)
	case count > 0:
		o.Say("It keeps the volumes in %s (%d).", m.VolumesDir(), count)
	}
	if r.endsCluster && !r.volumes {
		o.Say("It keeps the key of the variables, without which snapshots have no secrets.")
	}
	if r.volumes {
		o.Say("It keeps static volumes and other paths outside %s, also those that were restored from a backup.", m.VolumesDir())
	}
}

// leave ends the agent, and takes it out of Raft and gossip.
func (r *reset) leave(ctx context.Context, o *base.IO, m repair.Machine) error {
	left := r.tell(ctx, admin.LeavePath) == nil
	if left {
		if err := m.StopAgent(ctx, true); err != nil {
			return err
		}
	}
	if err := r.disableService(); err != nil {
		return err
	}
	if err := m.StopAgent(ctx, false); err != nil {
		return err
	}
	if left || !durable.Exists(r.dir().Path("agent-id")) {
		return nil
	}
	stopped := agent.OpenStopped(r.cfg)
	defer stopped.Close()
	if err := stopped.Leave(ctx); err != nil && ctx.Err() == nil {
		o.Say("Warning: the cluster was not told, and will treat this machine as failed: %v", err)
		if r.cfg.Server.Enabled {
			o.Say("Run there: steppe server force-leave NAME")
		}
	}
	return ctx.Err()
}

func (r *reset) forget(ctx context.Context, m repair.Machine) error {
	if err := m.ForgetMembership(); err != nil {
		return err
	}
	if err := m.ForgetNode(ctx); err != nil {
		return err
	}
	err := r.dir().Joined()
	if err == nil {
		err = r.forgetCluster()
	}
	if err != nil || !r.uninstall {
		return err
	}
	if r.volumes {
		if err := m.DeleteVolumes(ctx); err != nil {
			return err
		}
		for _, file := range m.KeptVariableKeys() {
			if err := os.Remove(file); err != nil {
				return err
			}
		}
	}
	if err := errors.Join(m.RemoveFiles(), r.removeService()); err != nil {
		return err
	}
	for _, path := range r.ownFiles() {
		if err := durable.Remove(path); err != nil {
			return err
		}
	}
	_ = syscall.Rmdir(r.configDir) // fails, harmlessly, if the operator's own files remain
	return nil
}

// ownFiles returns the files of the configuration that uninstall removes.
func (r *reset) ownFiles() []string {
	if r.keepConfig || r.configDir == "" || !config.IsManaged(filepath.Join(r.configDir, configFile)) && !r.settingsLost() {
		return nil
	}
	var out []string
	for _, name := range append(slices.Clone(withNames), configFile) {
		if path := filepath.Join(r.configDir, name); durable.Exists(path) {
			out = append(out, path)
		}
	}
	return out
}
