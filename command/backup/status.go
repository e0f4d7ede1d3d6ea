package backup

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/verdict"
)

const notSetUp = "Backups are not set up. To begin: steppe backup init ADDRESS"

var statusCommand = &base.Command{
	Name: "backup status", Synopsis: "Show the state of backups and restores, and the data that is not covered",
	Long: "Each piece of data that backups do not cover is listed with the command that includes it. " +
		"In a restored cluster, the command shows which volumes are back. " +
		"In a standby cluster it shows the age of the data. " +
		"It exits with 1 if a backup, a verification or a restore has failed, if backups are overdue, or if the standby is not current. " +
		"With -check, it also fails if backups are off, or if an included volume has no good backup.",
	Example: "steppe backup status",
	New: base.WithCheck(func(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
		s, err := o.Client.Backups().Status(ctx)
		if err != nil {
			return err
		}
		o.NoteTrouble(exposure(s))
		if done, err := o.Data(data, s); done {
			if err != nil {
				return err
			}
			return problem(s)
		}
		if s.Config == nil {
			o.Print(notSetUp)
			showLocal(o, s.Volumes)
			return nil
		}
		if s.Config.Follows() {
			o.Fields("Standby of", s.Config.Destination.String(), "Data of", when(s.DataAt), "Last looked", when(s.LookedAt),
				"On hold", "no job runs and no backup is made until you run: steppe backup resume")
		} else {
			o.Fields(slices.Concat(settingFields(s.Config), outcomeFields(s))...)
		}
		showVolumes(o, s.Volumes)
		showLocal(o, s.Volumes)
		showUncovered(o, s)
		return problem(s)
	}),
}

// problem returns an error if the status has a failure.
func problem(s *backup.Status) error {
	unrestored := func(v *backup.Volume) bool { return isRecent(v) && v.Restore.Phase == backup.Failed }
	switch c := s.Config; {
	case c == nil:
	case c.Follows():
		return standbyProblem(s)
	case !c.Saving.OK() && !c.Saving.Canceled:
		return errors.New("the last backup has failed")
	case !c.Verifying.OK():
		return errors.New("the last verification has failed")
	case isOverdue(s):
		return errors.New("backups are overdue")
	case slices.ContainsFunc(s.Volumes, unrestored):
		return errors.New("the restore of a volume has failed")
	}
	return nil
}

// exposure says what is not protected although nothing has failed, or returns "".
func exposure(s *backup.Status) string {
	switch c := s.Config; {
	case c == nil:
		return "backups are not set up"
	case c.Follows():
		return ""
	case c.Settings.Disabled || s.OnHold:
		return "no backups are being made"
	}
	for _, v := range s.Volumes {
		if found := verdict.Saved(s.Config, v, time.Now()); !v.Deleted && (found.Code != "" || v.Restore.Pending()) {
			return "volume " + v.Name + ": " + standing(v)
		}
		if v.Unsaved != "" && !v.Deleted {
			return "volume " + v.Name + ": " + v.Unsaved
		}
	}
	return ""
}

func isOverdue(s *backup.Status) bool {
	return !s.OnHold && verdict.Overdue(s.Config, time.Now())
}

// isRecent reports whether a volume has a finished restore to show. That is so until its next backup.
func isRecent(v *backup.Volume) bool {
	if v.Restore == nil || v.Restore.Ended == 0 {
		return false
	}
	return v.Restore.Ended > max(cmp.Or(v.Points...).At, cmp.Or(v.LocalPoints()...).At)
}

// standbyProblem returns an error for a standby cluster that is not current.
func standbyProblem(s *backup.Status) error {
	empty := func(v *backup.Volume) bool {
		return v.Restore.Pending() && v.Restore.Phase != backup.Missing && v.Restore.Earlier == nil
	}
	switch c := s.Config; {
	case c.Settings.Disabled:
		return errors.New("the standby takes no new backups until you run: steppe backup enable")
	case c.Recovery.Following.Problem != "":
		return fmt.Errorf("the standby is not current: %s", base.Clean(c.Recovery.Following.Problem))
	case slices.ContainsFunc(s.Volumes, empty):
		return errors.New("the standby is not ready: some volumes have no data here yet")
	}
	return nil
}

