package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/trash"
)

// A deleted app's record is kept in a trash item, so it expires with that, and a later app of the name does not see it. Its
// secrets are items of their own, with the same index.

// DeleteApp moves an app to the trash with its record and its repository. It fails with conflict if its steps leave a job of the
// app, or delete a database that is still in use. No value.
type DeleteApp struct {
	Namespace, Name string
	// Steps delete its jobs and databases.
	Steps []Step
	// Volumes has the IDs of the volumes that the leader deletes once these have stopped.
	Volumes []string
}

func (c *DeleteApp) apply(x *tx) (result, error) {
	if c.Name == "" || x.Txn.Namespace(c.Namespace) == nil {
		return nil, model.Errorf(model.CodeInvalid, "an app needs a name and a namespace")
	}
	mark := len(x.Changes())
	for _, step := range c.Steps {
		if _, err := x.step(step); err != nil {
			return nil, err
		}
	}
	item := appItem(c.Namespace, c.Name)
	item.Volumes, item.Source = c.Volumes, x.Source(c.Namespace, c.Name)
	if record := x.App(c.Namespace, c.Name); record != nil {
		item.Record, _ = record.MarshalMsg(nil) // encoding a stored row cannot fail
		x.deleteRecord(record, false)
	}
	for _, change := range x.Changes()[mark:] {
		if part, ok := change.After.(*trash.Item); ok {
			item.Parts = append(item.Parts, part.Ref)
		}
	}
	inUse := func(part trash.Ref) bool {
		return part.Kind == trash.Job && len(x.UsersAndWaiting(c.Namespace, part.Name)) > 0
	}
	if hasOwnJob(&x.Snapshot, c.Namespace, c.Name) || slices.ContainsFunc(item.Parts, inUse) {
		return nil, changedMeanwhile("the app " + c.Name)
	}
	x.discard(resized(*item))
	x.dropUnusedReleases(c.Namespace, c.Name, false)
	return nil, x.disconnect(item.Source)
}

// disconnect deletes a repository, which may be nil, and cancels its builds. The leader then removes its previews.
func (x *tx) disconnect(s *repos.Source) error {
	if s == nil {
		return nil
	}
	x.Delete(s)
	for _, b := range slices.Collect(x.Builds(state.Range{Namespace: s.Namespace})) {
		if b.Ended() || b.By != s.Actor() {
			continue
		}
		cancel := &PutBuild{Build: *b}
		cancel.Build.Status, cancel.Build.Reason = builds.Cancelled, "its app was deleted"
		if _, err := cancel.apply(x); err != nil {
			return err
		}
	}
	return nil
}

func appItem(namespace, name string) *trash.Item {
	return &trash.Item{Entry: trash.Entry{Ref: trash.Ref{Namespace: namespace, Kind: trash.App, Name: name}, Versions: 1}}
}

// resized returns a copy of an item that has its present size.
func resized(item trash.Item) *trash.Item {
	encoded, _ := item.MarshalMsg(nil) // encoding stored rows cannot fail
	item.Bytes = len(encoded)
	return &item
}

// isOwn reports whether a job keeps its app alive, unlike a cron job, a run or a release command.
func isOwn(job *model.Job) bool { return job.ParentID == "" && job.ActsFor == nil }

func hasOwnJob(snap *state.Snapshot, namespace, app string) bool {
	return seq.Any(snap.JobsOfApp(namespace, app), isOwn)
}

// appOf returns the app that an item stands for or has an own job of, or "".
func appOf(item *trash.Item) string {
	switch {
	case item.Kind == trash.App:
		return item.Name
	case len(item.Jobs) > 0 && item.Jobs[0].Job != nil && isOwn(item.Jobs[0].Job):
		return apps.NameOf(item.Jobs[0].Job)
	}
	return ""
}

// recordIn returns the record that an item holds, or nil.
func recordIn(item *trash.Item) *apps.Definition {
	record := new(apps.Definition)
	if _, err := record.UnmarshalMsg(item.Record); err != nil {
		return nil
	}
	return record
}

// dropOutlivedRecords lets a record follow the last job of its app. One that still waits for a release has not had its jobs yet.
func (x *tx) dropOutlivedRecords(changes []state.Change) {
	for _, c := range changes {
		was, _ := c.Before.(*model.Job)
		now, _ := c.After.(*model.Job)
		if c.Table != state.TableJobs || was == nil || !isOwn(was) || now != nil && apps.NameOf(now) == apps.NameOf(was) {
			continue
		}
		record := x.App(was.Namespace, apps.NameOf(was))
		if record != nil && record.Waiting == nil && !hasOwnJob(&x.Snapshot, record.Namespace, record.Name) {
			erased := now == nil && x.Trashed(trash.Ref{Namespace: was.Namespace, Kind: trash.Job, Name: was.ID, Index: x.index}) == nil
			x.removeRecord(record, erased)
		}
	}
}

