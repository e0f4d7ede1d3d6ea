package tasks

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/plugins"
)

// State is the DriverState of a handle: JSON, so that people can read it too.
type State struct {
	// Dir is the control directory of the run.
	Dir string `json:"dir"`
	// Reserved is true if the task's cgroup is among those with dedicated cores.
	Reserved bool `json:"reserved,omitempty"`
	// Outside is set when the job chose control groups of its own, which are
	// neither read nor removed.
	Outside bool `json:"outside,omitempty"`
	// StopSignal is the default of StopTask; empty = SIGINT.
	StopSignal string `json:"stop_signal,omitempty"`
	// MemoryMB is a hard limit that the driver has set instead of the task's resources; -1 = none.
	MemoryMB int64 `json:"memory_mb,omitempty"`
}

func (s State) encode() ([]byte, error) { return json.Marshal(s) }

// TaskDir returns the directory that the agent prepares for a task.
func TaskDir(c *plugins.TaskConfig) string { return filepath.Join(c.AllocDir, c.Name) }

// controlParent returns the parent of the control directories of a task's runs.
func controlParent(c *plugins.TaskConfig) string {
	return filepath.Join(TaskDir(c), "private", "shim")
}

// ControlDir returns the directory for the records of this run's shim. Each run of a task has its own, and all are
// removed with the allocation.
func ControlDir(c *plugins.TaskConfig) string {
	run := c.ID[strings.LastIndexByte(c.ID, '/')+1:]
	if run == "" || len(run) > 64 || strings.Trim(run, ".") == "" {
		sum := sha256.Sum256([]byte(c.ID))
		run = hex.EncodeToString(sum[:8])
	}
	return filepath.Join(controlParent(c), run)
}

// CheckConfig rejects a task whose ID, name or allocation directory cannot be used to build its paths.
func CheckConfig(c *plugins.TaskConfig) error {
	switch {
	case c == nil:
		return errors.New("no task configuration")
	case c.ID == "" || c.Name == "" || c.Name == "." || c.Name == ".." || strings.ContainsAny(c.Name, "/\x00"):
		return fmt.Errorf("task id %q or name %q is not usable", c.ID, c.Name)
	case !filepath.IsAbs(c.AllocDir):
		return fmt.Errorf("allocation directory %q is not absolute", c.AllocDir)
	}
	return nil
}

// IsReserved reports whether the task has dedicated cores, judging by the cpuset path that the agent prepared.
func IsReserved(c *plugins.TaskConfig) bool {
	if c.Resources == nil || c.Resources.Linux == nil {
		return false
	}
	return strings.Contains(c.Resources.Linux.CpusetCgroup+"/", "/reserve") // reserve/ or reserve.slice/
}

// RecoverTask implements plugins.TaskRunner. Without a driver state, as after
// the loss of the agent's records, the newest run of the task in its allocation
// directory is taken.
func (s *Set) RecoverTask(_ context.Context, h *plugins.TaskHandle) error {
	if h == nil {
		return errors.New("no task handle")
	}
	if err := CheckConfig(h.Config); err != nil {
		return err
	}
	if _, err := s.Get(h.Config.ID); err == nil {
		return nil
	}
	var state State
	if len(h.DriverState) == 0 {
		state = State{Dir: newestRun(controlParent(h.Config)), Reserved: IsReserved(h.Config)}
	} else if err := json.Unmarshal(h.DriverState, &state); err != nil {
		return fmt.Errorf("the task's handle is damaged: %w", err)
	}
	if state.Dir == "" {
		return plugins.ErrTaskNotFound
	}
	held, err := shim.Load(state.Dir)
	if errors.Is(err, shim.ErrNoTask) {
		return plugins.ErrTaskNotFound
	}
	if err != nil {
		return err
	}
	exit, _ := held.Exited()
	t := &Task{Config: h.Config, Shim: held, State: state, unwatched: exit.Lost}
	t.Scope = s.Scope(h.Config, state)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks[h.Config.ID] != nil { // another call was faster
		held.Release()
		return nil
	}
	s.tasks[h.Config.ID] = t
	return nil
}

// Prepare cleans up before a new run of a task. It kills unregistered earlier runs, which remain when a handle is
// lost, and removes their cgroups to reset the counters. It fails if a registered run is still alive.
func (s *Set) Prepare(ctx context.Context, c *plugins.TaskConfig, scope *cgroup.Scope) error {
	runs, err := os.ReadDir(controlParent(c))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("look for earlier runs: %w", err)
	}
	for _, run := range runs {
		dir := filepath.Join(controlParent(c), run.Name())
		if err := s.clear(ctx, dir); err != nil {
			return err
		}
	}
	return scope.Remove()
}

