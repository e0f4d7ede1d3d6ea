package settings

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/transfer"
)

// A successor is the database that an upgrade makes. This file has the upgrade's writes to jobs and variables, and package dumps its steps.

var officialPostgres = lazy.Regexp(`^((?:.*/library/)?postgres:)[\d.]+(-alpine)?`)

// PlanSuccessor fills in the defaults of an upgrade, and rehearses its writes with the rights of its author. It returns warnings.
func (h *Handlers) PlanSuccessor(ctx context.Context, old *model.Job, want *transfer.Upgrade) ([]string, error) {
	if err := completeUpgrade(old, want); err != nil {
		return nil, err
	}
	options := msg.WriteOptions{Namespace: old.Namespace}
	var next *model.Job
	out, err := h.commit(ctx, options, "", func(d *draft) (err error) {
		d.write.DryRun = true
		if next, err = d.addSuccessor(ctx, old.ID, want); err != nil {
			return err
		}
		d.register(d.snap.Job(d.namespace, old.ID).Copy())
		host := regexp.MustCompile(`(^|@|//|host=)` + regexp.QuoteMeta(old.ID) + `($|[:/. ])`)
		if copies := d.copiesOf(ctx, old.ID, host.MatchString); copies != "" {
			d.note("These variables still name %s afterwards, so set them anew: %s.", old.ID, copies)
		}
		return d.moveJobs(ctx, old.ID, next, apps.PasswordMark)
	})
	if err != nil {
		return nil, err
	}
	return out.Result.Notes, h.moveRecords(ctx, options, old.ID, next, apps.PasswordMark, true)
}

func completeUpgrade(old *model.Job, want *transfer.Upgrade) error {
	version, image := old.Meta[apps.MetaVersion], serverOf(old).Image()
	major, _, _ := strings.Cut(version, ".")
	want.Version = cmp.Or(want.Version, imageVersion("postgres", want.Image))
	nextMajor, _, _ := strings.Cut(want.Version, ".")
	from, _ := strconv.Atoi(major) // both are checked as versions
	to, _ := strconv.Atoi(nextMajor)
	want.Name = cmp.Or(want.Name, strings.TrimSuffix(old.ID, major)+nextMajor)
	official := officialPostgres().FindStringSubmatch(image)
	switch tagged := imageVersion("postgres", want.Image); {
	case !versionNumber().MatchString(want.Version):
		return invalid("say which major version %s is to get, as in -version 18", old.ID)
	case to < from:
		return invalid("%s has PostgreSQL %s, and %s may not read a dump of that: choose a newer version", old.ID, version, want.Version)
	case to == from && want.Image == "" && hasOwner(old):
		return invalid("%s has PostgreSQL %s already. For its newest release: steppe set -image IMAGE %s",
			old.ID, major, hint.InNamespace(old.Namespace, old.ID))
	case want.Image != "" && !imageName().MatchString(want.Image):
		return invalid("%.80q is not the name of an image", want.Image)
	case want.Image == "" && official == nil:
		return invalid("%s does not run the official image, but %s: name its like for version %s with -image", old.ID, image, want.Version)
	case !plainName().MatchString(want.Name):
		return errDatabaseName(want.Name)
	case want.Image == "":
		want.Image = official[1] + want.Version + official[2]
	case tagged != "" && tagged != nextMajor && postgresInTag().MatchString(want.Image):
		return invalid("%s has PostgreSQL %s, and not %s", want.Image, tagged, want.Version)
	}
	return nil
}

// addSuccessor adds a database with the passwords, the size and the place of another. If the apps were that one's superuser, they keep
// their password for a login of their own, and the superuser gets a new one.
func (d *draft) addSuccessor(ctx context.Context, name string, want *transfer.Upgrade) (*model.Job, error) {
	old := d.snap.Job(d.namespace, name)
	if old == nil {
		return nil, errNoDatabase(name)
	}
	if err := d.checkName(want.Name); err != nil {
		return nil, err
	}
	if len(d.snap.VolumesNamed(d.namespace, volumeName(want.Name))) > 0 || d.snap.Variable(d.namespace, passwordPath(want.Name)) != nil {
		return nil, conflict("the volume %s or the variable %s exists: choose another -name", volumeName(want.Name), passwordPath(want.Name))
	}
	if err := secrets.Authorize(ctx, d.namespace, passwordPath(name), acl.Read); err != nil {
		return nil, err
	}
	login, err := d.variable(ctx, passwordPath(name))
	if err != nil {
		return nil, err
	}
	r := apps.NewDatabase{Engine: "postgres", Version: want.Version, Name: want.Name, Image: want.Image}
	for _, v := range d.snap.VolumesNamed(d.namespace, volumeName(name)) {
		r.SizeMB = max(r.SizeMB, v.SizeMB)
		if v.Policy != nil {
			d.note("The settings of the volume %s for backups and a standby do not come along: see steppe volume set.", v.Name)
		}
	}
	if r.SizeMB == 0 {
		r.SizeMB = d.sizeUnderQuota(volumeName(want.Name))
	}
	e := engines[r.Engine]
	job := e.job(d.namespace, &r, true)
	d.takeAfter(job, old.Copy())
	d.renew(e, job)
	if err := d.pinImage(ctx, serverOf(job), false); err != nil {
		return nil, err
	}
	if err := d.setReplica(job, apps.Replicated(old)); err != nil {
		return nil, err
	}
	items, err := completeItems(job, map[string]string{itemPassword: login.Items[itemPassword], itemSuperuser: login.Items[itemSuperuser]})
	d.store(&model.Variable{Path: passwordPath(want.Name)}, items)
	d.register(job)
	return job, err
}

