// Package timeline tells what has happened in a cluster. Derive turns changes of the state into events, which the history of
// every server keeps. Handlers selects and folds them for a caller, and merges the servers' audit logs.
//
// Contract and invariants:
//
//   - An event has names, and only those values that cannot be secret. A task's output is in Event.Output alone.
//   - Permissions are those of the time of the question.
//   - The text of an instance's event fits one instance as well as many.
package timeline

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/rotation"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/timeline"
)

// Limits of an event's texts, in bytes.
const (
	maxText   = 600
	maxOutput = 2000
)

// deriver collects the events of one command.
type deriver struct {
	snap           *state.Snapshot
	time           int64
	index          uint64
	author, reason string
	told           int64
	events         []timeline.Event
}

// Derive returns the events of one command's changes. The snapshot may be newer than the changes.
// told is set after the restore of a snapshot, when nodes report again what the state has forgotten: all up to it is recorded.
func Derive(after *state.Snapshot, changes []state.Change, o state.Origin, told int64) []timeline.Event {
	d := deriver{snap: after, time: o.Time, author: o.Author, reason: o.Reason, told: told}
	for i := range changes {
		d.index = changes[i].Index
		d.change(&changes[i])
	}
	return d.events
}

func (d *deriver) change(c *state.Change) {
	// All servers derive from the same rows, so a panic would stop them all at once.
	defer func() {
		if fault := recover(); fault != nil {
			d.problem(timeline.Event{Kind: timeline.Setting, Subject: fmt.Sprint("a change in ", c.Table)}, fmt.Sprint("cannot be described: ", fault))
		}
	}()
	switch c.Table {
	case state.TableAllocs:
		d.alloc(state.Rows[model.Allocation](c))
	case state.TableJobs:
		d.job(state.Rows[model.Job](c))
	case state.TableDeployments:
		d.deployment(state.Rows[model.Deployment](c))
	case state.TableReleases:
		d.release(state.Rows[apps.Record](c))
	case state.TableOperations:
		d.operation(state.Rows[operation.Operation](c))
	case state.TablePairs:
		d.pair(state.Rows[replica.Pair](c))
	case state.TableNodes:
		d.node(state.Rows[model.Node](c))
	case state.TableAlerts:
		d.alert(state.Rows[alert.Alert](c))
	case state.TableVariables:
		d.variable(state.Rows[model.SealedVariable](c))
	case state.TableVolumes:
		d.volume(state.Rows[model.HostVolume](c))
	case state.TableCSIVolumes:
		if before, after := state.Rows[model.CSIVolume](c); before == nil || after == nil {
			v := cmp.Or(after, before)
			d.add(ofVolume(v.Namespace, v.ID), written(before, after))
		}
	case state.TableBackupVolumes:
		d.restore(state.Rows[backup.Volume](c))
	case state.TableBackupConfig:
		d.backups(state.Rows[backup.Config](c))
	case state.TableCertificates:
		d.certificate(state.Rows[routing.Certificate](c))
	case state.TableRotation:
		d.rotation(state.Rows[rotation.Rotation](c))
	case state.TableNetworkPolicies:
		before, after := state.Rows[policy.Policy](c)
		if p := cmp.Or(after, before); !p.Derived() {
			d.add(timeline.Event{Kind: timeline.Change, Namespace: p.Namespace, Subject: "network policy " + p.Name}, written(before, after))
		}
	case state.TableObjects, state.TableImages: // controllers write objects all the time, and a release names its images
	default:
		d.setting(c)
	}
}

// add completes an event, and keeps it. Its text may end with the output of a task, as that of an alert does.
func (d *deriver) add(e timeline.Event, text string) {
	text, output := standing.CutOutput(text)
	e.Output = cmp.Or(e.Output, strings.ReplaceAll(output, " | ", "\n"))
	e.Output = strings.ToValidUTF8(e.Output[max(0, len(e.Output)-maxOutput):], "?")
	e.Text = alert.Line(text, maxText)
	e.Time, e.Index = d.time, d.index
	if ns := d.snap.Namespace(e.Namespace); ns.Owns("", d.index) { // otherwise the name has passed on since
		e.NamespaceID = ns.ID
	}
	e.Author = cmp.Or(e.Author, d.author)
	e.Reason = cmp.Or(e.Reason, d.reason)
	d.events = append(d.events, e)
}

func (d *deriver) problem(e timeline.Event, text string) {
	e.Problem = true
	d.add(e, text)
}

func written[T any](before, after *T) string {
	switch {
	case before == nil:
		return "was created"
	case after == nil:
		return "was deleted"
	}
	return "was changed"
}

// because appends a cause to a text, if there is one.
func because(text, cause string) string {
	if cause == "" {
		return text
	}
	return text + ": " + cause
}

