package client

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

const (
	// scrapePatience limits the time of one scrape. Prometheus gives up after ten seconds by default.
	scrapePatience = 4 * time.Second
	// scrapeReaders limits how many tasks are measured at the same time.
	scrapeReaders = 16
)

// nodeLabels and taskLabels are the labels that dashboards written for Nomad select by.
var (
	nodeLabels = []string{"datacenter", "host", "node_class", "node_id", "node_pool", "node_scheduling_eligibility", "node_status"}
	taskLabels = []string{"alloc_id", "host", "job", "namespace", "task", "task_group"}
)

// collector is the client's prometheus.Collector. It measures only during a scrape, so an agent that is not scraped
// does no work.
type collector struct{ c *Client }

// Collector returns the node's metrics, under the names that dashboards written for Nomad expect. Allocated
// resources are always included; the usage of the machine and of each task if so configured.
func (c *Client) Collector() prometheus.Collector { return &collector{c} }

// Describe implements prometheus.Collector. It describes nothing, because the set of metrics depends on the
// machine.
func (f *collector) Describe(chan<- *prometheus.Desc) {}

// collection is the state of one call to Collect.
type collection struct {
	out    chan<- prometheus.Metric
	node   *model.Node
	labels []string // values of nodeLabels
}

func (s *collection) gauge(name, help string, value float64) { s.gaugeOf(name, help, "", "", value) }

// gaugeOf emits a gauge of the node. If label is not empty, it adds that label, with the argument named "of" as its
// value.
func (s *collection) gaugeOf(name, help, label, of string, value float64) {
	names := nodeLabels
	values := s.labels
	if label != "" {
		names, values = append([]string{label}, names...), append([]string{of}, values...)
	}
	d := prometheus.NewDesc("nomad_client_"+name, help, names, nil)
	s.out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, values...)
}

// Collect implements prometheus.Collector.
func (f *collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapePatience)
	defer cancel()
	n := f.c.Node()
	status := model.NodeStatusInit
	if _, server := f.c.Servers(); server != "" {
		status = model.NodeStatusReady
	}
	s := &collection{out: out, node: n, labels: []string{
		n.Datacenter, n.Name, n.NodeClass, n.ID, n.NodePool, n.SchedulingEligibility, status,
	}}
	runners := f.c.allocs.All()
	s.allocations(runners)
	s.checks(runners, f.c.cfg.PublishAllocs)
	if f.c.shipper != nil {
		f.c.shipper.Collect(out)
	}
	if f.c.cfg.PublishNode {
		f.host(ctx, s)
	}
	if f.c.cfg.PublishAllocs {
		f.tasks(ctx, s, runners)
	}
}

// allocations emits the number of allocations by state, and the resources allocated to them.
func (s *collection) allocations(runners []*alloc.Runner) {
	var cpu, memory, disk int64
	states := map[string]int{"blocked": 0, "migrating": 0, "pending": 0, "running": 0, "start": 0, "terminal": 0}
	for _, r := range runners {
		state, a := stateOf(r), r.Assigned().Alloc
		states[state]++
		if state == "terminal" || a.AllocatedResources == nil {
			continue
		}
		disk += a.AllocatedResources.Shared.DiskMB
		for _, t := range a.AllocatedResources.Tasks {
			cpu += t.Cpu.CpuShares
			memory += t.Memory.MemoryMB
		}
	}
	for state, count := range states {
		s.gauge("allocations_"+state, "Allocations on this node: "+state+".", float64(count))
	}
	cpus, mb, diskMB := s.node.Allocatable()
	s.gauge("allocated_cpu", "MHz given to tasks.", float64(cpu))
	s.gauge("allocated_memory", "MB of memory given to tasks.", float64(memory))
	s.gauge("allocated_disk", "MB of disk given to tasks.", float64(disk))
	s.gauge("unallocated_cpu", "MHz that tasks may still get.", float64(cpus-cpu))
	s.gauge("unallocated_memory", "MB of memory that tasks may still get.", float64(mb-memory))
	s.gauge("unallocated_disk", "MB of disk that tasks may still get.", float64(diskMB-disk))
}

// checks emits the node's number of health checks by status. If the argument named "each" is true, it also emits
// these numbers for every allocation.
func (s *collection) checks(runners []*alloc.Runner, each bool) {
	total := map[string]int{model.CheckPassing: 0, model.CheckWarning: 0, model.CheckCritical: 0, model.CheckPending: 0}
	d := prometheus.NewDesc("nomad_client_allocs_checks", "Health checks of an allocation.", append([]string{"service", "check", "status"}, taskLabels...), nil)
	type key struct{ task, service, check, status string }
	for _, r := range runners {
		a := r.Assigned().Alloc
		last := r.Status()
		own := map[key]int{}
		if last == nil {
			continue
		}
		for _, service := range last.Services {
			for _, c := range service.Checks {
				total[c.Status]++
				own[key{service.Task, service.Name, strings.ToValidUTF8(c.Name, ""), c.Status}]++
			}
		}
		if !each {
			continue
		}
		for k, n := range own {
			s.out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), k.service, k.check,
				k.status, a.ID, s.node.Name, a.JobID, a.Namespace, k.task, a.TaskGroup)
		}
	}
	for status, n := range total {
		s.gaugeOf("checks", "Health checks on this node.", "status", status, float64(n))
	}
}

