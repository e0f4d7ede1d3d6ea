// Package csi implements the node side of CSI volumes. It watches the tasks that are CSI plugins, mounts the volumes that
// allocations claim, and answers the leader's calls. The NFS client and the storage plugins of plugin_dir are used in the same
// way, although they are not tasks.
//
// All of the package's files are below one directory, which is created on first use:
//
//	run/TASK/s/csi.sock                 a plugin task's socket; run/TASK/task.json describes the task
//	records/VOLUME.json                 what may be staged and published; no secrets, no mount flags
//	plugins/PLUGIN/                     a shared mount; a node plugin's stage_publish_base_dir
//	plugins/PLUGIN/VOLUME/staging/mount once for each node
//	plugins/PLUGIN/VOLUME/ALLOC/mount   once for each allocation
//
// Invariants:
//
//   - Release does not succeed while a volume is mounted or staged, and it voids the grants that are on their way.
//   - A record is on disk before the call that it describes, and is removed after the call that undoes it.
//   - A volume has one operation at a time, which runs to its end even if its caller stops waiting. No lock that
//     other volumes need is held meanwhile.
//   - Nothing is removed recursively at or above a mount point. What is mounted is read from the mount table, which
//     cannot hang.
//   - Only mounting needs a server.
//
// Example:
//
//	m, err := csi.New(csi.Config{Dir: dir, Grant: ask, Live: isLive, Changed: publish, Logger: log})
//	m.Start()
//	defer m.Close()
//	path, err := m.Mount(ctx, csi.Use{AllocID: id, Claim: claim, Report: note})
package csi

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

const (
	// detachPatience is how long an ending allocation waits for its volumes to be unmounted. After that the unmount continues
	// in the background, and Release refuses to give up the volume until it is done.
	detachPatience = 10 * time.Second
	// closePatience is how long Close waits for running operations. The limit is needed because a system call on hung storage
	// cannot be cancelled.
	closePatience = 2 * time.Second
)

// Config configures a Manager.
type Config struct {
	// Dir is an absolute path without symbolic links, outside of alloc_dir.
	Dir string
	// BootID identifies the current boot, so that records from earlier boots are recognized as stale.
	BootID   string
	NodeName string
	// Direct holds, by id, the storage plugins that the agent runs itself rather than as tasks of a job.
	Direct map[string]Direct
	// Grant asks the leader whether an allocation may mount the volume of one of its volume blocks.
	Grant func(ctx context.Context, allocID, request string) (*msg.CSIGrantResponse, error)
	// Live reports whether tasks of an allocation may be running on this node.
	Live func(allocID string) bool
	// Changed receives the state of the plugin tasks, by plugin id, whenever it may have changed. It must not call
	// the Manager.
	Changed func(nodes, controllers map[string]*model.CSIInfo)
	Logger  *slog.Logger
}

// Manager holds the plugins and the CSI volumes of a node.
type Manager struct {
	cfg Config
	// ctx is cancelled by Close. Volume operations use it instead of their caller's context.
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	// dirs serializes making and removing the directories that plugins and volumes share.
	dirs sync.Mutex

	// mu guards what follows, and the fields of the plugins and volumes. It is never held during I/O.
	mu      sync.Mutex
	plugins map[string]*plugin // by the name of their directory
	volumes map[string]*volume // by VolumeClaim.ID
	// changed is closed and replaced when a plugin's state changes.
	changed chan struct{}
}

var _ attach.Provider = (*Manager)(nil)

// New returns a Manager, with the plugin tasks and volumes that the agent's previous run recorded.
func New(cfg Config) (*Manager, error) {
	m := &Manager{cfg: cfg, plugins: map[string]*plugin{}, volumes: map[string]*volume{}, changed: make(chan struct{})}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	if err := errors.Join(m.loadVolumes(), m.loadPlugins()); err != nil {
		m.Close()
		return nil, model.Errorf(model.CodeInvalid, "the records of CSI volumes cannot be read: %w", err)
	}
	return m, nil
}

// Start begins the cleanups that the agent's previous run left unfinished.
func (m *Manager) Start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range m.volumes {
		m.sweepSoon(v)
	}
}

// Close ends the manager's work. Volumes stay mounted, and plugins keep running.
func (m *Manager) Close() {
	m.mu.Lock()
	m.cancel()
	for _, p := range m.plugins {
		_ = p.client.Close() // it only fails if it is closed already
	}
	m.mu.Unlock()
	done := make(chan struct{})
	go func() {
		m.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(closePatience):
		m.cfg.Logger.Warn("an operation on a CSI volume hangs; the next start of the agent takes it up")
	}
}

// spawn runs f in a goroutine that Close waits for, unless the manager is closed. The caller holds mu.
func (m *Manager) spawn(f func()) bool {
	if m.ctx.Err() != nil {
		return false
	}
	m.wg.Go(f)
	return true
}

// Attach implements attach.Provider. It mounts nothing, and only requests a later call of Detach. Mounting can be slow, so each
// task waits for it in Mount.
func (m *Manager) Attach(_ context.Context, a attach.Alloc) (*attach.Result, error) {
	return &attach.Result{NeedsDetach: a.Group.HasCSIPlugin() || slices.ContainsFunc(a.Alloc.Volumes, (*model.VolumeClaim).IsCSI)}, nil
}

// Detach implements attach.Provider. It forgets an ended allocation's plugins, and unmounts its volumes. An unmount
// that fails or takes long is no error, because it is repeated until it succeeds.
func (m *Manager) Detach(ctx context.Context, allocID string) error {
	err := m.removePlugins(allocID)
	var tried []<-chan struct{}
	m.mu.Lock()
	for _, v := range m.volumes {
		if u := v.Users[allocID]; u != nil {
			u.ended = true
			c := m.sweepSoon(v)
			if u.Ready { // wait only for completed mounts: others may hang, and hold no task's writes
				tried = append(tried, c)
			}
		}
	}
	m.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, detachPatience)
	defer cancel()
	for _, c := range tried {
		select {
		case <-c:
		case <-ctx.Done():
		}
	}
	return err
}

// Attached implements attach.Provider.
func (m *Manager) Attached(context.Context) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var ids []string
	for _, p := range m.plugins {
		ids = append(ids, p.AllocID)
	}
	for _, v := range m.volumes {
		for id, u := range v.Users {
			if !u.ended {
				ids = append(ids, id)
			}
		}
	}
	return ids, nil
}
