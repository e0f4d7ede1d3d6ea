// Package repair manipulates an agent from outside its process, whatever state it is in: its files, its processes and its Raft
// membership. The commands reset, uninstall and join use it.
package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/moby/sys/mountinfo"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/certs"
	"github.com/steppe-project/steppe/agent/client/csi"
	"github.com/steppe-project/steppe/agent/client/floating"
	"github.com/steppe-project/steppe/agent/client/leftover"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/keyring"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/drivers/storage/btrfs"
	"github.com/steppe-project/steppe/drivers/storage/host"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/idrange"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/join"
)

// The files that a running agent writes, and that a repair removes.
const (
	// CopyFile marks a data directory that is a copy of a living agent's.
	CopyFile = "copy-of"
	// GuardedFile marks the data directory of an agent that has seen access control enabled.
	GuardedFile = "acl-enabled"
	// RetiredFile lists the IDs that the cluster had before it was recovered from a loss of quorum.
	RetiredFile = "retired-clusters"
	// PeersFile has the gossip addresses of some other agents.
	PeersFile = "peers"
)

const (
	// formerFile stores the id and the secret of the node that this machine was before `steppe reset`. With them it
	// gets its volumes back when it joins again.
	formerFile = "former-node"
	idFile     = "agent-id"
	lockFile   = "agent.lock"
	formatFile = "format"
	// stopPatience is how long to wait for an agent to exit. One that is leaving has to stop its tasks first.
	stopPatience = 45 * time.Second
)

// Machine gives access to an agent's files and processes, whatever state they are in. The reset, uninstall and
// join commands use it from outside the agent.
type Machine struct {
	Config *config.Config
}

func (m Machine) path(name string) string { return filepath.Join(m.Config.DataDir, name) }

// CSIDir is where CSI plugins have their sockets and mounts.
func (m Machine) CSIDir() string { return withoutLinks(m.path("csi")) }

func (m Machine) stateDir() string { return cmp.Or(m.Config.Client.StateDir, m.path("client")) }

// AllocDir is where allocations have their directories.
func (m Machine) AllocDir() string {
	return withoutLinks(cmp.Or(m.Config.Client.AllocDir, m.path("alloc")))
}

// VolumesDir is where the agent makes volumes.
func (m Machine) VolumesDir() string {
	return filepath.Clean(cmp.Or(m.Config.Client.HostVolumesDir, m.path("host_volumes")))
}

// Volumes are the ids of the volumes that have their data in VolumesDir.
func (m Machine) Volumes() []string {
	return slices.DeleteFunc(m.volumeHomes(), func(id string) bool {
		home := filepath.Join(m.VolumesDir(), id)
		_, err := os.Stat(filepath.Join(home, "data"))
		return err != nil && !btrfs.Image(home).Exists()
	})
}

// volumeHomes returns the ids of the volumes that have anything in VolumesDir: current data, a copy, or old data that was kept
// after a replacement.
func (m Machine) volumeHomes() []string {
	var ids []string
	entries, _ := os.ReadDir(m.VolumesDir()) // the directory does not exist until the first volume is created
	for _, e := range entries {
		if uuid.Validate(e.Name()) == nil {
			ids = append(ids, e.Name())
		}
	}
	return ids
}

// CSIVolumes returns how many CSI and NFS volumes may be mounted on the machine.
func (m Machine) CSIVolumes() int { return csi.CountVolumes(m.CSIDir()) }

// uuidsIn returns the UUIDs in a file. The file may be missing or damaged.
func uuidsIn(path string) []string {
	text, _ := os.ReadFile(path)
	return slices.DeleteFunc(strings.Fields(string(text)), func(word string) bool { return uuid.Validate(word) != nil })
}

// Past returns the identity and volumes of the node that this machine used to be. intact is true if it can
// continue as that node.
func (m Machine) Past() (past join.Return, intact bool) {
	past.VolumesDir = m.VolumesDir()
	if _, err := os.Stat(m.path(CopyFile)); err == nil {
		return past, false // the data directory was cloned, so its identity belongs to another agent
	}
	past.Volumes = m.Volumes()
	past.Volumes = past.Volumes[:min(len(past.Volumes), trust.MaxVolumes)]
	ids := append(uuidsIn(m.path(idFile)), uuidsIn(m.path(lockFile))...)
	secrets := uuidsIn(filepath.Join(m.stateDir(), "secret-id"))
	if len(ids) > 0 && len(secrets) > 0 {
		past.NodeID, past.Secret = ids[0], secrets[0]
		return past, true
	}
	if former := uuidsIn(m.path(formerFile)); len(former) == 2 {
		past.NodeID, past.Secret = former[0], former[1]
	}
	return past, false
}

