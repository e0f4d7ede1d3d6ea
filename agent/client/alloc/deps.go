package alloc

import (
	"context"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/client/artifact"
	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/csi"
	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/device"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/report"
	"github.com/steppe-project/steppe/agent/client/watch"
	"github.com/steppe-project/steppe/agent/client/written"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Drivers gives access to the node's drivers. *driverset.Set implements it.
type Drivers interface {
	// Use starts a driver, and keeps it running until ctx ends.
	Use(ctx context.Context, name string)
	Get(ctx context.Context, name string) (*driverset.Driver, error)
}

// Gate delays allocations after a reboot until the groups that they depend on run again. Its methods may be called
// from any goroutine.
type Gate interface {
	// Holds reports whether an allocation must wait.
	Holds(allocID string) bool
	// Open stops delaying an allocation. It is called when the allocation's tasks turn out to have survived the reboot.
	Open(allocID string)
}

// openGate is a Gate that delays nothing.
type openGate struct{}

func (openGate) Holds(string) bool { return false }
func (openGate) Open(string)       {}

// Deps are the parts of the agent that runners use.
type Deps struct {
	DB      *db.DB
	Drivers Drivers
	Reports *report.Queue
	// Node returns the current node. Callers must not modify it.
	Node   func() *model.Node
	Region string
	// Base is the parent directory of the allocation directories.
	Base string
	// HostEnv is the part of the agent's environment that tasks may inherit.
	HostEnv map[string]string
	// Artifacts limits the downloads of artifact blocks.
	Artifacts artifact.Config
	// MaxKillTimeout is the upper limit of a task's kill_timeout.
	MaxKillTimeout time.Duration
	// ParallelStarts is the number of a namespace's tasks that may be starting at the same time. All namespaces
	// together may have twice as many.
	ParallelStarts int
	// Cgroups, if set, is told of starts, and run by the Set.
	Cgroups *cgroup.Warmer
	// Lease returns the time since the servers last confirmed the node's lease, and the duration of a lease. If it
	// is nil, the lease never expires.
	Lease func() (silent, lasts time.Duration)
	// Foreign, if set, is called with true when the connected servers belong to a different cluster than the one that
	// assigned the node's allocations, and with false when that ends.
	Foreign func(bool)
	// Boot is set if the machine has rebooted since the agent last ran. Tasks are then assumed to be gone unless
	// their driver still finds them.
	Boot bool
	// Gate delays allocations after a reboot. It may be nil.
	Gate Gate
	// Devices reserves the devices of tasks. It may be nil if no task has any.
	Devices *device.Set
	// CSI runs plugins and mounts volumes. It may be nil if no allocation has any. Attacher must include it.
	CSI *csi.Manager
	// Attacher sets up the networks and volumes of allocations. It may be nil.
	Attacher attach.Provider
	// Withdrawn waits, with a timeout of its own, until all nodes have stopped routing to these service
	// registrations. It is called once the report that removes them is queued. If it is nil, tasks stop without
	// waiting.
	Withdrawn func(ctx context.Context, allocID string, registrationIDs []string)
	// Sign asks the servers for a token of a task's identity.
	Sign func(context.Context, *msg.IdentityRequest) (*msg.IdentityResponse, error)
	// IdentityEpoch, if set, returns a number that changes when all tokens become void, and a channel that is closed then.
	IdentityEpoch func() (uint64, <-chan struct{})
	// TaskConns receives the connections that tasks make to secrets/api.sock. If it is nil, tasks get no socket.
	TaskConns chan<- net.Conn
	// Watcher watches variables and services for templates, and asks the leader for permission to restart a task when
	// they change.
	Watcher *watch.Watcher
	// RegistryLogin asks the servers for the credentials to pull a task's image. It may be nil.
	RegistryLogin func(context.Context, *msg.RegistryLoginRequest) (*msg.RegistryLogin, error)
	// PodLinks asks a server for the Services of a pod's namespace. It may be nil.
	PodLinks func(context.Context, *msg.PodLinksRequest) (*msg.PodLinksResponse, error)
	// FetchImage downloads a task's image from the servers. If the cluster stores the image, it returns the digest even when
	// the download fails. If not, it fails with CodeNotFound. FetchImage may be nil.
	FetchImage func(context.Context, *msg.ImageFetchRequest, func(plugins.ImageProgress)) (digest string, err error)
	// FetchDisk streams the ephemeral disk of allocation from, which is on another node, into read.
	FetchDisk func(ctx context.Context, allocID, from string, read func(io.Reader) error) error
	// Written keeps the files of containers that have ended, and WrittenSource has those of all nodes. Both may be nil.
	Written       *written.Store
	WrittenSource written.Source
	// Sweep kills the processes that are left in a task's control group when no driver knows the task any more.
	Sweep func(allocID, task string) error
	// End kills a task whose driver is gone, and reports whether it has certainly ended. It may be nil.
	End func(context.Context, *plugins.TaskConfig) bool
	// KeepLogs is called before an allocation's directory is removed, which an error prevents. It may be nil.
	KeepLogs func(context.Context, *Runner) error
	// GrowVolumes gives the volumes of a running allocation the sizes of its claims. It may be nil.
	GrowVolumes func(context.Context, []*model.VolumeClaim) error
	// Processes returns the process ids of a task. It may be nil.
	Processes func(allocID, task string) []int
	// Converse runs a command in a task, and fails unless it succeeds.
	Converse func(ctx context.Context, allocID, task string, command []string, in io.Reader, out io.Writer) error
	// Place creates the control groups that third-party drivers expect to exist.
	Place  func(allocID, task string, reserved bool) error
	Logger *slog.Logger

	starts *keylock.Pool // limits concurrent task starts, by namespace
	// assigned is set once the servers have sent this run of the agent its full set of allocations.
	assigned *atomic.Bool
	// digestOf returns the image digest that other instances of the same job version use for a task.
	digestOf func(b build, task string) string
}

const (
	// startGrace is how long a running StartTask call may go on when the agent shuts down or the task is to stop.
	// Cancelling it at once would leave it unclear whether the task runs.
	startGrace = 5 * time.Second
	// callTimeout bounds driver calls that should return at once.
	callTimeout = 30 * time.Second
	// retryPause is the delay between attempts to stop or recover a task.
	retryPause = 500 * time.Millisecond
	// recoverPause is about how long a restarted driver needs to recover a task.
	recoverPause = 20 * time.Millisecond
	// waitNotice is how long a task may wait, for an earlier allocation or for the leader's permission to restart,
	// before a task event reports the wait.
	waitNotice = 5 * time.Second
	// mailbox is the capacity of a runner's event queue.
	mailbox = 16
	// maxFixpoint limits the rounds of Core.Settle. Every round advances at least one task, so the limit is only a
	// guard against bugs.
	maxFixpoint = 1000
)
