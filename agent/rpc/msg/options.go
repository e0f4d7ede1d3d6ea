package msg

import (
	"cmp"
	"time"

	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file options.go -tests=false -io=false

// QueryOptions go with every read.
type QueryOptions struct {
	Region     string
	Namespace  string // "" = default, "*" = all
	AuthToken  string
	Stale      bool // any server may answer from its local, possibly outdated state
	Consistent bool // linearizable: the leader confirms its leadership first
	MinIndex   uint64
	MaxWait    time.Duration // longest wait of a blocking query (MinIndex > 0); 0 = the server's default

	Prefix    string
	Filter    string // a filter expression in go-bexpr syntax
	PerPage   int
	NextToken string
	Reverse   bool
}

// AllowsStale tells the transport that a follower may answer.
func (o *QueryOptions) AllowsStale() bool { return o.Stale }

// RequestNamespace is Namespace, or the default one.
func (o *QueryOptions) RequestNamespace() string {
	return cmp.Or(o.Namespace, model.DefaultNamespace)
}

// QueryMeta comes back with every read.
type QueryMeta struct {
	Index       uint64
	LastContact time.Duration // time since contact with the leader; 0 on the leader
	KnownLeader bool
	NextToken   string
}

// ReadMeta returns the QueryMeta of the response that embeds it.
func (m *QueryMeta) ReadMeta() *QueryMeta { return m }

// WriteOptions go with every write. RequestID, when set, makes a retry safe.
type WriteOptions struct {
	Region    string
	Namespace string
	AuthToken string
	RequestID string
	From      string `msg:",omitempty"` // the user's address, for the audit log
	// NoBackup has a release that the write begins run its release commands without a backup.
	NoBackup bool `msg:",omitempty"`
	// NoWatch has such a release go live and stay live whatever it answers.
	NoWatch bool `msg:",omitempty"`
}

// RequestNamespace is Namespace, or the default one.
func (o *WriteOptions) RequestNamespace() string {
	return cmp.Or(o.Namespace, model.DefaultNamespace)
}

// RequestKey implements rpc.KeyedRequest.
func (o *WriteOptions) RequestKey() string { return o.RequestID }

// WriteMeta comes back with every write.
type WriteMeta struct {
	Index uint64
	// Notice is a remark on what was written.
	Notice string `msg:",omitempty" json:"-"`
}

// SetNotice sets the Notice of the response that embeds it.
func (m *WriteMeta) SetNotice(text string) { m.Notice = text }

// WriteNotice returns that.
func (m *WriteMeta) WriteNotice() string { return m.Notice }

// WriteIndex returns the Index of the response that embeds it.
func (m *WriteMeta) WriteIndex() uint64 { return m.Index }

// Empty is a message without content.
type Empty struct{}
