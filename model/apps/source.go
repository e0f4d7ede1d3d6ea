package apps

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
)

const (
	// EnvSourceName is the name of the cron job that is an app's env source.
	EnvSourceName = "env-source"
	// EnvSourceAuthor is the author of its releases.
	EnvSourceAuthor = "the env source"
	// EnvSourceTimeout limits a run, which may have to wait for the app's release.
	EnvSourceTimeout = 10 * time.Minute

	// metaEnvSource is the meta key of such a cron job that has its EnvSource as text.
	metaEnvSource     = "steppe.env_source"
	envSourceMemoryMB = 256
)

// EnvSource makes a cron job one whose command prints the app's variables, as a tool does that reads a store of secrets.
type EnvSource struct {
	// Image has the command. Without it, the app's own does.
	Image string `json:",omitempty" msg:",omitempty"`
	// Audience, if set, gives the command a token for the store, in the variable NOMAD_TOKEN_source.
	Audience string `json:",omitempty" msg:",omitempty"`
	// Service is set by the servers if the variables are for one service alone.
	Service string `json:",omitempty" msg:",omitempty"`
}

// EnvSourceOf returns what makes a cron job, or one of its runs, an env source. It is nil for any other job.
func EnvSourceOf(job *model.Job) *EnvSource {
	if job == nil || job.ActsFor == nil || !slices.ContainsFunc(job.TaskGroups, (*model.TaskGroup).IsEnvSource) {
		return nil
	}
	return &EnvSource{Image: job.Meta[metaEnvSource+".image"], Audience: job.Meta[metaEnvSource+".audience"], Service: job.Meta[metaEnvSource+".service"]}
}

// Equip makes an env source of a job that Derive has returned. It does nothing if s is nil.
func (s *EnvSource) Equip(job *model.Job) {
	if s == nil {
		return
	}
	for key, value := range map[string]string{".image": s.Image, ".audience": s.Audience, ".service": s.Service} {
		putIf(&job.Meta, metaEnvSource+key, value, value != "")
	}
	t := job.TaskGroups[0].Tasks[0]
	t.Config[model.ConfigEnvSource] = true
	t.Resources = &model.Resources{CPU: model.DefaultCPU, MemoryMB: envSourceMemoryMB}
	delete(t.Config, model.ConfigMemoryLimit)
	if t.Identity == nil {
		t.Identity = &model.WorkloadIdentity{}
	}
	t.Identity.Env, t.Identity.File = true, true
	if s.Audience != "" {
		t.Identities = append(t.Identities, &model.WorkloadIdentity{Name: "source", Audience: []string{s.Audience}, Env: true, TTL: 2 * EnvSourceTimeout})
	}
	if s.Image != "" {
		useOtherImage(t, s.Image)
	}
	job.Canonicalize()
}

// useOtherImage drops what belongs to a task's own image. Above all, its login must not go to another registry.
func useOtherImage(t *model.Task, image string) {
	t.Config["image"] = image
	for _, key := range []string{"auth", "load", "work_dir"} {
		delete(t.Config, key)
	}
	user, _, _ := strings.Cut(t.User, ":")
	if _, err := strconv.Atoi(user); err != nil {
		t.User = ""
	}
}

// ScheduleEvery returns the schedule of a cron job that runs at an interval.
func ScheduleEvery(interval time.Duration) (string, error) {
	divides := func(unit, whole time.Duration) bool {
		return interval >= unit && interval%unit == 0 && whole%interval == 0
	}
	switch {
	case interval == 24*time.Hour:
		return "0 0 * * *", nil
	case divides(time.Hour, 24*time.Hour):
		return fmt.Sprintf("0 */%d * * *", interval/time.Hour), nil
	case divides(time.Minute, time.Hour):
		return fmt.Sprintf("*/%d * * * *", interval/time.Minute), nil
	}
	return "", model.Errorf(model.CodeInvalid, "an interval of %v does not divide an hour or a day: give one such as 1m, 5m, 30m, 6h or 24h", interval)
}

// IntervalOf undoes ScheduleEvery. It returns 0 for any other schedule.
func IntervalOf(schedule string) time.Duration {
	for interval := time.Minute; interval <= 24*time.Hour; interval += time.Minute {
		if text, _ := ScheduleEvery(interval); text == schedule {
			return interval
		}
	}
	return 0
}

// SourcedNames returns the unit's variables that its app's env source has set.
func (u Unit) SourcedNames() (names []string) {
	for _, s := range u.EnvSettings() {
		if s.Sourced {
			names = append(names, s.Name)
		}
	}
	return names
}

// SourcedItems returns the items of a variable that an env source has set for some jobs.
func SourcedItems(jobs []*model.Job, v *model.Variable) map[string]string {
	items := map[string]string{}
	for _, u := range Units(jobs...) {
		for _, name := range u.SourcedNames() {
			if value, has := v.Items[name]; has && u.SecretsPath(false) == v.Path {
				items[name] = value
			}
		}
	}
	return items
}

// HoldsSourcedValues reports whether an env source has set items of the variable at a path for some jobs.
func HoldsSourcedValues(path string, jobs ...*model.Job) bool {
	return slices.ContainsFunc(Units(jobs...), func(u Unit) bool { return u.SecretsPath(false) == path && len(u.SourcedNames()) > 0 })
}

// SourcedValues is what a run of an env source reports.
type SourcedValues struct{ Values map[string]string }

// HasSourcedValues reports whether an env source has set some of a job's variables.
func HasSourcedValues(job *model.Job) bool {
	return slices.ContainsFunc(job.Settings, func(s *model.Setting) bool { return s.Sourced })
}
