package settings

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
)

// The items of a database's variable. Only the first two are in all.
const (
	itemPassword    = "password"
	itemFormat      = "format"
	itemSuperuser   = "superuser_password"
	itemCertificate = "certificate"
	itemKey         = "key"
)

// completeItems returns the items of a database's variable, with new values for those that its job needs and that are missing.
func completeItems(job *model.Job, have map[string]string) (items map[string]string, err error) {
	items = map[string]string{}
	maps.Copy(items, have)
	items[itemFormat] = job.Meta[apps.MetaDatabase] + " " + job.Meta[apps.MetaVersion]
	for _, name := range []string{itemPassword, superuserItem(job)} {
		if items[name] == "" {
			items[name] = rand.Text()
		}
	}
	if hasOwner(job) && job.Meta[apps.MetaDatabase] == "postgres" && (items[itemCertificate] == "" || items[itemKey] == "") {
		items[itemCertificate], items[itemKey], err = selfSigned(job.ID)
	}
	return items, err
}

// serverOf returns the task of a database's server.
func serverOf(job *model.Job) apps.Unit {
	g := job.TaskGroups[0]
	return apps.Unit{Job: job, Group: g, Task: apps.MainTask(g)}
}

func isPinned(image string) bool { return strings.Contains(image, "@") }

// renewDatabase returns a copy of a database's job with all that is safe for its data brought up to date, and with the user's
// settings kept. Writing it restarts the database if anything has changed.
func (d *draft) renewDatabase(job *model.Job) (*model.Job, error) {
	e, known := engines[job.Meta[apps.MetaDatabase]]
	if !known {
		return nil, invalid("job %q is no database: see steppe db list", job.ID)
	}
	next := job.Copy()
	d.renew(e, next)
	if u, now := serverOf(next), d.snap.Job(d.namespace, job.ID); now != nil && !isPinned(u.Image()) {
		d.pin(u, lastDigest(d.snap, now, u.Image()))
	}
	return next, nil
}

// renew tunes a database's job unless that is done, and has it obey the rules of its namespace.
func (d *draft) renew(e engine, job *model.Job) {
	t := serverOf(job).Task
	if job.Meta[apps.MetaTuned] == "" {
		job.Meta[apps.MetaTuned] = "1"
		t.Config["init"] = true // as process 1, PostgreSQL takes any orphan that is killed for a crash of its own
		e.tune(job, t)
		for _, f := range t.Templates {
			f.Splay = 0 // a new password must not wait
		}
	}
	renewScripts(job)
	ns := d.snap.Namespace(d.namespace)
	if ns == nil || len(ns.Violations(job)) == 0 {
		return
	}
	if t.User == "" {
		t.User = e.user
		if id, err := strconv.ParseInt(e.user, 10, 32); err == nil { // the image's directory may be another user's
			t.Config["fs_group"] = id
		}
	}
	ns.DropRights(job)
}

// lastDigest returns the digest with which a database has last run an image, or "" if that is not known.
func lastDigest(snap *state.Snapshot, job *model.Job, image string) string {
	digest, newest := releases.Digests(snap, job)[image], uint64(0)
	for a := range snap.AllocsByJob(job.Namespace, job.ID) {
		u := serverOf(cmp.Or(a.Job, job))
		if ran := a.TaskStates[u.Task.Name]; ran != nil && ran.Image != "" && a.CreateIndex > newest && u.Image() == image {
			digest, newest = ran.Image, a.CreateIndex
		}
	}
	return digest
}

