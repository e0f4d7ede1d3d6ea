package alerts

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// tick is the interval between checks of the subjects (jobs, machines and so on) that have changed or have a problem.
	tick = 5 * time.Second
	// clearAfter is how long a problem must be gone before its alert ends. It also keeps a new leader from ending alerts before
	// it has heard from the other servers.
	clearAfter = time.Minute
	// maxRows is the number of stored alerts at which no more are raised for jobs and hosts. Alerts about machines are exempt,
	// because the cluster's size bounds them.
	maxRows = 20_000
	// An ended alert is kept for keepEnded, or only for keepAtLeast if it is not among the newest maxEnded.
	keepEnded   = 24 * time.Hour
	keepAtLeast = 10 * time.Minute
	maxEnded    = 2000
	// rewordEvery is the least time between two changes of the texts of one subject's alerts.
	rewordEvery = time.Minute
	// collectEvery is the time between two collections of ended alerts and expired silences.
	collectEvery = time.Minute
	// perCommand bounds the alerts of one command, so that applying it takes milliseconds.
	perCommand = 1000
	// maxSubject limits the length in bytes of an alert's subject, the name of the thing that it is about.
	maxSubject = 200
)

// The prefixes of alert.Alert.Key.
const (
	jobKey     = "job/"
	machineKey = "machine/"
	routesKey  = "routes/"
	hostKey    = "host/"
	sourceKey  = "git/"
	releaseKey = "release/"
	standbyKey = "standby/"
	rebootKey  = "reboots/"
	trashKey   = alert.TrashFull + "/"
	backupKey  = "backup/" // followed by a namespace, or by nothing for the cluster
)

// finding is a problem that a rule detects while checking a subject, such as a job or a machine.
type finding struct {
	kind, severity, cause, next string
	// after is how long the problem must last before an alert begins.
	after time.Duration
	// holdsOnly marks a problem that is too small to begin an alert, but keeps one from ending.
	holdsOnly bool
	// past marks a problem that only holds its alert, and explains nothing that is wrong now.
	past bool
	// exact marks a problem that is a new one, with a new alert, if its cause changes.
	exact bool
	// event is the time of a one-off problem. If an alert has fired since then, the problem counts as reported, and raises no new one.
	event int64
}

// renewsText reports whether the finding describes the present state of a problem whose alert already fires.
func (f *finding) renewsText() bool { return !f.exact && !f.past && f.cause != "" }

// report is the result of checking the rules on one subject.
type report struct {
	// about has the fields that all alerts about the subject share.
	about alert.Alert
	// findings are in the order of their precedence.
	findings []finding
	// gone is the reason why the job, node or other subject no longer needs alerts, or "". If it is set, the subject's alerts end at once.
	gone string
	// again requests another check after this time, even if nothing changes. rest is the minimum time until the next check.
	again, rest time.Duration
}

// find returns the finding of a kind, or nil.
func (r *report) find(kind string) *finding {
	at := slices.IndexFunc(r.findings, func(f finding) bool { return f.kind == kind })
	if at < 0 {
		return nil
	}
	return &r.findings[at]
}

// tracked is the in-memory state that Rules keeps for one monitored subject, such as a job or node. Losing it only delays the
// start or end of an alert.
type tracked struct {
	due, restUntil time.Time
	worded         time.Time            // when an alert last got its text
	seen           map[string]time.Time // by kind: since when the problem has been there
	clear          map[string]time.Time // by alert ID: since when its problem has been gone
	errors         errorLog
}

// Rules is the leader's control loop that raises and resolves alerts. It checks only the jobs, nodes and other subjects that
// have changed or that have a problem.
type Rules struct {
	servers           func() []Server
	traffic           Traffic
	troubles          Troubles
	logger            *slog.Logger
	subjects          map[string]*tracked
	next, nextCollect time.Time
	// passed maps the IDs of allocations whose checks passed and later failed to their last start time. The state records the
	// earlier success only for allocations whose health a deployment has evaluated.
	passed map[string]int64
	// lost lists the nodes that were lost, or miss a volume, since the last step. They are tracked because the status of their
	// allocations changes only later, or never. So are the CSI volumes that have had a problem.
	lost    []string
	failing []model.NamespacedID
}

