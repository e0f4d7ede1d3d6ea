package session

import (
	"cmp"
	"net/url"
	"strconv"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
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
	address := ""
	for _, earlier := range snap.Releases(r.Namespace, r.App) { // a release that was only recorded afterwards has none
		if earlier == r || earlier.Number < r.Number && earlier.WasLive() {
			address = cmp.Or(earlier.URL, address)
		}
	}
	if parsed, err := url.Parse(address); err == nil && address != "" {
		env[apps.EnvURL], env[apps.EnvHost] = address, parsed.Hostname()
	}
	return env
}
