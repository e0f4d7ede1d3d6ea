package cri

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/internal/test/containerd"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

func newDriver() plugins.Driver { return New() }

func TestMain(m *testing.M) {
	if !Main(os.Args) {
		suite.Main(m, newDriver)
	}
}

// apartVar is set for the copy of the test that has namespaces of its own.
const apartVar = "STEPPE_CRI_APART"

func TestConformance(t *testing.T) {
	tier.Accept(t, tier.Root, "containerd", "runsc")
	self, err := os.Executable()
	check(t, err)
	if os.Getenv(apartVar) == "" {
		// The shell stays as process 1, so that no container outlives an interrupted test.
		const script = `ip link set lo up && "$@" -test.run ^TestConformance$; exit`
		cmd := exec.Command("unshare", "--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c", script, "-", self)
		cmd.Args = append(cmd.Args, os.Args[1:]...)
		cmd.Env = append(os.Environ(), apartVar+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr // the runner follows the child's subtests
		check(t, cmd.Run())
		return
	}
	runtime := containerd.Start(t, self)
	dir := t.TempDir()
	store, err := image.Open(image.Options{Dir: filepath.Join(dir, "images")})
	check(t, err)
	archive, err := os.Open(runtime.Archive)
	check(t, err)
	defer archive.Close()
	_, err = store.Load(t.Context(), archive)
	check(t, err)
	suite.All(t, newDriver, suite.Options{
		PluginConfig: map[string]any{"data_dir": filepath.Join(dir, "images"), Name: map[string]any{"socket": runtime.Socket}},
		Config: func(p suite.Program) map[string]any {
			config := map[string]any{"image": containerd.Image, "runtime": footprint.PodPrefix, "command": "/bin/sh", "args": []string{"-c", p.Shell()}}
			if p.Missing {
				config["command"] = "/no/such/program"
			}
			return config
		},
		Prepare: func(_ testing.TB, c *plugins.TaskConfig) { c.Env["PATH"] = "/bin" },
	})
	check(t, runtime.Left())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
