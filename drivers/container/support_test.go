package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
)

const patience = 30 * time.Second

// layerVar tells the driver's own process, in tests, where the image is.
const layerVar = "STEPPE_TEST_LAYER"

// programs are copied from this machine into the test image.
var programs = []string{
	"sh", "cat", "sleep", "env", "ls", "id", "touch", "grep", "readlink", "head", "tail", "hostname", "stat", "mkdir", "mount", "setsid", "nproc", "wc",
	"tr", "tty", "timeout",
}

// buildLayer makes a file system of this machine's programs and their libraries.
func buildLayer(dir string) error {
	for _, d := range []string{"bin", "etc", "tmp", "data/sub"} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o755); err != nil {
			return err
		}
	}
	put := func(from, to string) error {
		to = filepath.Join(dir, to)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		b, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		return os.WriteFile(to, b, 0o755)
	}
	for _, name := range programs {
		path, err := exec.LookPath(name)
		if err != nil {
			return err
		}
		if err := put(path, "/bin/"+name); err != nil {
			return err
		}
		out, _ := exec.Command("ldd", path).Output() // a static one has none
		for word := range strings.FieldsSeq(string(out)) {
			if filepath.IsAbs(word) {
				if err := put(word, word); err != nil {
					return err
				}
			}
		}
	}
	for name, text := range map[string]string{
		"etc/passwd": "root:x:0:0:root:/root:/bin/sh\napp:x:1234:1235:app:/home/app:/bin/sh\n",
		"etc/group":  "root:x:0:\napp:x:1235:\nextra:x:77:app\nmore:x:78:\n", "data/sub/file": "of the image\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if os.Geteuid() == 0 { // only the tests that need root look at the owner
		if err := os.Chown(filepath.Join(dir, "data"), 1234, 1235); err != nil {
			return err
		}
	}
	return errors.Join(os.Chmod(filepath.Join(dir, "tmp"), 0o1777), os.Chmod(filepath.Join(dir, "data"), 0o750))
}

// fakeStore has one image, under every name that begins with "test".
type fakeStore struct {
	image image.Image
	mu    sync.Mutex
	users []string
	pulls []image.Request
}

func (s *fakeStore) Pull(_ context.Context, r image.Request, report func(image.Progress)) (*image.Image, error) {
	s.mu.Lock()
	s.pulls = append(s.pulls, r)
	s.mu.Unlock()
	if r.Fresh && r.Ref == "test" || r.Auth != nil {
		return nil, errors.New("nobody answers")
	}
	report(image.Progress{Done: 1, Total: 2})
	return s.Find(r.Ref)
}

func (s *fakeStore) Find(ref string) (*image.Image, error) {
	if !strings.HasPrefix(ref, "test") && ref != s.image.Digest {
		return nil, fmt.Errorf("%s: %w", ref, image.ErrNotFound)
	}
	found := s.image
	return &found, nil
}

func (s *fakeStore) List() ([]*image.Image, error) { return []*image.Image{&s.image}, nil }

func (s *fakeStore) Use(_, user string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users = append(s.users, user)
	return nil
}

func (s *fakeStore) Release(user string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users = slices.DeleteFunc(s.users, func(u string) bool { return u == user })
	return nil
}

func (s *fakeStore) Prune([]string, time.Duration) ([]*image.Image, int64, error) {
	return []*image.Image{&s.image}, 5, nil
}

func (s *fakeStore) Collect(ctx context.Context, _ image.Policy) error {
	<-ctx.Done()
	return ctx.Err()
}

// newFake returns a driver with the test image. change may modify the image's configuration.
func newFake(change func(*image.Config)) (*Driver, *fakeStore) {
	s := &fakeStore{image: image.Image{Digest: "sha256:0123", Names: []string{"test:1"}, Layers: []string{os.Getenv(layerVar)}}}
	if change != nil {
		change(&s.image.Config)
	}
	return newOn(Name, func(image.Options) (store, error) { return s, nil }), s
}

