package apps

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file definition.go -tests=false -io=false

// Definition is the record of an app. An app that has jobs and nothing to store here has an empty one, which takes no row.
type Definition struct {
	Namespace, Name string
	// Waiting has the app's settings until a release takes them, and Previews has the variables of its previews. Each is a job
	// that never runs, so that its settings are checked, stored and shown like those of any other.
	Waiting  *model.Job `msg:",omitempty"`
	Previews *model.Job `msg:",omitempty"`
	// BuildArgs names the arguments that the Dockerfile of the last deploy has declared.
	BuildArgs []string `msg:",omitempty"`
	// CreateTime is in unix nanoseconds.
	CreateTime  int64
	ModifyIndex uint64
}

// MaxName leaves room in a DNS label for the name of a process or a database.
const MaxName = 40

var appName = lazy.Regexp(`^[a-z0-9]+(-[a-z0-9]+)*$`)

// CheckName refuses a name that a new app cannot have.
func CheckName(name string) error {
	if !appName().MatchString(name) || len(name) > MaxName {
		return model.Errorf(model.CodeInvalid, "%.60q cannot name an app: use up to %d lower-case letters, digits and single hyphens", name, MaxName)
	}
	return nil
}

// BuildsGet reports whether the app's builds get a variable, which its user may have marked for them.
func (d *Definition) BuildsGet(name string, marked bool) bool {
	return marked || IsPublic(name) || IsBuildSetting(name) || slices.Contains(d.BuildArgs, name) ||
		IsForBuildpacks(name) && slices.Contains(d.BuildArgs, EnvBuilder)
}

// IsForBuildpacks reports whether a variable configures buildpacks. An app that is built with those has EnvBuilder among its BuildArgs.
func IsForBuildpacks(name string) bool {
	return strings.HasPrefix(name, "BP_") || strings.HasPrefix(name, "BPE_")
}

// PreviewsVersion counts the changes of the variables for previews. The record may be nil.
func (d *Definition) PreviewsVersion() uint64 {
	if d == nil || d.Previews == nil {
		return 0
	}
	return d.Previews.Version
}

// ACLScope is the name by which access control grants access to the app.
func (d *Definition) ACLScope() string { return d.Namespace }

// SecretPaths returns the paths of the variables that hold the record's secrets. Not all of them need exist.
func (d *Definition) SecretPaths() (paths []string) {
	for _, job := range []*model.Job{d.Waiting, d.Previews} {
		if job != nil {
			u := Units(job)[0]
			paths = append(paths, u.SecretsPath(false), u.SecretsPath(true))
		}
	}
	return paths
}

// StandIn returns a job without settings for Waiting or Previews. The role keeps its secrets apart from those of the app's real jobs.
func StandIn(namespace, app, role string) *model.Job {
	job := model.NewJob(model.JobTypeService)
	job.Namespace, job.ID = namespace, app
	g := model.NewTaskGroup(job)
	t := model.NewTask(g)
	g.Name, t.Name = "steppe-"+role, "main"
	t.Driver, t.Config = "docker", map[string]any{"image": "localhost/none"}
	t.Services = []*model.Service{{Name: "main", PortLabel: "8080"}}
	g.Tasks, job.TaskGroups = []*model.Task{t}, []*model.TaskGroup{g}
	job.Canonicalize()
	return job
}

// WaitingJobs returns Waiting if that has settings. The record may be nil.
func (d *Definition) WaitingJobs() []*model.Job {
	if d == nil || d.Waiting == nil || len(d.Waiting.Settings) == 0 {
		return nil
	}
	return []*model.Job{d.Waiting}
}

// ChangedSetting returns a setting of one job that the next version lacks or has with another value, or nil. Both may be nil.
// It does not see the values of secrets.
func ChangedSetting(was, now *model.Job) *model.Setting {
	if was == nil {
		return nil
	}
	for _, s := range was.Settings {
		if now == nil {
			return s
		}
		old, _ := UnitOf(was, s.Group, s.Task)
		next, found := UnitOf(now, s.Group, s.Task)
		if !found || next.Setting(s.Kind, s.Name) == nil || next.Setting(s.Kind, s.Name).Secret != s.Secret || next.get(s) != old.get(s) {
			return s
		}
	}
	return nil
}
