// Package timeline has the types of a cluster's past: events in plain sentences, the gaps between them, and audit records.
//
// An event holds no secret: it names variables and environment variables, and never has their values.
package timeline

import "time"

// The kinds of event.
const (
	Change      = "change" // somebody has created, changed, stopped, started or purged a job
	Release     = "release"
	Operation   = "operation" // a restore, a new password, a promotion or a reboot
	Rollout     = "rollout"
	Scale       = "scale"
	Instance    = "instance" // it has started, stopped or completed
	Crash       = "crash"
	Move        = "move"
	Variable    = "variable"
	Volume      = "volume"
	Alert       = "alert"
	Node        = "node"
	Server      = "server"
	Backup      = "backup"
	Certificate = "certificate"
	Upgrade     = "upgrade"
	Rotation    = "rotation"
	Setting     = "setting" // of the cluster: namespaces, tokens, policies and the like
)

// Kinds lists the kinds of event.
var Kinds = []string{
	Change, Release, Operation, Rollout, Scale, Instance, Crash, Move, Variable, Volume, Alert, Node, Server, Backup, Certificate, Upgrade, Rotation,
	Setting,
}

// The limits of an answer's lines, and how far it reaches back by default.
const (
	DefaultLimit = 200
	MaxLimit     = 5000
	DefaultSpan  = 24 * time.Hour
)

// Range is the time that a question is about, in unix nanoseconds, and the most lines that its answer may have.
// Zero stands for DefaultSpan before Until, for the present, and for DefaultLimit.
type Range struct {
	Since, Until int64
	Limit        int
}

// Query selects events. Without App and Node it is about the cluster, and leaves out the kind Instance unless Kinds has it.
type Query struct {
	Range
	// App is the name of an app, job or service, which may be gone. Node is a node's name or the beginning of its ID.
	App, Node string
	Kinds     []string
}

// Timeline is the answer to a Query.
type Timeline struct {
	Since, Until int64
	// Events are folded, and the oldest comes first.
	Events []Event
	Gaps   []Gap
	// CutAt is set if there were too many events. Some up to this time are left out.
	CutAt int64 `json:",omitempty"`
}

// AuditQuery selects audit records. Who is a token's name or the beginning of its ID. Object and Action may be any part of theirs.
type AuditQuery struct {
	Range
	Who, Object, Action string
	// Namespace is empty for all records.
	Namespace string
}

// Record is one request in the audit log.
type Record struct {
	Time int64
	// Server names the server that has the record.
	Server string
	// Number counts that server's records. Those of versions before 0.5 have none.
	Number uint64 `json:",omitempty"`
	// Kind, ID and Name are those of the caller, and From is its address.
	Kind, ID, Name, From string
	// Action is what a user would call the request, such as "job start". Call is its name in the log file.
	Action, Call      string
	DryRun            bool `json:",omitempty"`
	Namespace, Object string
	// Result is "ok", or the code of the error.
	Result string
}

// Audit is the answer to an AuditQuery.
type Audit struct {
	// Records are in the order of time.
	Records []Record
	// CutAt is set if there were too many records. Some up to this time are left out.
	CutAt int64 `json:",omitempty"`
	// Missing says whose records are not complete, and why.
	Missing []Missing
}

// Missing names a server whose records an Audit lacks, all or in part.
type Missing struct {
	Server string
	// Reason completes a sentence that begins with the server's name.
	Reason string
}
