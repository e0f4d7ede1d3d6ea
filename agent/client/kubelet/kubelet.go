// Package kubelet measures a node's containers under the names and labels that a kubelet and its cAdvisor give them, so
// that the dashboards and alerts that were written for Kubernetes work.
//
// Contract and invariants:
//
//   - It measures only during a scrape, and keeps nothing between scrapes.
//   - What cannot be measured is left out, and never reported as zero.
//
// Example:
//
//	text, err := kubelet.Node{Name: "n1", Pods: pods}.Metrics("/metrics/cadvisor")
package kubelet

import (
	"bytes"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/model"
)

// Node is what runs on a node at the time of a scrape.
type Node struct {
	Name        string
	Cores       int
	MemoryBytes int64
	Pods        []Pod
	Cgroups     *cgroup.Tree
}

// Pod is an allocation that has a running task.
type Pod struct {
	Namespace, Name, AllocID string
	// Network is the path of its network namespace, or "" on the machine's network.
	Network    string
	Containers []Container
	// Claims has the directory of each of its host volumes, by the name of the PersistentVolumeClaim.
	Claims map[string]string
}

// Container is a running task.
type Container struct {
	Name, Task, Image string
	Started           time.Time
	MemoryLimit       int64
}

// Metrics returns the page at one of a kubelet's paths, in Prometheus' text format.
func (n Node) Metrics(path string) ([]byte, error) {
	var collect func(page)
	switch path {
	case "/metrics":
		collect = n.kubelet
	case "/metrics/cadvisor":
		collect = n.cadvisor
	case "/metrics/probes": // probes are not counted, but a missing page would raise the alert for a target that is down
		return nil, nil
	default:
		return nil, model.Errorf(model.CodeNotFound, "a node has only /metrics, /metrics/cadvisor and /metrics/probes")
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector(collect))
	families, err := registry.Gather()
	if len(families) == 0 { // one bad series, such as one whose image is no valid text, must not hide the others
		return nil, err
	}
	var text bytes.Buffer
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(&text, family); err != nil {
			return nil, err
		}
	}
	return text.Bytes(), nil
}

// collector is a prometheus.Collector that describes nothing, because its metrics depend on the machine.
type collector func(page)

// Describe implements prometheus.Collector.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (collect collector) Collect(out chan<- prometheus.Metric) { collect(page{out: out}) }

// page receives the series that have the same labels.
type page struct {
	out    chan<- prometheus.Metric
	labels prometheus.Labels
}

func (p page) with(labels prometheus.Labels) page { return page{p.out, labels} }

// put adds a series, unless its value is negative, which means that it was not measured.
func (p page) put(kind prometheus.ValueType, name, help string, value float64) {
	if value < 0 {
		return
	}
	if m, err := prometheus.NewConstMetric(prometheus.NewDesc(name, help, nil, p.labels), kind, value); err == nil {
		p.out <- m
	}
}

func (p page) gauge(name, help string, value int64) {
	p.put(prometheus.GaugeValue, name, help, float64(value))
}

func (p page) counter(name, help string, value int64) {
	p.put(prometheus.CounterValue, name, help, float64(value))
}

func (n Node) kubelet(p page) {
	containers := 0
	measured := map[[2]string]bool{} // pods can share a claim
	for _, pod := range n.Pods {
		containers += len(pod.Containers)
		for claim, dir := range pod.Claims {
			if key := [2]string{pod.Namespace, claim}; !measured[key] {
				measured[key] = true
				volume(p.with(prometheus.Labels{"namespace": pod.Namespace, "persistentvolumeclaim": claim}), dir)
			}
		}
	}
	p.with(prometheus.Labels{"node": n.Name}).gauge("kubelet_node_name", "The node's name.", 1)
	p.gauge("kubelet_running_pods", "Pods that have a running container.", int64(len(n.Pods)))
	p.with(prometheus.Labels{"container_state": "running"}).gauge("kubelet_running_containers", "Running containers.", int64(containers))
}

// volume measures the file system of a volume. For one without a size, that is the node's disk.
func volume(p page, dir string) {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil {
		return
	}
	const prefix = "kubelet_volume_stats_"
	p.gauge(prefix+"capacity_bytes", "Size of the volume's file system.", int64(fs.Blocks)*fs.Bsize)
	p.gauge(prefix+"available_bytes", "Bytes that can still be written.", int64(fs.Bavail)*fs.Bsize)
	p.gauge(prefix+"used_bytes", "Bytes in use.", int64(fs.Blocks-fs.Bfree)*fs.Bsize)
	if fs.Files > 0 { // btrfs has no fixed number of inodes
		p.gauge(prefix+"inodes", "Inodes of the volume's file system.", int64(fs.Files))
		p.gauge(prefix+"inodes_free", "Free inodes.", int64(fs.Ffree))
		p.gauge(prefix+"inodes_used", "Inodes in use.", int64(fs.Files-fs.Ffree))
	}
}