// agents finds the running agent's process by the lock file that it holds open. That works even if the file has been deleted.
func (m Machine) agents() []leftover.Process {
	lock := filepath.Join(withoutLinks(m.Config.DataDir), lockFile)
	return leftover.Processes(func(p leftover.Process) bool { return p.Is("agent") && p.Holds(lock) })
}

// CheckOwn refuses to work on a machine whose processes are those of another installation.
func (m Machine) CheckOwn() error { return leftover.CheckNoChroot() }

// Running tells whether the agent runs.
func (m Machine) Running() bool { return len(m.agents()) > 0 }

// StopAgent stops the agent with SIGTERM, and leaves its tasks running. If leaving is true, the agent is already
// exiting, so it gets no signal and is only waited for.
func (m Machine) StopAgent(ctx context.Context, leaving bool) error {
	if leaving {
		return leftover.End(ctx, m.agents(), 0, stopPatience)
	}
	return leftover.End(ctx, m.agents(), syscall.SIGTERM, stopPatience)
}

// ForgetMembership removes the agent's certificate, its keys and any server state. It leaves the client's state and tasks untouched.
func (m Machine) ForgetMembership() error {
	// Remove the certificate first: without it, an agent set up by init or join refuses to start.
	return m.remove(trust.AgentFile, trust.CAFile, trust.StageFile, trust.KeysFile, trust.ServersFile,
		"server", keyring.File, PeersFile, admin.File, RetiredFile)
}

// variableKeys matches the files of the keys that encrypt variables.
const variableKeys = "variables-*"

// KeepVariableKeys copies the keys that encrypt variables to a place where ForgetMembership does not delete them.
func (m Machine) KeepVariableKeys() error {
	files, err := filepath.Glob(filepath.Join(m.path(trust.KeysDir), variableKeys))
	for _, file := range files {
		key, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if err := durable.WriteFile(m.path(filepath.Base(file)+".key"), key, 0o600); err != nil {
			return err
		}
	}
	return err
}

// KeptVariableKeys lists the files that KeepVariableKeys has written.
func (m Machine) KeptVariableKeys() []string {
	files, _ := filepath.Glob(m.path(variableKeys + ".key")) // Glob fails only for an invalid pattern
	return files
}

// ForgetNode stops the tasks and removes all of the node's data from the machine, except volumes and images.
func (m Machine) ForgetNode(ctx context.Context) error {
	past, _ := m.Past()
	err := m.ForgetTasks(ctx)
	if err != nil {
		return err
	}
	if err := btrfs.UnmountAll(m.VolumesDir()); err != nil {
		return err
	}
	if past.NodeID != "" {
		// Ignore errors: if the disk is broken, the cluster recognizes the node by its name instead.
		_ = durable.WriteFile(m.path(formerFile), []byte(past.NodeID+" "+past.Secret+"\n"), 0o600)
	}
	err = errors.Join(m.removeState("client-id", "secret-id", "volumes-seen"), upgrade.Discard(m.Config.DataDir))
	return errors.Join(err, m.remove("client", "alloc", idFile, lockFile, formatFile, CopyFile, GuardedFile, certs.StampFile, admin.RemovedFile))
}

// ForgetTasks stops the tasks of a client agent that is not running, and makes sure that the agent will not restart them.
func (m Machine) ForgetTasks(ctx context.Context) error {
	c := m.Config.Client
	err := leftover.Remove(ctx, leftover.Client{StateDir: m.stateDir(), AllocDir: m.AllocDir(), CSIDir: m.CSIDir(),
		Bridge: c.BridgeNetworkName, Subnet: c.BridgeNetworkSubnet, CNIPath: c.CNIDirs()})
	past, _ := m.Past()
	if err := errors.Join(err, floating.Remove(past.NodeID)); err != nil {
		return err
	}
	return m.removeState("client.db*", "has-services", "driver-*.json", "catalog", "ingress")
}