// outcome describes the result of the last backup or verification.
func outcome(a backup.Activity, running bool, failure string) string {
	text := when(a.Started)
	switch {
	case a.Canceled:
		text += ", canceled"
	case a.Problem != "":
		text += ", failed: " + a.Problem
	case a.Failed > 0:
		text += fmt.Sprintf(", "+failure, count(a.Failed))
	}
	if running {
		text += "; another is under way"
	}
	return text
}

// savedBy says how many of its volumes a run has saved itself.
func savedBy(r *backup.Run) string {
	return fmt.Sprintf("%d of %s", r.Volumes-r.Older, count(r.Volumes))
}

func outcomeFields(s *backup.Status) []string {
	c := s.Config
	fields := []string{"Last backup", outcome(c.Saving, s.Saving, "without %s")}
	partial := c.Saving.OK() && s.LastRun != nil && s.LastRun.Older > 0
	if partial {
		fields = []string{"Last partial", outcome(c.Saving, s.Saving, "") + ": " + savedBy(s.LastRun)}
	}
	if isOverdue(s) {
		fields = append(fields, "Last complete", when(c.Saving.Succeeded)+", overdue")
	} else if partial || !c.Saving.OK() {
		fields = append(fields, "Last complete", when(c.Saving.Succeeded))
	}
	if c.Unpruned != "" {
		fields = append(fields, "Old backups", "not removed: "+c.Unpruned)
	}
	fields = append(fields, "Last verified", outcome(c.Verifying, s.Verifying, "found damage in %s"))
	if c.Recovery != nil {
		fields = append(fields, "Restored from", "the backup of "+stamp(c.Recovery.At))
	}
	switch {
	case s.OnHold && c.Recovering() && c.Recovery.ReleasedAt != 0:
		fields = append(fields, "On hold", "resumed; jobs start once the registered and static volumes are back")
	case s.OnHold && c.Recovering():
		fields = append(fields, "On hold", "no job runs and no backup is made until you run: steppe backup resume")
	case s.OnHold:
		fields = append(fields, "On hold", model.SnapshotHoldText)
	}
	return fields
}

// restoreOutcome describes a restore that has ended.
func restoreOutcome(r *backup.Restore) string {
	switch {
	case r.Phase == backup.Failed:
		return "restore failed: " + r.Problem
	case r.Phase == backup.Skipped && r.Earlier != nil:
		return "not restored: it has the backup of " + stamp(r.Earlier.At)
	case r.Phase == backup.Skipped:
		return "not restored: it has what its node had"
	case r.SetAside != "":
		return "restored; the earlier data is in " + r.SetAside
	}
	return "restored"
}

// standing summarizes a volume's backup status in a few words.
func standing(v *backup.Volume) string {
	r := cmp.Or(v.Restore, &backup.Restore{})
	recent := isRecent(v)
	switch {
	case v.Progress != nil:
		return progress(v.Progress)
	case r.Phase == backup.Missing && r.Job != "":
		return "closed until steppe job restore " + r.Job + " succeeds: " + r.Problem
	case r.Phase == backup.Missing && v.Last() != nil:
		return "closed, because the restored backup lacks it: steppe volume restore takes its backup of " + stamp(v.Last().At)
	case r.Phase == backup.Missing:
		return "closed, because it is in no backup: see steppe volume restore -skip"
	case r.Pending() && r.Earlier != nil:
		return "still has the backup of " + stamp(r.Earlier.At) + ": " + cmp.Or(r.Problem, "waits for its turn")
	case r.Pending():
		return "not restored yet: " + cmp.Or(r.Problem, "waits for its turn")
	case v.Damage != "":
		return "damaged: " + v.Damage
	case r.Phase == backup.Failed && v.Problem != "":
		return "not saved: " + v.Problem
	case recent && v.Problem != "":
		return restoreOutcome(r) + "; its last backup failed: " + v.Problem
	case recent && v.Unsaved != "" && slices.Contains(v.Warnings, v.Unsaved):
		return restoreOutcome(r) + "; " + v.Unsaved
	case recent:
		return restoreOutcome(r)
	case v.Problem != "":
		return "not saved: " + v.Problem
	case v.Deleted && len(v.DamagedPoints) == 0:
		return "deleted"
	case v.Deleted:
		return "deleted, and " + damaged(v)
	case v.Last() == nil && len(v.LocalPoints()) > 0:
		return "not backed up: its copies are on its own machine"
	case v.Last() == nil:
		return "not saved yet"
	case v.Last().Damaged:
		return damaged(v)
	case len(v.DamagedPoints) > 0:
		return "ok, but " + damaged(v)
	case len(v.Warnings) > 0:
		return "ok, but " + v.Warnings[0]
	}
	return "ok"
}

