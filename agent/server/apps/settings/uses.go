package settings

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict"
)

// This file makes the links that job files, app blocks and commands ask for. One to a database attaches it. One to a service is a uses
// block of the group, whose variables provided.go keeps.

// RegisterJob registers a job together with the databases that its uses blocks attach or detach. It makes no release.
func (h *Handlers) RegisterJob(ctx context.Context, sent *msg.JobRegisterRequest) (*msg.JobRegisterResponse, error) {
	r := *sent
	r.Job = sent.Job.Copy()
	r.Job.Namespace, r.Settled = cmp.Or(r.Job.Namespace, model.DefaultNamespace), false
	request := &msg.ObjectsWriteRequest{WriteOptions: r.WriteOptions, Jobs: []msg.JobRegisterRequest{r}}
	request.Release = &apps.Intent{Namespace: r.Job.Namespace, App: apps.NameOf(r.Job)}
	write := func(ctx context.Context, derived *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
		derived.Release = nil
		return h.Write(ctx, derived)
	}
	for range attempts {
		out, err := h.Derive(ctx, request, write)
		if err != nil {
			return nil, err
		}
		if !out.Stale {
			resp := out.Jobs[0]
			resp.WriteMeta, resp.Notes = out.WriteMeta, append(resp.Notes, out.Notes...)
			return resp, nil
		}
	}
	return nil, errRaced
}

// isStated reports whether a service has a database because of a uses block of its file.
func isStated(u apps.Unit, database string) bool {
	use := u.Group.Use(database)
	return use != nil && cmp.Or(use.Namespace, u.Job.Namespace) == u.Job.Namespace
}

func errStated(u apps.Unit, name string) error {
	return conflict("the file of %s has a uses block for %s: change it there", u.Job.ID, name)
}

// attachStated attaches the databases that the files' uses blocks name, and detaches those whose blocks are gone.
func (v *derivation) attachStated(ctx context.Context) error {
	for _, job := range seq.Select(v.app.Jobs, func(job *model.Job) bool { return v.sent(job.ID) != nil }) {
		had := apps.DatabasesOf(job)
		for _, u := range apps.Units(job) {
			before, existed := apps.UnitOf(v.stored(job.ID), u.Group.Name, u.Task.Name)
			isOfFile := func(database string) bool { return isStated(u, database) || existed && isStated(before, database) }
			uses := seq.Select(u.Group.Uses, func(use *model.Use) bool { return v.snap.DatabaseOf(v.namespace, use) != nil })
			if err := v.attachExactly(ctx, u, uses, isOfFile); err != nil {
				return err
			}
		}
		v.detached = append(v.detached, seq.Select(had, func(name string) bool { return !slices.Contains(apps.DatabasesOf(job), name) })...)
	}
	return nil
}

// attachExactly gives a service the databases of some uses blocks, and takes those away for which governs is true and that they lack.
func (d *draft) attachExactly(ctx context.Context, u apps.Unit, uses []*model.Use, governs func(database string) bool) error {
	type link struct{ database, part string }
	wanted := map[string]link{}
	for _, use := range uses {
		job := d.snap.Job(d.namespace, use.Name)
		parts := map[string]string{cmp.Or(use.Variable, UsualVariable(job)): ""}
		if use.Parts {
			maps.Copy(parts, engines[job.Meta[apps.MetaDatabase]].parts)
		}
		for name, part := range parts {
			if other, taken := wanted[name]; taken && other.database != use.Name {
				return errOneVariable(other.database, use.Name, name)
			}
			wanted[name] = link{use.Name, part}
		}
	}
	for _, s := range u.EnvSettings() {
		want, isWanted := wanted[s.Name]
		isGoverned := s.Database != "" && governs(s.Database)
		switch {
		case s.Database != "" && want == link{s.Database, s.Part}:
			delete(wanted, s.Name)
		case isWanted && s.Database != "" && !isGoverned:
			return errOneVariable(s.Database, want.database, s.Name)
		case isWanted || isGoverned:
			d.secretsOf(u, s.Database != "")
			u.Unset(s)
		}
	}
	for _, name := range seq.SortedKeys(wanted) {
		engine, err := d.engineOf(wanted[name].database)
		if err := cmp.Or(err, apps.CheckEnv(name, "")); err != nil {
			return err
		}
		database := &apps.NewDatabase{Engine: engine, Name: wanted[name].database}
		if err := d.link(ctx, []apps.Unit{u}, database, map[string]string{name: wanted[name].part}); err != nil {
			return err
		}
	}
	return nil
}

func errOneVariable(first, second, variable string) error {
	return invalid("the databases %s and %s would both be %s: give one of them a variable", first, second, variable)
}

// changeLinks makes the links and offers of a command. The first of the services is the main one.
func (d *draft) changeLinks(ctx context.Context, units []apps.Unit, c *apps.Change) error {
	for _, name := range c.RemoveUses {
		if err := d.removeUse(units, parseUse(name)); err != nil {
			return err
		}
	}
	for _, name := range c.AddUses {
		use := parseUse(name)
		if err := d.checkProvided(units[0], use); err != nil {
			return err
		}
		for _, u := range units {
			if err := d.use(u, use); err != nil {
				return err
			}
		}
		d.because("uses %s", name)
	}
	if !changesOffer(c) {
		return nil
	}
	return d.changeOffer(ctx, units[0], c)
}

