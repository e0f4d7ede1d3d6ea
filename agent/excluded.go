package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// When an agent learns that it was removed from its cluster, or that the cluster was recovered without it, it records that in a
// file and restarts. The file determines its behavior from then on, even after a reboot.

// Restarts returns a channel that signals when the caller should stop the agent and create a new one.
func (a *Agent) Restarts() <-chan struct{} { return a.restarts }

func (a *Agent) restart() {
	wake.Signal(a.restarts)
}

// applyExclusion checks for the files that record that the cluster has excluded this agent. It runs before the server and
// client roles are created. If the cluster was recovered without this server, the agent continues without its server role, and
// its node joins the recovered cluster. If the node was removed, it forgets its tasks, and is no server either.
func (a *Agent) applyExclusion() (err error) {
	if a.cfg.Server.Enabled && admin.Marked(a.cfg.DataDir, admin.SupersededFile) {
		if a.successor, err = a.dir.Read(admin.SupersededFile); err != nil {
			return err
		}
		a.dropServerRole()
		a.superseded = true
		a.log.Error(admin.SupersededText)
	}
	if !admin.Marked(a.cfg.DataDir, admin.RemovedFile) {
		return nil
	}
	a.dropServerRole()
	if err := (repair.Machine{Config: a.cfg}).ForgetTasks(context.Background()); err != nil {
		return fmt.Errorf("the cluster has removed this node, and its tasks cannot be stopped: %w", err)
	}
	a.removed.Store(true)
	a.log.Error(admin.RemovedText)
	return nil
}

func (a *Agent) dropServerRole() {
	withoutServer := *a.cfg
	withoutServer.Server.Enabled = false
	a.cfg = &withoutServer
}

// excluded returns why the cluster has excluded this agent, or "". It is admin.Excluded for a running agent.
func (a *Agent) excluded() string {
	switch {
	case a.superseded:
		return admin.SupersededText
	case a.removed.Load():
		return admin.RemovedText
	}
	return ""
}

func (a *Agent) retiredClusters() []string {
	text, err := a.dir.Read(repair.RetiredFile)
	if err != nil {
		a.log.Warn("cannot read which clusters were replaced by a recovery", "error", err)
	}
	return strings.Fields(text)
}

// noteRecovery implements gossip.Config.OnRecovery.
func (a *Agent) noteRecovery(retired []string, successor string) {
	if a.srv != nil && gossip.Retires(retired, a.srv.host.Cluster()) {
		a.log.Warn("the cluster was recovered without this server", "recovered_at", successor)
		a.restartWith(admin.SupersededFile, successor)
	}
	if err := a.dir.Write(repair.RetiredFile, strings.Join(retired, "\n")); err != nil {
		a.log.Warn("cannot record that the cluster was recovered", "error", err)
	}
}

// restartWith writes the file that records why the cluster has excluded this agent, and restarts the agent. If the write fails,
// it creates an empty file instead, which works even on a full disk.
func (a *Agent) restartWith(name, text string) {
	if a.dir.Write(name, text) != nil {
		if err := os.WriteFile(filepath.Join(a.dir.Path(), name), nil, 0o600); err != nil {
			a.log.Error("the cluster has removed this agent, and that cannot be recorded in the data directory: stop the agent, and run steppe join",
				"error", err)
			return
		}
	}
	a.restart()
}

// noteRemoval records that the leader has reported this agent as removed, and restarts the agent.
func (a *Agent) noteRemoval() {
	if !a.removed.Swap(true) {
		a.restartWith(admin.RemovedFile, "")
	}
}

// noteReadmission deletes the file that marks this agent as removed. It is called after a certificate renewal, which shows that
// the cluster accepts the agent again.
func (a *Agent) noteReadmission() error {
	if !a.removed.Load() {
		return nil
	}
	if err := os.Remove(filepath.Join(a.dir.Path(), admin.RemovedFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	a.removed.Store(false)
	a.log.Info("the cluster has readmitted this node")
	return nil
}

// whileAdmitted is a Caller for the servers that fails once they have removed this agent.
type whileAdmitted struct {
	a       *Agent
	servers rpc.Caller
}

var errRemoved = model.Errorf(model.CodeDenied, "%s", admin.RemovedText)

// Invoke implements rpc.Caller.
func (w whileAdmitted) Invoke(ctx context.Context, spec rpc.Spec, req rpc.Message, resp func() rpc.Message) (rpc.Message, error) {
	if w.a.removed.Load() {
		return nil, errRemoved
	}
	return w.servers.Invoke(ctx, spec, req, resp)
}

// Open implements rpc.Caller.
func (w whileAdmitted) Open(ctx context.Context, spec rpc.Spec) (rpc.Wire, error) {
	if w.a.removed.Load() {
		return nil, errRemoved
	}
	return w.servers.Open(ctx, spec)
}