// stateOf returns the state under which an allocation is counted.
func stateOf(r *alloc.Runner) string {
	last := r.Status()
	switch {
	case !r.EndedAt().IsZero():
		return "terminal"
	case last == nil || last.ClientStatus == model.ClientPending:
		return "pending"
	case last.ClientStatus == model.ClientRunning:
		return "running"
	}
	return "terminal"
}

// host emits the machine's resource usage.
func (f *collector) host(ctx context.Context, s *collection) {
	h, err := f.c.host.Read(ctx)
	if err != nil {
		f.c.log.Warn("cannot read the machine's resource usage", "error", err)
		return
	}
	s.gauge("uptime", "Seconds since the machine started.", float64(h.Uptime))
	s.gauge("host_memory_total", "Bytes of memory.", float64(h.Memory.Total))
	s.gauge("host_memory_available", "Bytes of memory that processes may still get.", float64(h.Memory.Available))
	s.gauge("host_memory_used", "Bytes of memory in use.", float64(h.Memory.Used))
	s.gauge("host_memory_free", "Bytes of memory that nothing uses.", float64(h.Memory.Free))
	for _, c := range h.CPU {
		s.gaugeOf("host_cpu_total", "Percent of a core's time in use.", "cpu", c.CPU, c.Total)
		s.gaugeOf("host_cpu_total_percent", "Percent of a core's time in use.", "cpu", c.CPU, c.TotalPercent)
		s.gaugeOf("host_cpu_user", "Percent of a core's time in user space.", "cpu", c.CPU, c.User)
		s.gaugeOf("host_cpu_system", "Percent of a core's time in the kernel.", "cpu", c.CPU, c.System)
		s.gaugeOf("host_cpu_idle", "Percent of a core's time idle.", "cpu", c.CPU, c.Idle)
	}
	s.gauge("host_cpu_total_ticks", "MHz of all cores in use.", h.CPUTicksConsumed)
	for _, d := range h.DiskStats {
		s.gaugeOf("host_disk_size", "Bytes of a file system.", "disk", d.Device, float64(d.Size))
		s.gaugeOf("host_disk_used", "Bytes in use.", "disk", d.Device, float64(d.Used))
		s.gaugeOf("host_disk_available", "Bytes available.", "disk", d.Device, float64(d.Available))
		s.gaugeOf("host_disk_used_percent", "Percent of the bytes in use.", "disk", d.Device, d.UsedPercent)
		s.gaugeOf("host_disk_inodes_percent", "Percent of the inodes in use.", "disk", d.Device, d.InodesUsedPercent)
	}
}

// tasks emits the resource usage of every running task whose driver measures it.
func (f *collector) tasks(ctx context.Context, s *collection, runners []*alloc.Runner) {
	var wg sync.WaitGroup
	defer wg.Wait()
	room := make(chan struct{}, scrapeReaders)
	for _, r := range runners {
		if !r.EndedAt().IsZero() {
			continue
		}
		room <- struct{}{}
		wg.Go(func() {
			defer func() { <-room }()
			live, err := r.Live(ctx, "")
			if err != nil {
				return
			}
			for _, l := range live {
				d, err := r.Driver(ctx, l)
				if err != nil {
					continue
				}
				if usage, err := f.c.tasks.Read(ctx, d, l.ID); err == nil {
					s.task(r.Assigned().Alloc, l.Task, usage.ResourceUsage)
				}
			}
		})
	}
}

// task emits the metrics of one task.
func (s *collection) task(a *model.Allocation, task string, u *msg.ResourceUsage) {
	values := []string{a.ID, s.node.Name, a.JobID, a.Namespace, task, a.TaskGroup}
	gauge := func(name, help string, value float64) {
		d := prometheus.NewDesc("nomad_client_allocs_"+name, help, taskLabels, nil)
		s.out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, values...)
	}
	c, m := u.CpuStats, u.MemoryStats
	gauge("cpu_total_percent", "Percent of a core in use.", c.Percent)
	gauge("cpu_total_ticks", "MHz in use.", c.TotalTicks)
	gauge("cpu_user", "Percent of a core in user space.", c.UserMode)
	gauge("cpu_system", "Percent of a core in the kernel.", c.SystemMode)
	gauge("cpu_throttled_time", "Nanoseconds the task was throttled.", float64(c.ThrottledTime))
	gauge("cpu_throttled_periods", "Periods in which the task was throttled.", float64(c.ThrottledPeriods))
	gauge("memory_usage", "Bytes of memory in use.", float64(m.Usage))
	gauge("memory_max_usage", "Most bytes of memory ever in use.", float64(m.MaxUsage))
	gauge("memory_rss", "Bytes of memory that are not backed by files.", float64(m.RSS))
	gauge("memory_cache", "Bytes of memory that are backed by files.", float64(m.Cache))
	gauge("memory_swap", "Bytes swapped out.", float64(m.Swap))
	gauge("memory_kernel_usage", "Bytes of memory that the kernel uses for the task.", float64(m.KernelUsage))
	gauge("memory_kernel_max_usage", "Most bytes that the kernel ever used for the task.", float64(m.KernelMaxUsage))
	if a.AllocatedResources == nil || a.AllocatedResources.Tasks[task] == nil {
		return
	}
	given := a.AllocatedResources.Tasks[task]
	gauge("cpu_allocated", "MHz given to the task.", float64(given.Cpu.CpuShares))
	gauge("memory_allocated", "Bytes of memory given to the task.", float64(given.Memory.MemoryMB<<20))
}
