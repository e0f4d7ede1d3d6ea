// Package host is the agent's side of plugin processes. It finds, starts, configures, supervises and stops them
// using hashicorp/go-plugin, and encodes their configurations.
//
//	s, err := host.NewSupervisor(host.SupervisorConfig{
//		Options: host.Options{Name: "raw_exec", Path: host.Self, Args: []string{"plugin", "raw_exec"}, Detach: true},
//		Saved:   reattach, Save: db.PutPlugin,
//	})
//	go s.Run(ctx)
//	inst, err := s.Instance(ctx) // waits until it runs
//	handle, _, err := inst.Driver.StartTask(ctx, config)
//
// Invariants:
//   - A detached plugin outlives the agent, and its Reattach finds it again.
//   - A plugin is never killed by a signal to the agent's terminal, or by writing a log line that nobody reads.
//   - A process's death is noticed at once (Process.Done), even if its children keep its pipes open.
//   - A process that has not stopped within two seconds is killed.
package host

import (
	"cmp"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/steppe-project/steppe/plugins"
)

// Self is the path of this process's own program, for plugins that are built
// in: it stays the same program when the file is replaced by an upgrade.
const Self = "/proc/self/exe"

const (
	// DefaultStartTimeout is how long a process has for its handshake.
	DefaultStartTimeout = time.Minute
	// stopGrace is how long a process has to end once asked.
	stopGrace = 2 * time.Second
	// maxSocketDir leaves room for the names that go-plugin appends, within the
	// 107 bytes of a unix socket's path.
	maxSocketDir = 60
)

// ErrGone means that the process that a Reattach describes is no longer running.
var ErrGone = errors.New("the plugin process does not run any more")

// Options say how to run a plugin's process.
type Options struct {
	// Name identifies the plugin in logs and errors.
	Name string
	// Path is the program to run, and Args are its arguments. Env is added to the agent's own environment.
	Path string
	Args []string
	Env  []string
	// Log receives what the plugin logs; nil means slog's default.
	Log *slog.Logger
	// Detach lets the process outlive this one; otherwise the kernel kills it
	// when this process dies.
	Detach bool
	// Join lists the cgroup.procs files into which a detached process is moved, so that it and its children
	// survive when a service manager kills the agent's cgroup.
	Join []string
	// SocketDir is the directory for the process's socket, and is created if missing. If it is empty or longer
	// than 60 bytes, the system's temporary directory is used.
	SocketDir string
	// StartTimeout bounds the handshake; 0 means DefaultStartTimeout.
	StartTimeout time.Duration
}

func (o *Options) log() *slog.Logger {
	return cmp.Or(o.Log, slog.Default()).With("plugin", o.Name)
}

func (o *Options) startTimeout() time.Duration {
	if o.StartTimeout > 0 {
		return o.StartTimeout
	}
	return DefaultStartTimeout
}

func (o *Options) socketDir() string {
	if len(o.SocketDir) > maxSocketDir {
		return ""
	}
	return o.SocketDir
}

// environ returns the process's environment. For duplicate names, the last entry wins.
func (o *Options) environ() []string { return append(os.Environ(), o.Env...) }

// Reattach identifies a running plugin process. Persist it as JSON to reconnect after a restart.
type Reattach struct {
	Network string `json:"network"`
	Addr    string `json:"addr"`
	PID     int    `json:"pid"`
	// StartTicks is the process's start time, which guards against a reused PID.
	StartTicks uint64 `json:"start_ticks"`
	// SocketDir is removed with the process; may be empty.
	SocketDir string `json:"socket_dir,omitempty"`
	// Build is the caller's identifier for the program and its configuration. A plugin of another build is
	// replaced instead of reattached.
	Build string `json:"build,omitempty"`
}

// apiVersion returns the API version that this host supports for a plugin type, or "" for an unknown type.
func apiVersion(t plugins.PluginType) string {
	switch t {
	case plugins.TypeDriver, plugins.TypeDevice:
		return plugins.APIVersion
	case plugins.TypeNetwork:
		return plugins.NetworkVersion
	case plugins.TypeStorage:
		return plugins.StorageVersion
	}
	return ""
}

// compatible reports whether a plugin supports the API version of this host.
func compatible(info *plugins.Info) bool {
	return slices.Contains(info.APIVersions, apiVersion(info.Type))
}
