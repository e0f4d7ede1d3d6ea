package apps

import (
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

//go:generate go tool msgp -file release.go -tests=false -io=false

//msgp:ignore Intent Deploy Promotion Rollback Result

// Status is the state of a release.
type Status string

// The states. A release passes through the first three in this order, and skips those that it does not need.
const (
	BackingUp  Status = "backing up"
	Migrating  Status = "migrating" // its release commands run
	Starting   Status = "starting"
	TakingBack Status = "taking back"
	Live       Status = "live"
	Replaced   Status = "replaced" // it was live
	Failed     Status = "failed"
	Cancelled  Status = "cancelled"
)

// Active reports whether a release in this state is in progress.
func (s Status) Active() bool {
	return s == BackingUp || s == Migrating || s == Starting || s == TakingBack
}

// NoBackupTag, in the subject of a commit, has its release run without a backup before its release commands.
const NoBackupTag = "[no backup]"

// NoWatchTag, in the subject of a commit, has its release go live and stay live whatever it answers.
const NoWatchTag = "[no watch]"

// Release is a release as the API shows it. Times are unix nanoseconds.
type Release struct {
	Namespace, App      string
	Number              int
	Status              Status
	Author, Reason      string
	CreateTime, EndTime int64
	Parts               []Part `msg:",omitempty"`
	// Steps say in short sentences what has happened so far. The list only grows.
	Steps []string `msg:",omitempty"`
	// Failure says why the release failed. FailedAlloc and FailedTask, if set, have the output that shows it.
	Failure, FailedAlloc, FailedTask string
	// Unplaced is set if it failed because no node could run it.
	Unplaced bool `json:",omitempty"`
	// Serving is the number of the release that is live after this one has failed, or 0.
	Serving int
	// Restores is the number of the release to which this one has rolled back, or 0.
	Restores int `msg:",omitempty" json:",omitempty"`
	// Migrated is the time at which its release commands had all succeeded, or 0.
	Migrated int64 `msg:",omitempty" json:",omitempty"`
	// NoBackup is set if its author chose to run the release commands without a backup.
	NoBackup bool `msg:",omitempty" json:",omitempty"`
	// ByAgent is set if its author may do only what can be undone.
	ByAgent bool `msg:",omitempty" json:",omitempty"`
	// Commit is the git commit of its code, if that is known, and URL is the app's address when the release began.
	Commit, URL string `msg:",omitempty" json:",omitempty"`
	// WatchedUntil is set while the release is live, and would be taken back after a crash loop or a jump in server errors.
	WatchedUntil int64 `msg:",omitempty" json:",omitempty"`
	// Withdrawn is set if the release has failed after it went live.
	Withdrawn bool `msg:",omitempty" json:",omitempty"`
	// Dropped describes the changes of settings that were taken back with it.
	Dropped []string `msg:",omitempty" json:",omitempty"`
	// Unbuilt names the variables for builds that have changed since its image was built. ChangesBuild is set if it has changed one itself.
	Unbuilt      []string `msg:",omitempty" json:",omitempty"`
	ChangesBuild bool     `msg:",omitempty" json:",omitempty"`
}

// StaleBuild says which variables the release's image lacks, or returns "". The release may be nil.
func (r *Release) StaleBuild() string {
	if r == nil || len(r.Unbuilt) == 0 {
		return ""
	}
	names := strings.Join(seq.Abridge(r.Unbuilt, 5), ", ")
	return fmt.Sprintf("The image of v%d was built before %s changed. The next deploy builds it again.", r.Number, names)
}

// FromEnvSource reports whether the app's env source has made the release.
func (r *Release) FromEnvSource() bool { return r.Author == EnvSourceAuthor }

// KeptLive begins the last step of a release that has gone bad, and was not taken back.
const KeptLive = "it stays live, although "

// KeptDespite returns the trouble in spite of which the watch has left the release live, or "".
func (r *Release) KeptDespite() string {
	for _, step := range r.Steps {
		if trouble, found := strings.CutPrefix(step, KeptLive); found {
			return trouble
		}
	}
	return ""
}

// Aftermath says in sentences what serves after a release that has not stayed live, and which settings went with it.
func (r *Release) Aftermath() (sentences []string) {
	switch {
	case r.Serving > 0 && r.Withdrawn:
		sentences = append(sentences, fmt.Sprintf("v%d serves again.", r.Serving))
	case r.Serving > 0:
		sentences = append(sentences, fmt.Sprintf("v%d still serves.", r.Serving))
	}
	if r.FromEnvSource() {
		sentences = append(sentences, fmt.Sprintf("New instances get the values of v%d: correct them in your store.", r.Number))
	}
	if len(r.Dropped) > 0 {
		sentences = append(sentences, fmt.Sprintf("Dropped with v%d, so repeat it with the next attempt: %s.", r.Number, strings.Join(r.Dropped, ", ")))
	}
	return sentences
}

// Part is one job of a release.
type Part struct {
	Job     string
	Version uint64
	// Changed is set if the release writes the job.
	Changed bool
	// Images maps the job's images to their digests. A digest is empty until a node has reported it.
	Images map[string]string `msg:",omitempty"`
}

// Intent asks for a write of jobs and variables to be made as a release.
type Intent struct {
	Namespace, App, Reason string
	// Guarded fails the release at the first crash, and takes it back. Otherwise the jobs' own update blocks decide.
	Guarded bool
	// Supersede cancels a release that is starting, instead of being refused. A release command is never interrupted.
	Supersede bool
	// Gates are the IDs of batch jobs that must succeed before the write's other jobs are updated, or of services that must be healthy by then.
	Gates []string `json:",omitempty"`
	// Commands maps the ID of a job to its release command, which a shell runs in the job's new image.
	Commands map[string]string `json:",omitempty"`
	// Deploy is set by steppe deploy.
	Deploy *Deploy `json:",omitempty" msg:",omitempty"`
	// LookUp has the IDs of the jobs whose tags the leader looks up. A deploy looks up all.
	LookUp []string `json:",omitempty" msg:",omitempty"`
	// Digests has what the leader has found the tags of images to mean now. A job that runs another digest gets new instances.
	Digests map[string]string `json:"-" msg:"-"`
	// Unbuilt names the changed variables that builds get.
	Unbuilt []string `json:"-" msg:"-"`
	// Sourced is set if the values are from the app's env source. The earlier ones may be revoked, so nothing takes the release back.
	Sourced bool `json:"-" msg:"-"`
}

// Deploy is what a release brings besides its jobs.
type Deploy struct {
	// Commit is the git commit of the code, if that is known.
	Commit string `json:",omitempty"`
	// BuildArgs names the arguments that the Dockerfile of source code declares.
	BuildArgs []string `json:",omitempty"`
	// Env, Secrets and Domains become settings, as those of a Change do, and Force is as there.
	Env, Secrets map[string]string `json:",omitempty"`
	Domains      []string          `json:",omitempty"`
	Force        bool              `json:",omitempty"`
	// Start and Volumes become settings too.
	Start   string   `json:",omitempty"`
	Volumes []string `json:",omitempty"`
	// Databases maps the names of existing databases to how they are attached. For is not used.
	Databases map[string]Attachment `json:",omitempty"`
}

// HasSettings reports whether the deploy, which may be nil, asks for settings.
func (d *Deploy) HasSettings() bool {
	return d != nil && len(d.Env)+len(d.Secrets)+len(d.Domains)+len(d.Databases)+len(d.Start)+len(d.Volumes) > 0
}

// Promotion asks for the code that another app runs.
type Promotion struct {
	// Namespace and App name the app whose live release has the code.
	Namespace, App string
	Reason         string `json:",omitempty"`
	// Force and DryRun are as in a Change.
	Force, DryRun bool `json:",omitempty"`
}

// Rollback asks for the code and variables of an earlier release.
type Rollback struct {
	// To is the release's number. With 0, each rollback goes one step further back.
	To     int
	Reason string
	DryRun bool
}

// Result is the answer to a change of an app.
type Result struct {
	// Stored is set if the change needs no release, because it is for a later deploy.
	Stored bool `json:",omitempty" msg:",omitempty"`
	// Release is nil if no job changes.
	Release         *Release
	Notes, Warnings []string
	// OtherRegions are the app's regions that the change has not reached. The last of the Warnings then names them.
	OtherRegions []string `json:",omitempty" msg:",omitempty"`
}