func configure(t testing.TB, d *Driver, conf map[string]any) {
	t.Helper()
	spec, _ := d.ConfigSchema(t.Context())
	b, err := host.DecodeConfig(spec, conf, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.SetConfig(t.Context(), &plugins.Config{Msgpack: b}); err != nil {
		t.Fatal(err)
	}
}

// newDriver returns a driver that is configured to allow everything.
func newDriver(t testing.TB, change func(*image.Config)) *Driver {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	d, _ := newFake(change)
	configure(t, d, map[string]any{"allow_privileged": true, "volumes": map[string]any{"enabled": true}, "data_dir": t.TempDir()})
	return d
}

var runs int

// task makes the directories that a host prepares and a task's configuration.
func task(t testing.TB, d *Driver, conf map[string]any) *plugins.TaskConfig {
	t.Helper()
	runs++
	if conf["image"] == nil {
		conf["image"] = "test:1"
	}
	spec, _ := d.TaskConfigSchema(t.Context())
	b, err := host.DecodeConfig(spec, conf, nil)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	alloc := fmt.Sprintf("conttest-%d-%d", os.Getpid(), runs)
	for _, sub := range []string{"alloc/logs", "alloc/data", "web/local", "web/private", "web/secrets", "web/tmp"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o777); err != nil {
			t.Fatal(err)
		}
		os.Chmod(filepath.Join(dir, sub), 0o777)
	}
	return &plugins.TaskConfig{
		ID: alloc + "/web/12345678", Name: "web", AllocID: alloc, AllocDir: dir, Msgpack: b, Env: map[string]string{"COLOR": "blue"},
		Logs:      &plugins.LogRotation{Dir: filepath.Join(dir, "alloc/logs"), Name: "web", MaxFiles: 2, MaxBytes: 1 << 20},
		Resources: &plugins.Resources{CPUShares: 100, MemoryMB: 64},
	}
}

func sh(script string, more ...any) map[string]any {
	m := map[string]any{"command": "/bin/sh", "args": []any{"-c", script}}
	for i := 0; i < len(more); i += 2 {
		m[more[i].(string)] = more[i+1]
	}
	return m
}

func start(t testing.TB, d *Driver, c *plugins.TaskConfig) *plugins.TaskHandle {
	t.Helper()
	h, _, err := d.StartTask(context.Background(), c)
	if err != nil {
		t.Fatalf("start: %v", err)
	}
	t.Cleanup(func() {
		err := d.DestroyTask(context.Background(), c.ID, true)
		if err != nil && !errors.Is(err, plugins.ErrTaskNotFound) {
			t.Errorf("destroy: %v", err)
		}
		if left, _ := filepath.Glob("/sys/fs/cgroup/*/nomad/" + c.AllocID + "*"); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
		if b, _ := os.ReadFile("/proc/self/mountinfo"); strings.Contains(string(b), c.AllocDir) {
			t.Errorf("left mounted below %s", c.AllocDir)
		}
	})
	return h
}

func wait(t testing.TB, d *Driver, id string) *plugins.ExitResult {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	e, err := d.WaitTask(ctx, id)
	if err != nil {
		t.Fatalf("wait: %v", err)
	}
	return e
}

func output(c *plugins.TaskConfig) string {
	out, _ := os.ReadFile(filepath.Join(c.Logs.Dir, "web.stdout.0"))
	err, _ := os.ReadFile(filepath.Join(c.Logs.Dir, "web.stderr.0"))
	return string(out) + string(err)
}

// run runs a task to its end and gives what it wrote.
func run(t testing.TB, d *Driver, c *plugins.TaskConfig) (*plugins.ExitResult, string) {
	t.Helper()
	start(t, d, c)
	return wait(t, d, c.ID), output(c)
}

func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("never happened: %s", what)
}
