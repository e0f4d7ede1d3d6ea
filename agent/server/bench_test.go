package server_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/bench/proc"
	"github.com/steppe-project/steppe/model"
)

// machine is a node with room for 128 of the benchmarks' instances, in one of
// three datacenters.
func machine(i int) *model.Node {
	n := newNode(fmt.Sprintf("n%d", i))
	n.Datacenter = fmt.Sprintf("dc%d", 1+i%3)
	n.Meta = map[string]string{"rack": fmt.Sprintf("r%d", i%50)}
	n.NodeResources.Cpu = model.NodeCpuResources{CpuShares: 64_000, TotalCpuCores: 64}
	n.NodeResources.Memory.MemoryMB = 128 * 256
	n.NodeResources.Disk.DiskMB = 1 << 24
	return n
}

// small is a job of instances that take a hundred and twenty-eighth of a machine.
func small(id string, count int) *model.Job {
	j := job(id, count)
	j.Datacenters = []string{"*"}
	j.TaskGroups[0].EphemeralDisk.SizeMB = 10
	t := j.TaskGroups[0].Tasks[0]
	t.LogConfig.MaxFiles, t.LogConfig.MaxFileSizeMB = 1, 1
	t.Resources.CPU, t.Resources.MemoryMB = 500, 256
	return j
}

// machines connects n of them.
func (c *cluster) machines(n int) []*node {
	c.t.Helper()
	out := make([]*node, n)
	var wg sync.WaitGroup
	for i := range out {
		wg.Go(func() { out[i] = c.connect(machine(i)) })
	}
	wg.Wait()
	return out
}

// counts is how many instances of jobs are placed, and how many of these run.
func (c *cluster) counts(ids []string) (placed, running int) {
	snap := c.store.Snapshot()
	for _, id := range ids {
		if s := snap.JobSummary(model.DefaultNamespace, id); s != nil {
			g := s.Summary["web"]
			placed, running = placed+g.Starting+g.Running, running+g.Running
		}
	}
	return placed, running
}

// place registers jobs all at once and returns how long it took until everything
// was placed. It waits until everything runs.
func (c *cluster) place(b *testing.B, jobs []*model.Job, limit time.Duration) time.Duration {
	b.Helper()
	var ids []string
	want := 0
	for _, j := range jobs {
		ids, want = append(ids, j.ID), want+j.TaskGroups[0].Count
	}
	began := time.Now()
	var wg sync.WaitGroup
	wg.Go(func() {
		for some := range slices.Chunk(jobs, 1+len(jobs)/16) {
			wg.Go(func() {
				for _, j := range some {
					c.register(j)
				}
			})
		}
	})
	var took time.Duration
	for {
		placed, running := c.counts(ids)
		if placed == want && took == 0 {
			took = time.Since(began)
		}
		if running == want {
			wg.Wait()
			return took
		}
		if time.Since(began) > limit {
			b.Fatalf("%d of %d placed and %d running after %s", placed, want, running, limit)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// BenchmarkPlacements measures placements a second through the whole durable
// server: registered, decided, verified, committed to disk, told to the nodes,
// and reported running by them, with reports committed too.
func BenchmarkPlacements(b *testing.B) {
	for _, size := range []struct {
		what               string
		nodes, jobs, count int
		job                func(string, int) *model.Job
	}{
		{"one", 5000, 1, 50_000, small},
		{"many", 5000, 500, 100, small},
	} {
		b.Run(fmt.Sprintf("%s/nodes=%d/jobs=%d/count=%d", size.what, size.nodes, size.jobs, size.count), func(b *testing.B) {
			var took, used time.Duration
			for range b.N {
				c := start(b, server.Config{})
				nodes := c.machines(size.nodes)
				var jobs []*model.Job
				for i := range size.jobs {
					jobs = append(jobs, size.job(fmt.Sprintf("job-%d", i), size.count))
				}
				used -= proc.Used()
				took += c.place(b, jobs, 5*time.Minute)
				used += proc.Used()
				for _, n := range nodes {
					n.stop()
				}
				c.stop()
			}
			b.ReportMetric(float64(size.jobs*size.count*b.N)/took.Seconds(), "placements/s")
			b.ReportMetric(float64(used.Microseconds())/float64(size.jobs*size.count*b.N), "cpu-µs/placement")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkMillionPlacements places a million instances of a thousand jobs on ten
// thousand nodes: how long it takes, and the most memory that the process took,
// with the simulated nodes in it.
func BenchmarkMillionPlacements(b *testing.B) {
	c := start(b, server.Config{})
	c.machines(10_000)
	round := 0
	for b.Loop() {
		round++
		var jobs []*model.Job
		for i := range 1000 {
			jobs = append(jobs, small(fmt.Sprintf("job-%d-%d", round, i), 1000))
		}
		b.ReportMetric(c.place(b, jobs, 20*time.Minute).Seconds(), "s/million")
	}
	b.ReportMetric(float64(status(b, "VmHWM"))/1e9, "GB")
}

// status reads a figure of this process, in bytes.
func status(b *testing.B, name string) int {
	b.Helper()
	text, err := os.ReadFile("/proc/self/status")
	if err != nil {
		b.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			kb, err := strconv.Atoi(strings.Fields(value)[0])
			if err != nil {
				b.Fatal(err)
			}
			return kb << 10
		}
	}
	b.Fatalf("no %s", name)
	return 0
}
