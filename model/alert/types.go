package alert

import "time"

//go:generate go tool msgp -file types.go -o codec_gen.go -tests=false -io=false

// Alert is one episode of a problem. If the problem comes back after the alert has ended, that is a new alert with a
// new ID. Its texts are single lines without control characters, and describe the moment at which it began. Times
// are unix nanoseconds.
type Alert struct {
	ID       string
	Kind     string
	Severity string
	// Subject names what has the problem, such as "job web".
	Subject string
	// Namespace is empty for a cluster-wide alert.
	Namespace   string `msg:",omitempty"`
	NamespaceID string `msg:",omitempty" json:"-"`
	JobID       string `msg:",omitempty" json:",omitempty"`
	// A machine that is both a node and a server has both IDs.
	NodeID   string `msg:",omitempty" json:",omitempty"`
	ServerID string `msg:",omitempty" json:",omitempty"`
	Cause    string
	// Next is a suggested command for the operator to run next.
	Next      string
	StartedAt int64
	// EndedAt is 0 while the alert fires. EndReason is set if the alert ended for a reason other than recovery.
	EndedAt   int64  `msg:",omitempty"`
	EndReason string `msg:",omitempty" json:",omitempty"`
	// SilencedUntil is computed when alerts are listed, and is not stored.
	SilencedUntil int64 `msg:",omitempty" json:",omitempty"`

	// Key is equal in all alerts about one job, machine or host.
	Key string `json:"-"`
	// JobVersion is the job's version when the alert began.
	JobVersion uint64 `msg:",omitempty" json:"-"`
	// ToldBegin and ToldEnd name the receivers that have accepted the notification of the alert's start and end, respectively.
	ToldBegin []string `msg:",omitempty" json:"-"`
	ToldEnd   []string `msg:",omitempty" json:"-"`
	// EndedSilent is set if a silence covered the alert when it ended.
	EndedSilent bool `msg:",omitempty" json:"-"`

	CreateIndex uint64
	ModifyIndex uint64
}

// Receiver is a place to which the leader sends notifications or a heartbeat.
type Receiver struct {
	Name string
	Kind string
	// Namespaces, if set, selects the alerts of these namespaces and leaves out those of the cluster.
	Namespaces []string `msg:",omitempty" json:",omitempty"`
	// NamespaceIDs has their IDs, by name. The receiver gets no alerts of a later namespace of such a name.
	NamespaceIDs map[string]string `msg:",omitempty" json:",omitempty"`
	// Severity, if set, is the lowest severity that is sent.
	Severity string `msg:",omitempty" json:",omitempty"`
	// From and To are e-mail addresses, each with an optional display name.
	From string   `msg:",omitempty" json:",omitempty"`
	To   []string `msg:",omitempty" json:",omitempty"`
	// Interval is the time between two heartbeats.
	Interval time.Duration `msg:",omitempty" json:",omitempty"`
	// CA holds the PEM certificates for verifying the receiver's TLS certificate. If it is empty, the system's roots are used.
	CA string `msg:",omitempty" json:",omitempty"`

	// URL and Secret are write-only: the API never returns them. Secret is the signing key for a webhook, the token for ntfy,
	// the integration key for PagerDuty or the password for SMTP. The state stores both encrypted in Sealed.
	URL    string `msg:",omitempty" json:",omitempty"`
	Secret string `msg:",omitempty" json:",omitempty"`
	Sealed string `msg:",omitempty" json:"-"`

	// Problem is why the last attempt failed, and FailingSince the time of the first failure in a row.
	Problem      string `msg:",omitempty" json:",omitempty"`
	FailingSince int64  `msg:",omitempty" json:",omitempty"`

	CreateTime  int64
	CreateIndex uint64
	// ModifyIndex changes with the settings, not with Problem.
	ModifyIndex uint64
}

// Silence suppresses notifications for the alerts that match all of its non-empty fields.
type Silence struct {
	ID string
	// Namespace is "*" for all namespaces and the cluster.
	Namespace string
	AlertID   string `msg:",omitempty" json:",omitempty"`
	JobID     string `msg:",omitempty" json:",omitempty"`
	NodeID    string `msg:",omitempty" json:",omitempty"`
	Kind      string `msg:",omitempty" json:",omitempty"`
	Comment   string `msg:",omitempty" json:",omitempty"`
	// Until is when it expires, in unix nanoseconds.
	Until       int64
	CreateIndex uint64
}
