package settings

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/verdict"
)

var (
	plainName     = lazy.Regexp(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	versionNumber = lazy.Regexp(`^\d{1,3}(\.\d{1,3})?$`)
	versionInTag  = lazy.Regexp(`:(?:pg|v)?((\d+)(?:\.\d+)?)[^/:]*$`)
	// postgresInTag finds the version in the tag of an extension's image, such as 0.8.1-pg17.
	postgresInTag = lazy.Regexp(`:(?:[^/:]*[_.-])?pg(\d+)[^/:]*$`)
)

func errDatabaseName(name string) error {
	return invalid("%.70q cannot name a database: give a -name of up to 63 lower-case letters, digits and -", name)
}

func (h *Handlers) createDatabase(ctx context.Context, r *msg.DatabaseRequest) (*msg.DatabaseResponse, error) {
	want := r.Database
	if err := completeNewDatabase(&want); err != nil {
		return nil, err
	}
	isRetry := r.RequestID != "" && h.Store.Snapshot().Request(proposal.ID(databaseStep, r.RequestID)) != nil
	if !isRetry && h.Store.Snapshot().Job(r.RequestNamespace(), want.Name) != nil {
		return nil, conflict("a job named %q exists: choose another -name, or if it is the database, use steppe db attach", want.Name)
	}
	return h.writeDatabase(ctx, r.WriteOptions, &want, func(d *draft) (*model.Job, error) { return d.newDatabase(ctx, want) })
}

// completeNewDatabase checks what is asked for, and fills in the version and the name.
func completeNewDatabase(want *apps.NewDatabase) error {
	e, known := engines[want.Engine]
	want.Version = cmp.Or(want.Version, imageVersion(want.Engine, want.Image), e.version)
	if want.Name == "" && want.For != "" {
		app, _, _ := strings.Cut(strings.ToLower(want.For), "/")
		want.Name = strings.NewReplacer("_", "-", ".", "-").Replace(app) + e.suffix
	}
	switch {
	case !known:
		return invalid("%.40q is no kind of database: write one of %s", want.Engine, strings.Join(seq.SortedKeys(engines), ", "))
	case want.Name == "" || want.Detach || want.For == "" && (want.Variable != "" || want.Parts):
		return invalid("say which app the database is for, with -for, or only give it a -name")
	case !plainName().MatchString(want.Name):
		return errDatabaseName(want.Name)
	case !versionNumber().MatchString(want.Version):
		return invalid("%.40q is not a version such as %s: a tag that moves would one day start a server that cannot read the data",
			want.Version, e.version)
	case want.SizeMB < 0:
		return invalid("the size of a database cannot be negative")
	case want.Image != "" && !imageName().MatchString(want.Image):
		return invalid("%.80q is not the name of an image", want.Image)
	}
	return nil
}

// newDatabase returns the job of a new database, and adds its passwords to the write.
func (d *draft) newDatabase(ctx context.Context, want apps.NewDatabase) (*model.Job, error) {
	e := engines[want.Engine]
	job, err := d.claim(ctx, e, want)
	if err != nil {
		return nil, err
	}
	d.renew(e, job)
	if want.Replica {
		if err := d.setReplica(job, true); err != nil {
			return nil, err
		}
	}
	if err := d.pinImage(ctx, serverOf(job), false); err != nil { // before a volume is tied to the version
		return nil, invalid("no database was made, because %v", err)
	}
	return job, nil
}

func (h *Handlers) attachDatabase(ctx context.Context, r *msg.DatabaseRequest) (*msg.DatabaseResponse, error) {
	want := r.Database
	if want.For == "" {
		return nil, invalid("say which app is to use the database, in For")
	}
	want.Engine = cmp.Or(h.Store.Snapshot().Job(r.RequestNamespace(), want.Name), &model.Job{}).Meta[apps.MetaDatabase]
	if _, known := engines[want.Engine]; !known && !want.Detach { // an app can let go of a deleted database
		return nil, model.Errorf(model.CodeNotFound, "no database is named %q: see steppe db list", want.Name)
	}
	return h.writeDatabase(ctx, r.WriteOptions, &want, func(d *draft) (*model.Job, error) {
		job := d.snap.Job(d.namespace, want.Name)
		if job == nil || !verdict.IsDatabase(job) {
			return nil, nil
		}
		if job.Stop {
			return nil, errStopped(job)
		}
		return job.Copy(), nil
	})
}

// databaseStep derives the ID of the first write from that of the request.
const databaseStep = "database"

// writeDatabase writes a database's job, and then its app's release. They are separate, so that a release that is taken back
// never deletes a database. The release is rehearsed first, so that bad input changes nothing.
func (h *Handlers) writeDatabase(ctx context.Context, o msg.WriteOptions, r *apps.NewDatabase, build func(*draft) (*model.Job, error),
) (*msg.DatabaseResponse, error) {
	var jobs []*model.Job
	_, err := h.commit(ctx, o, r.For, func(d *draft) (err error) {
		d.write.DryRun = true
		jobs, err = d.connect(ctx, r)
		return err
	})
	if err != nil {
		return nil, err
	}
	first := o
	if o.RequestID != "" {
		first.RequestID = proposal.ID(databaseStep, o.RequestID)
	}
	own, err := h.commit(ctx, first, "", func(d *draft) error {
		job, err := build(d)
		if err == nil && job != nil {
			d.admit(job, jobs)
			d.register(job)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	out, err := h.commit(ctx, o, r.For, func(d *draft) error {
		d.result = own.Result
		_, err := d.connect(ctx, r)
		return err
	})
	if err != nil {
		return nil, model.Errorf(model.CodeOf(err), "the database %s is written, but its app is not: %w", r.Name, err)
	}
	resp := &msg.DatabaseResponse{WriteMeta: out.WriteMeta, Result: apps.DatabaseResult{Result: out.Result}}
	snap := h.Store.Snapshot()
	if job := snap.Job(o.RequestNamespace(), r.Name); job != nil {
		resp.Result.Database = DatabaseView(snap, h.Secrets, job)
		for e := range snap.EvalsByJob(job.Namespace, job.ID) {
			if e.CreateIndex == own.Index {
				resp.Result.EvalID = e.ID
			}
		}
	}
	return resp, nil
}

// checkName checks that a new database's name is free.
func (d *draft) checkName(name string) error {
	namesakes := slices.AppendSeq(slices.Collect(d.snap.JobsOfApp(d.namespace, name)), d.snap.JobsWithService(d.namespace, name))
	if job := cmp.Or(append(namesakes, d.snap.Job(d.namespace, name))...); job != nil {
		return conflict("job %q already uses the name %s: choose another -name", job.ID, name)
	}
	if d.snap.App(d.namespace, name) != nil {
		return conflict("an app already has the name %s: choose another -name", name)
	}
	if d.snap.KubeService(d.namespace, name) != nil {
		return conflict("a Kubernetes Service already has the name %s: choose another -name", name)
	}
	return nil
}

// claim returns the bare job of a new database, and generates its passwords. The data of a deleted one is used again, with its login.
func (d *draft) claim(ctx context.Context, e engine, r apps.NewDatabase) (*model.Job, error) {
	if err := d.checkName(r.Name); err != nil {
		return nil, err
	}
	if err := secrets.Authorize(ctx, d.namespace, passwordPath(r.Name), acl.Write); err != nil {
		return nil, err
	}
	v, err := d.variable(ctx, passwordPath(r.Name))
	if err != nil {
		return nil, err
	}
	format, volume := r.Engine+" "+r.Version, volumeName(r.Name)
	owned := e.superuser != ""
	switch hasData := len(d.snap.VolumesNamed(d.namespace, volume)) > 0; {
	case hasData && v.Items[itemFormat] == format && r.SizeMB != 0:
		return nil, conflict("the volume %s has the data of an earlier database of this name, and keeps its size: leave out -size", volume)
	case hasData && v.Items[itemFormat] == format:
		d.note("The volume %s has the data of an earlier database of this name, which it takes over.", volume)
		owned = owned && v.Items[itemSuperuser] != ""
	case hasData && len(v.Items) == 0:
		return nil, conflict("the volume %s exists, and the variable with its password does not: bring that back with steppe undo %s, "+
			"or use steppe db create with another -name. It makes the volume itself, and takes a -size", volume, hint.InNamespace(d.namespace, "var "+v.Path))
	case hasData:
		return nil, conflict("the volume %s exists, and is not known to hold data of %s: "+
			"ask for the version that it has, use steppe db create with another -name, or give up its data with steppe volume delete %s",
			volume, format, hint.InNamespace(d.namespace, volume))
	case len(v.Items) > 0 && v.Items[itemFormat] == "":
		return nil, conflict("the variable %s exists: choose another -name, or delete it", v.Path)
	case r.SizeMB == 0:
		r.SizeMB = d.sizeUnderQuota(volume)
	}
	job := e.job(d.namespace, &r, owned)
	if rules := cmp.Or(d.snap.Namespace(d.namespace), &tenancy.Namespace{}).SchedulerConfiguration; rules != nil && rules.MaxPriority > 0 {
		job.Priority = min(job.Priority, rules.MaxPriority)
	}
	items, err := completeItems(job, v.Items) // an earlier password stays, because apps may still have it
	if err == nil && !maps.Equal(items, v.Items) {
		d.store(v, items)
	}
	return job, err
}

// sizeUnderQuota returns the size of a database's volume if the namespace's quota demands one, and else 0. It leaves room for others.
func (d *draft) sizeUnderQuota(volume string) int {
	const least, most = 256, 10 << 10
	name := cmp.Or(d.snap.Namespace(d.namespace), &tenancy.Namespace{}).Quota
	limit := cmp.Or(d.snap.Quota(name), &tenancy.Quota{}).Limit(d.Region)
	if limit == nil || limit.VolumeSizeMB == 0 {
		return 0
	}
	free := limit.VolumeSizeMB
	for ns := range d.snap.Namespaces(state.Range{}) {
		if ns.Quota == name {
			free -= d.snap.Stored(ns.Name).VolumeMB
		}
	}
	size := min(max(free/2, least), most)
	d.note("The quota %s demands a size, so the volume has %d MB. To enlarge it: steppe volume set -size SIZE %s",
		name, size, hint.InNamespace(d.namespace, volume))
	return size
}

// imageVersion returns the part of an image's tag that decides the format of the data, or "".
func imageVersion(engine, image string) string {
	name, _, _ := strings.Cut(image, "@")
	if match := postgresInTag().FindStringSubmatch(name); match != nil && engine == "postgres" {
		return match[1]
	}
	switch match := versionInTag().FindStringSubmatch(name); {
	case match == nil:
		return ""
	case engine == "mariadb":
		return match[1]
	default:
		return match[2]
	}
}

// sameTag reports whether two images have the same name, and that names a version.
func sameTag(a, b string) bool {
	a, _, _ = strings.Cut(a, "@")
	b, _, _ = strings.Cut(b, "@")
	return a == b && versionInTag().MatchString(a)
}

// checkDatabaseChange refuses the settings that would put a database's data at risk.
func checkDatabaseChange(u apps.Unit, c *apps.Change) error {
	engine, version := u.Job.Meta[apps.MetaDatabase], u.Job.Meta[apps.MetaVersion]
	switch {
	case engine == "" && c.Renew:
		return invalid("%s is no database, so it cannot be renewed", u.Name())
	case engine == "" && c.Replica != nil:
		return invalid("%s is no database, so it cannot have a replica. For more instances, give -count", u.Name())
	case engine == "":
		return nil
	case c.Count != nil || len(c.AddDomains) > 0 || c.ReleaseCommand != "":
		return invalid("%s is a database: it has no count, domains or release command. For a second server, give -replica", u.Name())
	case c.Start+c.Health != "" || c.Port != 0 || len(c.AddVolumes) > 0:
		return invalid("%s is a database: its command, check, port and volume are those of its engine", u.Name())
	case c.Image != "" && !sameTag(c.Image, u.Image()) && imageVersion(engine, c.Image) != imageVersion(engine, ":"+version):
		cure := "create another database, and use steppe db dump and restore"
		if engine == "postgres" {
			cure = "use steppe db upgrade -image " + hint.Word(c.Image) + " " + hint.InNamespace(u.Job.Namespace, u.Job.ID)
		}
		return invalid("%s has the data of %s %s, and the image's tag does not name that version: to upgrade, %s", u.Name(), engine, version, cure)
	}
	names := variableNames(c)
	for _, v := range u.Variables() {
		if v.Source == apps.FromFile && slices.Contains(names, v.Name) {
			return invalid("%s is a database, which would lose its data or its apps with another %s", u.Name(), v.Name)
		}
	}
	return nil
}