// setting reports what a user has written to any other table of users' objects.
func (d *deriver) setting(c *state.Change) {
	if before, after := state.Rows[feature.Active](c); before != nil && after != nil && after.Level != before.Level {
		d.add(timeline.Event{Kind: timeline.Upgrade, Subject: "the cluster"}, fmt.Sprintf("went from feature level %d to %d", before.Level, after.Level))
		return
	}
	if d.author == "" {
		return
	}
	noun := maps.Collect(state.UserTables)[c.Table]
	if noun == "" {
		return
	}
	subject := noun + " " + c.Key
	switch row := cmp.Or(c.After, c.Before).(type) {
	case *acl.Token:
		subject = "token " + cmp.Or(row.Name, row.AccessorID)
	case *acl.Role:
		subject = "ACL role " + row.Name
	case *model.SigningKey:
		subject = "signing key " + row.KeyID
	}
	switch c.Table {
	case state.TableIngressSettings, state.TableMeshConfig, state.TableServiceNetwork:
		subject = "the configuration of " + noun
	case state.TableConfig:
		subject = strings.Replace(subject, "settings ", "the configuration of ", 1)
	}
	text := "was changed"
	if c.Before == nil {
		text = "was created"
	} else if c.After == nil {
		text = "was deleted"
	}
	d.add(timeline.Event{Kind: timeline.Setting, Subject: subject}, text)
}

func (d *deriver) variable(before, after *model.SealedVariable) {
	v := cmp.Or(after, before)
	resealed := before != nil && after != nil && before.ModifyIndex == after.ModifyIndex
	if resealed || sets.IsRecord(v.Path) {
		return
	}
	e := timeline.Event{Kind: timeline.Variable, Namespace: v.Namespace}
	if rest, ok := strings.CutPrefix(v.Path, acl.JobVariables+"/"); ok {
		id, _, _ := strings.Cut(rest, "/")
		e = d.ofJobID(timeline.Variable, v.Namespace, id)
	}
	e.Object, e.Subject = v.Path, "variable "+v.Path
	d.add(e, written(before, after))
}

func ofVolume(namespace, name string) timeline.Event {
	return timeline.Event{Kind: timeline.Volume, Namespace: namespace, Object: name, Subject: "volume " + name}
}

func (d *deriver) volume(before, after *model.HostVolume) {
	v := cmp.Or(after, before)
	e := ofVolume(v.Namespace, v.Name)
	e.Node, e.NodeID = v.NodeName, v.NodeID
	if before == nil || after == nil {
		d.add(e, written(before, after)+" on "+v.NodeName)
	} else if before.NodeID != after.NodeID && before.NodeName == after.NodeName {
		d.add(e, "moved to the new "+after.NodeName)
	} else if before.NodeID != after.NodeID {
		d.add(e, "moved from "+before.NodeName+" to "+after.NodeName)
	}
}

func (d *deriver) restore(before, after *backup.Volume) {
	if after == nil || after.Restore == nil {
		return
	}
	r := after.Restore
	known := before != nil && before.Restore != nil && before.Restore.ID == r.ID
	e := ofVolume(after.Namespace, after.Name)
	from := "the backup of " + time.Unix(0, r.Point.At).UTC().Format("2006-01-02 15:04 MST")
	if r.Until != 0 {
		from += " and its log"
	}
	switch {
	case known && before.Restore.Phase == r.Phase:
	case r.Phase == backup.Restored:
		d.add(e, "was restored from "+from)
	case r.Phase == backup.Failed || r.Phase == backup.Missing:
		d.problem(e, because("could not be restored", r.Problem))
	case !known && r.Phase != backup.Skipped:
		d.add(e, "is to be restored from "+from)
	}
}

func (d *deriver) backups(before, after *backup.Config) {
	settings := timeline.Event{Kind: timeline.Backup, Subject: "the configuration of backups"}
	if before == nil || after == nil {
		d.add(settings, written(before, after))
		return
	}
	if before.Destination != after.Destination || before.Settings != after.Settings {
		d.add(settings, written(before, after))
	}
	d.activity("a backup", before.Saving, after.Saving)
	d.activity("a verification of the backups", before.Verifying, after.Verifying)
}

func (d *deriver) activity(subject string, before, after backup.Activity) {
	e := timeline.Event{Kind: timeline.Backup, Subject: subject}
	switch {
	case after.Requested > before.Requested:
		d.add(e, "was requested")
	case after.Ended == before.Ended || after.Ended == 0:
	case after.Canceled:
		d.add(e, "was cancelled")
	case after.Problem != "":
		d.problem(e, because("failed", after.Problem))
	case after.Failed > 0:
		d.problem(e, fmt.Sprintf("failed for %d of the volumes", after.Failed))
	default:
		d.add(e, "succeeded")
	}
}

