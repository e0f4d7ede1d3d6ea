// Package logship sends the output of all tasks of a node to one receiver: syslog, Loki, OTLP, or the files that a kubelet has.
// Another shipper does the same for an agent's audit log.
//
// The log files that the shims write are the only queue. The shipper tails them, and saves the offset up to which the receiver
// has confirmed each stream. After any failure it resumes from those offsets.
//
// Contract and invariants:
//
//   - A line arrives at least once, or is counted as lost. Syslog has no acknowledgement: see the type syslog for
//     what stands in for one.
//   - Only lines that the receiver blames are dropped. A stream that it refuses otherwise waits, and the others go on.
//   - Nothing waits for the shipper: not tasks, not rotation, not garbage collection.
//   - It holds one batch in memory. The streams that have output share each batch equally, and take turns.
//   - Whatever bytes a task writes arrive as text, inside records with that task's labels.
//   - No error, log line or status contains a password, token or header, or the path or query of the URL.
//
// Example:
//
//	shipper, err := logship.New(logship.Config{Receiver: receiver, Node: "n1", File: file, Tasks: tasks, ...})
//	go shipper.Run(ctx)
package logship

import (
	"log/slog"
	"net/url"
	"time"
)

// Receiver configures the destination of log lines.
type Receiver struct {
	// URL has one of the schemes syslog+tcp, syslog+tls, syslog+udp, loki+http, loki+https, otlp+http and
	// otlp+https. It is complete: syslog has a port, and the others have a path.
	URL *url.URL
	// CAFile replaces the system's root CAs. CertFile and KeyFile are the TLS client certificate and its key.
	CAFile, CertFile, KeyFile string
	// TokenFile holds a bearer token, or the password if the URL has a user. It is read for each request, so it can
	// be replaced.
	TokenFile string
	Headers   map[string]string
	// Labels are added to every line.
	Labels map[string]string
	// AllocLabel makes the allocation an index label in Loki, instead of structured metadata.
	AllocLabel bool
}

// Task is a task whose output is shipped.
type Task struct {
	Namespace, Job, Group, Name, Alloc string
	// Pod, PodUID and Container are its names in Kubernetes. They are needed only with Config.PodDir.
	Pod, PodUID, Container string
	// Dir is the allocation's directory.
	Dir string
	// FileBytes is the size at which its log files rotate.
	FileBytes int64
	// Over is true if the task has ended.
	Over bool
}

// Config configures a Shipper.
type Config struct {
	Receiver Receiver
	// PodDir, if set, takes the place of the Receiver. The lines go to the files of pods in that directory, as a kubelet has them in /var/log.
	PodDir string
	// Audit, if set, is shipped in place of the output of tasks.
	Audit AuditLog
	// Node is the node's name.
	Node, NodeID string
	// File stores the offset up to which the receiver has confirmed each stream.
	File string
	// Tasks lists the tasks whose files are on the node, whether they run or have ended.
	Tasks func() []Task
	// ProblemChanged is called when the result of Status has changed.
	ProblemChanged func()
	Logger         *slog.Logger
}

// timing holds the shipper's intervals, which tests shorten.
type timing struct {
	poll   time.Duration // interval for polling the files, and the first retry delay
	pause  time.Duration // the longest pause after a failure
	save   time.Duration // interval for saving the offsets
	stall  time.Duration // a delivery that takes longer than this is reported as stalled
	settle time.Duration // how long a syslog connection is used before it is replaced
	// These are the timeouts of one delivery. The syslog timeout is long, because a slow receiver must drain the buffers of
	// both sockets within it.
	httpTimeout, syslogTimeout time.Duration
}

var defaultTiming = timing{
	poll: 500 * time.Millisecond, pause: 10 * time.Second, save: 2 * time.Second, stall: 10 * time.Second, settle: 5 * time.Second,
	httpTimeout: time.Minute, syslogTimeout: 5 * time.Minute,
}
