package plugins

import (
	"context"
	"errors"
	"io"
	"strconv"
	"time"
)

// APIVersion is the plugin API version that driver and device plugins
// announce and the host requires (compat: "v0.1.0" is the only one in use).
const APIVersion = "v0.1.0"

// ErrTaskNotFound is returned by every task call with an unknown id. On the
// wire it travels as its text, which third-party plugins use too.
var ErrTaskNotFound = errors.New("task not found for given id")

// ErrUnavailable is wrapped by the errors of calls that did not reach a plugin
// process or lost it: the process died, is starting, or has been stopped.
var ErrUnavailable = errors.New("plugin process is not reachable")

// Driver runs tasks of one kind on one machine. Implementations must be safe for concurrent use. A driver needs no
// durable state: everything that it needs to recover a task is in the TaskHandle that StartTask returns and
// RecoverTask receives.
//
// Driver combines the required interfaces below. The host discovers the optional ones (SignalTasker, ExecTasker,
// EventSource, NetworkCreator) through Capabilities.
type Driver interface {
	Base
	// Capabilities are constant for the life of the process.
	Capabilities(ctx context.Context) (*Capabilities, error)
	// TaskConfigSchema describes the task's config block.
	TaskConfigSchema(ctx context.Context) (*Spec, error)
	Fingerprinter
	TaskRunner
	TaskObserver
}

// Base holds the methods that plugins of every type implement.
type Base interface {
	PluginInfo(ctx context.Context) (*Info, error)
	// ConfigSchema describes the agent's plugin "name" { config {} } block; a
	// nil Spec means that no configuration is accepted.
	ConfigSchema(ctx context.Context) (*Spec, error)
	// SetConfig is called once before anything but PluginInfo and ConfigSchema.
	SetConfig(ctx context.Context, c *Config) error
}

// Fingerprinter reports what the driver can do on this machine.
type Fingerprinter interface {
	// Fingerprint sends one Fingerprint at once and another whenever something
	// changes, until ctx ends or an error closes the channel.
	Fingerprint(ctx context.Context) (<-chan *Fingerprint, error)
}

// TaskRunner starts, recovers and stops tasks.
type TaskRunner interface {
	// StartTask returns once the task is running. An error marked with Recoverable is temporary, and the caller
	// retries according to the restart policy.
	StartTask(ctx context.Context, c *TaskConfig) (*TaskHandle, *NetworkOverride, error)
	// RecoverTask takes over a task that an earlier process started; idempotent.
	RecoverTask(ctx context.Context, h *TaskHandle) error
	// StopTask sends signal (the driver's default if empty), waits up to timeout
	// and then kills the task and all its children. The task stays inspectable.
	StopTask(ctx context.Context, id string, timeout time.Duration, signal string) error
	// DestroyTask forgets a task and frees its resources. It fails for a running task unless force is set, in
	// which case it kills the task first.
	DestroyTask(ctx context.Context, id string, force bool) error
}

// TaskObserver reports the status and resource usage of tasks.
type TaskObserver interface {
	// WaitTask blocks until the task has exited, and returns at once if it already has. It may be called many times.
	WaitTask(ctx context.Context, id string) (*ExitResult, error)
	InspectTask(ctx context.Context, id string) (*TaskStatus, error)
	// TaskStats sends usage every interval until the task exits or ctx ends.
	TaskStats(ctx context.Context, id string, interval time.Duration) (<-chan *TaskUsage, error)
}

// SignalTasker is implemented by drivers with Capabilities.SendSignals.
type SignalTasker interface {
	SignalTask(ctx context.Context, id, signal string) error
}

// ExecTasker is implemented by drivers with Capabilities.Exec.
type ExecTasker interface {
	// ExecTask runs command inside the task and returns its output (each stream
	// bounded by MaxExecOutput).
	ExecTask(ctx context.Context, id string, command []string, timeout time.Duration) (*ExecResult, error)
	// ExecTaskStreaming runs command with the streams of opts attached and
	// returns its exit status.
	ExecTaskStreaming(ctx context.Context, id string, opts *ExecOptions) (*ExitResult, error)
}

// EventSource is implemented by drivers that emit events for their tasks.
type EventSource interface {
	TaskEvents(ctx context.Context) (<-chan *TaskEvent, error)
}

// NetworkCreator is implemented by drivers with Capabilities.MustCreateNetwork.
type NetworkCreator interface {
	CreateNetwork(ctx context.Context, allocID, hostname string) (spec *NetworkIsolation, created bool, err error)
	DestroyNetwork(ctx context.Context, allocID string, spec *NetworkIsolation) error
}

// Lifecycle is implemented by plugins that prepare after SetConfig or clean up before their process is stopped.
// Neither call affects running tasks.
type Lifecycle interface {
	Init(ctx context.Context) error
	Shutdown(ctx context.Context) error
}

// MaxExecOutput bounds each stream of a non-streaming ExecTask, in bytes.
const MaxExecOutput = 1 << 20

// PluginType is the kind of contract a plugin implements.
type PluginType int