// pin writes a digest into a database's job. A tag may move to another C library, which sorts text differently than the indexes.
// A registry's digest covers all architectures. That of a loaded or built image is for one, so the job is tied to it.
func (d *draft) pin(u apps.Unit, digest string) {
	if digest == "" {
		return
	}
	name, _, _ := strings.Cut(u.Image(), "@")
	u.Task.Config["image"] = name + "@" + digest
	const arch = "${attr.cpu.arch}"
	u.Task.Constraints = slices.DeleteFunc(u.Task.Constraints, func(c *model.Constraint) bool { return c.LTarget == arch })
	if img := d.snap.ImageIn(d.namespace, digest); img != nil {
		if i := slices.IndexFunc(img.Names, func(n images.Name) bool { return n.Arch != "" }); i >= 0 {
			u.Task.Constraints = append(u.Task.Constraints, &model.Constraint{LTarget: arch, Operand: "=", RTarget: img.Names[i].Arch})
		}
	}
}

// pinImage pins the image that a database's tag names now, and fails if that cannot be pulled. With fresh, the nodes' copies do not
// count. It does not wait for a slow pull: the job then gets the digest that it has run at its next restart.
func (d *draft) pinImage(ctx context.Context, u apps.Unit, fresh bool) error {
	digest, err := d.pull(ctx, u.Image(), fresh)
	if digest != "" {
		d.pin(u, digest)
	}
	return err
}

// pull has a node get an image, and returns its digest. That is "" if the pull is slow, or if no node can be asked.
func (d *draft) pull(ctx context.Context, image string, fresh bool) (digest string, err error) {
	const patience = 40 * time.Second
	if d.skipsPulls() {
		return "", nil
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	ask := &msg.ImageInspectRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, Ref: image, Pull: true, Fresh: fresh}
	out, err := msg.ImageInspect.Call(ctx, d.Caller, ask)
	switch {
	case err != nil && d.snap.Namespace(d.namespace) == nil:
		return "", model.Errorf(model.CodeNotFound, "namespace %q not found", d.namespace)
	case err != nil && time.Since(began) < patience:
		return "", invalid("%s cannot be pulled: %v", image, err)
	case err == nil && len(out.Images) > 0:
		return out.Images[0].Digest, nil
	}
	return "", nil
}

// settleDatabase completes a change of a database's settings, which restarts it anyway. It does nothing for another job.
func (d *draft) settleDatabase(ctx context.Context, u apps.Unit, c *apps.Change) error {
	e, known := engines[u.Job.Meta[apps.MetaDatabase]]
	if !known {
		return nil
	}
	if c.Renew {
		d.because("brought up to date")
	}
	d.renew(e, u.Job)
	if err := d.checkVariant(u); err != nil {
		return err
	}
	if c.Replica != nil {
		if err := d.setReplica(u.Job, *c.Replica); err != nil {
			return err
		}
	}
	if c.Image != "" || slices.Contains(c.Unset, apps.KindImage) {
		return d.pinImage(ctx, u, !isPinned(u.Image()))
	}
	if !isPinned(u.Image()) {
		d.pin(u, lastDigest(d.snap, d.snap.Job(d.namespace, u.Job.ID), u.Image()))
	}
	return nil
}

// alpineImage matches the images that say so, and those of Timescale, of which only timescaledb-ha and the tags for Bitnami are not Alpine.
var alpineImage = lazy.Regexp(`alpine|(^|/)timescale/timescaledb(-postgis)?(:[\w.-]*pg[\d.]+(-oss)?)?(@|$)`)

// checkVariant refuses to move PostgreSQL's data between Debian's and Alpine's images. Their servers have different users, and sort text
// differently, which silently breaks indexes.
func (d *draft) checkVariant(u apps.Unit) error {
	now := d.snap.Job(d.namespace, u.Job.ID)
	if now == nil || u.Job.Meta[apps.MetaDatabase] != "postgres" {
		return nil
	}
	if alpineImage().MatchString(serverOf(now).Image()) != alpineImage().MatchString(u.Image()) {
		return invalid("%s cannot change between an image of Alpine and another, whose server has another user and sorts text differently. "+
			"To copy the data into a new database: steppe db upgrade -image %s %s", u.Job.ID, u.Image(), hint.InNamespace(d.namespace, u.Job.ID))
	}
	return nil
}
