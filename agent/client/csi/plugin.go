package csi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/drivers/storage/csi"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const (
	socketName = "csi.sock"
	taskFile   = "task.json"
	// maxSocketPath is the maximum length of a Unix socket's path.
	maxSocketPath = 107
	// probeInterval is the time between probes of a healthy plugin. An unhealthy plugin is probed with a backoff from
	// firstProbe up to slowestProbe.
	probeInterval = 10 * time.Second
	firstProbe    = 20 * time.Millisecond
	slowestProbe  = time.Second
	// restorePatience is how long a starting agent waits for the plugins that it has found. Without their answer
	// it would announce them as unhealthy for a moment.
	restorePatience = 500 * time.Millisecond
)

// Values of CSIInfo.HealthDescription that the agent sets itself. Any other value is an error from the plugin.
const (
	startingDescription   = "its task is starting"
	notRunningDescription = "its task is not running"
	healthyDescription    = "healthy"
)

// service is a CSI service that a plugin task can provide: node or controller.
type service string

const (
	nodeService       service = model.CSINode
	controllerService service = model.CSIController
)

// Task is a task with a csi_plugin block.
type Task struct {
	AllocID string
	Task    *model.Task
	// Isolated is set if the task has a root file system of its own.
	Isolated bool
	// User is the task's user, with ${...} filled in.
	User string
}

// taskRecord holds the data that a restarted agent needs to reconnect to a running plugin.
type taskRecord struct {
	AllocID, PluginID, Type string
	// Base is the directory in which the plugin stages and publishes volumes, as seen from inside the plugin.
	Base  string
	Since time.Time
}

// plugin is one plugin task, over all its restarts.
type plugin struct {
	taskRecord
	client *csi.Client
	info   *model.CSIInfo // copied on write
	// starts counts the task's starts, so that results from the watcher of an earlier run can be ignored.
	starts int
}

func (p *plugin) provides(s service) bool { return p.Type == string(s) || p.Type == model.CSIMonolith }

// withDefaults fills in the settings that a job submitted as JSON may leave empty.
func withDefaults(given *model.TaskCSIPluginConfig) *model.TaskCSIPluginConfig {
	block := *given
	block.MountDir = cmp.Or(block.MountDir, "/csi")
	block.StagePublishBaseDir = cmp.Or(block.StagePublishBaseDir, "/local/csi")
	block.HealthTimeout = cmp.Or(block.HealthTimeout, 30*time.Second)
	return &block
}

// taskName names a task's directory. It is short, because it is a part of the socket's path.
func taskName(allocID, task string) string {
	sum := sha256.Sum256([]byte(allocID + "/" + task))
	return fmt.Sprintf("%x", sum[:5])
}

func (m *Manager) taskDir(name string) string { return filepath.Join(m.cfg.Dir, runDir, name) }

func (m *Manager) socket(name string) string {
	return filepath.Join(m.taskDir(name), "s", socketName)
}

// Prepare makes the directories of a plugin task before each of its starts, and returns its mounts and variables.
func (m *Manager) Prepare(t Task) (*attach.Task, error) {
	block := withDefaults(t.Task.CSIPluginConfig)
	name := taskName(t.AllocID, t.Task.Name)
	rec := taskRecord{AllocID: t.AllocID, PluginID: block.ID, Type: block.Type, Base: m.sharedDir(block.ID), Since: time.Now()}
	given := &attach.Task{}
	socket := m.socket(name)
	if t.Isolated {
		given.Mounts = m.mountsOf(t.Task, name)
		rec.Base = filepath.Join("/", block.StagePublishBaseDir)
		socket = filepath.Join("/", block.MountDir, socketName)
	}
	if len(socket) > maxSocketPath {
		return nil, fmt.Errorf("the path of its socket, %s, is longer than %d bytes: choose a shorter mount_dir, or for raw_exec a shorter data_dir",
			socket, maxSocketPath)
	}
	given.Env = map[string]string{"CSI_ENDPOINT": "unix://" + socket}
	if err := m.addPlugin(name, rec); err != nil { // register first, so that Detach cleans up if a later step fails
		return nil, err
	}
	if err := m.makeTaskDir(t, name, rec); err != nil {
		return nil, plugins.Recoverable(err)
	}
	if block.Type == model.CSIController {
		return given, nil
	}
	if err := m.makeShared(block.ID); err != nil {
		return nil, plugins.Recoverable(err)
	}
	// Only an isolated task needs the shared mount. Other tasks see the host's mounts, and must also work if the agent is not
	// root and cannot mount.
	if err := m.shareMounts(block.ID); err != nil && t.Isolated {
		return nil, plugins.Recoverable(err)
	}
	return given, nil
}

