// Package suite is the conformance suite for the plugin interfaces. The same cases run against a driver in
// process, behind the proxy, and as a subprocess.
//
// A driver's test says how its task configuration expresses a Program and runs
// the suite over every transport:
//
//	func TestMain(m *testing.M) { suite.Main(m, newDriver) }
//
//	func TestConformance(t *testing.T) {
//		suite.All(t, newDriver, suite.Options{
//			Config: func(p suite.Program) map[string]any {
//				return map[string]any{"command": "/bin/sh", "args": []string{"-c", p.Shell()}}
//			},
//		})
//	}
//
// Cases run in parallel on one driver, as an agent would use it, except that those that kill the driver's process
// get their own. A case is skipped if Options.Config returns nil for its Program, or if it needs an optional
// interface that the driver's Capabilities do not include.
package suite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
)

// waitTimeout is the timeout for events that must happen. Only a failing test waits that long, so it is generous
// enough for slow machines.
const waitTimeout = 30 * time.Second

// Options describe a driver to the suite.
type Options struct {
	// PluginConfig is the agent's config block for the driver.
	PluginConfig map[string]any
	// Config is the task's config block that runs p; nil skips the case.
	Config func(p Program) map[string]any
	// Exec returns the command line that runs p in an exec. The default is /bin/sh -c p.Shell().
	Exec func(p Program) []string
	// Prepare completes a task's configuration: resources, user, cgroup.
	Prepare func(t testing.TB, c *plugins.TaskConfig)
	// Vars are variables for ${...} in config blocks.
	Vars map[string]string
	// Skip maps the names of cases to the reason why they do not apply.
	Skip map[string]string
	// ProcessBound says that tasks end with the driver's process, so that there is
	// nothing to recover after its death.
	ProcessBound bool
}

// Maker creates a driver that is ready for SetConfig, and registers its cleanup with t. The driver may have a Crash() method,
// which kills its process abruptly.
type Maker func(t *testing.T) plugins.Driver

// crasher is optionally implemented by a Maker's driver.
type crasher interface{ Crash() }

// cases holds the suite's test cases by name.
var cases = []struct {
	name string
	run  func(t *testing.T, e *env)
}{
	{"info", caseInfo},
	{"schema", caseSchema},
	{"capabilities", caseCapabilities},
	{"fingerprint", caseFingerprint},
	{"exit", caseExit},
	{"running", caseRunning},
	{"start-twice", caseStartTwice},
	{"start-missing", caseStartMissing},
	{"start-many", caseStartMany},
	{"environment", caseEnvironment},
	{"output", caseOutput},
	{"wait-canceled", caseWaitCanceled},
	{"stop", caseStop},
	{"stop-escalates", caseStopEscalates},
	{"stop-children", caseStopChildren},
	{"stop-exited", caseStopExited},
	{"destroy", caseDestroy},
	{"unknown-task", caseUnknownTask},
	{"signal", caseSignal},
	{"stats", caseStats},
	{"exec", caseExec},
	{"exec-timeout", caseExecTimeout},
	{"exec-stream", caseExecStream},
	{"exec-terminal", caseExecTerminal},
	{"events", caseEvents},
	{"recover-known", caseRecoverKnown},
	{"recover-garbage", caseRecoverGarbage},
}

// crashCases are the test cases that kill the driver's process.
var crashCases = []struct {
	name string
	run  func(t *testing.T, e *env)
}{
	{"recover-running", caseRecoverRunning},
	{"recover-exited", caseRecoverExited},
}

// Driver runs the suite against the drivers that mk makes.
func Driver(t *testing.T, mk Maker, opts Options) {
	t.Run("shared", func(t *testing.T) {
		t.Parallel()
		e := newEnv(t, mk, opts)
		for _, c := range cases {
			t.Run(c.name, func(t *testing.T) {
				if why, ok := opts.Skip[c.name]; ok {
					doesNotApply(t, why)
				}
				t.Parallel()
				c.run(t, e)
			})
		}
	})
	for _, c := range crashCases {
		t.Run(c.name, func(t *testing.T) {
			if why, ok := opts.Skip[c.name]; ok {
				doesNotApply(t, why)
			}
			if opts.ProcessBound {
				doesNotApply(t, "tasks end with the driver's process")
			}
			t.Parallel()
			c.run(t, newEnv(t, mk, opts))
		})
	}
}

// env is a driver under test, with its options and capabilities.
type env struct {
	mk      Maker
	opts    Options
	driver  plugins.Driver
	caps    *plugins.Capabilities
	decoder *host.Decoder
	// destroyed holds the IDs of the tasks that cleanup has already destroyed.
	destroyed sync.Map
}

func newEnv(t *testing.T, mk Maker, opts Options) *env {
	t.Helper()
	e := &env{mk: mk, opts: opts}
	e.driver = e.make(t)
	ctx := deadline(t)
	caps, err := e.driver.Capabilities(ctx)
	mustSucceed(t, "Capabilities", err)
	spec, err := e.driver.TaskConfigSchema(ctx)
	mustSucceed(t, "TaskConfigSchema", err)
	if e.decoder, err = host.NewDecoder(spec); err != nil {
		t.Fatalf("TaskConfigSchema: %v", err)
	}
	e.caps = caps
	return e
}

// make makes a driver and configures it as an agent does.
func (e *env) make(t *testing.T) plugins.Driver {
	t.Helper()
	ctx := deadline(t)
	d := e.mk(t)
	spec, err := d.ConfigSchema(ctx)
	mustSucceed(t, "ConfigSchema", err)
	encoded, err := host.DecodeConfig(spec, e.opts.PluginConfig, nil)
	mustSucceed(t, "plugin configuration", err)
	mustSucceed(t, "SetConfig", d.SetConfig(ctx, &plugins.Config{Msgpack: encoded, APIVersion: plugins.APIVersion}))
	if l, ok := d.(plugins.Lifecycle); ok {
		mustSucceed(t, "Init", l.Init(ctx))
	}
	return d
}