// Traffic returns the present rates of the routes that have requests.
type Traffic func() map[usage.RouteID]usage.RouteRates

// NewRules makes the component. servers returns the leader's view of the servers, and must not block.
func NewRules(servers func() []Server, traffic Traffic, logger *slog.Logger) *Rules {
	return &Rules{servers: servers, traffic: traffic, logger: logger}
}

// Name implements loop.Component.
func (r *Rules) Name() string { return "alerts" }

// RunsOnHold implements loop.OnHold. A standby cluster reports that it is not current, and nothing else.
func (r *Rules) RunsOnHold() {}

// Reads implements loop.Component.
func (r *Rules) Reads() []state.Table {
	return []state.Table{state.TableJobs, state.TableAllocs, state.TableEvals, state.TableDeployments,
		state.TableNodes, state.TableCertificates, state.TableAlerts,
		state.TableBackupConfig, state.TableBackupVolumes, state.TableVolumeCopies, state.TableSources, state.TableReleases,
		state.TablePairs, state.TableBackupLogs, state.TableCSIVolumes, state.TableAttachments, state.TableRebootWindow}
}

// Reset implements loop.Component.
func (r *Rules) Reset(snap *state.Snapshot) {
	*r = Rules{servers: r.servers, traffic: r.traffic, troubles: r.troubles, logger: r.logger, subjects: map[string]*tracked{}, passed: map[string]int64{}}
	for j := range snap.Jobs(state.Range{}) {
		r.note(j)
	}
	for n := range snap.Nodes(state.Range{}) {
		r.note(n)
	}
	for c := range snap.Certificates() {
		r.note(c)
	}
	if c := snap.BackupConfig(); c != nil {
		r.note(c)
	}
	if w := snap.RebootWindow(); w != nil {
		r.note(w)
	}
	for v := range snap.BackupVolumes() {
		r.note(v)
	}
	for c := range snap.AllVolumeCopies() {
		r.note(c)
	}
	for p := range snap.Pairs() {
		r.note(p)
	}
	for l := range snap.BackupLogs() {
		r.note(l)
	}
	for s := range snap.Sources(state.Range{}) {
		r.note(s)
	}
	for release := range snap.AllReleases() {
		r.note(release)
	}
	for a := range snap.Alerts() {
		r.note(a)
	}
}

// Observe implements loop.Component.
func (r *Rules) Observe(changes []state.Change) {
	for i := range changes {
		r.note(cmp.Or(changes[i].After, changes[i].Before))
		r.noteUsers(changes[i].After)
		before, _ := changes[i].Before.(*model.Allocation)
		after, _ := changes[i].After.(*model.Allocation)
		if before == nil || after == nil || verdict.Reported(after).Code != verdict.CheckFails {
			continue
		}
		if _, passed := verdict.PassingSince(before, model.HealthCheckChecks); passed && verdict.HasChecks(before) {
			r.passed[before.ID] = lastStart(before)
		}
	}
}

// noteUsers has the next step check the jobs that suffer with a row of the state.
func (r *Rules) noteUsers(row any) {
	switch row := row.(type) {
	case *model.Node:
		if isLost(row) || row.Attributes[model.AttrVolumesMissing] != "" {
			r.lost = append(r.lost, row.ID)
		}
	case *model.CSIVolume:
		if row.Problem != "" {
			r.failing = append(r.failing, model.NamespacedID{Namespace: row.Namespace, ID: row.ID})
		}
	case *model.CSIAttachment:
		if row.Problem != "" {
			r.failing = append(r.failing, model.NamespacedID{Namespace: row.Namespace, ID: row.VolumeID})
		}
	}
}