// mountsOf returns the mounts of a plugin that has a root file system of its own.
func (m *Manager) mountsOf(t *model.Task, name string) []*plugins.Mount {
	block := withDefaults(t.CSIPluginConfig)
	mounts := []*plugins.Mount{{HostPath: filepath.Dir(m.socket(name)), TaskPath: block.MountDir}}
	if block.Type == model.CSIController {
		return mounts
	}
	mounts = append(mounts, &plugins.Mount{HostPath: m.sharedDir(block.ID), TaskPath: block.StagePublishBaseDir, PropagationMode: "bidirectional"})
	// A privileged container only gets copies of the device files that exist when it starts, so it would not see disks that are
	// attached later.
	if fmt.Sprint(t.Config["privileged"]) == "true" {
		mounts = append(mounts, &plugins.Mount{HostPath: "/dev", TaskPath: "/dev"})
	}
	return mounts
}

// makeTaskDir creates the socket's directory, accessible only to root and the task. The user of a container image is not known
// here, so for containers the parent directory keeps other users out.
func (m *Manager) makeTaskDir(t Task, name string, rec taskRecord) error {
	dir := m.taskDir(name)
	sockets := filepath.Dir(m.socket(name))
	outer := fs.FileMode(passable)
	inner := fs.FileMode(0o700)
	if t.Isolated {
		outer = 0o700
		inner = 0o777
	}
	if err := makeDirs(passable, m.cfg.Dir, filepath.Dir(dir)); err != nil {
		return err
	}
	if err := makeDirs(outer, dir); err != nil {
		return err
	}
	if err := makeDirs(inner, sockets); err != nil {
		return err
	}
	if !t.Isolated && t.User != "" {
		u, err := tasks.LookupUser(t.User)
		if err != nil {
			return err
		}
		if err := os.Chown(sockets, int(u.UID), int(u.GID)); err != nil {
			return err
		}
	}
	_ = os.Remove(m.socket(name)) // some plugins do not replace the socket of their last run
	data, err := json.Marshal(rec)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, taskFile), data, 0o600)
}

// addPlugin registers a plugin task that is about to start, or that an earlier run of the agent has started.
func (m *Manager) addPlugin(name string, rec taskRecord) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.plugins[name]
	if p == nil {
		client, err := csi.Dial(m.socket(name))
		if err != nil {
			return err
		}
		p = &plugin{client: client, info: &model.CSIInfo{}}
		m.plugins[name] = p
	}
	p.taskRecord = rec
	p.starts++
	m.setHealth(p, nil, startingDescription)
	return nil
}

// loadPlugins finds the plugin tasks of an earlier run of the agent, and probes their health.
func (m *Manager) loadPlugins() error {
	entries, err := os.ReadDir(filepath.Join(m.cfg.Dir, runDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	ctx, cancel := context.WithTimeout(m.ctx, restorePatience)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, e := range entries {
		var rec taskRecord
		data, err := os.ReadFile(filepath.Join(m.taskDir(e.Name()), taskFile))
		if err != nil || json.Unmarshal(data, &rec) != nil { // the agent ended before it started the task
			_ = os.RemoveAll(m.taskDir(e.Name()))
			continue
		}
		if err := m.addPlugin(e.Name(), rec); err != nil {
			return err
		}
		w := m.watcher(e.Name())
		wg.Go(func() { _ = w.probe(ctx) }) // probe records its result in the plugin's state
	}
	return nil
}

// removePlugins forgets the plugin tasks of an allocation that has ended.
func (m *Manager) removePlugins(allocID string) error {
	gone := map[string]*plugin{}
	m.mu.Lock()
	for name, p := range m.plugins {
		if p.AllocID == allocID {
			gone[name] = p
			delete(m.plugins, name)
			m.publish()
		}
	}
	m.mu.Unlock()
	var errs []error
	for name, p := range gone {
		_ = p.client.Close() // it only fails if it is closed already
		errs = append(errs, os.RemoveAll(m.taskDir(name)))
		m.dropShared(p.PluginID)
	}
	return errors.Join(errs...)
}