// removeRecord moves a record and its secrets to the trash, or erases them.
func (x *tx) removeRecord(record *apps.Definition, forever bool) {
	x.deleteRecord(record, forever)
	if !forever {
		x.discardRecord(record, x.NamespaceID(record.Namespace))
	}
}

func (x *tx) deleteRecord(record *apps.Definition, forever bool) {
	x.Delete(record)
	for _, path := range record.SecretPaths() {
		_, _ = (&DeleteVariable{Namespace: record.Namespace, Path: path, Forever: forever}).apply(x) // it never fails, and leaves a locked one
	}
}

// discardRecord adds a record to a job of its app that this log entry has moved to the trash. Without one, the app gets an item.
func (x *tx) discardRecord(record *apps.Definition, namespaceID string) {
	item := *appItem(record.Namespace, record.Name)
	for other := range x.Trash(record.Namespace) {
		if other.Index == x.index && appOf(other) == record.Name {
			item = *other
		}
	}
	item.Index, item.DeleteTime, item.NamespaceID = x.index, x.time, namespaceID
	item.Record, _ = record.MarshalMsg(nil) // encoding a stored row cannot fail
	for _, path := range record.SecretPaths() {
		if secrets := x.secretsWith(&item, path); secrets != nil && item.Kind == trash.App {
			item.Parts = append(slices.Clip(item.Parts), secrets.Ref)
		}
	}
	x.Put(resized(item))
}

// secretsWith returns the item of a variable that was deleted together with another item, or nil.
func (x *tx) secretsWith(item *trash.Item, path string) *trash.Item {
	return x.Trashed(trash.Ref{Namespace: item.Namespace, Kind: trash.Variable, Name: path, Index: item.Index})
}

// trashLaterRecords keeps the records of the apps that a restore removes. Their jobs and secrets are in the trash already.
func (r *rewinder) trashLaterRecords(live *state.Snapshot) {
	for record := range live.Apps(state.Range{}) {
		stays := r.tx.App(record.Namespace, record.Name) != nil || hasOwnJob(&r.tx.Snapshot, record.Namespace, record.Name)
		if !stays || r.Live.Namespace(record.Namespace) == nil { // the latter if another namespace takes the name
			r.tx.discardRecord(record, live.NamespaceID(record.Namespace))
		}
	}
}

// takenByApp reports whether a later app is in the way of a deleted app, or of the job that has its record.
func takenByApp(snap *state.Snapshot, item *trash.Item) bool {
	if item.Kind != trash.App {
		return len(item.Record) > 0 && snap.App(item.Namespace, appOf(item)) != nil
	}
	isNew := func(job *model.Job) bool { // and not a part that was brought back by itself
		part := trash.Ref{Namespace: job.Namespace, Kind: trash.Job, Name: job.ID, Index: item.Index}
		return !slices.Contains(item.Parts, part) || snap.Trashed(part) != nil
	}
	return snap.App(item.Namespace, item.Name) != nil || snap.Source(item.Namespace, item.Name) != nil && item.Source != nil ||
		slices.ContainsFunc(snap.Target(item.Namespace, item.Name).Jobs, isNew)
}

// reviveApp brings back what an app's item holds itself. Its previews are made anew from their branches.
func (x *tx) reviveApp(item *trash.Item) error {
	if record := recordIn(item); record != nil {
		record.ModifyIndex = x.index
		x.Put(record)
	}
	if item.Source == nil {
		return nil
	}
	s := *item.Source
	s.Previews, s.ModifyIndex = nil, 0
	s.Main.Job, s.Main.JobIndex = "", 0
	if s.Main.Status == repos.Deploying {
		s.Main.Status = repos.Waiting
	}
	_, err := (&PutSource{Source: s}).apply(x)
	return err
}

// reviveRecordOf brings back a record and its secrets with the first of its app's jobs, which need not be the one that has it.
func (x *tx) reviveRecordOf(job *trash.Item) error {
	app, holder := appOf(job), job
	if job.Index == 0 || app == "" || x.App(job.Namespace, app) != nil {
		return nil
	}
	if len(job.Record) == 0 {
		holder = seq.Find(x.Trash(job.Namespace), func(other *trash.Item) bool {
			return other.Kind == trash.Job && other.Index >= job.Index && len(other.Record) > 0 && appOf(other) == app
		})
	}
	if holder == nil {
		return nil
	}
	record := recordIn(holder)
	if record == nil || holder != job && record.CreateTime > job.DeleteTime { // the latter is a later app's
		return nil
	}
	if holder != job {
		emptied := *holder
		emptied.Record = nil
		x.Put(resized(emptied))
	}
	record.ModifyIndex = x.index
	x.Put(record)
	for _, path := range record.SecretPaths() {
		secrets := x.secretsWith(holder, path)
		if secrets == nil || x.Variable(job.Namespace, path) != nil {
			continue
		}
		undo := &Undelete{Item: *secrets}
		undo.Item.Variable = new(*secrets.Variable)
		if _, err := undo.apply(x); err != nil {
			return err
		}
	}
	return nil
}