// removeState removes the matching files from the client's state directory. It does not remove the directory, which
// may also contain the operator's files.
func (m Machine) removeState(patterns ...string) (err error) {
	for _, pattern := range patterns {
		paths, _ := filepath.Glob(filepath.Join(m.stateDir(), pattern))
		for _, path := range paths {
			err = errors.Join(err, m.removeAll(path))
		}
	}
	return err
}

// Become sets the agent ID of the data directory, and repairs files that would keep it from opening.
func (m Machine) Become(id string) error {
	text, _ := os.ReadFile(m.path(formatFile))
	if format, _ := strconv.Atoi(strings.TrimSpace(string(text))); format < 1 {
		if err := m.remove(formatFile); err != nil {
			return err
		}
	}
	return durable.WriteFile(m.path(idFile), []byte(id+"\n"), 0o600)
}

// Reinstate lets a server run again after the cluster was recovered without it, or has removed it.
func (m Machine) Reinstate() error { return m.remove(admin.SupersededFile, admin.RemovedFile) }

// Settled deletes the saved identity of the node that this machine was before a reset. Call it once the cluster has transferred
// that node's volumes to the new node.
func (m Machine) Settled() error { return m.remove(formerFile) }

// DeleteVolumes deletes the data of the volumes that the agent has created, including their copies and old data that was kept
// after a replacement.
func (m Machine) DeleteVolumes(ctx context.Context) error {
	errs := seq.Map(m.volumeHomes(), func(id string) error { return host.New(m.VolumesDir()).DeleteVolume(ctx, id) })
	return errors.Join(errs...)
}

// RemoveFiles removes the files that a reset leaves behind, except volumes and files that are not the agent's.
func (m Machine) RemoveFiles() error {
	names := []string{"images", "audit", "agent.log", trust.JoinFile}
	aside, _ := filepath.Glob(m.path("before-join-*"))
	for _, path := range aside {
		names = append(names, filepath.Base(path))
	}
	if len(m.Volumes()) == 0 {
		names = append(names, formerFile)
	}
	err := m.remove(names...)
	for _, dir := range []string{m.path("host_volumes"), m.path("plugins"), m.Config.DataDir, "/run/steppe/networks", "/run/steppe", "/run/steppe-pods"} {
		_ = syscall.Rmdir(dir) // fails, as intended, if the directory is not empty
	}
	others := leftover.Processes(func(p leftover.Process) bool { return p.Is("agent") || p.Is("__shim") })
	if len(others) == 0 && os.Geteuid() == 0 { // all agents of a machine share the ranges
		err = errors.Join(err, os.RemoveAll(idrange.Dir))
	}
	return err
}

func (m Machine) remove(names ...string) error {
	for _, name := range names {
		if err := m.removeAll(m.path(name)); err != nil {
			return err
		}
	}
	return nil
}

// removeAll removes a file or a directory, but not the volumes and mounts that an operator has put
// below it. A directory that is a mount or a link to another disk is emptied and stays.
func (m Machine) removeAll(path string) error {
	real := withoutLinks(path)
	if info, err := os.Stat(real); err != nil || !info.IsDir() {
		if err := durable.Remove(path); err != nil {
			return err
		}
		return nil
	}
	keep := []string{withoutLinks(m.VolumesDir())}
	for _, v := range m.Config.Client.HostVolumes {
		keep = append(keep, withoutLinks(v.Path))
	}
	if slices.Contains(keep, real) {
		return nil
	}
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(real))
	if err != nil {
		return err
	}
	for _, mount := range mounts {
		keep = append(keep, mount.Mountpoint)
	}
	if err := emptyExcept(real, keep); err != nil {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	_ = syscall.Rmdir(path)
	return nil
}

func emptyExcept(dir string, keep []string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch {
		case slices.Contains(keep, path):
		case slices.ContainsFunc(keep, func(kept string) bool { return subpath.Below(kept, path) }):
			err = errors.Join(err, emptyExcept(path, keep))
		default:
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	return err
}

// withoutLinks resolves the symbolic links in as much of a path as exists. Operators link the data
// directory to a larger disk, and the path of a container's root must have no link in it.
func withoutLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(withoutLinks(parent), filepath.Base(path))
	}
	return path
}