// takeAfter gives a new database the resources, the placement and the network policy of a copy of another.
func (d *draft) takeAfter(job, old *model.Job) {
	u, was := serverOf(job), serverOf(old)
	job.Priority, job.NodePool, job.Datacenters, job.Constraints = old.Priority, old.NodePool, old.Datacenters, old.Constraints
	u.Group.Constraints, u.Task.Constraints, u.Task.Resources = was.Group.Constraints, was.Task.Constraints, was.Task.Resources
	passPolicy(job, old)
	if names := seq.Map(was.EnvSettings(), func(s *model.Setting) string { return s.Name }); len(names) > 0 {
		d.note("These variables of %s do not come along: %s.", old.ID, strings.Join(names, ", "))
	}
}

// passPolicy has a database admit what a copy of another admits.
func passPolicy(job, old *model.Job) {
	policy := serverOf(old).Group.NetworkPolicy
	serverOf(job).Group.NetworkPolicy = policy
	if policy == nil || policy.Inbound == nil {
		return
	}
	for _, rule := range policy.Inbound.Allow {
		if rule.Job == old.ID && rule.Namespace == "" {
			rule.Job = job.ID
		}
	}
}

// MakeSuccessor is a step of an upgrade. It writes the new database, and waits until that runs.
func (h *Handlers) MakeSuccessor(ctx context.Context, run *operations.Run, want *transfer.Upgrade) error {
	err := h.edit(ctx, run, func(d *draft) error {
		if job := d.snap.Job(d.namespace, want.Name); job != nil && job.Meta[transfer.MetaMadeBy] == run.ID {
			return nil
		}
		job, err := d.addSuccessor(ctx, run.Subject, want)
		if err == nil {
			job.Meta[transfer.MetaMadeBy] = run.ID
		}
		return err
	})
	if err != nil {
		return err
	}
	return h.AwaitLogin(ctx, run, want.Name)
}

// EraseSuccessor erases the database that a failed upgrade has made. No app has had its URL, so it holds nothing but a copy.
// The job goes last, because it tells whose the volume and the variable are.
func (h *Handlers) EraseSuccessor(ctx context.Context, run *operations.Run, name string) error {
	snap, options := run.Snapshot(), msg.WriteOptions{Namespace: run.Namespace}
	job := snap.Job(run.Namespace, name)
	if job == nil || job.Meta[transfer.MetaMadeBy] != run.ID {
		return nil
	}
	if !job.Stop {
		if _, err := msg.JobDeregister.Call(ctx, h.Caller, &msg.JobDeregisterRequest{WriteOptions: options, JobID: name}); err != nil {
			return err
		}
		return operations.Wait("waiting for %s to stop", name)
	}
	for _, v := range snap.VolumesNamed(run.Namespace, volumeName(name)) {
		for a := range snap.Claimants(v) {
			return operations.Wait("waiting for %s to stop", a.Name)
		}
		if _, err := msg.VolumeDelete.Call(ctx, h.Caller, &msg.VolumeDeleteRequest{WriteOptions: options, ID: v.ID, Force: true, Forever: true}); err != nil {
			return err
		}
	}
	return h.EraseDatabase(ctx, run, name)
}

// EraseVariable deletes a variable of an operation, if it exists, and keeps it out of the trash.
func (h *Handlers) EraseVariable(ctx context.Context, run *operations.Run, path string) error {
	if run.Snapshot().Variable(run.Namespace, path) == nil {
		return nil
	}
	_, err := msg.VariableDelete.Call(ctx, h.Caller, &msg.VariableRequest{WriteOptions: msg.WriteOptions{Namespace: run.Namespace}, Path: path, Forever: true})
	return err
}

