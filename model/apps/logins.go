package apps

import (
	"slices"

	"github.com/steppe-project/steppe/model"
)

// WithLogins returns an earlier version of a job that asks for the present one's logins, and for the passwords that were set by
// command. One that lacks any of them comes back as in a rollback. It fails if the earlier version has no place for a login.
func WithLogins(earlier, now *model.Job) (*model.Job, error) {
	if LostLogin(earlier, now) == "" {
		return earlier, nil
	}
	job := RolledBack(earlier, now)
	job.SettleOrder()
	if host := LostLogin(job, now); host != "" {
		return nil, model.Errorf(model.CodeConflict,
			"version %d has other groups, so the login of %s would end: run its file with a login, or end the login first", earlier.Version, host)
	}
	return job, nil
}

// LostLogin returns a host whose login, or password by command, an earlier version of a job lacks, or "".
func LostLogin(earlier, now *model.Job) string {
	for _, u := range Units(now) {
		for _, host := range u.Hosts() {
			if u.Rule(KindTeam, host) == "" && u.Setting(KindLogin, host) == nil {
				continue
			}
			keeps := func(old Unit) bool {
				return !slices.ContainsFunc(u.guards(host), func(guard string) bool { return !slices.Contains(old.guards(host), guard) })
			}
			if !slices.ContainsFunc(Units(earlier), keeps) {
				return host
			}
		}
	}
	return ""
}
