// Package repos describes the git repositories from which apps are deployed, and the previews of their branches.
package repos

import (
	"cmp"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file repos.go -o codec_gen.go -tests=false -io=false
//msgp:ignore Request Connected Credentials Order Outcome

// The states of a branch's commit.
const (
	Waiting   = "waiting"
	Deploying = "deploying"
	Deployed  = "deployed"
	Failed    = "failed"
	// Held is for a commit of files that waits for a person.
	Held = "held"
)

const (
	// Task is the name of the group and of the task that deploy a commit.
	Task = "git"
	// TaskMemoryMB is that task's limit.
	TaskMemoryMB = 192
	// DefaultPreviews is the usual limit on an app's previews, and MaxPreviews the highest.
	DefaultPreviews = 5
	MaxPreviews     = 50
)

// Source connects an app, or a set of files, to a repository.
type Source struct {
	Namespace, App string
	// Repository is its address, and Dir the app's directory in it.
	Repository, Dir string
	// Dockerfile, Target, MemoryMB and Prune are the options of every deploy.
	Dockerfile, Target string
	MemoryMB           int
	Prune              bool
	// Watch is set if new commits are deployed.
	Watch bool
	// Main is the app's own branch. It has no name until the repository has told its default.
	Main Branch
	// Databases and Domains become settings of the app with the next deploy that succeeds.
	Databases, Domains []string

	// MaxPreviews is 0 if there are to be none. With CopyData, they begin with the data of the app, as forks do.
	MaxPreviews int
	CopyData    bool
	Previews    []Branch
	// PublicPreviews leaves out the login that new previews get.
	PublicPreviews bool `msg:",omitempty" json:",omitempty"`
	// Rehearse, if set, has each commit of Main tried on a fork first.
	Rehearse *ForkAccess `msg:",omitempty" json:",omitempty"`
	// LeftOut counts the branches that have no preview.
	LeftOut int
	// Dismissed maps branches to the commit that gets no preview, because it is old or a user has deleted that.
	Dismissed map[string]string `json:"-"`

	// Author names the token that made the connection. Accessor is its ID, if it is a stored one. Managed is set for an administrator.
	Author   string
	Accessor string `json:"-"`
	Managed  bool   `json:"-"`
	// DeployKey is the public key with which Steppe logs in over SSH, and HostKey the server's, as first seen.
	DeployKey, HostKey string
	// Sealed has the encrypted Credentials.
	Sealed string `json:"-"`

	// Files is set if its commits are applied as steppe apply does it, and are no app's.
	Files *Files `msg:",omitempty" json:",omitempty"`

	// Problem says why the last check of the repository failed.
	Problem     string
	ModifyIndex uint64
}

// ForkAccess says what a fork gets beside its app's code and data.
type ForkAccess struct {
	// Secrets names the encrypted values that it gets from production, or has "*" for all. The others are random.
	Secrets []string `json:",omitempty" msg:",omitempty"`
	// Allow lists what it may connect to: Internet, an address or range with an optional port, or NAMESPACE/JOB.
	Allow []string `json:",omitempty" msg:",omitempty"`
}

// Branch is a branch that is deployed, as the app itself or as a preview.
type Branch struct {
	Name, Namespace string
	// Commit is its newest commit, and Status that commit's state. Reason says why it waits, has failed or does not run.
	Commit, Status, Reason string
	// Deployed is the last commit that went live. A rollback does not change it.
	Deployed string
	URLs     []string
	// Job is the batch job that deploys Commit, in the namespace of the Source. The output of AllocID is its log.
	Job, AllocID string
	// JobIndex is the JobModifyIndex of the job as the servers wrote it. No other version has the rights to deploy.
	JobIndex uint64 `json:"-"`
	Attempts int
	// Asked is set if a user has asked for this deploy, which then also starts a stopped app.
	Asked bool `json:"-"`
	// SeenTime is when Commit was found, and StartTime when the last attempt began, in unix nanoseconds.
	SeenTime, StartTime int64
	// BuildChange is the last release with new variables for builds that the branch has answered, and Variables is the version of
	// the app's variables for previews that it has asked for.
	BuildChange int    `json:"-" msg:",omitempty"`
	Variables   uint64 `json:"-" msg:",omitempty"`
}

// Ended reports whether nothing more happens until the next commit.
func (b *Branch) Ended() bool { return b.Status != Waiting && b.Status != Deploying }

// ACLScope is the name by which access control grants access to the source.
func (s *Source) ACLScope() string { return s.Namespace }

// Actor is the author of the source's builds and releases.
func (s *Source) Actor() string { return "git:" + s.Name() }

// Copy returns a source whose branches can be changed.
func (s *Source) Copy() *Source {
	out := *s
	out.Previews = slices.Clone(s.Previews)
	out.Dismissed = maps.Clone(s.Dismissed)
	if s.Files != nil {
		out.Files = new(*s.Files)
	}
	return &out
}

// Branches returns Main, followed by the previews.
func (s *Source) Branches() []*Branch {
	all := []*Branch{&s.Main}
	for i := range s.Previews {
		all = append(all, &s.Previews[i])
	}
	return all
}

// Branch returns a branch by its name, Main for "", or nil.
func (s *Source) Branch(name string) *Branch {
	return seq.Find(slices.Values(s.Branches()), func(b *Branch) bool { return b.Name == cmp.Or(name, s.Main.Name) })
}

// Request connects an app to a repository and deploys it. For a connected app, what is left out stays as it is.
type Request struct {
	Repository, Branch, Dir string
	Watch                   bool
	Dockerfile, Target      string
	MemoryMB                int
	Prune                   *bool
	// Env and the content of EnvFile become settings of source code. For a Compose file, they are kept for every deploy.
	Env     map[string]string
	EnvFile []byte
	// Start becomes the start command of source code.
	Start string `json:",omitempty"`
	// Volumes are directories that become shared volumes.
	Volumes []string `json:",omitempty"`
	// Token is for an https address, as TOKEN or USER:TOKEN.
	Token string
	// NewHostKey accepts the key that the SSH server has now.
	NewHostKey         bool
	Databases, Domains []string
	// MaxPreviews and CopyData need a management token.
	MaxPreviews    *int
	CopyData       *bool
	PublicPreviews *bool `json:",omitempty"`
	// Rehearse turns rehearsals on or off, and Access is what their forks get.
	Rehearse *bool      `json:",omitempty"`
	Access   ForkAccess `json:",omitzero"`
	// Files asks for a watch of files, whose name must end in FilesSuffix.
	Files *FilesRequest `json:",omitempty"`
}

// Connected answers a Request. If the source has a Problem, the repository does not accept its DeployKey yet.
type Connected struct {
	Source *Source
	// HookPath is the webhook's address on any agent, and HookSecret signs its calls.
	HookPath, HookSecret string
}

// Credentials are the secrets of a source. KeySeed is that of its Ed25519 deploy key.
type Credentials struct {
	Token, HookSecret string
	KeySeed           []byte
	Env               map[string]string
	EnvFile           []byte
	Start             string   `json:",omitempty"`
	Volumes           []string `json:",omitempty"`
}

// Order tells a task what to deploy.
type Order struct {
	Source      *Source
	Branch      Branch
	Credentials Credentials
}

// Outcome is that task's report. Commit is the one that it has found at the head of the branch.
type Outcome struct {
	Commit, Failure string
	// Retry is set if the failure may pass.
	Retry bool
	// Settled is set if the variables have become settings.
	Settled bool
	URLs    []string
}

// NotFound is the error for an app without a repository.
func NotFound(app string) error {
	return model.Errorf(model.CodeNotFound, "the app %.60q has no repository: see steppe git list", app)
}
