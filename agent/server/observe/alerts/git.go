package alerts

import (
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/repos"
)

// unreadableAfter lets a git server restart without an alert.
const unreadableAfter = 10 * time.Minute

// source checks a watched repository. Previews raise no alerts.
func (p *pass) source(key string) report {
	namespace, app, _ := strings.Cut(key, "/")
	s := p.snap.SourceOrWatch(namespace, app)
	if s == nil || !s.Watch {
		return report{gone: "the repository is no longer watched"}
	}
	rep := report{about: alert.Alert{Subject: "app " + app, Namespace: namespace}}
	if s.Files != nil {
		rep.about.Subject = "watch " + s.Name()
	}
	if s.IsOfCluster() { // it names the objects of all teams
		rep.about.Namespace = ""
	}
	status := command("git status", namespace, s.Name())
	add := func(kind, cause string, after time.Duration) {
		rep.findings = append(rep.findings,
			finding{kind: kind, severity: alert.Warning, cause: cause, after: after, exact: after == 0, next: status})
	}
	if s.Main.Status == repos.Failed {
		add(alert.CommitFailed, fmt.Sprintf("commit %.7s was not deployed: %s", s.Main.Commit, s.Main.Reason), 0)
	}
	if s.Main.Status == repos.Held {
		add(alert.CommitHeld, fmt.Sprintf("commit %.7s waits for a person, because %s", s.Main.Commit, s.Main.Reason), 0)
	}
	if s.Files != nil && len(s.Files.Drift) > 0 {
		cause := fmt.Sprintf("the cluster differs from commit %.7s: %s", s.Main.Deployed, strings.Join(s.Files.DriftLines(), "; "))
		rep.findings = append(rep.findings, finding{kind: alert.Drift, severity: alert.Warning, cause: cause, next: status})
	}
	if err := identity.CheckAuthor(p.snap, s); err != nil { // this does not pass by itself
		add(alert.RepositoryDown, err.Error(), 0)
	} else if s.Problem != "" {
		add(alert.RepositoryDown, s.Repository+": "+s.Problem, unreadableAfter)
	}
	return rep
}