// SwitchApps is a step of an upgrade. One write gives all jobs of the old database's apps the new one. That is no release, because
// one that was taken back would lead an app to data that lacks what it has written since.
func (h *Handlers) SwitchApps(ctx context.Context, run *operations.Run, name string) error {
	var next *model.Job
	var password string
	err := h.edit(ctx, run, func(d *draft) error {
		old, now := d.snap.Job(d.namespace, run.Subject), d.snap.Job(d.namespace, name)
		v, err := d.variable(ctx, passwordPath(name))
		if err != nil {
			return err
		}
		if password = v.Items[itemPassword]; old == nil || now == nil || now.Stop || password == "" {
			return conflict("%s or %s was stopped or deleted meanwhile", run.Subject, name)
		}
		next = now.Copy()
		passPolicy(next, old.Copy())
		d.register(next)
		return d.moveJobs(ctx, run.Subject, next, password)
	})
	if err != nil {
		return err
	}
	return h.moveRecords(ctx, msg.WriteOptions{Namespace: run.Namespace}, run.Subject, next, password, false)
}

// moveJobs leads the jobs that use a database to another. Cron jobs and release commands read the URLs of their service.
func (d *draft) moveJobs(ctx context.Context, from string, to *model.Job, password string) error {
	for job := range d.snap.JobsUsing(d.namespace, from) {
		if job.Principal() != "" || job.ParentID != "" {
			continue
		}
		job = job.Copy()
		d.relink(job, from, to, password)
		if _, err := d.storeSecretsOf(ctx, job); err != nil {
			return err
		}
		d.register(job)
	}
	return nil
}

// moveRecords does that for the apps that have no release yet.
func (h *Handlers) moveRecords(ctx context.Context, o msg.WriteOptions, from string, to *model.Job, password string, dryRun bool) error {
	for record := range h.Store.Snapshot().Apps(state.Range{Namespace: o.Namespace}) {
		if !slices.Contains(apps.DatabasesOf(record.WaitingJobs()...), from) {
			continue
		}
		_, err := h.commit(ctx, o, record.Name, func(d *draft) error {
			d.write.DryRun = dryRun
			d.openStandIn(record.Name, roleWaiting)
			d.relink(d.app.Jobs[0], from, to, password)
			return d.storeStandIn(ctx)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *draft) relink(job *model.Job, from string, to *model.Job, password string) {
	for _, u := range apps.Units(job) {
		for _, s := range seq.Select(u.EnvSettings(), func(s *model.Setting) bool { return s.Database == from }) {
			if isStated(u, from) {
				u.Group.Use(from).Name = to.ID
			}
			s.Database = to.ID
			d.secretsOf(u, true)[s.Name] = engines["postgres"].partOf(to, password, s.Part)
		}
	}
}

// Retire stops a database, and notes which one has taken its place. Without a successor, it takes both back.
func (h *Handlers) Retire(ctx context.Context, run *operations.Run, successor string) error {
	return h.edit(ctx, run, func(d *draft) error { return d.retire(run.Subject, successor) })
}

// CheckReopen rehearses the start of a retired database with the rights of its author.
func (h *Handlers) CheckReopen(ctx context.Context, namespace, name string) error {
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: namespace}, "", func(d *draft) error {
		d.write.DryRun = true
		return d.retire(name, "")
	})
	return err
}

func (d *draft) retire(name, successor string) error {
	now := d.snap.Job(d.namespace, name)
	if !apps.IsPostgres(now) {
		return errNoDatabase(name)
	}
	job := now.Copy()
	job.Stop, job.Meta[transfer.MetaSuccessor] = successor != "", successor
	if successor == "" {
		delete(job.Meta, transfer.MetaSuccessor)
	}
	d.register(job)
	return nil
}

// closedText says that a database has a successor, or is "".
func closedText(job *model.Job) string {
	if job.Meta[transfer.MetaSuccessor] == "" {
		return ""
	}
	return "it is closed, and has the data from before " + job.Meta[transfer.MetaSuccessor] + " took its place. To use that nevertheless: steppe db reopen " +
		hint.InNamespace(job.Namespace, job.ID)
}

// checkOpen refuses to lead an app to data that is stale, or that an upgrade may yet erase.
func (d *draft) checkOpen(database *model.Job) error {
	if text := closedText(database); text != "" {
		return conflict("%s cannot be attached: %s", database.ID, text)
	}
	for op := range d.snap.OperationsIn(d.namespace) {
		if op.Kind == transfer.KindUpgrade && op.Status.Active() && slices.Contains(op.Holds, operation.HoldJob(database.ID)) {
			return conflict("%s is in progress: wait for it, or see steppe operation status %s", op.Name(), hint.InNamespace(d.namespace, op.Subject))
		}
	}
	return nil
}
