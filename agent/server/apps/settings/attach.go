package settings

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/verdict"
)

// admit makes a database's network policy follow the jobs of an app.
func (d *draft) admit(database *model.Job, jobs []*model.Job) {
	g := database.TaskGroups[0]
	if !d.snap.MeshConfig().InUse() {
		return
	}
	g.NetworkPolicy = cmp.Or(g.NetworkPolicy, &model.NetworkPolicy{})
	if g.NetworkPolicy.Inbound == nil { // it is new, or the network was off when its apps were attached
		g.NetworkPolicy.Inbound = &model.NetworkRules{Allow: []*model.NetworkRule{{Job: database.ID}}}
		jobs = append(slices.Collect(d.snap.JobsUsing(d.namespace, database.ID)), jobs...)
	}
	rules := g.NetworkPolicy.Inbound
	for _, job := range jobs {
		names := func(r *model.NetworkRule) bool { return r.Job == job.ID && r.Namespace == "" }
		switch uses := slices.Contains(apps.DatabasesOf(job), database.ID); {
		case job.ID == database.ID || job.ParentID != "":
		case !uses:
			rules.Allow = slices.DeleteFunc(rules.Allow, names)
		case !slices.ContainsFunc(rules.Allow, names):
			rules.Allow = append(rules.Allow, &model.NetworkRule{Job: job.ID})
		}
	}
}

// connect gives an app a database's URL or takes it away, and returns the app's jobs.
func (d *draft) connect(ctx context.Context, r *apps.NewDatabase) ([]*model.Job, error) {
	if r.For == "" {
		return nil, nil
	}
	d.force = r.Force
	err := d.open(r.For, "")
	switch {
	case err != nil:
	case r.Detach:
		err = d.detach(r.Name)
	default:
		err = d.attach(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	if d.role != "" { // the database admits the app's jobs with their first release
		return nil, d.storeStandIn(ctx)
	}
	return d.app.Jobs, d.release(ctx, "")
}

// engineOf returns the engine of a database that a release is to use.
func (d *draft) engineOf(name string) (string, error) {
	job := cmp.Or(d.snap.Job(d.namespace, name), &model.Job{})
	if _, known := engines[job.Meta[apps.MetaDatabase]]; !known || job.Stop {
		return "", conflict("the database %.80s is stopped or deleted: start it, or use steppe db detach", name)
	}
	return job.Meta[apps.MetaDatabase], nil
}

func (d *draft) attach(ctx context.Context, r *apps.NewDatabase) error {
	e := engines[r.Engine]
	name := cmp.Or(r.Variable, apps.UsualVariable(r.Engine))
	units, err := d.services()
	if err := cmp.Or(err, apps.CheckEnv(name, "")); err != nil {
		return err
	}
	parts := map[string]string{}
	if r.Parts {
		maps.Copy(parts, e.parts)
	}
	parts[name] = ""
	for _, u := range units {
		if isStated(u, r.Name) {
			return errStated(u, r.Name)
		}
		for _, variable := range seq.SortedKeys(parts) {
			switch s := cmp.Or(u.Setting(apps.KindEnv, variable), &model.Setting{}); {
			case s.Database == r.Name || !u.HasVariable(variable):
			case d.deploys:
				return conflict("%s has a %s, and another would cut it off from its data: see steppe db attach -variable, and steppe db detach",
					u.Name(), variable)
			case variable != name:
				return conflict("%s has a %s: unset that or detach its database, or leave out -parts", u.Name(), variable)
			case r.Variable == "":
				return conflict("%s has a %s: to replace it, give -variable %[2]s, or else name another variable", u.Name(), name)
			case s.Database != "":
				d.note("%s no longer leads to %s. To close that to the app: steppe db detach %s %s",
					name, s.Database, hint.InNamespace(d.namespace, s.Database), d.app.App)
			}
		}
	}
	d.noteShared(units)
	d.because("%s attached as %s", r.Name, strings.Join(seq.SortedKeys(parts), ", "))
	return d.link(ctx, units, r, parts)
}

// link gives services the variables that lead to a database. parts maps their names to the parts of its URL.
func (d *draft) link(ctx context.Context, units []apps.Unit, r *apps.NewDatabase, parts map[string]string) error {
	needed := acl.Read
	if rpc.PrincipalOf(ctx).UndoableOnly() { // such a token gets no secret into its hands, but its apps may have theirs
		needed = acl.Write
	}
	if err := secrets.Authorize(ctx, d.namespace, passwordPath(r.Name), needed); err != nil {
		return err
	}
	v, err := d.variable(ctx, passwordPath(r.Name))
	if err != nil {
		return err
	}
	database := d.snap.Job(d.namespace, r.Name)
	if database == nil { // a new one does not exist during the rehearsal
		database = &model.Job{ID: r.Name}
	} else {
		if err := d.checkOpen(database); err != nil {
			return err
		}
		if v.Items["password"] == "" {
			return conflict("the variable %s with the database's password is gone: steppe undo %s", v.Path, hint.InNamespace(d.namespace, "var "+v.Path))
		}
		seq.AddOnce(&d.intent.Gates, r.Name)
	}
	for _, u := range units {
		switch why, _ := reach.Outside(u.Group); {
		case verdict.IsDatabase(u.Job):
			return invalid("%s is a database, and not an app that uses one", u.Name())
		case why != "" && d.snap.MeshConfig().InUse():
			return conflict(`the database's policy cannot admit %s, because %s: give it network { mode = "bridge" }`, u.Name(), why)
		}
		for _, name := range seq.SortedKeys(parts) {
			u.SetSecret(name, r.Name)
			u.Setting(apps.KindEnv, name).Part = parts[name]
			d.markScope(u, apps.KindEnv, name)
			d.secretsOf(u, true)[name] = engines[r.Engine].partOf(database, v.Items["password"], parts[name])
		}
		if command := apps.ReleaseCommand(u.Job); command != "" && r.Engine != "valkey" { // a new database has no tables yet
			d.intent.Commands[u.Job.ID] = command
		}
	}
	return nil
}

func (d *draft) detach(database string) error {
	units := d.app.Named
	if len(units) == 0 {
		units = apps.Units(d.app.Jobs...)
	}
	for _, u := range units {
		for _, s := range seq.Select(u.EnvSettings(), func(s *model.Setting) bool { return s.Database == database }) {
			if isStated(u, database) {
				return errStated(u, database)
			}
			if u.Job.Stop && !slices.ContainsFunc(d.app.Jobs, isStarted) {
				return errStopped(u.Job)
			}
			u.Unset(s)
			d.secretsOf(u, true)
			d.because("%s detached", database)
		}
	}
	if len(d.reasons) == 0 && d.snap.Job(d.namespace, database) == nil {
		return model.Errorf(model.CodeNotFound, "no database is named %q: see steppe db list", database)
	}
	return nil
}

func isStarted(job *model.Job) bool { return !job.Stop }
