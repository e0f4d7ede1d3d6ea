package alerts

import (
	"fmt"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/verdict"
)

// closedAfter is how long a move or restore may keep a volume from being backed up before an alert is raised.
const closedAfter = 15 * time.Minute

// staleAfter is how long a standby cluster may have a problem before an alert is raised.
const staleAfter = 5 * time.Minute

// backups checks the alert rules for the backups of a namespace's volumes. If namespace is empty, it checks those for the
// cluster's own backups.
func (p *pass) backups(namespace string, firing []*alert.Alert) report {
	c := p.snap.BackupConfig()
	switch {
	case c == nil || c.Settings.Disabled:
		return report{gone: "backups are turned off"}
	case namespace != "":
		return p.volumeBackups(namespace)
	case c.Follows():
		return p.following(c.Recovery.Following)
	}
	const next = "steppe backup status"
	rep := report{about: alert.Alert{Subject: "backups"}}
	add := func(kind, severity, cause string) {
		a := firingOf(firing, kind) // once the address of backups is this cluster's again, a lesser failure replaces that alert
		rep.findings = append(rep.findings, finding{kind: kind, severity: severity, cause: cause, next: next, exact: a != nil && a.Severity != severity})
	}
	switch {
	case c.Displaced:
		rep.findings = []finding{{kind: alert.BackupFailed, severity: alert.Critical, cause: c.Saving.Problem, next: next, exact: true}}
	case c.Saving.Problem != "" && !c.Saving.Canceled:
		add(alert.BackupFailed, alert.Warning, "no backup was made: "+c.Saving.Problem)
	case c.Unpruned != "":
		add(alert.BackupFailed, alert.Warning, "old backups were not removed: "+c.Unpruned)
	}
	if c.Verifying.Problem != "" {
		add(alert.BackupUnverified, alert.Critical, c.Verifying.Problem)
	}
	switch {
	case !verdict.Overdue(c, p.now):
		rep.again = verdict.OverdueIn(c, p.now)
	case c.Saving.Succeeded == 0:
		add(alert.BackupOverdue, alert.Critical, "no backup has saved everything yet")
	default:
		add(alert.BackupOverdue, alert.Critical, "no backup has saved everything since "+minute(c.Saving.Succeeded)+p.savedSince(c.Saving.Succeeded))
	}
	return rep
}

func minute(at int64) string { return time.Unix(0, at).UTC().Format("2006-01-02 15:04 UTC") }

// savedSince counts the volumes that have a newer backup than a time, if any do. Their names are not for all who see the alert.
func (p *pass) savedSince(at int64) string {
	count := seq.Count(p.snap.BackupVolumes(), func(v *backup.Volume) bool {
		last := verdict.NewestWhole(v)
		return last != nil && last.At > at
	})
	if count == 0 {
		return ""
	}
	return fmt.Sprintf("; only %d of the volumes have a newer one", count)
}

// lastSaved says how old a volume's newest backup is.
func lastSaved(v *backup.Volume) string {
	if last := verdict.NewestWhole(v); last != nil {
		return " (last saved " + minute(last.At) + ")"
	}
	return ""
}

// following checks that a standby cluster is current. The problem's age comes from the state, because each backup resets the rules.
func (p *pass) following(f *backup.Following) report {
	rep := report{about: alert.Alert{Subject: "the standby cluster"}}
	switch {
	case f.Problem == "":
	case p.within(f.ProblemSince, staleAfter):
		rep.again = tick
	default:
		rep.findings = []finding{{kind: alert.BackupOverdue, severity: alert.Critical, cause: f.Problem, next: "steppe backup status"}}
	}
	return rep
}

// volumeBackups raises one alert of each kind per namespace instead of per volume, because one node that is down fails the
// backups of all its volumes.
func (p *pass) volumeBackups(namespace string) report {
	var failed, damaged []*backup.Volume
	after := closedAfter
	for saved := range p.snap.BackupVolumes() {
		if saved.Namespace != namespace {
			continue
		}
		if v := p.snap.Volume(saved.ID); saved.Problem != "" && v != nil && v.BackedUp() {
			failed = append(failed, saved)
			if v.Closed == "" {
				after = 0
			}
		}
		if saved.Damage != "" {
			damaged = append(damaged, saved)
		}
	}
	rep := report{about: alert.Alert{Subject: "volumes of namespace " + namespace, Namespace: namespace}}
	if len(failed) > 0 {
		rep.findings = append(rep.findings, finding{
			kind: alert.BackupFailed, severity: alert.Warning, after: after,
			cause: "no backup was made of " + firstOf(failed) + lastSaved(failed[0]) + ": " + failed[0].Problem,
			next:  command("backup list", namespace, failed[0].Name),
		})
	}
	if len(damaged) > 0 {
		rep.findings = append(rep.findings, finding{
			kind: alert.BackupUnverified, severity: alert.Critical,
			cause: "a backup of " + firstOf(damaged) + " is damaged: " + damaged[0].Damage, next: command("backup list", namespace, damaged[0].Name),
		})
	}
	return rep
}

func firstOf(volumes []*backup.Volume) string {
	if len(volumes) > 1 {
		return fmt.Sprintf("volume %s (and of %d more)", volumes[0].Name, len(volumes)-1)
	}
	return "volume " + volumes[0].Name
}
