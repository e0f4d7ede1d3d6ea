package device

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/drivers/device/cdi"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
	"github.com/steppe-project/steppe/plugins/serve"
)

func TestMain(m *testing.M) {
	if serve.Launched() {
		serve.Device(cards{silent: os.Args[1] == "silent"})
		return
	}
	os.Exit(m.Run())
}

// cards is a plugin like NVIDIA's, which only sets a variable. Some of its devices make it misbehave.
type cards struct{ silent bool }

func (cards) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeDevice, Name: "cards", Version: "1.0.0", APIVersions: []string{plugins.APIVersion}}, nil
}
func (cards) ConfigSchema(context.Context) (*plugins.Spec, error) { return nil, nil }
func (cards) SetConfig(context.Context, *plugins.Config) error    { return nil }

func (c cards) Fingerprint(ctx context.Context) (<-chan []*plugins.DeviceGroup, error) {
	out := make(chan []*plugins.DeviceGroup, 1)
	g := &plugins.DeviceGroup{Vendor: "nvidia", Type: "gpu", Name: "T4"}
	for _, id := range []string{"hang", "crash", "GPU-a", "GPU-b", "GPU-a"} {
		g.Devices = append(g.Devices, &plugins.DetectedDevice{ID: id, Healthy: true})
	}
	if !c.silent {
		out <- []*plugins.DeviceGroup{g}
	}
	context.AfterFunc(ctx, func() { close(out) })
	return out, nil
}

func (cards) Reserve(_ context.Context, ids []string) (*plugins.Reservation, error) {
	switch ids[0] {
	case "hang":
		select {}
	case "crash":
		os.Exit(1)
	}
	return &plugins.Reservation{Env: map[string]string{nvidiaVariable: strings.Join(ids, ",")}}, nil
}

func (cards) Stats(context.Context, time.Duration) (<-chan []*plugins.DeviceGroupStats, error) {
	return nil, errors.ErrUnsupported
}

const cdiFile = `cdiVersion: 0.5.0
kind: nvidia.com/gpu
containerEdits: {env: [NVIDIA_VISIBLE_DEVICES=void]}
devices: [{name: GPU-a, containerEdits: {deviceNodes: [{path: /dev/card, hostPath: /dev/zero}]}}]
`

// node is a running Set.
type node struct {
	*Set
	t        *testing.T
	stop     func()
	problems sync.Map // every problem that it has had
}

// start runs a Set with cdiFile and, unless path is empty, one plugin.
func start(t *testing.T, dir, path, mode string, patience time.Duration) *node {
	if err := os.WriteFile(filepath.Join(dir, "nvidia.yaml"), []byte(cdiFile), 0o600); err != nil {
		t.Fatal(err)
	}
	n := &node{t: t}
	log := slog.New(slog.DiscardHandler)
	cfg := Config{CDIDirs: []string{dir}, File: filepath.Join(dir, "saved"), Patience: patience, Logger: log}
	cfg.Changed = func() {
		_, problems := n.Fingerprint()
		for _, p := range problems {
			n.problems.Store(p, true)
		}
	}
	if path != "" {
		cfg.Programs = map[string]host.SupervisorConfig{"cards": {Options: host.Options{Name: "cards", Path: path, Args: []string{mode}, Log: log}}}
	}
	if path == host.Self {
		cfg.Plugins = []string{"cards"}
	}
	n.Set = New(cfg)
	n.stop = run(t, n.Set)
	return n
}

// run runs a Set until the test ends or stop is called, and waits until it is ready.
func run(t *testing.T, s *Set) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.Run(ctx) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	<-s.Ready()
	return stop
}

func grant(name, id string) []*model.AllocatedDeviceResource {
	return []*model.AllocatedDeviceResource{{Vendor: "nvidia", Type: "gpu", Name: name, DeviceIDs: []string{id}}}
}

// await waits until holds accepts what Trouble says of the plugin's first card.
func (n *node) await(holds func(why string) bool) {
	n.t.Helper()
	deadline := time.After(time.Minute)
	for {
		why, changed := n.Trouble(grant("T4", "GPU-a"))
		if holds(why) {
			return
		}
		select {
		case <-changed:
		case <-deadline:
			n.t.Fatalf("the card's trouble is still %q", why)
		}
	}
}

// recovered reports whether the plugin has failed and works again.
func (n *node) recovered(why string) bool {
	failed := false
	for range n.problems.Range {
		failed = true
	}
	return failed && why == ""
}

func wantError(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Fatalf("got %v, want an error with %q", err, words)
	}
}