func (d *deriver) certificate(before, after *routing.Certificate) {
	if after == nil || after.Host == model.AnyHost {
		return
	}
	before = cmp.Or(before, &routing.Certificate{})
	e := timeline.Event{Kind: timeline.Certificate}
	for route := range d.snap.RoutesOfHost(after.Host) {
		e = d.ofJobID(timeline.Certificate, route.Namespace, route.JobID)
		break
	}
	e.Subject = "the certificate of " + after.Host
	if after.NotAfter != before.NotAfter && after.NotAfter != 0 {
		d.add(e, fmt.Sprintf("was issued by %s, valid until %s", cmp.Or(after.Issuer, after.Source), time.Unix(0, after.NotAfter).UTC().Format(time.DateOnly)))
	}
	if after.Problem != "" && before.Problem == "" {
		d.problem(e, because("could not be obtained", after.Problem))
	}
}

func (d *deriver) rotation(before, after *rotation.Rotation) {
	if after == nil {
		return
	}
	e := timeline.Event{Kind: timeline.Rotation, Subject: "the rotation of keys (" + after.What + ")"}
	began := before == nil || before.StartTime != after.StartTime
	if began {
		d.add(e, "began")
	}
	if after.Step() == "" && (began || before.Step() != "") {
		d.add(e, "ended")
	}
}

func (d *deriver) operation(before, after *operation.Operation) {
	if after == nil || before != nil && after.Status.Active() {
		return
	}
	e := timeline.Event{Kind: timeline.Operation, Namespace: after.Namespace}
	if job := d.snap.Job(after.Namespace, after.Subject); job != nil {
		e = ofJob(timeline.Operation, job)
	}
	e.Subject = after.Name()
	switch after.Status {
	case operation.Done:
		d.add(e, "succeeded")
	case operation.Failed:
		d.problem(e, because("failed", after.Failure))
	case operation.Cancelled:
		d.add(e, because("was cancelled", after.Failure))
	default:
		d.add(e, "began")
	}
}

func (d *deriver) alert(before, after *alert.Alert) {
	if after == nil || after.NamespaceID != "" && !d.snap.Namespace(after.Namespace).Is(after.NamespaceID) { // its name may be another team's now
		return
	}
	e := timeline.Event{Kind: timeline.Alert, Namespace: after.Namespace}
	if after.JobID != "" {
		e = d.ofJobID(timeline.Alert, after.Namespace, after.JobID)
	}
	if n := d.snap.Node(after.NodeID); n != nil {
		e.Node = n.Name
	}
	e.NodeID, e.Subject = after.NodeID, "alert "+after.Kind+" for "+after.Subject
	if before == nil {
		d.problem(e, because("began", after.Cause))
	}
	if !after.Fires() && (before == nil || before.Fires()) {
		d.add(e, because("ended", after.EndReason))
	}
}

func (d *deriver) node(before, after *model.Node) {
	n := cmp.Or(after, before)
	e := timeline.Event{Kind: timeline.Node, Node: n.Name, NodeID: n.ID, Subject: "node " + n.Name}
	switch {
	case before == nil:
		d.add(e, "joined the cluster")
		return
	case after == nil:
		d.add(d.hitting(e), "was removed from the cluster")
		return
	}
	switch after.Status {
	case before.Status:
	case model.NodeStatusDown, model.NodeStatusDisconnected:
		d.problem(d.hitting(e), because("went down", after.StatusDescription))
	case model.NodeStatusAway:
		d.add(d.hitting(e), because("went away, and is expected back", after.StatusDescription))
	default:
		if before.Status != model.NodeStatusInit && before.Status != model.NodeStatusReady {
			d.add(e, "came back")
		}
	}
	switch {
	case before.DrainStrategy == nil && after.DrainStrategy != nil:
		d.add(d.hitting(e), "began to drain")
	case before.DrainStrategy != nil && after.DrainStrategy == nil && after.LastDrain != nil && after.LastDrain.Status == "canceled":
		d.add(e, "no longer drains: that was cancelled")
	case before.DrainStrategy != nil && after.DrainStrategy == nil:
		d.add(e, "finished draining")
	case before.SchedulingEligibility != after.SchedulingEligibility:
		d.add(e, "was made "+after.SchedulingEligibility+" for new instances")
	}
	if from, to := before.Attributes[model.AttrSteppeVersion], after.Attributes[model.AttrSteppeVersion]; from != to && from != "" {
		e.Kind = timeline.Upgrade
		d.add(d.hitting(e), "went from Steppe "+from+" to "+to)
	}
}

// hitting adds the apps that have instances on an event's node.
func (d *deriver) hitting(e timeline.Event) timeline.Event {
	hit := map[string]bool{}
	for a := range d.snap.AllocsByNode(e.NodeID) {
		if a.Job != nil && (!a.Terminal() || a.ModifyIndex >= d.index) {
			hit[a.Namespace+"/"+apps.NameOf(a.Job)] = true
		}
	}
	e.Hit = seq.SortedKeys(hit)
	return e
}
