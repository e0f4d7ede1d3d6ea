package restores

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict"
)

// writersOf returns the jobs that can write to a volume.
func writersOf(snap *state.Snapshot, v Volume) []*model.Job {
	return slices.Collect(seq.Filter(snap.JobsMounting(v.Namespace, v.Name), func(job *model.Job) bool {
		return job.ParentID == "" && slices.Contains(releases.VolumeNames(job), v.Name)
	}))
}

// databasesOn names the databases that have their data in some volumes.
func databasesOn(snap *state.Snapshot, volumes []Volume) (names []string) {
	for _, v := range volumes {
		for _, job := range writersOf(snap, v) {
			if verdict.IsDatabase(job) {
				seq.AddOnce(&names, job.ID)
			}
		}
	}
	return names
}

// appsOn names the apps that keep data in some volumes, themselves or through a database.
func appsOn(snap *state.Snapshot, volumes ...Volume) (names []string) {
	for _, v := range volumes {
		for _, job := range writersOf(snap, v) {
			names = append(append(names, apps.NameOf(job)), snap.UsersOf(v.Namespace, job.ID)...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// UsersOf names the apps that keep data in a volume, or only read it.
func UsersOf(snap *state.Snapshot, namespace, volume string) []string {
	names := appsOn(snap, Volume{Namespace: namespace, Name: volume})
	for job := range snap.JobsMounting(namespace, volume) {
		for _, g := range job.TaskGroups {
			if slices.ContainsFunc(g.VolumeRequests(), func(r *model.VolumeRequest) bool { return r.Source == volume }) {
				names = append(names, apps.NameOf(job))
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Missed describes, for each app, the releases that are newer than the data that some volumes get, and how to run their migration
// again. That is left to the user, who may be going back to the time before a bad migration.
func Missed(snap *state.Snapshot, volumes ...Volume) []string {
	return (&Change{Volumes: volumes}).missed(snap)
}

// missed leaves out an app whose release goes back with its data.
func (c *Change) missed(snap *state.Snapshot) (warnings []string) {
	oldest := map[string]int64{}
	for _, v := range seq.Select(c.Volumes, func(v Volume) bool { return v.At != 0 }) {
		for _, app := range appsOn(snap, v) {
			if at, known := oldest[app]; !known || v.At < at {
				oldest[app] = v.At
			}
		}
	}
	if c.App.Release != 0 {
		delete(oldest, c.Subject)
	}
	for _, app := range seq.SortedKeys(oldest) {
		if text := missedBy(snap, c.Volumes[0].Namespace, app, oldest[app]); text != "" {
			warnings = append(warnings, text)
		}
	}
	return warnings
}

func missedBy(snap *state.Snapshot, namespace, app string, at int64) string {
	jobs := snap.Target(namespace, app).Jobs
	if slices.ContainsFunc(jobs, verdict.IsDatabase) {
		return "" // its settings do not depend on its data
	}
	var numbers []string
	migrated, migrating := false, false
	for _, r := range snap.Releases(namespace, app) {
		missed := r.CreateTime > at && (r.WasLive() || r.Status.Active())
		if missed || r.Migrated > at || r.WasLive() && r.Migrated == 0 && r.EndTime > at {
			numbers = append(numbers, fmt.Sprint("v", r.Number))
		}
		migrated = migrated || r.Migrated > at
		migrating = migrating || r.Status == apps.Migrating
	}
	// A command's own time covers releases from before Migrated was recorded, and commands that were started again by hand.
	commands := slices.Collect(seq.Filter(snap.JobsOfApp(namespace, app), func(job *model.Job) bool {
		return isMigration(snap, job) && !job.Stop && (migrated || job.SubmitTime > at)
	}))
	if len(numbers) == 0 && len(commands) == 0 {
		return ""
	}
	text := "This data is from before the last release command of " + app + "."
	if len(numbers) > 0 {
		text = fmt.Sprintf("This data is from before the release %s of %s.", strings.Join(seq.Abridge(numbers, 8), ", "), app)
	}
	back := "To go back to earlier code instead: steppe rollback " + hint.InNamespace(namespace, app)
	outdated := slices.ContainsFunc(commands, func(command *model.Job) bool { return !hasLiveCode(snap, command) })
	switch ids := seq.Map(commands, func(job *model.Job) string { return job.ID }); {
	case !migrated && !migrating && len(commands) == 0:
		return text + " No release command has run since."
	case len(commands) == 0 || outdated:
		return text + " It lacks what a release command has done since. If the live code needs that, release it again with its command."
	default:
		return fmt.Sprintf("%s It lacks that migration, which the live code may need. To run it again after the restore: steppe job start %s. %s",
			text, hint.InNamespace(namespace, strings.Join(ids, " ")), back)
	}
}

// isMigration reports whether a job is a release command, or runs once before another job of its app.
func isMigration(snap *state.Snapshot, job *model.Job) bool {
	if !apps.RunsOnce(job) || job.ParentID != "" {
		return false
	}
	return job.ActsFor != nil || slices.ContainsFunc(links.To(snap, job), func(l links.Inbound) bool {
		return l.Orders() && l.User.Namespace == job.Namespace && l.User.Job != job.ID
	})
}

// hasLiveCode reports whether a release command has the image of its service, which it has not after a rollback.
func hasLiveCode(snap *state.Snapshot, command *model.Job) bool {
	if command.ActsFor == nil {
		return true
	}
	service, image := snap.Job(command.Namespace, command.ActsFor.Job), apps.Units(command)[0].Image()
	return service != nil && slices.ContainsFunc(apps.Units(service), func(u apps.Unit) bool { return u.Image() == image })
}
