// Package usage describes the resource usage of tasks, groups and nodes and the traffic of routes, and keeps their history in ring buffers.
//
// Contract and invariants:
//
//   - A value that was not measured is a gap: NaN in memory, and null or absent in JSON. It never becomes 0.
//   - A History has a value for every 10 seconds of an hour, and for every minute of a day.
//   - A ring takes memory only for the time that it has seen, and none while its value has not changed.
//   - Nothing here is part of the replicated state.
//
// Example:
//
//	h := usage.NewHistory()
//	h.Add(now, sample)
//	series := h.Read(now, usage.Window{Since: time.Hour, Points: 30})
package usage

import (
	"time"
)

// Metric is the index of a value in a sample. Samples are sent between agents, so new metrics must be added at the end.
type Metric int

// The metrics. The figure of a group is the sum of its tasks' figures.
const (
	// CPU is in MHz, as in a job's resources.
	CPU Metric = iota
	// Memory is the working set in bytes: all memory but the cached files that have not been used lately.
	Memory
	// Throttled is the time for which a CPU limit throttled the task, in seconds per second.
	Throttled
	// NetworkIn, NetworkOut, DiskRead and DiskWrite are in bytes a second.
	NetworkIn
	NetworkOut
	DiskRead
	DiskWrite
	// Instances is the number of allocations that were measured in a group or on a node.
	Instances

	// The metrics from here to InFlight describe routes. Requests and Errors (5xx responses) are rates per second.
	Requests
	Errors
	// Latency is the mean time to the end of an answer, and Latency95 its 95th percentile, both in milliseconds.
	Latency
	Latency95
	// InFlight is the mean number of requests that are waiting for an instance or being served by one.
	InFlight

	// MemoryWait and DiskWait are the time for which a process of the task waited for memory or for a disk, in seconds per second.
	MemoryWait
	DiskWait

	metrics
)

var names = [metrics]string{
	"CPU", "Memory", "Throttled", "NetworkIn", "NetworkOut", "DiskRead", "DiskWrite", "Instances",
	"Requests", "Errors", "Latency", "Latency95", "InFlight", "MemoryWait", "DiskWait",
}

// String returns the metric's key in JSON.
func (m Metric) String() string { return names[m] }

// Figures maps metric names to their values at one moment.
type Figures map[string]float64

// Series is a stretch of history. Value i is the mean of the Step that begins at Start + i × Step.
type Series struct {
	Start time.Time
	Step  time.Duration
	// Values are by the name of their metric. A metric that has only gaps is absent.
	Values map[string]Values
}

// Group is the usage of all instances of a task group. The launches of a periodic or parameterized job count
// as that job's.
type Group struct {
	Namespace, JobID, Group string
	// Now is the current usage. It is empty if no instance is being measured.
	Now Figures
	// Requested is the CPU and memory that the measured tasks were given.
	Requested Figures
	History   Series
	// Instances and Advice are set only if one job was asked for.
	Instances []*Instance `json:",omitempty"`
	Advice    []*Advice   `json:",omitempty"`
}

// Namespace is what all measured tasks of a namespace have used and reserved.
type Namespace struct {
	Namespace string
	// Reserved has only CPU and Memory.
	Used, Reserved Series
	// Measured is for how long in the window a task of the namespace was measured. MeanUsed and MeanReserved are means over that time.
	Measured               time.Duration
	MeanUsed, MeanReserved Figures
}

// Instance is the newest sample of an allocation.
type Instance struct {
	AllocID, Name, Group, NodeID, NodeName string
	// Time is when a server received the sample.
	Time time.Time
	// Tasks is keyed by task name. The traffic of a shared network is attributed to the first of its tasks.
	Tasks map[string]Figures
	// Scraped holds the readings of the custom metrics in the group's scaling block, which nodes scrape.
	Scraped []Reading `json:",omitempty"`
}

// Task is the usage of one task of an allocation, as its node remembers it.
type Task struct {
	Name    string
	History Series
}

// Node is the usage of a whole machine, including what runs outside of Steppe.
type Node struct {
	ID, Name string
	// Now is the current usage. It is empty if the node is not reporting.
	Now Figures
	// Capacity is the machine's CPU and memory.
	Capacity Figures
	History  Series
}

// Report holds the usage that a node measured in one round of sampling.
type Report struct {
	Node  Values
	Tasks []TaskSample
	// Ingress is nil if the node has no request statistics.
	Ingress *IngressReport
	// Scraped includes a counter only after its second scrape, since a rate needs two readings.
	Scraped []Reading
	// Logs is a logsearch.Filter of the logs on the node. It travels here because reports reach every server without Raft.
	Logs []byte
}

// Reading is the newest value of a metric that a node scrapes from an allocation.
type Reading struct {
	AllocID string `json:"-"`
	// Metric is the Name of a model.ScalingMetric, which is unique in its group.
	Metric string
	// Value is finite and not negative. It is meaningless if Problem is set.
	Value   float64
	Problem string `json:",omitempty"`
}

// TaskSample is the sample of one running task.
type TaskSample struct {
	AllocID, Task string
	Values        Values
	// Held is the memory in bytes that the kernel cannot take back from the task, so without cached files. It is 0 if unknown.
	Held int64 `msg:",omitempty"`
}
