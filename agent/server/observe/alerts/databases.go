package alerts

import (
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

// databaseKey is followed by a namespace, a slash and the name of a PostgreSQL database.
const databaseKey = "database/"

const (
	// aloneAfter lets a planned switch or a restart pass without an alert.
	aloneAfter = time.Minute
	// unshippedAfter is how long a log may fail to be shipped, and baselessAfter how long it may wait for its first backup.
	unshippedAfter = 5 * time.Minute
	baselessAfter  = 6 * time.Hour
	// gapFor is how long a gap in the log is reported.
	gapFor = 24 * time.Hour
)

// touchDatabase schedules a check of a job, which may be nil, if that is a PostgreSQL database.
func (r *Rules) touchDatabase(job *model.Job) {
	if apps.IsPostgres(job) {
		r.touch(databaseKey + job.Namespace + "/" + job.ID)
	}
}

// database checks the alert rules for a database's settings, replica and log.
func (p *pass) database(key string) report {
	namespace, name, _ := strings.Cut(key, "/")
	job := p.snap.Job(namespace, name)
	if !apps.IsPostgres(job) || job.Stop {
		return report{gone: "the database is stopped or deleted"}
	}
	rep := report{about: alert.Alert{Subject: "database " + name, Namespace: namespace, JobID: name}}
	add := func(f finding) {
		f.next = strings.TrimSpace("steppe db list " + hint.InNamespace(hint.Word(namespace), ""))
		rep.findings = append(rep.findings, f)
	}
	if text := standing.RejectedSettings(p.snap.AllocsByJob(namespace, name)); text != "" {
		add(finding{kind: alert.SettingsRejected, severity: alert.Warning, cause: text})
	}
	if pair := p.snap.Pair(namespace, name); pair != nil && apps.Replicated(job) {
		p.replica(pair, add)
	}
	if l := p.snap.OpenLog(namespace, name); l != nil {
		p.databaseLog(job, l, add)
		rep.again = time.Minute // a log that stands still changes no row
	}
	return rep
}

func (p *pass) replica(pair *replica.Pair, add func(finding)) {
	if !pair.CanTakeOver() {
		cause := "its replica cannot take over: " + pair.Problem
		add(finding{kind: alert.ReplicaMissing, severity: alert.Warning, after: aloneAfter, cause: strings.TrimSuffix(cause, ": ")})
	}
	if t := pair.Takeover; t != nil && t.Cause != "" && p.within(t.At, promotedFor) {
		cause := fmt.Sprintf("its replica on node %s has taken over from node %s, because %s", t.To, t.From, t.Cause)
		add(finding{kind: alert.ReplicaPromoted, severity: alert.Warning, cause: cause, exact: true})
	}
}

func (p *pass) databaseLog(job *model.Job, l *backup.Log, add func(finding)) {
	switch stuck, hasBase := verdict.Shipping(p.snap, job, p.now), p.snap.HasBase(l); {
	case stuck.Code != "":
		add(finding{kind: alert.DatabaseLogGap, severity: alert.Critical, after: unshippedAfter, cause: stuck.Cause})
	case l.Gap != "" && (p.within(l.Began, gapFor) || !hasBase):
		add(finding{kind: alert.DatabaseLogGap, severity: alert.Warning, cause: "it cannot be restored to every instant: " + l.Gap})
	case !hasBase && !p.within(l.Began, baselessAfter):
		add(finding{kind: alert.DatabaseLogGap, severity: alert.Warning, cause: "it cannot be restored to any instant since " + minute(l.Began) +
			", because no backup goes with its log"})
	}
	if l.Check.Problem != "" {
		add(finding{kind: alert.TrialFailed, severity: alert.Critical, cause: "its trial restore has failed: " + l.Check.Problem})
	}
}
