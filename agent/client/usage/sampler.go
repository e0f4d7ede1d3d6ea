// Package usage samples the resource usage of a node and its tasks, keeps each task's history, and reports to a server.
//
// Contract and invariants:
//
//   - One pass every usage.Step reads the tasks' control groups directly. Only third-party drivers are asked.
//   - A rate needs two readings of the same counter. So the first sample after a start or restart has gaps in place
//     of rates, and never a spike.
//   - What cannot be measured or sent is a gap in the history, and is not logged.
//   - A task's history lasts as long as its allocation is on the node, and not beyond the agent's end.
//
// Example:
//
//	s := usage.New(usage.Config{Tasks: list, Known: known, Node: describe, Proxies: runner.Counts, Scrape: scrape, Send: send})
//	go s.Run(ctx)
//	tasks := s.History(allocID, now, window)
package usage

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// sendPatience is the timeout for sending a report, so that a hanging server does not delay the next sample.
	sendPatience = usage.Step / 2
	// bufferBytes is a buffer size that fits the longest cgroup file.
	bufferBytes = 16 << 10
)

// Task is a running task.
type Task struct {
	AllocID, Name string
	// Network is the path of the task's network namespace, or "" on the machine's network.
	Network string
	// Stats is set for a task of a third-party driver, which need not use the task's control group.
	Stats func(context.Context) (<-chan *plugins.TaskUsage, error)
	// Killed, if set, is told how many processes the task has lost for lack of memory, whenever there are more. It must not block.
	Killed func(task string, count int64)
}

// Config holds the dependencies of a Sampler. All fields are required.
type Config struct {
	// Tasks lists the running tasks. The tasks of an allocation must always be in the same order.
	Tasks func(context.Context) []Task
	// Known reports whether an allocation is still on the node.
	Known func(allocID string) bool
	Node  func() *model.Node
	// Proxies returns the request counts of the ingress proxies; see ingress.Runner.Counts.
	Proxies func(context.Context) ([]ingress.Counts, bool)
	// Scrape reads the metrics that scaling blocks name. It returns within a few seconds.
	Scrape func(context.Context) []usage.Reading
	Send   func(context.Context, usage.Report) error
}

type taskKey struct{ allocID, name string }

// Sampler measures a node.
type Sampler struct {
	cfg Config

	// Only Run's goroutine uses these fields.
	tree      func() *cgroup.Tree
	proc      string // where the proc file system is
	buf       []byte
	probes    map[taskKey]*probe
	networks  map[string]*traffic // by the namespace's path
	machine   machine
	routes    routeCounters
	followers sync.WaitGroup

	mu        sync.Mutex
	histories map[taskKey]*usage.History
}

// New returns a Sampler. Nothing is measured until Run is called.
func New(cfg Config) *Sampler {
	return &Sampler{
		cfg: cfg, tree: sync.OnceValue(cgroup.Detect), proc: "/proc", buf: make([]byte, bufferBytes),
		histories: map[taskKey]*usage.History{},
	}
}

// Run samples until ctx ends. It always returns nil.
func (s *Sampler) Run(ctx context.Context) error {
	defer s.close()
	// A random offset spreads the reports of many nodes over the sampling interval, and avoids the interval's boundaries.
	offset := time.Second + rand.N(usage.Step-2*time.Second)
	// Take a first sample without sending it. It has no rates yet, so it would make the servers' totals dip whenever an agent restarts.
	s.pass(ctx, time.Now())
	for wake.Sleep(ctx, usage.UntilNext(time.Now(), offset)) {
		report := s.pass(ctx, time.Now())
		report.Scraped = s.cfg.Scrape(ctx)
		s.send(ctx, report)
	}
	return nil
}

func (s *Sampler) close() {
	for _, p := range s.probes {
		p.close()
	}
	s.followers.Wait()
}

// send sends a report. A failure is not retried, because the next report supersedes this one.
func (s *Sampler) send(ctx context.Context, report usage.Report) {
	ctx, cancel := context.WithTimeout(ctx, sendPatience)
	defer cancel()
	_ = s.cfg.Send(ctx, report)
}

// pass measures everything once, and records it.
func (s *Sampler) pass(ctx context.Context, now time.Time) usage.Report {
	node := s.cfg.Node()
	tasks := s.cfg.Tasks(ctx)
	report := usage.Report{Node: s.machine.sample(s.proc, node, now), Tasks: make([]usage.TaskSample, 0, len(tasks))}
	report.Ingress = s.sampleRoutes(ctx, now)
	networks := s.sampleNetworks(tasks, now)
	before := s.probes
	s.probes = make(map[taskKey]*probe, len(tasks))
	for _, t := range tasks {
		key := taskKey{t.AllocID, t.Name}
		p := before[key]
		if p == nil {
			p = &probe{}
		}
		delete(before, key)
		s.probes[key] = p
		sample := usage.NewSample()
		if t.Stats != nil {
			s.askDriver(ctx, p, t, now, sample)
		} else {
			s.readGroup(p, t, now, coreMHz(node), sample)
		}
		if rates, ok := networks[t.Network]; ok {
			sample[usage.NetworkIn] = rates.in
			sample[usage.NetworkOut] = rates.out
			delete(networks, t.Network) // tasks that share a network count it once
		}
		report.Tasks = append(report.Tasks, usage.TaskSample{AllocID: t.AllocID, Task: t.Name, Values: sample, Held: p.held})
	}
	for _, p := range before {
		p.close()
	}
	s.record(now, report.Tasks)
	return report
}

// coreMHz returns the node's CPU capacity divided by its number of cores.
func coreMHz(n *model.Node) float32 {
	cpu := n.NodeResources.Cpu
	return float32(cpu.CpuShares) / float32(max(1, cpu.TotalCpuCores))
}

func (s *Sampler) record(now time.Time, samples []usage.TaskSample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range samples {
		key := taskKey{t.AllocID, t.Task}
		if s.histories[key] == nil {
			s.histories[key] = usage.NewHistory()
		}
		s.histories[key].Add(now, t.Values)
	}
	maps.DeleteFunc(s.histories, func(key taskKey, _ *usage.History) bool {
		return s.probes[key] == nil && !s.cfg.Known(key.allocID)
	})
}

// History returns the history of an allocation's tasks, sorted by name.
func (s *Sampler) History(allocID string, now time.Time, w usage.Window) []*usage.Task {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []*usage.Task
	for key, h := range s.histories {
		if key.allocID == allocID {
			out = append(out, &usage.Task{Name: key.name, History: h.Read(now, w)})
		}
	}
	slices.SortFunc(out, func(a, b *usage.Task) int { return strings.Compare(a.Name, b.Name) })
	return out
}