func (s *Set) clear(ctx context.Context, dir string) error {
	held, err := shim.Load(dir)
	if err != nil {
		return nil // not a run, or one that never started
	}
	defer held.Release()
	if _, over := held.Exited(); over {
		return nil
	}
	s.mu.Lock()
	for id, t := range s.tasks {
		if t != nil && t.State.Dir == dir {
			s.mu.Unlock()
			return fmt.Errorf("an earlier run of the task, %s, is still running", id)
		}
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, killWait)
	defer cancel()
	return held.Kill(ctx)
}

// newestRun finds the control directory that was made last, "" if there is none.
func newestRun(parent string) string {
	entries, err := os.ReadDir(parent)
	if err != nil {
		return ""
	}
	best := ""
	bestTime := int64(0)
	for _, e := range entries {
		info, err := os.Stat(filepath.Join(parent, e.Name(), "status"))
		if err == nil && info.ModTime().UnixNano() > bestTime {
			best = filepath.Join(parent, e.Name())
			bestTime = info.ModTime().UnixNano()
		}
	}
	return best
}

// KeptLayer is a directory, relative to a task's. If the agent has created it, a container's writable layer is in there, and
// outlasts the run.
const KeptLayer = "private/layer"

// KeptUpper is that layer.
const KeptUpper = KeptLayer + "/upper"

// ResumedMark is a file in the KeptLayer. If the agent has created it, the task's next run goes on with the same layer.
const ResumedMark = "resumed"

// ImageLayers is a file in the KeptLayer that names the directories of the image's layers, one on each line and the topmost first.
const ImageLayers = "image"

// AnonymousVolume returns the directory of a container's anonymous volume at a path. It has the same name after a restart.
func AnonymousVolume(taskDir, target string) string {
	sum := sha256.Sum256([]byte(target))
	return filepath.Join(taskDir, AnonymousVolumes, fmt.Sprintf("%.32s-%x", strings.TrimLeft(filepath.Base(target), "."), sum[:8]))
}

// AnonymousVolumes is the directory of those, relative to a task's.
const AnonymousVolumes = "private/volumes"

// WritableLayer returns the directory with the files that a task's container has written, or "" if it has none. Without a KeptLayer,
// as under an earlier version, that is the newest run's.
func WritableLayer(taskDir string) string {
	dirs := []string{filepath.Join(taskDir, KeptUpper)}
	if run := newestRun(filepath.Join(taskDir, "private", "shim")); run != "" {
		dirs = append(dirs, filepath.Join(run, "fs", "upper"))
	}
	for _, dir := range dirs {
		if _, err := os.Lstat(dir); err == nil {
			return dir
		}
	}
	return ""
}

// NestedSecrets is the directory that a container sees as /secrets, if the agent has created it. Any user of the
// image can access it, while the enclosing secrets/ keeps the host's users out.
const NestedSecrets = "secrets/.container"

// Secrets is the directory of a task's secrets, relative to its directory.
func Secrets(taskDir string) string {
	if info, err := os.Lstat(filepath.Join(taskDir, NestedSecrets)); err == nil && info.IsDir() {
		return NestedSecrets
	}
	return filepath.Dir(NestedSecrets)
}

// GroupIPC is the directory, relative to an allocation's, where the IPC namespace and /dev/shm that its tasks
// share are mounted. The file API does not expose directories named "private".
const (
	GroupIPC          = ".ipc/private"
	GroupIPCNamespace = "namespace"
	GroupShm          = "shm"
)

// LatestControlDir returns the control directory of the last run of a task of c's allocation, or "".
func LatestControlDir(c *plugins.TaskConfig, task string) string {
	return newestRun(controlParent(&plugins.TaskConfig{AllocDir: c.AllocDir, Name: task}))
}

// TerminationFile holds the termination message of a task that has ended. It is relative to the task's directory.
const TerminationFile = "private/termination-message"

// TerminationMessage returns the start of a task's TerminationFile, as much as Kubernetes does.
func TerminationMessage(taskDir string) string {
	f, err := os.Open(filepath.Join(taskDir, TerminationFile))
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 4096)) // a part is better than nothing
	return string(text)
}