func TestNvidiasVariableBecomesCDINames(t *testing.T) {
	n := start(t, t.TempDir(), host.Self, "", 0)
	if groups, problems := n.Fingerprint(); len(groups) != 1 || len(groups[0].Instances) != 4 || len(problems) > 0 {
		t.Fatalf("groups %+v, problems %q: want each of the plugin's cards once, and none of the file", groups, problems)
	}
	r, err := n.Reserve(t.Context(), grant("T4", "GPU-a"), true)
	if err != nil || !strings.Contains(string(r.Edits), "/dev/card") || r.Env[nvidiaVariable] != "void" {
		t.Errorf("for a container: %+v, %v", r, err)
	}
	r, err = n.Reserve(t.Context(), grant("T4", "GPU-a"), false)
	if err != nil || r.Edits != nil || r.Env[nvidiaVariable] != "GPU-a" {
		t.Errorf("for another driver: %+v, %v", r, err)
	}
	_, err = n.Reserve(t.Context(), grant("T4", "GPU-b"), true)
	wantError(t, err, "no CDI file describes nvidia.com/gpu=GPU-b: run nvidia-ctk")
	if stats := n.Stats(t.Context()); len(stats) > 0 {
		t.Errorf("statistics %v of a plugin that has none", stats)
	}
}

func TestPluginCrashes(t *testing.T) {
	n := start(t, t.TempDir(), host.Self, "", 0)
	_, err := n.Reserve(t.Context(), grant("T4", "crash"), true)
	wantError(t, err, "device plugin cards")
	n.await(n.recovered)
	if _, err := n.Reserve(t.Context(), grant("T4", "GPU-a"), true); err != nil {
		t.Error(err)
	}
}

func TestPluginHangs(t *testing.T) {
	t.Parallel()
	n := start(t, t.TempDir(), host.Self, "", 200*time.Millisecond)
	n.await(func(why string) bool { return why == "" })
	_, err := n.Reserve(t.Context(), grant("T4", "hang"), true)
	wantError(t, err, "has not answered within 200ms")
	n.await(n.recovered)
}

func TestDevicesOutliveTheirPlugin(t *testing.T) {
	dir := t.TempDir()
	start(t, dir, host.Self, "", 0).stop()

	n := start(t, dir, host.Self, "silent", 200*time.Millisecond)
	n.await(func(why string) bool { return strings.Contains(why, "has listed no devices") })
	n.stop()

	n = start(t, dir, filepath.Join(dir, "missing"), "", 0)
	groups, problems := n.Fingerprint()
	if len(groups) != 1 || groups[0].Name != "T4" || groups[0].Instances[0].Healthy || len(problems) != 1 {
		t.Errorf("groups %+v, problems %q: want the plugin's cards as unhealthy", groups, problems)
	}
	_, err := n.Reserve(t.Context(), grant("T4", "GPU-a"), true)
	wantError(t, err, "device plugin cards does not run")
	n.stop()

	n = start(t, dir, "", "", 0) // its plugin block is gone
	_, err = n.Reserve(t.Context(), grant("T4", "GPU-a"), true)
	wantError(t, err, "no CDI file or device plugin of this node offers device GPU-a")
	r, err := n.Reserve(t.Context(), grant("cdi", "GPU-a"), false)
	if err != nil || len(r.Devices) != 1 || r.Devices[0].HostPath != "/dev/zero" {
		t.Errorf("the file's card for another driver: %+v, %v", r, err)
	}
}

func TestRenamedDeviceIsNotGivenTwice(t *testing.T) {
	dir := t.TempDir()
	before := start(t, dir, "", "", 0)
	before.Hold("train", grant(cdi.Name, "GPU-a"), false)
	before.stop()

	n := start(t, dir, "", "", 0)
	if err := os.WriteFile(filepath.Join(dir, "nvidia.yaml"), []byte(strings.Replace(cdiFile, "GPU-a", "GPU-z", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	n.stop() // so that only this test reads the files
	n.readFiles(cdi.Read([]string{dir}))
	release := n.Hold("train", grant(cdi.Name, "GPU-a"), true)
	_, err := n.Reserve(t.Context(), grant(cdi.Name, "GPU-z"), true)
	wantError(t, err, "has this device as nvidia.com/gpu=GPU-a")
	if groups, _ := n.Fingerprint(); groups[0].Instances[0].Healthy {
		t.Error("the scheduler may grant the card under its new name")
	}
	release()
	if _, err := n.Reserve(t.Context(), grant(cdi.Name, "GPU-z"), true); err != nil {
		t.Errorf("after its task has ended: %v", err)
	}
}
