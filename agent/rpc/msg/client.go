package msg

import "time"

// AllocFileRequest reads the file system of an allocation. Path is relative to
// the allocation directory and cannot leave it.
type AllocFileRequest struct {
	QueryOptions
	AllocID string
	Path    string
	Offset  int64
	Limit   int64  // 0 = to the end
	Origin  string // start, end
	Follow  bool
}

// AllocLogsRequest reads a task's log across its rotated files.
type AllocLogsRequest struct {
	QueryOptions
	AllocID string
	Task    string
	Type    string // stdout, stderr
	Offset  int64
	Origin  string // start, end
	Follow  bool
}

// FileInfo describes a file of an allocation.
type FileInfo struct {
	Name        string
	IsDir       bool
	Size        int64
	FileMode    string
	ModTime     time.Time
	ContentType string
}

// FileInfosResponse is a directory (or the one file asked for).
type FileInfosResponse struct {
	QueryMeta
	Files []*FileInfo
}

// FileFrame is a piece of a file or log; the JSON form is the API's. An empty
// one is a heartbeat.
type FileFrame struct {
	Offset    int64  `json:",omitempty"` // position after Data
	Data      []byte `json:",omitempty"`
	File      string `json:",omitempty"`
	FileEvent string `json:",omitempty"` // "file deleted", "file truncated"
}

// AllocRestartRequest restarts one task, or all of an allocation.
type AllocRestartRequest struct {
	WriteOptions
	// Direct is set if no server has seen the request.
	Direct   bool `msg:",omitempty"`
	AllocID  string
	TaskName string
	AllTasks bool // also restart tasks that have ended
}

// AllocSignalRequest signals one task, or all ("").
type AllocSignalRequest struct {
	WriteOptions
	AllocID string
	Task    string
	Signal  string
}

// AllocStatsResponse is the resource usage of an allocation, as JSON of the API.
type AllocStatsResponse struct {
	QueryMeta
	Stats *AllocResourceUsage
}

// AllocResourceUsage sums up an allocation's tasks. Timestamp in unix ns.
type AllocResourceUsage struct {
	ResourceUsage *ResourceUsage
	Tasks         map[string]*TaskResourceUsage
	Timestamp     int64
}

// TaskResourceUsage is one task's usage.
type TaskResourceUsage struct {
	ResourceUsage *ResourceUsage
	Timestamp     int64
	Pids          map[string]*ResourceUsage
}

// ResourceUsage is the resource usage of a process or a group.
type ResourceUsage struct {
	MemoryStats *MemoryStats
	CpuStats    *CpuStats
	DeviceStats []map[string]any
}

// MemoryStats is memory usage, in bytes.
type MemoryStats struct {
	RSS, Cache, Swap, Usage, MaxUsage, KernelUsage, KernelMaxUsage uint64
	Measured                                                       []string
}

// CpuStats is CPU usage, in percent of a core and in MHz ticks.
type CpuStats struct {
	SystemMode, UserMode, TotalTicks, Percent float64
	ThrottledPeriods, ThrottledTime           uint64
	Measured                                  []string
}

// NodeStatsRequest reads a machine's usage.
type NodeStatsRequest struct {
	QueryOptions
	NodeID string
}

// HostStats is a machine's usage as the API's JSON.
type HostStats struct {
	Timestamp        int64
	Memory           *HostMemoryStats
	CPU              []*HostCPUStats
	DiskStats        []*HostDiskStats
	AllocDirStats    *HostDiskStats
	Uptime           uint64
	CPUTicksConsumed float64
	DeviceStats      []map[string]any `json:",omitempty" msg:",omitempty"`
}

// HostMemoryStats is a machine's memory usage, in bytes.
type HostMemoryStats struct{ Total, Available, Used, Free uint64 }

// HostCPUStats is a machine's CPU usage, in percent.
type HostCPUStats struct {
	CPU                                     string
	User, System, Idle, Total, TotalPercent float64
}

// HostDiskStats is a disk's usage, in bytes and percent.
type HostDiskStats struct {
	Device, Mountpoint             string
	Size, Used, Available          uint64
	UsedPercent, InodesUsedPercent float64
}

// HostStatsResponse carries HostStats.
type HostStatsResponse struct {
	QueryMeta
	Stats *HostStats
}

// ClientGCRequest garbage-collects a node's ended allocation now, or all of them if AllocID is "".
type ClientGCRequest struct {
	WriteOptions
	NodeID  string
	AllocID string
}

// NodeMetaRequest changes a node's metadata, or only reads it if Meta is nil. A nil value removes the key, even
// one from the agent's configuration.
type NodeMetaRequest struct {
	WriteOptions
	NodeID string
	Meta   map[string]*string
}

// NodeMetaResponse is a node's metadata: the effective set, the keys set at run time (nil if removed), and the
// keys from the agent's configuration.
type NodeMetaResponse struct {
	Meta    map[string]string
	Dynamic map[string]*string
	Static  map[string]string
}

// AllocChecksResponse lists an allocation's running checks.
type AllocChecksResponse struct {
	QueryMeta
	Checks []*CheckResult
}

// CheckResult is a check's status and its newest result.
type CheckResult struct {
	ID         string
	Check      string
	Group      string // the allocation's name
	Task       string
	Service    string
	OnUpdate   string
	Status     string // such as model.CheckPassing
	Output     string
	StatusCode int   // the response status of an http check
	Timestamp  int64 // unix seconds
}
