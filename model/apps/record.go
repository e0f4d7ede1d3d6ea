package apps

import (
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/trash"
)

//go:generate go tool msgp -file record.go -tests=false -io=false

// MetaRevision is the meta key with which a release makes a job replace its instances, although its file has not changed. Its
// value also tells which release's variables an instance reads. Admission carries it to the job's next version.
const MetaRevision = "steppe.revision"

// Limits of an app's history. The live release, the newest two, and the one from before an agent's are kept whatever their size.
const (
	MaxReleases     = 20
	MaxHistoryBytes = 8 << 20
)

// Record is a release as the servers store it.
type Record struct {
	Release
	// Jobs and Variables are copies, because their own histories are short. They are empty until the release has written them.
	Jobs      []trash.JobVersion      `msg:",omitempty"`
	Variables []*model.SealedVariable `msg:",omitempty"`
	// Policies are those of the jobs' Compose networks. HasPolicies is set if they were recorded, even if there were none.
	Policies    []policy.Policy `msg:",omitempty"`
	HasPolicies bool            `msg:",omitempty"`
	// Loaded has the digests of the images that came from the cluster, and not from a registry.
	Loaded []string `msg:",omitempty"`
	// Work is set while the release is in progress, or is watched.
	Work        *Work `msg:",omitempty"`
	Bytes       int
	ModifyIndex uint64
	// Deleted is the log index at which the app's last job went to the trash, or 0. The record then only waits for an undo.
	Deleted uint64 `msg:",omitempty"`
}

// Work is what any leader needs to go on with a release.
type Work struct {
	Guarded, Rollback bool
	// Revision is the release's value of MetaRevision.
	Revision string
	// Since is a log index from before the release's instances, and Began is the time at which the present stage began.
	Since uint64
	Began int64
	// Volumes maps the IDs of the volumes that need a backup to the IDs of their last backups.
	Volumes map[string]string `msg:",omitempty"`
	// Awaited are the jobs that must succeed before the first of the remaining Stages is written.
	Awaited []string `msg:",omitempty"`
	Stages  []Stage  `msg:",omitempty"`
	// Paths name the release's variables. Pending has the values that its last stage writes.
	Paths   []string                `msg:",omitempty"`
	Pending []*model.SealedVariable `msg:",omitempty"`
	// Working are the jobs that ran before the release.
	Working []string `msg:",omitempty"`
	Priors  []Prior  `msg:",omitempty"`
	// Cancel, if set, says why the release is not to go on.
	Cancel string `msg:",omitempty"`
	// Watch has the answers of new instances compared with those of the old ones, and the release watched once it is live.
	Watch bool `msg:",omitempty"`
	// Previous is the release that this one has replaced, and Watched are the jobs whose faults would bring that back.
	Previous int      `msg:",omitempty"`
	Watched  []string `msg:",omitempty"`
	// Repeats counts how often the watch has begun again after an interruption.
	Repeats int `msg:",omitempty"`
}

// Stage is a part of a release that is written in one log entry. Its commands have passed admission with their author's rights.
type Stage struct {
	Commands []Command `msg:",omitempty"`
	Awaited  []string  `msg:",omitempty"`
}

// Command is an encoded command of the state machine.
type Command struct {
	Kind uint16
	Body []byte
}

// Prior is a job, variable or network policy as it was before a release changed it. It has no content if the release created it.
type Prior struct {
	Table, Namespace, Name string

	Job      *trash.JobVersion     `msg:",omitempty"`
	Variable *model.SealedVariable `msg:",omitempty"`
	Policy   *policy.Policy        `msg:",omitempty"`
	// Counts and Data are what the release writes. They tell its change from somebody else's later one.
	Counts map[string]int `msg:",omitempty"`
	Data   []byte         `msg:",omitempty"`
	// Inherited marks a change by an unfinished release that this one has superseded.
	Inherited bool `msg:",omitempty"`
}

// WasLive reports whether the release is live, or has been.
func (r *Release) WasLive() bool { return r.Status == Live || r.Status == Replaced }

// Digests returns the image digests of one of the release's jobs.
func (r *Release) Digests(job string) map[string]string {
	if i := slices.IndexFunc(r.Parts, func(p Part) bool { return p.Job == job }); i >= 0 {
		return r.Parts[i].Images
	}
	return nil
}

// Job returns the release's copy of a job, or nil.
func (r *Record) Job(id string) *model.Job {
	if i := slices.IndexFunc(r.Jobs, func(v trash.JobVersion) bool { return v.Job.ID == id }); i >= 0 {
		return r.Jobs[i].Job
	}
	return nil
}

// Variable returns the release's copy of a variable, or nil.
func (r *Record) Variable(path string) *model.SealedVariable {
	return seq.Find(slices.Values(r.Variables), func(v *model.SealedVariable) bool { return v.Path == path })
}

// FirstValues returns the variables as of the first of some releases, oldest first. A variable is first recorded just before a
// release changes it, so its oldest copy also holds for the releases before that one.
func FirstValues(history []*Record) map[string]*model.SealedVariable {
	values := map[string]*model.SealedVariable{}
	for _, r := range slices.Backward(history) {
		for _, v := range r.Variables {
			values[v.Path] = v
		}
	}
	return values
}

// RunsOnce reports whether a job's instances run to completion, so that a new version would do their work again.
func RunsOnce(job *model.Job) bool {
	return !job.IsTemplate() && (job.Type == model.JobTypeBatch || job.Type == model.JobTypeSysbatch)
}

// SetRevision sets a job's MetaRevision, or removes it if the revision is empty.
func SetRevision(job *model.Job, revision string) {
	if job.Meta[MetaRevision] != revision {
		putIf(&job.Meta, MetaRevision, revision, revision != "")
	}
}

// Reads reports whether a template of a job, which may be nil, names a variable.
func Reads(job *model.Job, path string) bool { return job != nil && job.TemplatesContain(`"`+path+`"`) }
