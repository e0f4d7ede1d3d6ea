package csi

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// programVar holds the path of the strict plugin, in the process that runs the tests.
const programVar = "STEPPE_CSI_PLUGIN"

// TestMain runs the tests in a mount namespace of their own, so that a failure leaves no mount behind.
func TestMain(m *testing.M) {
	if os.Geteuid() != 0 || os.Getenv(programVar) != "" {
		os.Exit(m.Run())
	}
	if err := runApart(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runApart() error {
	dir, err := os.MkdirTemp("", "csi")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	program := filepath.Join(dir, "csiplugin")
	build := exec.Command("go", "build", "-buildvcs=false", "-o", program, "../../../internal/test/csiplugin")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), programVar+"="+program, "TMPDIR="+dir)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS, Pdeathsig: unix.SIGKILL}
	return cmd.Run()
}

// node is a Manager with the strict plugin, one volume, and a stand-in for the leader.
type node struct {
	*Manager
	t        *testing.T
	cfg      Config
	storage  string
	volume   *model.CSIVolume
	attached *model.CSIAttachment
	reports  chan string

	state sync.Mutex
	live  map[string]bool
	infos map[string]*model.CSIInfo
	// grant, if set, answers in place of the leader.
	grant func() (*msg.CSIGrantResponse, error)
}

var pluginTask = &model.Task{Name: "plugin", CSIPluginConfig: &model.TaskCSIPluginConfig{ID: "strict", Type: model.CSIMonolith}}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	tick := time.Tick(5 * time.Millisecond)
	for deadline := time.Now().Add(30 * time.Second); !ok(); <-tick {
		if time.Now().After(deadline) {
			t.Fatalf("never saw that %s", what)
		}
	}
}

func newNode(t *testing.T) *node {
	if os.Getenv(programVar) == "" {
		t.Skip("mounts need root")
	}
	dir, err := os.MkdirTemp("", "") // short, for the socket; TestMain removes it
	must(t, err)
	n := &node{t: t, storage: filepath.Join(dir, "storage"), reports: make(chan string, 100), live: map[string]bool{}}
	must(t, os.MkdirAll(filepath.Join(n.storage, "faults"), 0o755))
	n.cfg = Config{Dir: filepath.Join(dir, "csi"), BootID: "first", NodeName: "n1", Grant: n.answer, Logger: slog.New(slog.DiscardHandler)}
	n.cfg.Live = func(id string) bool {
		n.state.Lock()
		defer n.state.Unlock()
		return n.live[id]
	}
	n.cfg.Changed = func(nodes, _ map[string]*model.CSIInfo) {
		n.state.Lock()
		defer n.state.Unlock()
		n.infos = nodes
	}
	n.restart()
	t.Cleanup(func() {
		n.Close()
		if text, err := os.ReadFile(filepath.Join(n.storage, "violations")); err == nil {
			t.Errorf("the plugin complains:\n%s", text)
		}
	})
	return n
}

// restart replaces the manager, as a new agent does.
func (n *node) restart() {
	if n.Manager != nil {
		n.Close()
	}
	m, err := New(n.cfg)
	must(n.t, err)
	n.Manager = m
	m.Start()
}

func (n *node) answer(context.Context, string, string) (*msg.CSIGrantResponse, error) {
	n.state.Lock()
	grant := n.grant
	n.state.Unlock()
	if grant != nil {
		return grant()
	}
	return n.granted(), nil
}

func (n *node) granted() *msg.CSIGrantResponse {
	return &msg.CSIGrantResponse{Volume: n.volume, Attachment: n.attached}
}

func (n *node) setGrant(grant func() (*msg.CSIGrantResponse, error)) {
	n.state.Lock()
	defer n.state.Unlock()
	n.grant = grant
}

func (n *node) setLive(allocID string, live bool) {
	n.state.Lock()
	defer n.state.Unlock()
	n.live[allocID] = live
}

func (n *node) info() *model.CSIInfo {
	n.state.Lock()
	defer n.state.Unlock()
	return n.infos["strict"]
}

