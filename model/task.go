package model

import (
	"time"

	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// Task is one process (or container) of a group.
type Task struct {
	Name            string
	Driver          string
	User            string
	Lifecycle       *TaskLifecycle
	Config          map[string]any
	Constraints     []*Constraint
	Affinities      []*Affinity
	Env             map[string]string
	Services        []*Service
	Resources       *Resources
	RestartPolicy   *RestartPolicy
	Meta            map[string]string
	KillTimeout     time.Duration
	LogConfig       *LogConfig
	Artifacts       []*TaskArtifact
	Vault           *Vault
	Consul          *Consul
	Templates       []*Template
	DispatchPayload *DispatchPayloadConfig
	VolumeMounts    []*VolumeMount
	CSIPluginConfig *TaskCSIPluginConfig `json:",omitempty"`
	Leader          bool
	ShutdownDelay   time.Duration
	KillSignal      string
	Kind            string
	ScalingPolicies []*ScalingPolicy
	Secrets         []*Secret
	Identity        *WorkloadIdentity
	Identities      []*WorkloadIdentity
	Actions         []*Action
	Schedule        *TaskSchedule
	// After each start, PostStart must succeed and then StartupCheck must pass. Until then the task is not ready, and its other
	// checks wait. If either fails, the task is restarted.
	PostStart    *TaskHook     `msg:",omitempty" json:",omitempty"`
	StartupCheck *ServiceCheck `msg:",omitempty" json:",omitempty"`
	// PreStop runs before the kill signal, within KillTimeout.
	PreStop *TaskHook `msg:",omitempty" json:",omitempty"`
	// FailsAlone lets the group's other main tasks run to their end when this one has failed.
	FailsAlone bool        `msg:",omitempty" json:",omitempty"`
	ImageCheck *ImageCheck `msg:",omitempty" json:",omitempty"`
}

// Lifecycle hooks.
const (
	HookPrestart  = "prestart"
	HookPoststart = "poststart"
	HookPoststop  = "poststop"
)

// TaskLifecycle places a task before, beside or after the main tasks.
type TaskLifecycle struct {
	Hook    string
	Sidecar bool
}

// LogConfig bounds a task's log files.
type LogConfig struct {
	MaxFiles      int
	MaxFileSizeMB int
	Disabled      bool
}

// TaskArtifact is fetched before the task starts.
type TaskArtifact struct {
	GetterSource   string
	GetterOptions  map[string]string
	GetterHeaders  map[string]string
	GetterMode     string
	GetterInsecure bool
	RelativeDest   string
	Chown          bool
}

// DirectoryMark is a file name. A template with that destination gives its mode and owner to the directory that it is in.
const DirectoryMark = ".steppe"

// RootsFiles is a directory in a task's secrets whose files are not given to the container's user.
const RootsFiles = "root.only"

// Template renders a file or the environment.
type Template struct {
	SourcePath   string
	DestPath     string
	EmbeddedTmpl string
	ChangeMode   string
	ChangeScript *ChangeScript
	ChangeSignal string
	Once         bool
	Splay        time.Duration
	Perms        string
	Uid          int // -1 = the task's user
	Gid          int
	LeftDelim    string
	RightDelim   string
	Envvars      bool
	VaultGrace   time.Duration
	Wait         *WaitConfig
	// ErrMissingKey says what an absent item of a variable causes: true an error, false an empty value, and nil a wait if it is printed.
	ErrMissingKey *bool
	// Directory makes DestPath a directory with the files that the template prints with toFile. They all change at once.
	Directory bool `json:",omitempty"`
}

// ChangeScript runs when a template changes.
type ChangeScript struct {
	Command          string
	Args             []string
	Timeout          time.Duration
	FailOnError      bool
	RunOnFirstRender bool
}

// WaitConfig delays a template's re-rendering.
type WaitConfig struct {
	Min time.Duration
	Max time.Duration
}

// Limit returns the longest wait: Max, or four times Min if Max is not set.
func (w *WaitConfig) Limit() time.Duration {
	if w.Max == 0 {
		return 4 * w.Min
	}
	return w.Max
}

// DispatchPayloadConfig names the file a dispatch payload is written to.
type DispatchPayloadConfig struct{ File string }

// VolumeMount makes a group's volume visible in a task.
type VolumeMount struct {
	Volume          string
	Destination     string
	ReadOnly        bool
	PropagationMode string
	SELinuxLabel    string
}

// TaskCSIPluginConfig makes a task a CSI plugin.
type TaskCSIPluginConfig struct {
	ID                  string
	Type                string
	MountDir            string
	StagePublishBaseDir string
	HealthTimeout       time.Duration
}

// Secret is a secret block, which names an external provider. It is parsed, but jobs that use it are rejected on submission.
type Secret struct {
	Name     string
	Provider string
	Path     string
	Config   map[string]any
	Env      map[string]string
}

// WorkloadIdentity is a token for a task or service.
type WorkloadIdentity struct {
	Name         string
	Audience     []string
	ChangeMode   string
	ChangeSignal string
	Env          bool
	File         bool
	Filepath     string
	ServiceName  string
	TTL          time.Duration
	ExtraClaims  []string
	// Kubernetes gives the task the files and the environment with which clients in a pod find the Kubernetes API.
	Kubernetes bool `msg:",omitempty" json:",omitempty"`
	// ServiceAccount makes it the token of a Kubernetes ServiceAccount of the job's namespace, with the rights of that account's roles.
	ServiceAccount string `msg:",omitempty" json:",omitempty"`
}

// Action is a command that can be run in a task on demand.
type Action struct {
	Name    string
	Command string
	Args    []string
}

// TaskSchedule restricts when a task runs.
type TaskSchedule struct{ Cron *TaskScheduleCron }

// TaskScheduleCron is the window of a TaskSchedule.
type TaskScheduleCron struct {
	Start    string
	End      string
	Timezone string
}

// InPod reports whether the task runs in a pod of containerd or CRI-O.
func (t *Task) InPod() bool {
	if t == nil {
		return false
	}
	_, inPod := footprint.Handler(t.Driver, t.Config)
	return inPod
}

// DefaultMaxKillTimeout is the longest kill_timeout that a node grants, unless its agent has a max_kill_timeout.
const DefaultMaxKillTimeout = time.Hour