// The plugin types, with their values in the wire protocol.
const (
	TypeUnknown PluginType = 0
	TypeDriver  PluginType = 2
	TypeDevice  PluginType = 3
	TypeNetwork PluginType = 100
	TypeStorage PluginType = 101
)

// Info names a plugin. Version is a semantic version.
type Info struct {
	Type        PluginType
	Name        string
	Version     string
	APIVersions []string
}

// Config is the argument of SetConfig. Msgpack is the plugin's own configuration, encoded as one msgpack map that
// has every key of its Spec (see compat/plugins).
type Config struct {
	Msgpack    []byte
	APIVersion string
	MinPort    int
	MaxPort    int
	Topology   *Topology
}

// Topology describes the machine's processors, for drivers that compute shares.
type Topology struct {
	NodeIDs   []uint32
	Distances [][]uint32 // square matrix with len(NodeIDs) rows and columns
	Cores     []Core
	// OverrideTotalMHz and WithheldMHz come from the agent's configuration.
	OverrideTotalMHz uint64
	WithheldMHz      uint64
}

// Core is one logical processor; speeds in MHz, 0 = unknown.
type Core struct {
	SocketID, NodeID, CoreID          uint32
	Efficiency                        bool
	Disabled                          bool
	BaseSpeed, MaxSpeed, GuessedSpeed uint64
}

// FSIsolation says how a driver confines a task's view of the file system.
type FSIsolation int

// File system isolation modes.
const (
	FSNone FSIsolation = iota
	FSChroot
	FSImage
	FSUnveil
)

// NetMode is a network isolation mode a driver supports.
type NetMode int

// Network isolation modes.
const (
	NetHost NetMode = iota
	NetGroup
	NetTask
	NetNone
)

// Capabilities are a driver's constant properties.
type Capabilities struct {
	SendSignals          bool
	Exec                 bool
	FSIsolation          FSIsolation
	NetModes             []NetMode
	MustCreateNetwork    bool
	NoMounts             bool
	DisableLogCollection bool
	DynamicWorkloadUsers bool
	// RotatesLogs is true if the driver itself writes and rotates the log files that TaskConfig.Logs describes.
	// The host then creates no FIFOs. It is a Steppe extension of the protocol, which third-party plugins leave
	// false.
	RotatesLogs bool
	// Images is true if the driver implements ImageKeeper. It is a Steppe extension.
	Images bool
	// ExecOverrides is true if the driver honors User, WorkDir and Env of ExecOptions. It is a Steppe extension.
	ExecOverrides bool
	// ContainerEdits is true if the driver applies TaskConfig.ContainerEdits. It is a Steppe extension.
	ContainerEdits bool
}

// Health of a driver on this machine.
type Health int

// Health states, with their values in the wire protocol.
const (
	Undetected Health = iota
	Unhealthy
	Healthy
)

// Fingerprint reports a driver's health and attributes on this machine.
type Fingerprint struct {
	Attributes  map[string]Attribute
	Health      Health
	Description string
	Err         error
}

// Attribute is a typed value with an optional unit. Exactly one field is set.
type Attribute struct {
	Float  *float64
	Int    *int64
	String *string
	Bool   *bool
	Unit   string
}

// Text is the value with its unit.
func (a Attribute) Text() string {
	var text string
	switch {
	case a.String != nil:
		text = *a.String
	case a.Bool != nil:
		text = strconv.FormatBool(*a.Bool)
	case a.Int != nil:
		text = strconv.FormatInt(*a.Int, 10)
	case a.Float != nil:
		text = strconv.FormatFloat(*a.Float, 'g', -1, 64)
	}
	if a.Unit != "" {
		text += " " + a.Unit
	}
	return text
}

// TaskConfig is everything a driver needs to start one task.
type TaskConfig struct {
	ID               string // <alloc id>/<task>/<8 hex>
	Name             string
	AllocID          string
	JobID            string
	JobName          string
	ParentJobID      string
	GroupName        string
	Namespace        string
	NodeID           string
	NodeName         string
	Msgpack          []byte // the task's config block, encoded from TaskConfigSchema
	Env              map[string]string
	DeviceEnv        map[string]string
	Resources        *Resources
	Mounts           []*Mount
	Devices          []*DeviceNode
	User             string
	AllocDir         string // holds alloc/ and <task>/
	StdoutPath       string // FIFO to write to, or /dev/null; unused when Logs is set
	StderrPath       string
	Logs             *LogRotation
	NetworkIsolation *NetworkIsolation
	DNS              *DNSConfig
	// ImageDigest is the digest of the image that PullImage returned for this start.
	ImageDigest string
	// Confined is always true for a new task. It is false in the handle of one that was started for a job of Steppe 0.1.
	Confined bool
	// ContainerEdits holds the changes that CDI files require for the task's devices: the mounts, devices, device rules, groups
	// and hooks of an OCI runtime configuration, as JSON. Drivers without Capabilities.ContainerEdits get Mounts and Devices
	// instead.
	ContainerEdits []byte `json:",omitempty"`
}