// startPlugin runs the plugin as a task of an allocation, and returns the function that ends the task.
func (n *node) startPlugin(allocID string, args ...string) (stop func()) {
	given, err := n.Prepare(Task{AllocID: allocID, Task: pluginTask})
	must(n.t, err)
	cmd := exec.Command(os.Getenv(programVar), append([]string{"-root", n.storage, "-node", "n1", "-secret", "key=hunter2"}, args...)...)
	cmd.Env = []string{"CSI_ENDPOINT=" + given.Env["CSI_ENDPOINT"]}
	must(n.t, cmd.Start())
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	m := n.Manager
	wg.Go(func() { _ = m.Watch(ctx, allocID, pluginTask) })
	stop = sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	n.t.Cleanup(stop)
	eventually(n.t, "the plugin is healthy", func() bool { return n.info().Healthy && n.info().AllocID == allocID })
	return stop
}

// attach creates the volume and attaches it to the node.
func (n *node) attach(mode string) {
	c, err := n.controller("strict")
	must(n.t, err)
	v := &model.CSIVolume{
		Namespace: "default", ID: "data", Secrets: map[string]string{"key": "hunter2"},
		MountOptions:          &model.CSIMountOptions{MountFlags: []string{"pass=swordfish"}},
		RequestedCapabilities: []*model.CSIVolumeCapability{{AccessMode: mode, AttachmentMode: model.AttachFileSystem}},
	}
	made, err := c.Create(n.t.Context(), v)
	must(n.t, err)
	v.ExternalID = made.ExternalID
	n.volume = v
	n.attached = &model.CSIAttachment{ExternalNodeID: "n1", AccessMode: mode, AttachmentMode: model.AttachFileSystem}
	n.attached.PublishContext, err = c.Attach(n.t.Context(), v, n.attached)
	must(n.t, err)
}

func (n *node) use(allocID string, readOnly bool) Use {
	n.setLive(allocID, true)
	claim := &model.VolumeClaim{Request: "v", Name: "data", ID: "default/data", PluginID: "strict", ReadOnly: readOnly}
	return Use{AllocID: allocID, Claim: claim, Report: func(words string) { n.reports <- words }}
}

func (n *node) mount(allocID string) string {
	n.t.Helper()
	target, err := n.Mount(n.t.Context(), n.use(allocID, false))
	must(n.t, err)
	return target
}

// mountLater returns a channel with the outcome of a mount.
func (n *node) mountLater(ctx context.Context, allocID string) <-chan error {
	done := make(chan error, 1)
	use := n.use(allocID, false)
	m := n.Manager
	go func() {
		_, err := m.Mount(ctx, use)
		done <- err
	}()
	return done
}

func (n *node) awaitReport(text string) {
	n.t.Helper()
	for timeout := time.After(30 * time.Second); ; {
		select {
		case words := <-n.reports:
			if strings.Contains(words, text) {
				return
			}
		case <-timeout:
			n.t.Fatalf("no report with %q", text)
		}
	}
}

func (n *node) end(allocID string) {
	must(n.t, n.Detach(n.t.Context(), allocID))
	n.setLive(allocID, false)
}

func (n *node) letGo(writersOnly bool) error {
	return n.Release(n.t.Context(), "strict", "default/data", writersOnly)
}

// fault injects a fault into a call, or with "" removes it.
func (n *node) fault(call, word string) {
	file := filepath.Join(n.storage, "faults", call)
	if word == "" {
		must(n.t, os.Remove(file))
	} else {
		must(n.t, os.WriteFile(file, []byte(word), 0o600))
	}
}

// calls returns the short names of the node calls so far, such as "Stage Publish".
func (n *node) calls() string {
	text, _ := os.ReadFile(filepath.Join(n.storage, "calls"))
	var names []string
	for word := range strings.FieldsSeq(string(text)) {
		if name, ok := strings.CutPrefix(word, "Node"); ok {
			names = append(names, strings.TrimSuffix(name, "Volume"))
		}
	}
	return strings.Join(names, " ")
}

func (n *node) wantCalls(want string) {
	n.t.Helper()
	if got := n.calls(); got != want {
		n.t.Fatalf("the calls are %q, want %q", got, want)
	}
}

// isClean reports whether nothing of a volume is left: no mount, directory, record or memory.
func (n *node) isClean() bool {
	left, _ := filepath.Glob(filepath.Join(n.cfg.Dir, pluginsDir, "*", "*"))
	records, _ := filepath.Glob(filepath.Join(n.cfg.Dir, recordsDir, "*"))
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(left)+len(records)+len(n.volumes) == 0
}