func (r *Rules) touchUsers(snap *state.Snapshot) {
	for _, id := range r.lost {
		for a := range snap.AllocsByNode(id) {
			r.note(a)
		}
	}
	for _, id := range r.failing {
		for a := range snap.CSIHolders(cmp.Or(snap.CSIVolume(id.Namespace, id.ID), &model.CSIVolume{})) {
			r.note(a)
		}
	}
	r.lost, r.failing = nil, nil
}

// note schedules a check of the subject that a row of the state belongs to.
func (r *Rules) note(row any) {
	switch row := row.(type) {
	case *model.Job:
		r.touch(jobKey + state.JobKey(row.Namespace, cmp.Or(row.ParentID, row.ID)))
		r.touchDatabase(row)
	case *model.Allocation:
		r.touch(jobKey + state.JobKey(row.Namespace, row.JobID))
		r.touchDatabase(row.Job)
	case *model.Evaluation:
		r.touch(jobKey + state.JobKey(row.Namespace, row.JobID))
	case *model.Deployment:
		r.touch(jobKey + state.JobKey(row.Namespace, row.JobID))
	case *model.Node:
		r.touch(machineKey + row.ID)
	case *routing.Certificate:
		r.touch(hostKey + row.Host)
	case *model.VolumeCopies:
		r.touch(standbyKey + row.VolumeID)
	case *backup.Config:
		r.touch(backupKey)
	case *backup.Volume:
		r.touch(backupKey + row.Namespace)
	case *replica.Pair:
		r.touch(jobKey + state.JobKey(row.Namespace, row.Name))
		r.touch(databaseKey + row.Namespace + "/" + row.Name)
	case *backup.Log:
		r.touch(databaseKey + row.Namespace + "/" + row.Name)
	case *repos.Source:
		r.touch(sourceKey + row.Key())
	case *apps.Record:
		r.touch(releaseKey + row.Namespace + "/" + row.App)
	case *operation.RebootWindow:
		r.touch(rebootKey)
	case *alert.Alert:
		r.touch(row.Key)
	}
}

func (r *Rules) touch(key string) {
	if t := r.subjects[key]; t != nil {
		t.due = time.Time{}
	} else {
		r.subjects[key] = &tracked{}
	}
}

// Step implements loop.Component.
func (r *Rules) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if now.Before(r.next) {
		return nil, r.next
	}
	r.next = now.Add(tick)
	r.touchUsers(snap)
	held := snap.SchedulerConfig().RestoreHold
	if held && !snap.BackupConfig().Follows() {
		return nil, r.next
	}
	p := &pass{now: now, snap: snap, passed: r.passed, servers: map[string]Server{}, room: maxRows - snap.Count(state.TableAlerts)}
	for _, s := range r.servers() {
		p.servers[s.ID] = s
		if s.Down || s.Disk != "" || s.ClockAhead != 0 {
			r.touch(machineKey + s.ID)
		}
	}
	p.rates = r.traffic()
	r.noteErrors(p.rates)
	r.noteTroubles(p)
	var due []string
	for key, t := range r.subjects {
		if !now.Before(t.due) && !now.Before(t.restUntil) && (!held || key == backupKey) {
			due = append(due, key)
		}
	}
	slices.Sort(due)
	for _, key := range due {
		r.look(p, key)
	}
	var cmds []fsm.Command
	for some := range slices.Chunk(p.ends, perCommand) {
		cmds = append(cmds, proposal.Of(&fsm.UpdateAlerts{End: some}))
	}
	for some := range slices.Chunk(p.begins, perCommand) {
		cmds = append(cmds, proposal.Of(&fsm.UpdateAlerts{Begin: some}))
	}
	for some := range slices.Chunk(p.texts, perCommand) {
		cmds = append(cmds, proposal.Of(&fsm.UpdateAlerts{Reword: some}))
	}
	if !now.Before(r.nextCollect) {
		r.nextCollect = now.Add(collectEvery)
		cmds = append(cmds, collect(snap, now)...)
		maps.DeleteFunc(r.passed, func(_ string, started int64) bool { return !p.within(started, bootTime) })
		if p.waiting > 0 {
			r.logger.Warn("too many alerts are stored, so new ones about jobs and hosts wait: fix or stop the jobs in steppe alert list",
				"limit", maxRows, "waiting", p.waiting)
		}
	}
	return cmds, r.next
}

