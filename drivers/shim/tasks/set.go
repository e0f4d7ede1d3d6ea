package tasks

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/plugins"
)

// killWait is how long to wait for a killed task to exit. A task that hangs in the kernel for longer causes an
// error.
const killWait = 30 * time.Second

// HandleVersion is the TaskHandle.Version of all drivers of this package.
const HandleVersion = 1

// errUnwatched is the result for a task whose shim died while the driver was not running, for example because all
// processes were killed or the node's own container restarted. It does not count as a failure of the task. A shim
// that dies while the driver is watching does count, since the task may have caused that.
var errUnwatched = fmt.Errorf("%w: it was lost while nobody watched, with the process that supervised it", plugins.ErrTaskNotFound)

// Task is one task of a driver.
type Task struct {
	Config *plugins.TaskConfig
	Shim   *shim.Task
	Scope  *cgroup.Scope
	State  State
	// unwatched is true if the task was already lost when this process recovered it.
	unwatched bool

	explain sync.Once
	exit    plugins.ExitResult
}

// Set is the registry of a driver's tasks.
type Set struct {
	driver  string
	tree    *cgroup.Tree
	events  *Events
	cleanup func(*Task) error

	mu    sync.Mutex
	tasks map[string]*Task
	// starting has a channel for each start that is under way, which is closed at its end.
	starting map[string]chan struct{}
	mhz      float64 // speed of one core
}

// NewSet returns an empty registry for the named driver. cleanup, if not nil, frees the driver's own resources for
// an ended task; the Set removes the shim's directory and the cgroup.
func NewSet(driver string, tree *cgroup.Tree, cleanup func(*Task) error) *Set {
	return &Set{driver: driver, tree: tree, events: newEvents(), cleanup: cleanup, tasks: map[string]*Task{}, starting: map[string]chan struct{}{}}
}

// PluginInfo implements plugins.Base.
func (s *Set) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeDriver, Name: s.driver, Version: "1.0.0", APIVersions: []string{plugins.APIVersion}}, nil
}

// Tree is the control group tree that the driver's tasks live in.
func (s *Set) Tree() *cgroup.Tree { return s.tree }

// Reserve claims a task ID while the task is being started. Calling the returned function releases the ID again,
// unless Add has registered the task.
func (s *Set) Reserve(id string) (done func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, taken := s.tasks[id]; taken {
		return nil, fmt.Errorf("task %s has already been started", id)
	}
	s.tasks[id] = nil
	over := make(chan struct{})
	s.starting[id] = over
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		close(over)
		delete(s.starting, id)
		if s.tasks[id] == nil {
			delete(s.tasks, id)
		}
	}, nil
}

// Add registers a started task and returns its handle. Settings that the kernel
// refused become events of the task.
func (s *Set) Add(t *Task) (*plugins.TaskHandle, error) {
	state, err := t.State.encode()
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.tasks[t.Config.ID] = t
	s.mu.Unlock()
	for _, w := range t.Shim.Warnings {
		s.events.Emit(t.Config, w, nil)
	}
	return &plugins.TaskHandle{
		Version: HandleVersion, Config: t.Config, State: plugins.StateRunning, DriverState: state,
	}, nil
}

// Get finds a task or returns plugins.ErrTaskNotFound.
func (s *Set) Get(id string) (*Task, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.tasks[id]; t != nil {
		return t, nil
	}
	return nil, plugins.ErrTaskNotFound
}

// WaitTask implements plugins.TaskObserver.
func (s *Set) WaitTask(ctx context.Context, id string) (*plugins.ExitResult, error) {
	t, err := s.Get(id)
	if err != nil {
		return nil, err
	}
	if _, err := t.Shim.Wait(ctx); err != nil {
		return nil, err
	}
	if t.unwatched {
		return nil, errUnwatched
	}
	return s.result(t), nil
}

// InspectTask implements plugins.TaskObserver.
func (s *Set) InspectTask(_ context.Context, id string) (*plugins.TaskStatus, error) {
	t, err := s.Get(id)
	if err != nil {
		return nil, err
	}
	status := &plugins.TaskStatus{
		ID: id, Name: t.Config.Name, State: plugins.StateRunning, StartedAt: t.Shim.StartedAt(),
		Attributes: map[string]string{"pid": strconv.Itoa(t.Shim.PID())},
	}
	if exit, over := t.Shim.Exited(); over {
		status.State = plugins.StateExited
		status.CompletedAt = exit.At
		status.Exit = s.result(t)
	}
	return status, nil
}

// SignalTask implements plugins.SignalTasker. It signals the task's main process.
func (s *Set) SignalTask(_ context.Context, id, signal string) error {
	t, err := s.Get(id)
	if err != nil {
		return err
	}
	sig, err := ParseSignal(signal)
	if err != nil {
		return err
	}
	if t.Shim.Reception(sig) == shim.Dropped && sig != syscall.SIGSTOP && sig != syscall.SIGCONT {
		s.Emit(t.Config, fmt.Sprintf("%s has no effect, because process 1 does not handle it; with init = true it would act", signal))
	}
	return t.Shim.Signal(sig)
}

func (t *Task) kill(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, killWait)
	defer cancel()
	return t.Shim.Kill(ctx)
}

// awaitStart waits for the end of a task's start, if one is under way.
func (s *Set) awaitStart(ctx context.Context, id string) error {
	s.mu.Lock()
	over := s.starting[id]
	s.mu.Unlock()
	if over == nil {
		return nil
	}
	select {
	case <-over:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the task is still being started: %w", ctx.Err())
	}
}

// DestroyTask implements plugins.TaskRunner. It first waits for any start in progress, which a previous agent may have
// requested. Otherwise that run would appear afterwards, and block the next start.
func (s *Set) DestroyTask(ctx context.Context, id string, force bool) error {
	if err := s.awaitStart(ctx, id); err != nil {
		return err
	}
	t, err := s.Get(id)
	if err != nil {
		return err
	}
	if _, over := t.Shim.Exited(); !over {
		if !force {
			return errors.New("the task is still running: stop it first, or force its destruction")
		}
		if err := t.kill(ctx); err != nil {
			return err
		}
	}
	s.result(t) // read the cgroup's counters before it is removed
	var errs []error
	if s.cleanup != nil {
		errs = append(errs, s.cleanup(t))
	}
	errs = append(errs, t.Scope.Remove(), t.Shim.Remove())
	if err := errors.Join(errs...); err != nil {
		return err // the task stays registered, so that the call can be retried
	}
	s.mu.Lock()
	delete(s.tasks, id)
	s.mu.Unlock()
	return nil
}

// Shutdown implements plugins.Lifecycle. It stops watching all tasks, which keep running after this process exits.
func (s *Set) Shutdown(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, t := range s.tasks {
		if t != nil {
			t.Shim.Release()
			delete(s.tasks, id)
		}
	}
	return nil
}

// Init implements plugins.Lifecycle. It does nothing.
func (s *Set) Init(context.Context) error { return nil }

// TaskEvents implements plugins.EventSource.
func (s *Set) TaskEvents(ctx context.Context) (<-chan *plugins.TaskEvent, error) {
	return s.events.Subscribe(ctx), nil
}

// Emit sends a task event with the given message.
func (s *Set) Emit(c *plugins.TaskConfig, message string) { s.events.Emit(c, message, nil) }