// LogRotation tells a driver with RotatesLogs where to write output:
// Dir/<Name>.stdout.N and .stderr.N, N rising, at most MaxFiles of MaxBytes each.
type LogRotation struct {
	Dir      string
	Name     string
	MaxFiles int
	MaxBytes int64
}

// Resources granted to a task.
type Resources struct {
	CPUShares   int64 // MHz
	MemoryMB    int64
	MemoryMaxMB int64 // 0 = MemoryMB
	Linux       *LinuxResources
	Ports       []PortMapping
	Networks    []TaskNetwork
}

// TaskNetwork is a network assigned to a single task rather than its group. It is an older form that some drivers still read.
// Its ports set only Label and Value.
type TaskNetwork struct {
	Device, CIDR, IP        string
	MBits                   int
	ReservedPorts, DynPorts []PortMapping
}

// LinuxResources are the kernel's view of Resources.
type LinuxResources struct {
	CPUPeriod        int64 // microseconds
	CPUQuota         int64
	CPUShares        int64
	MemoryLimitBytes int64
	OOMScoreAdj      int64
	CpusetCPUs       string
	CpusetCgroup     string // path, see compat/plugins 1.9
	PercentTicks     float64
}

// PortMapping is one port of the allocation.
type PortMapping struct {
	Label  string
	Value  int
	To     int
	HostIP string
}

// Mount is a bind mount; PropagationMode is private, host-to-task or bidirectional.
type Mount struct {
	TaskPath, HostPath string
	ReadOnly           bool
	PropagationMode    string
	SELinuxLabel       string
	RequestName        string // the volume's name, if the mount is a volume
	// Seed initializes an empty volume with the files and owner that the image has at the mount point.
	Seed bool
	// Named, if set instead of TaskPath, is the name by which the task's config mounts the volume. Only drivers
	// with Capabilities.Images get such mounts.
	Named string
}

// DeviceNode is a device file made visible in the task.
type DeviceNode struct {
	TaskPath, HostPath string
	Permissions        string // subset of "rwm"
}

// NetworkIsolation is a network namespace that the task joins.
type NetworkIsolation struct {
	Mode     NetMode
	Path     string
	Labels   map[string]string
	Hostname string
	Address  string // the address of Hostname, for /etc/hosts
}

// DNSConfig overrides /etc/resolv.conf.
type DNSConfig struct{ Servers, Searches, Options []string }

// TaskState is the driver's view of a task.
type TaskState int

// Task states, with their values in the wire protocol.
const (
	StateUnknown TaskState = iota
	StateRunning
	StateExited
)

// TaskHandle lets a driver recover a task after a restart. DriverState is opaque to the host.
type TaskHandle struct {
	Version     int
	Config      *TaskConfig
	State       TaskState
	DriverState []byte
}

// NetworkOverride is an address that the driver itself has assigned to a task.
type NetworkOverride struct {
	PortMap       map[string]int
	IP            string
	AutoAdvertise bool
}

// ExitResult describes how a task ended. Err is the driver's explanation for the job's author, such as "out of
// memory: killed at 64 MB".
type ExitResult struct {
	ExitCode  int
	Signal    int
	OOMKilled bool
	Err       string
}

// TaskStatus is a driver's report on one task.
type TaskStatus struct {
	ID          string
	Name        string
	State       TaskState
	StartedAt   time.Time
	CompletedAt time.Time
	Exit        *ExitResult
	Attributes  map[string]string // e.g. "pid"
	Network     *NetworkOverride
}

// TaskUsage is one sample of a task's resource use.
type TaskUsage struct {
	Timestamp time.Time
	Total     Usage
	ByPID     map[string]Usage
}

// Usage is the resource usage of one process or of a whole task. The Measured fields name the valid values.
type Usage struct {
	CPU    CPUUsage
	Memory MemoryUsage
}

// CPUUsage is CPU usage in percent of one core, and in MHz (TotalTicks). Third-party drivers may report NaN.
type CPUUsage struct {
	SystemMode, UserMode, TotalTicks, Percent float64
	ThrottledPeriods, ThrottledTime           uint64
	Measured                                  []string
}

// MemoryUsage is the memory that a task or process uses, in bytes.
type MemoryUsage struct {
	RSS, Cache, Swap, Usage, MaxUsage, KernelUsage, KernelMaxUsage uint64
	Measured                                                       []string
}

// ExecResult is the output and exit status of a non-streaming ExecTask.
type ExecResult struct {
	Stdout, Stderr []byte
	Exit           ExitResult
}

// ExecOptions holds the command and the streams of a streaming exec. Resize may be nil.
type ExecOptions struct {
	Command        []string
	TTY            bool
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Resize         <-chan TermSize
	// User and WorkDir replace the task's, and Env is added to its variables. They are set only
	// for a driver with Capabilities.ExecOverrides.
	User, WorkDir string
	Env           map[string]string
}

// TermSize is the size of a terminal, in character cells.
type TermSize struct{ Height, Width int }

// TaskEvent is a driver's message about a task, for the job's author.
type TaskEvent struct {
	TaskID, AllocID, TaskName string
	Timestamp                 time.Time
	Message                   string
	Annotations               map[string]string
}