// deadline returns a context with a timeout, for calls that must not hang.
func deadline(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	t.Cleanup(cancel)
	return ctx
}

// taskNumber makes task IDs unique within a run of the suite.
var taskNumber atomic.Int64

// task returns a task configuration that runs p, and creates the directories that an agent would.
func (e *env) task(t *testing.T, p Program) *plugins.TaskConfig {
	t.Helper()
	block := e.opts.Config(p)
	if block == nil {
		doesNotApply(t, fmt.Sprintf("the driver cannot run %q", p.Name))
	}
	encoded, err := e.decoder.Decode(block, e.opts.Vars)
	if err != nil {
		t.Fatalf("task configuration of %q: %v", p.Name, err)
	}
	n := taskNumber.Add(1)
	alloc := fmt.Sprintf("%08x-0000-4000-8000-%012x", os.Getpid(), n)
	dir := filepath.Join(t.TempDir(), alloc)
	makeFolders(t, dir, "task")
	c := &plugins.TaskConfig{
		ID: fmt.Sprintf("%s/task/%08x", alloc, n), Name: "task", AllocID: alloc,
		JobID: "suite", JobName: "suite", GroupName: "group", Namespace: "default",
		NodeID: "00000000-0000-4000-8000-000000000000", NodeName: "node",
		Msgpack:  encoded,
		Env:      map[string]string{"PATH": os.Getenv("PATH"), "GREETING": "hello from the suite"},
		AllocDir: dir,
		Resources: &plugins.Resources{
			CPUShares: 100, MemoryMB: 128,
			Linux: &plugins.LinuxResources{CPUShares: 100, MemoryLimitBytes: 128 << 20},
		},
	}
	e.attachOutput(t, c)
	if e.opts.Prepare != nil {
		e.opts.Prepare(t, c)
	}
	return c
}

// makeFolders makes an allocation directory that any user may write to.
func makeFolders(t *testing.T, dir, task string) {
	t.Helper()
	for _, sub := range []string{"alloc/data", "alloc/logs", "alloc/tmp", task + "/local", task + "/secrets", task + "/private", task + "/tmp"} {
		path := filepath.Join(dir, sub)
		must(t, os.MkdirAll(path, 0o755))
		must(t, os.Chmod(path, 0o777))
	}
}

// start starts p and destroys the task when the test ends.
func (e *env) start(t *testing.T, p Program) (*plugins.TaskConfig, *plugins.TaskHandle) {
	t.Helper()
	c := e.task(t, p)
	return c, e.startTask(t, c)
}

func (e *env) startTask(t *testing.T, c *plugins.TaskConfig) *plugins.TaskHandle {
	t.Helper()
	e.cleanup(t, c.ID)
	h, _, err := e.driver.StartTask(deadline(t), c)
	mustSucceed(t, "StartTask", err)
	if h == nil {
		t.Fatal("StartTask gave no handle")
	}
	return h
}

// cleanup destroys a task at the end of the test, before its directories are removed. A case that replaces the
// driver must call it again, because the new driver's connection is closed before the first cleanup runs.
func (e *env) cleanup(t *testing.T, id string) {
	t.Cleanup(func() {
		if _, done := e.destroyed.LoadOrStore(id, true); done {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		if err := e.driver.DestroyTask(ctx, id, true); err != nil && !errors.Is(err, plugins.ErrTaskNotFound) {
			t.Errorf("DestroyTask at the end: %v", err)
		}
	})
}

// wait waits for the task's end.
func (e *env) wait(t *testing.T, id string) *plugins.ExitResult {
	t.Helper()
	exit, err := e.driver.WaitTask(deadline(t), id)
	mustSucceed(t, "WaitTask", err)
	if exit == nil {
		t.Fatal("WaitTask gave no result")
	}
	return exit
}

// state returns the task's state as reported by InspectTask.
func (e *env) state(t *testing.T, id string) plugins.TaskState {
	t.Helper()
	s, err := e.driver.InspectTask(deadline(t), id)
	mustSucceed(t, "InspectTask", err)
	return s.State
}

// eventually polls until ok returns true.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%s: not within %s", what, waitTimeout)
		}
	}
}

// closed drains a channel until it is closed, and fails the test if that takes too long.
func closed[T any](t *testing.T, what string, ch <-chan T) {
	t.Helper()
	timeout := time.After(waitTimeout)
	for {
		select {
		case _, ok := <-ch:
			if !ok {
				return
			}
		case <-timeout:
			t.Fatalf("%s: channel not closed within %s", what, waitTimeout)
		}
	}
}

// lockedBuffer collects output that another goroutine writes.
type lockedBuffer struct {
	mu   sync.Mutex
	data []byte
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.data = append(b.data, p...)
	return len(p), nil
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.data)
}

// must ends the case if err is not nil.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mustSucceed ends the case if the named step has failed.
func mustSucceed(t testing.TB, step string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", step, err)
	}
}

// shouldSucceed marks the case as failed if the named step has failed, and lets it go on.
func shouldSucceed(t testing.TB, step string, err error) {
	t.Helper()
	if err != nil {
		t.Errorf("%s: %v", step, err)
	}
}

// doesNotApply skips a case about something that the plugin does not offer. In the output of go test -json, the attribute
// tells it from a case that the machine could not run.
func doesNotApply(t testing.TB, reason string) {
	t.Helper()
	t.Attr("excused", "true")
	t.Log(reason)
	t.Skip("the case does not apply to this plugin")
}