func damaged(v *backup.Volume) string {
	if len(v.DamagedPoints) > 1 {
		return fmt.Sprintf("%d of its backups are damaged", len(v.DamagedPoints))
	}
	return "its backup of " + stamp(v.DamagedPoints[0].At) + " is damaged"
}

// showBackups prints a table whose last column holds notes. It omits that column if no row has a note.
func showBackups(o *base.IO, empty string, header []string, rows [][]string) {
	last := len(header) - 1
	if !slices.ContainsFunc(rows, func(row []string) bool { return row[last] != "" }) {
		header, rows = header[:last], seq.Map(rows, func(row []string) []string { return row[:last] })
	}
	o.TableOr(empty, header, rows)
}

func note(otherCluster string, damaged bool) string {
	var notes []string
	if damaged {
		notes = append(notes, "damaged")
	}
	if otherCluster != "" {
		notes = append(notes, "made by "+anotherCluster(otherCluster))
	}
	return strings.Join(notes, ", ")
}

// pause says for how long a backup has paused the volume's writers.
func pause(p backup.Point) string {
	if p.Paused == 0 {
		return "-"
	}
	return max(p.Paused.Round(time.Millisecond), time.Millisecond).String()
}

func showVolumes(o *base.IO, volumes []*backup.Volume) {
	o.Section("Volumes", []string{"Name", "Node", "Last Backup", "Size", "Pause", "Status"}, base.Rows(volumes, func(v *backup.Volume) []string {
		last := cmp.Or(v.Last(), &backup.Point{})
		return []string{o.Name(v.Namespace, v.Name), v.NodeName, base.Ago(last.At), base.Bytes(last.Size), pause(*last), standing(v)}
	}))
}

// showLocal lists the volumes that have copies on their own machines.
func showLocal(o *base.IO, volumes []*backup.Volume) {
	copied := seq.Select(volumes, func(v *backup.Volume) bool {
		return v.Local != nil && (len(v.Local.Points) > 0 || v.Local.Problem != "")
	})
	o.Section("Local copies, which are lost with their machine", []string{"Name", "Node", "Last Copy", "Size", "Status"},
		base.Rows(copied, func(v *backup.Volume) []string {
			last, status := cmp.Or(v.Local.Points...), "copied"
			if v.Restore.Pending() {
				status = standing(v)
			} else if v.Local.Problem != "" {
				status = "not copied: " + v.Local.Problem
			}
			return []string{o.Name(v.Namespace, v.Name), v.NodeName, base.Ago(last.At), base.Bytes(last.Size), status}
		}))
}

func showUncovered(o *base.IO, s *backup.Status) {
	o.Section("Not covered", []string{"Data", "Kind", "Node", "To Include It"}, base.Rows(s.Uncovered, func(u backup.Uncovered) []string {
		return []string{o.Name(u.Namespace, u.Name), u.Kind, base.Dash(u.NodeName), u.Remedy}
	}))
	if s.Hidden > 0 {
		o.Say("%d more are in namespaces whose volumes your token may not read.", s.Hidden)
	}
}

var runCommand = &base.Command{
	Name: "backup run", Synopsis: "Make a backup now",
	Long: "The command follows the backup, and then lists the volumes and all data that is not covered. " +
		"It exits with 0 only if the state and every included volume were saved. " +
		"If you interrupt it, the backup goes on; steppe backup cancel ends it.",
	Example: "steppe backup run",
	New:     func() base.Runner { return &work{} },
}

var cancelCommand = &base.Command{
	Name: "backup cancel", Synopsis: "End the backup that is under way",
	Long: "The volumes that it has saved stay saved, and the others keep their earlier backups. It is not repeated: " +
		"the next backup is the scheduled one, or steppe backup run, and goes on from the data that is stored already.",
	Example: "steppe backup cancel",
	New: base.Plain(func(ctx context.Context, o *base.IO, _ []string) error {
		c, err := o.Client.Backups().Cancel(ctx)
		if err == nil {
			o.Say("The backup is canceled. The next one is due at %s.", stamp(c.Saving.Next))
		}
		return err
	}),
}

