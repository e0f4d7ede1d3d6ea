// Package apps describes applications as their owners see them. An app is no kind of workload: it is the set of jobs that one
// `steppe apply` manages, or a lone job.
//
// Contract and invariants:
//
//   - An app has no row. It is derived from its jobs, and its settings are stored in them.
//   - A setting stays until it is unset, or until the file changes the same value.
//   - A release records an app's jobs, image digests and variables. At most one release of an app is in progress.
package apps

import (
	"path"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/standing"
)

// Meta keys of jobs.
const (
	// MetaApp names the app of a job that no file describes, such as a cron job or a release command.
	MetaApp = "steppe.app"
	// MetaDatabase names the engine of a job that `steppe db create` made.
	MetaDatabase = policy.DatabaseLabel
	// DataSuffix follows a database's name in that of its volume.
	DataSuffix = "-data"
)

// NameOf returns the name of a job's app.
func NameOf(job *model.Job) string {
	switch {
	case job.Meta[MetaApp] != "":
		return job.Meta[MetaApp]
	case job.Meta[standing.SetMeta] != "":
		return path.Base(job.Meta[standing.SetMeta])
	case job.ParentID != "":
		return job.ParentID
	}
	return job.ID
}

// Source says where a value comes from.
type Source string

// The sources.
const (
	FromFile     Source = "file"
	FromSetting  Source = "setting"
	FromDatabase Source = "database"
)

// App is an app as the API shows it.
type App struct {
	Namespace, Name string
	// Project is set if `steppe apply` manages the app.
	Project bool
	// Locked, if set, says why the app takes no settings, for example because Helm owns it.
	Locked    string `json:",omitempty"`
	Services  []Service
	Crons     []Cron
	Databases []Database
}

// Service is the main task of one of an app's groups.
type Service struct {
	Name, Job, Group, Task string
	// Main marks the service that a change without a service's name is for.
	Main bool
	// Named marks the services that the request has named, instead of the whole app.
	Named                bool
	Stopped              bool
	Image                string
	Count, CPU, MemoryMB int
	ReleaseCommand       string `json:",omitempty"`
	// Set lists those of "image", "count", "cpu", "memory", "autoscale" and "release" that are settings.
	Set       []string
	Variables []Variable
	Domains   []Domain
	Volumes   []Volume
}

// Variable is an environment variable. The value of a secret is left out.
type Variable struct {
	Name, Value string
	Secret      bool
	Source      Source
}

// Domain is a host name under which a service is served.
type Domain struct {
	Host   string
	Source Source
}

// Volume is a volume that a service mounts.
type Volume struct{ Name, Path string }

// Cron is a command that runs on a schedule, with the image and variables of a service's live release.
type Cron struct {
	// Name is chosen by the servers if it is empty.
	Name, Schedule, TimeZone string
	Command                  []string
	// Job, Service and Stopped are set in answers.
	Job, Service string
	Stopped      bool `json:",omitempty"`
}

// Change edits the settings of an app, in one release.
type Change struct {
	// Service may be empty if the app has a main service.
	Service      string
	Env, Secrets map[string]string
	UnsetEnv     []string
	// Plain stores Env as text, even where a value looks secret.
	Plain bool `json:",omitempty" msg:",omitempty"`

	AddDomains, RemoveDomains []string
	// DomainPort is the port that serves HTTP. It is needed only if the service does not tell.
	DomainPort int

	Image, ReleaseCommand string
	CPU, MemoryMB         int
	Count                 *int
	// Unset lists names as in Service.Set, whose values return to those of the file.
	Unset []string

	// Renew restarts an outdated database with what it lacks.
	Renew bool `json:",omitempty" msg:",omitempty"`

	AddCron    *Cron
	RemoveCron string

	// Reason replaces the description of the change in the list of releases.
	Reason string
	DryRun bool
	// Force replaces instances even if they have data in no named volume.
	Force bool
}
