package acl

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"
)

// Settings is the row that exists once access control is enabled. It is never deleted.
type Settings struct {
	// BootstrapIndex is the log index at which the first management token was created, or 0 before that.
	BootstrapIndex uint64
	CreateIndex    uint64
}

// Disabled is the error text that existing clients expect while access control is off.
const Disabled = "ACL support disabled"

// The default minimum and maximum lifetime of a token that expires. An agent's configuration has a longer default maximum.
const (
	DefaultMinTTL = time.Minute
	DefaultMaxTTL = 24 * time.Hour
)

// Anonymous is the policy of callers without a token.
const Anonymous = "anonymous"

// Policy is a named set of rules.
type Policy struct {
	Name        string
	Description string
	Rules       string `json:",omitempty"` // as written
	Parsed      Rules  `json:"-"`
	// JobACL attaches the policy to the tasks that match all of its non-empty fields.
	JobACL      *Workload
	CreateIndex uint64
	ModifyIndex uint64
	// Origin is the region that it was copied from. The servers set it.
	Origin string `msg:",omitempty" json:",omitempty"`
	// Former is set in answers. It names the namespaces that were deleted after the policy was applied. The policy grants nothing
	// under these names until it is applied again.
	Former []string `msg:",omitempty" json:",omitempty"`
}

// The types of token.
const (
	TokenClient     = "client"
	TokenManagement = "management"
)

// Token is a secret that grants policies and roles. The state stores SecretID encrypted.
type Token struct {
	AccessorID string
	SecretID   string `json:",omitempty"`
	// Digest is used to look up the token, because comparing digests leaks no timing information about secrets.
	Digest         string `json:"-"`
	Name           string
	Type           string
	Policies       []string
	Roles          []*RoleLink
	Global         bool
	CreateTime     time.Time
	ExpirationTime *time.Time `json:",omitempty"`
	ExpirationTTL  Duration   `json:",omitempty"`
	CreateIndex    uint64
	ModifyIndex    uint64
	// Origin is the region that it was copied from. The servers set it.
	Origin string `msg:",omitempty" json:",omitempty"`
	// Person is set for a token that a login has made. The servers set it.
	Person *Person `msg:",omitempty" json:",omitempty"`
}

// Person is who has logged in, as the identity provider says.
type Person struct {
	// Subject identifies the person among the users of the auth method Method.
	Method, Subject string
	// Name is the e-mail address, or else the user name or the subject.
	Name string
}

// Holder returns the name under which the token's actions are recorded.
func (t *Token) Holder() string {
	if t.Person == nil || strings.Contains(t.Name, t.Person.Name) {
		return t.Name
	}
	return t.Person.Name + " (" + t.Name + ")"
}

// Remnant is something that a deleted token leaves behind, and that may still give its holder access.
type Remnant struct {
	// Text says what it is, and Command ends it.
	Text, Command string
}

// Digest returns the SHA-256 digest of a token's secret.
func Digest(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// RoleLink refers to a role. ID identifies it; Name is informational.
type RoleLink struct{ ID, Name string }

// Role is a named set of policies.
type Role struct {
	ID          string
	Name        string
	Description string
	Policies    []*PolicyLink
	CreateIndex uint64
	ModifyIndex uint64
	// Origin is the region that it was copied from. The servers set it.
	Origin string `msg:",omitempty" json:",omitempty"`
}

// PolicyLink names a policy.
type PolicyLink struct{ Name string }

// Covers reports whether a policy with this JobACL applies to a task. w may be nil.
func (w *Workload) Covers(task Workload) bool {
	fits := func(want, have string) bool { return want == "" || want == have }
	return w != nil && w.Namespace == task.Namespace && fits(w.JobID, task.JobID) && fits(w.Group, task.Group) && fits(w.Task, task.Task)
}