var verifyCommand = &base.Command{
	Name: "backup verify", Synopsis: "Check now that the backups can be restored",
	Long: "The leader reads and authenticates all data of the newest backup of the state and of each volume, " +
		"and checks that older backups have all of their objects. " +
		"The command exits with 1 if one of the newest backups is damaged, and the next backup then stores that data again. " +
		"Older backups that are damaged are listed.",
	Example: "steppe backup verify",
	New:     func() base.Runner { return &work{verify: true} },
}

// work requests a backup or a verification, and shows its progress.
type work struct{ verify, detach bool }

func (w *work) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&w.detach, "detach", false, "Return at once. steppe backup status shows the progress.")
}

func (w *work) activity(c *backup.Config) backup.Activity {
	if w.verify {
		return c.Verifying
	}
	return c.Saving
}

func (w *work) Run(ctx context.Context, o *base.IO, _ []string) error {
	start := o.Client.Backups().Run
	if w.verify {
		start = o.Client.Backups().Verify
	}
	asked, err := start(ctx)
	if err != nil || w.detach {
		return err
	}
	var s *backup.Status
	err = follow(ctx, o, func(ctx context.Context) (_ []*backup.Volume, ended bool, err error) {
		switch s, err = o.Client.Backups().Status(ctx); {
		case err != nil:
			return nil, false, err
		case s.Config == nil || s.Config.CreateIndex != asked.CreateIndex || !w.verify && (s.Config.Settings.Disabled || s.OnHold):
			return nil, false, model.Errorf(model.CodeConflict, "backups were turned off or set up anew meanwhile: see steppe backup status")
		}
		return s.Volumes, w.activity(s.Config).Served >= w.activity(asked).Requested, nil
	})
	if err != nil {
		return err
	}
	if w.verify {
		return reportVerification(ctx, o, s)
	}
	return reportRun(o, s)
}

func reportRun(o *base.IO, s *backup.Status) error {
	a := s.Config.Saving
	if a.Canceled {
		return errors.New("the backup was canceled: steppe backup status shows which volumes it has saved")
	}
	if a.Problem != "" {
		return fmt.Errorf("the backup has failed: %s", base.Clean(a.Problem))
	}
	o.Say("Saved the cluster's state and %s to %s in %s.",
		count(len(seq.Select(s.Volumes, func(v *backup.Volume) bool { return v.Problem == "" && v.Last() != nil }))),
		base.Clean(s.Config.Destination.String()), base.Age(time.Duration(a.Ended-a.Started)))
	showVolumes(o, s.Volumes)
	showUncovered(o, s)
	if s.Config.Unpruned != "" {
		o.Say("Warning: old backups were not removed: %s", base.Clean(s.Config.Unpruned))
	}
	if a.Failed > 0 {
		return fmt.Errorf("%s could not be saved. The leader tries again, and keeps the backups that it has of them", count(a.Failed))
	}
	return nil
}

func reportVerification(ctx context.Context, o *base.IO, s *backup.Status) error {
	a := s.Config.Verifying
	showVolumes(o, seq.Select(s.Volumes, func(v *backup.Volume) bool { return v.Damage != "" }))
	switch {
	case a.Problem != "":
		return fmt.Errorf("the verification has failed: %s", base.Clean(a.Problem))
	case a.Failed > 0:
		return fmt.Errorf("the last backup of %s is damaged: run steppe backup run, which stores the damaged data again, and then verify once more",
			count(a.Failed))
	}
	runs, err := o.Client.Backups().Runs(ctx)
	if err != nil {
		return err
	}
	rows := base.Rows(seq.Select(runs, func(r *backup.Run) bool { return r.Damaged }), func(r *backup.Run) []string {
		return []string{"(state)", r.ID, stamp(r.Started)}
	})
	for _, v := range s.Volumes {
		for _, p := range v.DamagedPoints {
			rows = append(rows, []string{o.Name(v.Namespace, v.Name), p.ID, stamp(p.At)})
		}
	}
	address := base.Clean(s.Config.Destination.String())
	if len(rows) == 0 {
		o.Say("The backups at %s are whole.", address)
		return nil
	}
	o.Say("The newest backups of the state and of the included volumes at %s are whole.", address)
	o.Section("Older backups that stay damaged", []string{"Data", "ID", "Time"}, rows)
	o.Say("These cannot be repaired, and go when the retention removes them. steppe backup extract gets their undamaged files.")
	return nil
}

func count(volumes int) string { return english.Plural(volumes, "volume", "") }
