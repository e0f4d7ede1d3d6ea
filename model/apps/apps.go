// Package apps describes applications as their owners see them. An app is no kind of workload: its jobs are those that one
// `steppe deploy` or `steppe apply` manages, or a lone job.
//
// Contract and invariants:
//
//   - An app's Definition holds its settings until a release has put them into its jobs. No value is kept in both.
//   - A setting stays until it is unset, or until the file changes the same value.
//   - A release records an app's jobs, image digests and variables. At most one release of an app is in progress.
package apps

import (
	"path"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/sets"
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
	case job.Meta[model.MetaSet] != "":
		return path.Base(job.Meta[model.MetaSet])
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
	// FromEnvSource is for the variables that the app's env source has set.
	FromEnvSource Source = "source"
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
	// Waiting is set until a release has taken the app's settings. Its only service then stands for the main one, and has no Job.
	Waiting bool `json:",omitempty"`
	// PreviewVariables are what previews get, instead of the app's variables.
	PreviewVariables []Variable `json:",omitempty"`
	// Origin is set for source code.
	Origin *sets.Origin `json:",omitempty" msg:",omitempty"`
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
	// CPULimit is in cores. MemoryLimitMB is set if the limit is not MemoryMB, and is -1 if there is none.
	CPULimit      float64 `json:",omitempty" msg:",omitempty"`
	MemoryLimitMB int     `json:",omitempty" msg:",omitempty"`
	// Process is the name in the Procfile, if the service is from source code.
	Process string `json:",omitempty"`
	// Start is the start command, if that is a setting. Health is the path of the health check, and Port serves the routes.
	Start, Health string        `json:",omitempty"`
	Port          int           `json:",omitempty"`
	StopTimeout   time.Duration `json:",omitempty"`
	// Disposable has the paths whose files may end with each instance.
	Disposable []string `json:",omitempty" msg:",omitempty"`
	// Set lists those of "image", "count", "cpu", "cpu-limit", "memory", "autoscale", "release", "start", "health", "port",
	// "stop-timeout" and "disposable" that are settings.
	Set       []string
	Variables []Variable
	Domains   []Domain
	Volumes   []Volume
	// Links lead to what the service uses. Offers say who else may use it.
	Links  []Link         `json:",omitempty" msg:",omitempty"`
	Offers []*model.Offer `json:",omitempty" msg:",omitempty"`
}

// Link is what a service uses, as package links has it.
type Link struct {
	// Source says where it is stated: depends_on, uses, database, forward_auth, template, upstream or network_policy.
	Source string
	// Name is that of a job or a service. Jobs are those that provide it, as far as they are in the app's namespace.
	Namespace, Name string
	Jobs            []string `json:",omitempty" msg:",omitempty"`
}

// Variable is an environment variable. The value of a secret is left out.
type Variable struct {
	Name, Value string
	Secret      bool
	Source      Source
	// Build is set if builds get the variable too.
	Build bool `json:",omitempty"`
	// Database is set if the value is the URL of that database, or a Part of it: "host", "port", "user", "password" or "name".
	Database, Part string `json:",omitempty"`
}

// Domain is a host name under which a service is served.
type Domain struct {
	Host   string
	Source Source
	// Redirect is where the host sends its visitors, and User is the name that goes with its password.
	Redirect, User string `json:",omitempty"`
	Compress       bool   `json:",omitempty"`
	// Team is set if the host serves only teammates.
	Team *model.RouteLogin `json:",omitempty"`
	// TakesGuards is set for a generated name that has a password, a login or an allow list because another host has it.
	TakesGuards bool `json:",omitempty"`
}

// DomainRules change how hosts are served. A nil field stays as it is, and an empty text ends the rule.
type DomainRules struct {
	// Redirect is a host or a URL, and Login is USER:PASSWORD.
	Redirect, Login *string
	Compress        *bool
	// TeamOnly puts the cluster's login in front of the hosts, or takes it away. Roles and Open are as in model.RouteLogin, and
	// replace those that a host has.
	TeamOnly    *bool     `json:",omitempty" msg:",omitempty"`
	Roles, Open *[]string `json:",omitempty" msg:",omitempty"`
}