// pass is the working state of one step.
type pass struct {
	now      time.Time
	snap     *state.Snapshot
	servers  map[string]Server
	passed   map[string]int64
	rates    map[usage.RouteID]usage.RouteRates
	troubles map[string]string
	standbys map[string][]*model.HostVolume // by node, the volumes that have a standby copy elsewhere; see withStandby
	room     int                            // how many more alerts may be stored
	waiting  int                            // alerts that were not raised because of maxRows
	begins   []*alert.Alert
	ends     []fsm.AlertEnd
	texts    []fsm.AlertText
}

// within reports whether a time in unix nanoseconds is less than age ago.
func (p *pass) within(at int64, age time.Duration) bool { return p.now.UnixNano()-at < int64(age) }

// look checks the alert rules for one subject, such as a job or a node.
func (r *Rules) look(p *pass, key string) {
	firing := slices.Collect(seq.Filter(p.snap.AlertsAbout(key), (*alert.Alert).Fires))
	var rep report
	switch kind, name, _ := strings.Cut(key, "/"); kind + "/" {
	case jobKey:
		namespace, id, _ := strings.Cut(name, "/")
		job := p.snap.Job(namespace, id)
		if job != nil && job.ParentID != "" && !job.IsTemplate() { // a child job is checked as part of its parent
			r.note(job)
			job = nil
		}
		rep = p.job(job.WithoutIdle(), firing)
	case routesKey:
		rep = r.routes(p, name, firingOf(firing, alert.RouteErrors))
	case machineKey:
		rep = p.machine(name, firing)
	case hostKey:
		rep = p.certificate(name)
	case doorKey:
		rep = p.door(name)
	case standbyKey:
		rep = p.standby(name)
	case databaseKey:
		rep = p.database(name)
	case sourceKey:
		rep = p.source(name)
	case releaseKey:
		rep = p.release(name, firing)
	case backupKey:
		rep = p.backups(name, firing)
	case rebootKey:
		rep = p.reboots()
	case trashKey:
		rep = p.trash(firing)
	}
	rep.about.Key = key
	t := r.subjects[key]
	p.end(t, &rep, firing)
	p.begin(t, &rep, firing)
	p.reword(t, &rep, firing)
	t.restUntil = p.now.Add(rep.rest)
	switch {
	case len(rep.findings) > 0 || len(firing) > 0:
		t.due = p.now
	case rep.again > 0 || rep.rest > tick:
		t.due = p.now.Add(cmp.Or(rep.again, keepEnded))
	default:
		delete(r.subjects, key)
	}
}

// collect removes old alerts and expired silences.
func collect(snap *state.Snapshot, now time.Time) []fsm.Command {
	ended := slices.SortedStableFunc(seq.Filter(snap.Alerts(), func(a *alert.Alert) bool { return !a.Fires() }),
		func(a, b *alert.Alert) int { return cmp.Compare(b.EndedAt, a.EndedAt) })
	var old, expired []string
	for i, a := range ended {
		if age := now.Sub(time.Unix(0, a.EndedAt)); age >= keepEnded || i >= maxEnded && age >= keepAtLeast {
			old = append(old, a.ID)
		}
	}
	for s := range snap.Silences() {
		if s.Until <= now.UnixNano() {
			expired = append(expired, s.ID)
		}
	}
	var cmds []fsm.Command
	for some := range slices.Chunk(old, perCommand) {
		cmds = append(cmds, proposal.Of(&fsm.UpdateAlerts{Collect: some}))
	}
	for some := range slices.Chunk(expired, perCommand) {
		cmds = append(cmds, proposal.Of(&fsm.DeleteSilences{IDs: some}))
	}
	return cmds
}

// firingOf returns the alert of a kind, or nil.
func firingOf(firing []*alert.Alert, kind string) *alert.Alert {
	return seq.Find(slices.Values(firing), func(a *alert.Alert) bool { return a.Kind == kind })
}
