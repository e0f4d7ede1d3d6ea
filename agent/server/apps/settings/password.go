package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/verdict"
)

// A new password is written to variables only. The database takes it at the restart that its template causes, and so do the apps.
// The node of a PostgreSQL primary sets it without that restart.
// No release is involved, so no backup, migration, quota or rule can stand between the two.

const (
	kindPassword = "db password"
	// restartLimit is how long the database may take to accept its new password, and then the apps to restart with their new URLs.
	restartLimit = 15 * time.Minute
)

// AddOperations adds this package's kinds of operations to a driver.
func (h *Handlers) AddOperations(driver *operations.Driver) {
	h.driver = driver
	driver.Add(h.deletionKind())
	ofSubject := func(do func(context.Context, *operations.Run, string) error) func(context.Context, *operations.Run) error {
		return func(ctx context.Context, run *operations.Run) error { return do(ctx, run, run.Subject) }
	}
	driver.Add(operations.Kind{
		Name: kindPassword, StartsTasks: true, Needs: msg.DatabasePassword.Needs, Portable: true,
		Goal: operations.SubjectServes,
		Steps: []operations.Step{
			{Name: "generate", Run: operations.Decoded(h.generatePassword), Final: true},
			{Name: "restart", Run: h.awaitPassword},
			{Name: "apps", Run: ofSubject(h.UpdateApps), Limit: restartLimit},
		},
	})
}

// passwordChange is the data of the operation.
type passwordChange struct {
	// Index is the ModifyIndex of the variable with the earlier password.
	Index uint64
}

func (h *Handlers) changePassword(ctx context.Context, r *msg.NameRequest) (*msg.OperationResponse, error) {
	if _, err := h.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap, namespace := h.Store.Snapshot(), r.RequestNamespace()
	job := snap.Job(namespace, r.Name)
	if job == nil || !verdict.IsDatabase(job) {
		return nil, errNoDatabase(r.Name)
	}
	paths := []string{passwordPath(job.ID)}
	for _, u := range urlsOf(snap, job) {
		paths = append(paths, u.path)
	}
	for _, path := range paths {
		if err := secrets.Authorize(ctx, namespace, path, acl.Write); err != nil {
			return nil, err
		}
	}
	v := snap.Variable(namespace, passwordPath(job.ID))
	if v == nil {
		return nil, conflict("the variable with the database's password is gone: steppe undo %s", hint.InNamespace(namespace, "var "+passwordPath(job.ID)))
	}
	op, err := h.driver.Start(ctx, operations.Request{
		Kind: kindPassword, Namespace: namespace, Subject: job.ID, RequestID: r.RequestID, Data: passwordChange{Index: v.ModifyIndex},
		Holds: []string{operation.HoldJob(job.ID)}, Apps: append(snap.UsersOf(namespace, job.ID), job.ID),
	})
	return &msg.OperationResponse{Operation: op}, err
}

func (h *Handlers) generatePassword(ctx context.Context, run *operations.Run, change *passwordChange) error {
	var copies string
	err := h.edit(ctx, run, func(d *draft) error {
		job := d.snap.Job(d.namespace, run.Subject)
		v, err := d.variable(ctx, passwordPath(run.Subject))
		switch {
		case err != nil || v.ModifyIndex > change.Index: // an earlier call has written it
			return err
		case job == nil || len(v.Items) == 0:
			return errors.New("the database was deleted")
		}
		if old := v.Items[itemPassword]; old != "" {
			copies = d.copiesOf(ctx, job.ID, func(value string) bool { return strings.Contains(value, old) })
		}
		return d.rotate(job, v)
	})
	if retry.Transient(err) {
		return err
	} else if err != nil {
		return fmt.Errorf("the password was not changed: %w", err)
	}
	if copies != "" {
		if err := run.Say(ctx, "Warning: these variables have a copy of the old password, so set them anew: %s.", copies); err != nil {
			return err
		}
	}
	return run.Say(ctx, "%s has a new password, and ends its sessions.", run.Subject)
}

// awaitPassword waits until the database accepts its new password. If it gives up, the apps get that all the same, because the
// database takes it whenever it returns.
func (h *Handlers) awaitPassword(ctx context.Context, run *operations.Run) error {
	waiting := h.AwaitLogin(ctx, run, run.Subject)
	if waiting == nil || retry.Transient(waiting) && time.Since(run.Began) < restartLimit {
		return waiting
	}
	if err := h.edit(ctx, run, func(d *draft) error { return d.updateURLs(ctx, run.Subject) }); err != nil {
		return err
	}
	if !retry.Transient(waiting) {
		return fmt.Errorf("%s takes its new password at its next start, and its apps have the new URL already. %s", run.Subject, waiting.Error())
	}
	return fmt.Errorf("%s has not accepted its new password within %v. It takes it at its next start, and its apps have the new URL already. It was %s",
		run.Subject, restartLimit, waiting.Error())
}