func changesOffer(c *apps.Change) bool {
	return len(c.AddOffers)+len(c.RemoveOffers)+len(c.OfferVariables) > 0
}

// parseUse reads NAME or NAMESPACE/NAME.
func parseUse(text string) *model.Use {
	if namespace, name, isQualified := strings.Cut(text, "/"); isQualified {
		return &model.Use{Namespace: namespace, Name: name}
	}
	return &model.Use{Name: text}
}

// checkProvided refuses a link to nothing. Files may have one, because their provider may come with them, but a command's is a typo.
func (d *draft) checkProvided(u apps.Unit, use *model.Use) error {
	l := links.OfUse(u.Job, u.Group, use)
	if slices.Contains(l.GroupsIn(u.Job), u.Group) {
		return invalid("%s is its own service", use.Name)
	}
	if len(l.Providers(d.snap)) == 0 {
		return model.Errorf(model.CodeNotFound, "%s cannot use %s: %s. See steppe service list", u.Name(), l.Text(u.Job), l.WhyAbsent())
	}
	return nil
}

func (d *draft) use(u apps.Unit, use *model.Use) error {
	if verdict.IsDatabase(u.Job) {
		return invalid("%s is a database, which uses nothing", u.Name())
	}
	u.SetUse(use)
	d.markScope(u, apps.KindUses, use.Name)
	return fsm.RequireNewest(d.snap)
}

func (d *draft) removeUse(units []apps.Unit, use *model.Use) error {
	if units[0].Group.Use(use.Name) == nil {
		return model.Errorf(model.CodeNotFound, "%s does not use %.70q: see steppe explain %s", units[0].Name(), use.Name, units[0].Job.ID)
	}
	for _, u := range units {
		if s := u.Setting(apps.KindUses, use.Name); s != nil {
			u.Unset(s)
		} else if u.Group.Use(use.Name) != nil {
			return errStated(u, use.Name)
		}
	}
	d.because("%s no longer used", use.Name)
	return nil
}

// changeOffer edits the offer of the service that has its job's name, or else of its first.
func (d *draft) changeOffer(ctx context.Context, u apps.Unit, c *apps.Change) error {
	names := seq.Select(u.Job.ServiceNames(), func(name string) bool { return len(u.Job.ServicesNamed(u.Group, name)) > 0 })
	if len(names) == 0 || d.role != "" {
		return conflict("%s has no service that it could offer: first give it a port, and release it", u.Name())
	}
	name := names[max(0, slices.Index(names, u.Job.ID))]
	offer := *cmp.Or(u.Group.Offer(name), &model.Offer{Name: name})
	for _, removed := range c.RemoveOffers {
		if !slices.Contains(slices.Concat(offer.Namespaces, offer.Variables), removed) {
			return model.Errorf(model.CodeNotFound, "the offer of %s has no namespace or variable %.70q", name, removed)
		}
	}
	for _, variable := range c.OfferVariables {
		_, has, err := d.offered(ctx, links.End{Job: u.Job, Group: u.Group}, variable)
		if err != nil {
			return err
		}
		if !has {
			return invalid("%s has no variable %.70q: see steppe env list %s", u.Name(), variable, u.Job.ID)
		}
	}
	changed := func(had, added []string) []string {
		kept := seq.Select(had, func(name string) bool { return !slices.Contains(c.RemoveOffers, name) })
		return slices.Compact(slices.Sorted(slices.Values(append(kept, added...))))
	}
	offer.Namespaces, offer.Variables = changed(offer.Namespaces, c.AddOffers), changed(offer.Variables, c.OfferVariables)
	u.SetOffer(&offer)
	d.because("%s offered to %s", name, cmp.Or(strings.Join(offer.Namespaces, ", "), "its own namespace"))
	return fsm.RequireNewest(d.snap)
}

// databaseIn returns the first database among the links of a command, or "".
func (h *Handlers) databaseIn(namespace string, c *apps.Change) (name string, detach bool) {
	for i, text := range slices.Concat(c.AddUses, c.RemoveUses) {
		if job := h.Store.Snapshot().DatabaseOf(namespace, parseUse(text)); job != nil {
			return job.ID, i >= len(c.AddUses)
		}
	}
	return "", false
}

// changeDatabaseLink is db attach or db detach. That has a write of its own before the release, so nothing else goes with it.
func (h *Handlers) changeDatabaseLink(ctx context.Context, r *msg.AppChangeRequest, database string, detach bool) (*msg.AppChangeResponse, error) {
	rest := r.Change
	rest.AddUses, rest.RemoveUses = nil, nil
	hasMore := len(r.Change.AddUses)+len(r.Change.RemoveUses) > 1 || variables(&rest) > 0 || setsMore(&rest)
	changesCron := rest.AddCron != nil || rest.RemoveCron != ""
	hasOptions := rest.DryRun || rest.Previews
	if hasMore || changesCron || hasOptions {
		return nil, invalid("%s is a database, which is attached or detached by itself: give no other option with it", database)
	}
	attachment := apps.Attachment{For: path.Join(r.Name, rest.Service), Detach: detach, Force: rest.Force}
	out, err := h.attachDatabase(ctx, &msg.DatabaseRequest{WriteOptions: r.WriteOptions, Database: apps.NewDatabase{Name: database, Attachment: attachment}})
	if err != nil {
		return nil, err
	}
	return &msg.AppChangeResponse{WriteMeta: out.WriteMeta, Result: out.Result.Result}, nil
}
