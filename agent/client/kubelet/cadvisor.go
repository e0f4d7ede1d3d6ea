package kubelet

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/procfs"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/netns"
)

// bufferBytes fits the longest file of a cgroup.
const bufferBytes = 16 << 10

func (n Node) cadvisor(p page) {
	p.gauge("machine_cpu_cores", "Logical cores.", int64(n.Cores))
	p.gauge("machine_memory_bytes", "Bytes of memory.", n.MemoryBytes)
	buf := make([]byte, bufferBytes)
	for _, pod := range n.Pods {
		for _, c := range pod.Containers {
			labels := pod.labels(c.Name, c.Image, "/"+c.Task)
			for _, reserved := range []bool{false, true} {
				if container(p.with(labels), c, n.Cgroups.Scope(pod.AllocID, c.Task, reserved), buf) {
					break
				}
			}
		}
		if pod.Network != "" {
			network(p, pod)
		}
	}
}

// labels returns the labels of a container. Series about the whole pod have no container's name, but some queries still demand an image.
func (pod Pod) labels(container, image, task string) prometheus.Labels {
	return prometheus.Labels{
		"namespace": pod.Namespace, "pod": pod.Name, "container": container, "image": image, "id": "/steppe/" + pod.AllocID + task, "name": pod.AllocID + task,
	}
}

// container measures a cgroup, and reports whether it is the one in which the container runs.
func container(p page, c Container, scope *cgroup.Scope, buf []byte) bool {
	meter := scope.Meter()
	if meter == nil {
		return false
	}
	defer meter.Close()
	counters, ok := meter.Read(buf)
	if !ok || counters.CPU == 0 { // a job can move its task to another cgroup, which leaves this one unused
		return false
	}
	u, _ := scope.Usage() // what is missing is negative
	p.put(prometheus.CounterValue, "container_cpu_usage_seconds_total", "Processor time used.", counters.CPU.Seconds())
	p.put(prometheus.CounterValue, "container_cpu_user_seconds_total", "Processor time in user space.", u.CPUUser.Seconds())
	p.put(prometheus.CounterValue, "container_cpu_system_seconds_total", "Processor time in the kernel.", u.CPUSystem.Seconds())
	p.put(prometheus.CounterValue, "container_cpu_cfs_throttled_seconds_total", "Time for which it was throttled.", counters.Throttled.Seconds())
	p.gauge("container_memory_working_set_bytes", "Memory in use, less the file cache that is not.", counters.WorkingSet)
	p.gauge("container_memory_usage_bytes", "Memory in use, with all file cache.", u.Usage)
	p.gauge("container_memory_rss", "Bytes of memory that are not backed by files.", u.RSS)
	p.gauge("container_memory_cache", "Bytes of file cache.", u.Cache)
	p.gauge("container_memory_swap", "Bytes swapped out.", u.Swap)
	p.gauge("container_spec_memory_limit_bytes", "The limit of its memory.", c.MemoryLimit)
	p.counter("container_oom_events_total", "Processes that were killed for lack of memory.", scope.OOMKills())
	p.counter("container_fs_reads_bytes_total", "Bytes read from all disks.", counters.Read)
	p.counter("container_fs_writes_bytes_total", "Bytes written to all disks.", counters.Written)
	p.gauge("container_start_time_seconds", "When it started.", c.Started.Unix())
	p.gauge("container_last_seen", "When it was last seen running.", time.Now().Unix())
	return true
}

func network(p page, pod Pod) {
	var interfaces procfs.NetDev
	_ = netns.Within(pod.Network, func() error { // on an error, the pod has just ended
		proc, err := procfs.NewFS("/proc/thread-self")
		if err == nil {
			interfaces, err = proc.NetDev()
		}
		return err
	})
	delete(interfaces, "lo")
	for name, line := range interfaces {
		p := p.with(pod.labels("", "pause", ""))
		p.labels["interface"] = name
		for direction, counts := range map[string][4]uint64{
			"receive":  {line.RxBytes, line.RxPackets, line.RxDropped, line.RxErrors},
			"transmit": {line.TxBytes, line.TxPackets, line.TxDropped, line.TxErrors},
		} {
			for i, unit := range []string{"bytes", "packets", "packets_dropped", "errors"} {
				p.counter("container_network_"+direction+"_"+unit+"_total", "A counter of the pod's network interface.", int64(counts[i]))
			}
		}
	}
}
