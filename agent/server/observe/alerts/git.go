package alerts

import (
	"cmp"
	"fmt"
	"slices"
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
		rep.findings = append(rep.findings, finding{kind: alert.Drift, severity: alert.Warning, cause: driftOf(s), next: status})
	}
	if err := identity.CheckAuthor(p.snap, s); err != nil { // this does not pass by itself
		add(alert.RepositoryDown, err.Error(), 0)
	} else if s.Problem != "" {
		add(alert.RepositoryDown, s.Repository+": "+s.Problem, unreadableAfter)
	}
	return rep
}

// driftOf names the newest differences, and counts those for which an alert has no room.
func driftOf(s *repos.Source) string {
	const room = alert.MaxText - len("; and 10000 more")
	newest := slices.SortedStableFunc(slices.Values(s.Files.Drift), func(a, b repos.Difference) int { return cmp.Compare(b.Time, a.Time) })
	text := alert.Line(fmt.Sprintf("the cluster differs from commit %.7s: %s", s.Main.Deployed, newest[0]), room)
	left := newest[1:]
	for ; len(left) > 0 && len(text+"; "+left[0].String()) <= room; left = left[1:] {
		text += "; " + left[0].String()
	}
	if more := len(left) + s.Files.MoreDrift; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}
