package faults

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/drivers/rawexec"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// thirdParty is the driver that this test binary is under that name.
const thirdParty = "third-party"

// pipedDriver writes no logs itself: its tasks get the host's FIFOs.
type pipedDriver struct{ plugins.Driver }

func newPipedDriver() pipedDriver { return pipedDriver{rawexec.New()} }

func (pipedDriver) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeDriver, Name: thirdParty, Version: "1.0.0", APIVersions: []string{plugins.APIVersion}}, nil
}

func (pipedDriver) Capabilities(context.Context) (*plugins.Capabilities, error) {
	return &plugins.Capabilities{FSIsolation: plugins.FSNone, NetModes: []plugins.NetMode{plugins.NetHost}}, nil
}

// counter writes numbered lines to both streams: more than a pipe holds, in each pause.
const counter = `i=0; while :; do i=$((i+1)); printf '%060d\n' $i; echo e$i >&2; [ $((i%50)) = 0 ] && sleep 0.1; done`

// writeOnly reopens the output as third-party drivers open it: without a reader, a write kills.
const writeOnly = `exec >/proc/self/fd/1 2>/proc/self/fd/2; `

func copyProgram(t *testing.T, from, to string) {
	t.Helper()
	data, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	syscall.ForkLock.RLock() // a child of another test that inherits the file would keep it busy
	defer syscall.ForkLock.RUnlock()
	os.Remove(to)
	if err := os.WriteFile(to, data, 0o755); err != nil {
		t.Fatal(err)
	}
}

// A client is stopped, replaced and started, as a package upgrade does it. No task is
// restarted or moved, and "logs -f" through the server shows every line once.
func TestPackageUpgrade(t *testing.T) {
	tier.CI(t)
	testPackageUpgrade(t, 1, 5*time.Second) // longer than a lease
}

func TestPackageUpgradeAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testPackageUpgrade(t, 20, 10*time.Second)
}

func testPackageUpgrade(t *testing.T, rounds int, away time.Duration) {
	t.Parallel()
	s := NewSite(t, Loopback)
	server := s.Agent("server", serverOnly)
	pluginDir := filepath.Join(s.Dir(), "plugins")
	os.Mkdir(pluginDir, 0o755)
	copyProgram(t, "/proc/self/exe", filepath.Join(pluginDir, thirdParty))
	client := s.Agent("client", clientOf(server)+fmt.Sprintf("plugin_dir = %q\nplugin %q {\n config { enabled = true }\n}\n", pluginDir, thirdParty))
	server.Start()
	client.Start()
	s.Await("the client is ready", Patience, func() error { return server.Nodes(1) })

	jobs := append(taskDrivers(), thirdParty)
	followed := map[string]func() (string, string){}
	for _, driver := range jobs {
		job := s.Script(driver, model.JobTypeService, driver, 1, map[string]string{thirdParty: writeOnly}[driver]+counter)
		job.TaskGroups[0].Tasks[0].LogConfig.MaxFiles, job.TaskGroups[0].EphemeralDisk.SizeMB = 20, 100
		server.Register(job)
		server.AwaitRunning(driver, 1)
		followed[driver] = followLogs(t, server, driver)
	}
	for round := range rounds {
		began := time.Now()
		client.Signal(syscall.SIGTERM)
		ended := time.Since(began)
		copyProgram(t, Binary, client.bin)
		time.Sleep(away)
		client.Start()
		probe := fmt.Sprint("probe-", round) // the node takes work again
		server.Register(s.Script(probe, model.JobTypeBatch, thirdParty, 1, "true"))
		s.Await("a new job has run", Patience, func() error { _, err := server.ExitCode(probe); return err })
		t.Logf("round %d: the agent ended in %v", round, ended)
	}
	for _, id := range jobs {
		all, _, err := server.API.Jobs().Allocations(short(), id, true, nil)
		if err != nil || len(all) != 1 || all[0].ClientStatus != model.ClientRunning || all[0].TaskStates["t"].Restarts > 0 {
			t.Fatalf("job %s was disturbed: %d allocations, %v", id, len(all), err)
		}
	}
	server.AwaitGone(jobs...)
	for _, id := range jobs {
		stdout, stderr := followed[id]()
		lines, errLines := countUp(t, stdout, "%060d\n"), countUp(t, stderr, "e%d\n")
		last, err := server.CLI("logs", "-stdout", "-n", "1", id)
		if err != nil || last != fmt.Sprintf("%060d\n", lines) || errLines < lines-1 {
			t.Errorf("job %s: %d and %d lines were followed, the last is %s (%v)", id, lines, errLines, last, err)
		}
		t.Logf("job %s: %d lines", id, lines+errLines)
	}
}

// followLogs starts "logs -f". The function that it returns waits for its end.
func followLogs(t *testing.T, a *Agent, job string) func() (stdout, stderr string) {
	var stdout, stderr strings.Builder
	cmd := a.command(false, "logs", "-address", a.URL(), "-f", job)
	cmd.Path = Binary
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() })
	return func() (string, string) {
		defer time.AfterFunc(Patience, func() { cmd.Process.Kill() }).Stop()
		if err := cmd.Wait(); err != nil {
			t.Errorf("logs -f %s: %v", job, err)
		}
		return stdout.String(), stderr.String()
	}
}

// countUp checks that a text's lines count from 1, and returns how far.
func countUp(t *testing.T, text, format string) (n int) {
	t.Helper()
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "==> ") {
			continue
		}
		n++
		if line != fmt.Sprintf(format, n) {
			t.Fatalf("line %d is %q", n, line)
		}
	}
	return n
}