// Volume is a volume that a service mounts.
type Volume struct {
	Name, Path string
	Source     Source `json:",omitempty"`
}

// Cron is a command that runs on a schedule, with the image and variables of a service's live release.
type Cron struct {
	// Name is chosen by the servers if it is empty.
	Name, Schedule, TimeZone string
	Command                  []string
	// Timeout, if above zero, ends a run that takes longer.
	Timeout time.Duration `json:",omitempty" msg:",omitempty"`
	// Source is set for the app's env source.
	Source *EnvSource `json:",omitempty" msg:",omitempty"`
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
	// MarkSecret and MarkPlain name variables that keep their values, and change their mark.
	MarkSecret, MarkPlain []string `json:",omitempty" msg:",omitempty"`
	// Plain marks Env and EnvFile as plain, whatever IsSecret says.
	Plain bool `json:",omitempty" msg:",omitempty"`
	// EnvFile is the text of a .env file, whose values are treated like those of Env. Env and Secrets override it.
	EnvFile string `json:",omitempty" msg:",omitempty"`
	// Secret marks all values of EnvFile as secrets.
	Secret bool `json:",omitempty" msg:",omitempty"`
	// Build gives the variables to builds too.
	Build bool `json:",omitempty" msg:",omitempty"`
	// Previews changes the variables of the app's previews, instead of its own.
	Previews bool `json:",omitempty" msg:",omitempty"`

	AddDomains, RemoveDomains []string
	// DomainRules are for the hosts in AddDomains, which the app may have already.
	DomainRules *DomainRules `json:",omitempty" msg:",omitempty"`
	// DomainPort is the port that serves HTTP. It is needed only if the service does not tell.
	DomainPort int

	Image, ReleaseCommand string
	CPU, MemoryMB         int
	Count                 *int
	// CPULimit is in cores. MemoryMB sets both the reservation and the limit, whereas ReservedMemoryMB never lowers the limit.
	CPULimit         float64 `json:",omitempty" msg:",omitempty"`
	ReservedMemoryMB int     `json:",omitempty" msg:",omitempty"`
	// Start is a shell command, and Health the path of an HTTP check.
	Start, Health string        `json:",omitempty" msg:",omitempty"`
	Port          int           `json:",omitempty" msg:",omitempty"`
	StopTimeout   time.Duration `json:",omitempty" msg:",omitempty"`
	// AddVolumes and RemoveVolumes are paths in the containers. A volume that is removed keeps its data.
	AddVolumes, RemoveVolumes []string `json:",omitempty" msg:",omitempty"`
	// Disposable adds paths whose files may end with each instance, so that a release neither keeps them nor stops for them.
	Disposable []string `json:",omitempty" msg:",omitempty"`
	// AddUses and RemoveUses name databases and services, those of another namespace as NAMESPACE/NAME.
	AddUses, RemoveUses []string `json:",omitempty" msg:",omitempty"`
	// AddOffers are namespaces that may use the service, and OfferVariables the secrets that its users get. RemoveOffers takes either back.
	AddOffers, RemoveOffers, OfferVariables []string `json:",omitempty" msg:",omitempty"`
	// Unset lists names as in Service.Set, whose values return to those of the file.
	Unset []string

	// Renew restarts an outdated database with what it lacks.
	Renew bool `json:",omitempty" msg:",omitempty"`
	// Replica gives a PostgreSQL database a replica, or removes that.
	Replica *bool `json:",omitempty" msg:",omitempty"`

	AddCron    *Cron
	RemoveCron string

	// Reason replaces the description of the change in the list of releases.
	Reason string
	DryRun bool
	// Force makes the change even if a check finds that data may be lost or hidden.
	Force bool
}
