package session

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/trash"
)

// appEnv returns what a new instance of a job is told of its app. In the job, it would replace all instances at every release.
func appEnv(snap *state.Snapshot, job *model.Job) map[string]string {
	if job == nil {
		return nil
	}
	r := snap.ReleaseOf(job)
	if r == nil && len(job.Settings) == 0 {
		return nil
	}
	env := map[string]string{apps.EnvHost: "localhost"} // a health check needs one
	if r == nil {
		return env
	}
	env[apps.EnvRelease] = strconv.Itoa(r.Number)
	if r.Commit != "" {
		env[apps.EnvCommit] = r.Commit
	}
	jobs := seq.Map(r.Jobs, func(v trash.JobVersion) *model.Job { return v.Job })
	address := r.URL
	if address == "" { // the release is from an earlier version, or was only recorded afterwards
		address = releases.MainURL(snap, jobs)
	}
	if parsed, err := url.Parse(address); err == nil && address != "" {
		env[apps.EnvURL], env[apps.EnvHost] = address, parsed.Hostname()
		env[apps.EnvHosts] = strings.Join(releases.HostsOf(snap, jobs), ",")
	}
	return env
}
