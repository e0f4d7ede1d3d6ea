package usage

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/plugins"
)

// rig is a sampler on files of its own, for a node with two cores of 1000 MHz.
type rig struct {
	*Sampler
	t     testing.TB
	dir   string
	now   time.Time
	tasks []Task
	gone  bool
}

func newRig(t testing.TB, version cgroup.Version, tasks ...Task) *rig {
	r := &rig{t: t, dir: t.TempDir(), now: time.Unix(1e9, 0), tasks: tasks}
	node := &model.Node{NodeResources: &model.NodeResources{
		Cpu: model.NodeCpuResources{CpuShares: 2000, TotalCpuCores: 2}, NodeNetworks: []*model.NodeNetworkResource{{Device: "eth0"}},
	}}
	r.Sampler = New(Config{
		Proxies: func(context.Context) ([]ingress.Counts, bool) { return nil, true },
		Tasks:   func(context.Context) []Task { return r.tasks }, Known: func(string) bool { return !r.gone }, Node: func() *model.Node { return node },
	})
	tree := cgroup.At(r.dir, version)
	r.tree = func() *cgroup.Tree { return tree }
	r.proc = r.dir
	t.Cleanup(r.close)
	return r
}

func (r *rig) write(name, format string, args ...any) {
	path := filepath.Join(r.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		r.t.Fatal(err)
	}
	if err := os.WriteFile(path, fmt.Appendf(nil, format, args...), 0o644); err != nil {
		r.t.Fatal(err)
	}
}

// account writes the counters of the task a.t after so many steps of steady work.
func (r *rig) account(version cgroup.Version, steps int) {
	if version == cgroup.V1 {
		r.write("cpuacct/nomad/a.t/cpuacct.usage", "%d\n", steps*5e9)
		r.write("cpu/nomad/a.t/cpu.stat", "nr_throttled 3\nthrottled_time %d\n", steps*1e9)
		r.write("memory/nomad/a.t/memory.usage_in_bytes", "5000\n")
		r.write("memory/nomad/a.t/memory.stat", "inactive_file 1\ntotal_inactive_file 1000\n")
		r.write("blkio/nomad/a.t/blkio.throttle.io_service_bytes_recursive", "8:0 Read %d\n8:0 Write %d\n8:16 Read %[1]d\nTotal 9\n", steps*100, steps*300)
		return
	}
	const scope = "nomad.slice/reserve.slice/a.t.scope/"
	r.write(scope+"cpu.stat", "usage_usec %d\nuser_usec 1\nthrottled_usec %d\n", steps*5e6, steps*1e6)
	r.write(scope+"memory.current", "5000\n")
	r.write(scope+"memory.stat", "active_file 1\ninactive_file 1000\n")
	r.write(scope+"io.stat", "8:0 rbytes=%d wbytes=%d rios=1\n8:16 rbytes=%[1]d wbytes=0 rios=1\n", steps*100, steps*300)
}

func (r *rig) step() usage.Report {
	r.now = r.now.Add(usage.Step)
	return r.pass(r.t.Context(), r.now)
}

func TestControlGroups(t *testing.T) {
	const first, steady = "map[Memory:4000]", "map[CPU:500 DiskRead:20 DiskWrite:30 Memory:4000 Throttled:0.1]"
	for _, version := range []cgroup.Version{cgroup.V1, cgroup.V2} {
		r := newRig(t, version, Task{AllocID: "a", Name: "t"})
		if got := r.step().Tasks[0].Values.Figures(); len(got) > 0 {
			t.Errorf("%s: without a control group: %v", version, got)
		}
		for _, c := range []struct {
			steps int
			want  string
		}{{1000, first}, {1001, steady}, {1, first}, {2, steady}} { // the task restarts in the middle
			r.account(version, c.steps)
			if got := fmt.Sprint(r.step().Tasks[0].Values.Figures()); got != c.want {
				t.Errorf("%s after %d steps: %s, want %s", version, c.steps, got, c.want)
			}
		}
		r.tasks = nil
		r.step()
		history := r.History("a", r.now, usage.Window{Since: 4 * usage.Step})
		if got := fmt.Sprint(history[0].History.Values["CPU"]); got != "[NaN 500 NaN 500]" || len(r.probes) > 0 {
			t.Errorf("%s: the ended task has the history %s, and %d probes", version, got, len(r.probes))
		}
		r.gone = true
		r.step()
		if len(r.histories) > 0 {
			t.Errorf("%s: a history outlives its allocation", version)
		}
	}
}

func TestUncountedDiskIsAGap(t *testing.T) {
	r := newRig(t, cgroup.V1, Task{AllocID: "a", Name: "t"})
	r.account(cgroup.V1, 1)
	r.write("blkio/nomad/a.t/blkio.throttle.io_service_bytes_recursive", "Total 0\n")
	r.step()
	if got := fmt.Sprint(r.step().Tasks[0].Values.Figures()); got != "map[CPU:0 Memory:4000 Throttled:0]" {
		t.Error(got)
	}
}

func TestMachine(t *testing.T) {
	r := newRig(t, cgroup.V2)
	var got usage.Values
	for i := range 2 {
		r.write("stat", "cpu  %d 0 %[1]d %d %[2]d 0 0 0 0 0\ncpu0 1 1 1 1\n", i*100, i*300)
		r.write("meminfo", "MemTotal:   10 kB\nMemFree:   1 kB\nMemAvailable:   6 kB\n")
		r.write("vmstat", "pgpgin %d\npgpgout %d\n", i*10, i*20)
		r.write(interfacesFile, "Inter-| Receive\n  eth0: %d 0 0 0 0 0 0 0 %d 0\nveth1: %[1]d 0 0 0 0 0 0 0 %[2]d 0\n", i*70, i*90)
		got = r.step().Node
	}
	if text := fmt.Sprint(got.Figures()); text != "map[CPU:500 DiskRead:1024 DiskWrite:2048 Memory:4096 NetworkIn:7 NetworkOut:9]" {
		t.Error(text)
	}
}

func TestThirdPartyDriver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stats := make(chan *plugins.TaskUsage, 1)
		r := newRig(t, cgroup.V2, Task{AllocID: "a", Name: "t", Stats: func(context.Context) (<-chan *plugins.TaskUsage, error) { return stats, nil }})
		r.now = time.Now()
		stats <- &plugins.TaskUsage{Total: plugins.Usage{
			CPU: plugins.CPUUsage{TotalTicks: 70, Measured: []string{"Percent"}}, Memory: plugins.MemoryUsage{RSS: 9, Usage: 90, Measured: []string{"RSS"}},
		}}
		for _, want := range []string{"map[]", "map[CPU:70 Memory:9]", "map[]"} { // then the driver hangs
			if got := fmt.Sprint(r.step().Tasks[0].Values.Figures()); got != want {
				t.Errorf("%s, want %s", got, want)
			}
			synctest.Wait()
		}
	})
}