// copiesOf names the variables of a database's apps into which users have copied a part of its URL, or returns "".
func (d *draft) copiesOf(ctx context.Context, database string, isCopy func(value string) bool) string {
	var names []string
	for _, u := range apps.Units(slices.Collect(d.snap.JobsUsing(d.namespace, database))...) {
		if u.Job.Principal() != "" {
			continue
		}
		values := map[string]string{}
		maps.Copy(values, u.Task.Env)
		for _, s := range seq.Select(u.EnvSettings(), func(s *model.Setting) bool { return s.Secret && s.Database == "" }) {
			values[s.Name], _ = d.storedSecret(ctx, u, s) // one that is gone is no copy
		}
		for _, name := range seq.Select(seq.SortedKeys(values), func(name string) bool { return isCopy(values[name]) }) {
			names = append(names, name+" of "+u.Name())
		}
	}
	return strings.Join(seq.Abridge(names, 10), ", ")
}

// rotate gives a database new passwords, and a job that sets them at its start.
func (d *draft) rotate(job *model.Job, v *model.Variable) error {
	kept := maps.Clone(v.Items)
	for _, secret := range []string{itemPassword, itemSuperuser, itemCertificate, itemKey} {
		delete(kept, secret)
	}
	items, err := completeItems(job, kept)
	if err != nil {
		return err
	}
	d.store(v, items)
	return d.renewIfOld(job)
}

// edit commits a step's change. One that meets somebody else's is tried again.
func (h *Handlers) edit(ctx context.Context, run *operations.Run, build func(*draft) error) error {
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: run.Namespace}, "", build)
	if errors.Is(err, errRaced) {
		return operations.Wait("%v", err)
	}
	return err
}

// databaseURL is an item of a variable from which a job's tasks get a database's URL.
type databaseURL struct {
	job              *model.Job
	path, item, part string
}

// urlsOf lists the URLs of a database. Cron jobs and release commands read those of their service.
func urlsOf(snap *state.Snapshot, database *model.Job) (urls []databaseURL) {
	isService := func(job *model.Job) bool { return job.Principal() == "" && job.ParentID == "" }
	for job := range seq.Filter(snap.JobsUsing(database.Namespace, database.ID), isService) {
		for _, u := range apps.Units(job) {
			for _, s := range seq.Select(u.EnvSettings(), func(s *model.Setting) bool { return s.Database == database.ID }) {
				urls = append(urls, databaseURL{job, u.SecretsPath(true), s.Name, s.Part})
			}
		}
	}
	return urls
}

// UpdateApps is a step of an operation. It gives a database's present password to the apps that have another one, all in one
// write, and waits until their instances have restarted with it.
func (h *Handlers) UpdateApps(ctx context.Context, run *operations.Run, name string) error {
	if err := h.edit(ctx, run, func(d *draft) error { return d.updateURLs(ctx, name) }); err != nil {
		return err
	}
	snap := run.Snapshot()
	var updated []string
	for _, u := range urlsOf(snap, cmp.Or(snap.Job(run.Namespace, name), &model.Job{})) {
		v := snap.Variable(run.Namespace, u.path)
		if v == nil || v.ModifyIndex < run.CreateIndex {
			continue
		}
		if err := restartedWith(snap, u.job, v); err != nil {
			return err
		}
		seq.AddOnce(&updated, apps.NameOf(u.job))
	}
	if len(updated) == 0 {
		return nil
	}
	return run.Say(ctx, "The new URL is in use by %s.", strings.Join(seq.Abridge(updated, 10), ", "))
}

func (d *draft) updateURLs(ctx context.Context, name string) error {
	database := d.snap.Job(d.namespace, name)
	own, err := d.variable(ctx, passwordPath(name))
	if err != nil || database == nil || own.Items[itemPassword] == "" {
		return err
	}
	e, urls := engines[database.Meta[apps.MetaDatabase]], urlsOf(d.snap, database)
	for _, path := range slices.Compact(seq.Map(urls, func(u databaseURL) string { return u.path })) {
		v, err := d.variable(ctx, path)
		if err != nil {
			return err
		}
		items := map[string]string{}
		maps.Copy(items, v.Items)
		for _, u := range seq.Select(urls, func(u databaseURL) bool { return u.path == path }) {
			items[u.item] = e.partOf(database, own.Items[itemPassword], u.part)
		}
		if !maps.Equal(items, v.Items) {
			d.store(v, items)
		}
	}
	return nil
}

// restartedWith waits until the tasks of a service that read a variable have started since it was written, and are healthy.
func restartedWith(snap *state.Snapshot, job *model.Job, v *model.SealedVariable) error {
	if job.Type != model.JobTypeService && job.Type != model.JobTypeSystem {
		return nil
	}
	for a := range seq.Filter(snap.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool { return !a.Terminal() }) {
		for _, u := range apps.Units(a.Job) {
			task := a.TaskStates[u.Task.Name]
			if u.Group.Name != a.TaskGroup || u.SecretsPath(true) != v.Path || task == nil || task.State == model.TaskDead {
				continue
			}
			change := a.TemplateChanges(snap.Alloc)[u.Task.Name]
			switch {
			case change != nil && change.Failure != "":
				return fmt.Errorf("%s has the new URL, and is not healthy with it: %s; see steppe explain %s",
					a.Name, change.Failure, hint.InNamespace(job.Namespace, job.ID))
			case change != nil || a.CreateIndex < v.ModifyIndex && task.StartedAt.UnixNano() < v.ModifyTime:
				return operations.Wait("waiting for %s to restart with the new URL", a.Name)
			}
		}
	}
	return nil
}
