package settings

// This file makes an app's settings those of its block.

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Declared is the outcome of Declare.
type Declared struct {
	// Before and After are the app's settings. Before is nil for a new app.
	Before, After *kinds.App
	// Unfinished is set if the block has settings that need the app's first release.
	Unfinished      bool
	Notes, Warnings []string
}

// Declare is Derive for files. With a block, the app gets exactly the block's settings. Without one, they stay. The request need
// not have jobs, and those that it has may be unchanged.
func (h *Handlers) Declare(ctx context.Context, r *msg.ObjectsWriteRequest, block *kinds.App, force bool,
	write func(context.Context, *msg.ObjectsWriteRequest) error) (*Declared, error) {
	d, err := h.newDraft(ctx, msg.WriteOptions{Namespace: r.Release.Namespace})
	if err != nil {
		return nil, err
	}
	app, out := r.Release.App, &Declared{}
	if len(d.snap.JobsOrWaiting(d.namespace, app)) > 0 || d.snap.App(d.namespace, app) != nil {
		out.Before = d.storedBlock(ctx, app)
	}
	if block != nil {
		if err := d.addImageJob(r, block, force); err != nil {
			return nil, err
		}
		if err := h.declarePreviews(ctx, d.namespace, app, block); err != nil {
			return nil, err
		}
	}
	v, err := h.inherit(ctx, r)
	switch {
	case err != nil:
	case len(v.app.Jobs) == 0 && block != nil:
		err = h.declareWaiting(ctx, d.namespace, app, block, out)
	default:
		v.force = force
		err = v.declare(ctx, block, out)
	}
	if err != nil {
		return nil, err
	}
	if block != nil {
		out.After.PreviewEnv, out.After.PreviewSecrets = block.PreviewEnv, block.PreviewSecrets
	}
	if err := v.openDatabases(ctx); err != nil {
		return nil, err
	}
	v.followTags(ctx)
	out.Notes, out.Warnings = append(out.Notes, v.result.Notes...), append(out.Warnings, v.result.Warnings...)
	return out, write(ctx, &v.write)
}

// imagePort returns the port of an app that only has an image, or 0 if it needs none.
func imagePort(block *kinds.App) int {
	if len(block.Domains) > 0 || block.Health != "" {
		return cmp.Or(block.Port, routing.DefaultHTTPPort)
	}
	return block.Port
}

// addImageJob adds the job of an app that has no other, and takes what that job is made from out of the block.
func (d *draft) addImageJob(r *msg.ObjectsWriteRequest, block *kinds.App, force bool) error {
	app, stored := r.Release.App, d.snap.Target(d.namespace, r.Release.App).Jobs
	wasImageApp := len(stored) == 1 && stored[0].Meta[apps.MetaImageApp] != ""
	switch isImageApp := len(r.Jobs) == 0 && (len(stored) == 0 || wasImageApp); {
	case block.Image != "" && block.Git != nil:
		return invalid("an app has an image or a repository, and not both")
	case !isImageApp || block.Image == "" && !wasImageApp:
		if len(block.Command) > 0 {
			return invalid("command is for a new app that only has an image: write start instead")
		}
		return nil
	case block.Image == "":
		return invalid("the app has only an image, which its block lacks: write that, or first run steppe app delete -keep-data %s", app)
	case !isImageName(block.Image):
		return invalid("%.80q is not the name of an image, such as nginx:1.29", block.Image)
	case block.Port < 0 || block.Port > model.MaxPort:
		return invalid("%d is not a port: write a number from 1 to %d", block.Port, model.MaxPort)
	}
	if other := d.snap.Job(d.namespace, app); other != nil && !wasImageApp {
		return conflict("the app %q has a job named %q: choose another name", apps.NameOf(other), app)
	}
	job := apps.ImageJob(d.namespace, app, block.Image, imagePort(block), block.Command)
	if rules := cmp.Or(d.snap.Namespace(d.namespace), &tenancy.Namespace{}).SchedulerConfiguration; rules != nil && rules.MaxPriority > 0 {
		job.Priority = min(job.Priority, rules.MaxPriority)
	}
	r.Jobs = append(r.Jobs, msg.JobRegisterRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, Job: job, KeepScaled: true, Force: force})
	block.Image, block.Port = "", 0
	return apps.CheckName(app)
}

// declareWaiting stores the settings of an app without code in its record.
func (h *Handlers) declareWaiting(ctx context.Context, namespace, app string, block *kinds.App, out *Declared) error {
	if err := apps.CheckName(app); err != nil {
		return err
	}
	first := block.Settings
	first.Crons, first.UnsetEnv, first.UnsetDomains = nil, nil, nil
	out.Unfinished = len(block.Services)+len(block.Crons)+len(block.UnsetEnv)+len(block.UnsetDomains) > 0
	return h.editStandIn(ctx, namespace, app, roleWaiting, &first, func(d *draft) {
		out.After, out.Warnings = d.blockOf(ctx, d.app), d.result.Warnings
	})
}

func (h *Handlers) declarePreviews(ctx context.Context, namespace, app string, block *kinds.App) error {
	if len(block.PreviewEnv)+len(block.PreviewSecrets) == 0 && recordOf(h.Store.Snapshot(), namespace, app).Previews == nil {
		return nil
	}
	return h.editStandIn(ctx, namespace, app, rolePreviews, &kinds.Settings{Env: block.PreviewEnv, Secrets: block.PreviewSecrets}, func(*draft) {})
}

// editStandIn gives one of the jobs in an app's record its settings, and then shows the draft to done.
func (h *Handlers) editStandIn(ctx context.Context, namespace, app, role string, want *kinds.Settings, done func(*draft)) error {
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: namespace}, app, func(d *draft) error {
		d.openStandIn(app, role)
		changed, _, err := d.grantAll(ctx, d.app.Jobs[0], func(apps.Unit) *wish { return &wish{Settings: *want} })
		if err != nil {
			return err
		}
		done(d)
		if isStored := *standInOf(recordOf(d.snap, namespace, app), role) != nil; isStored && !changed {
			return nil
		}
		return d.storeStandIn(ctx)
	})
	return err
}

// declare edits the draft's jobs, and puts those that differ into the write.
func (v *derivation) declare(ctx context.Context, block *kinds.App, out *Declared) error {
	untouched := slices.Clone(v.app.Jobs)
	v.app.Crons, v.deploys = slices.Clone(v.present.Crons), false
	for i, job := range v.app.Jobs {
		v.app.Jobs[i] = withScaledCounts(v.snap, job, v.sent(job.ID) != nil)
	}
	out.After = v.blockOf(ctx, v.app)
	if block == nil {
		v.app.Jobs = untouched
		return v.registerEdited(ctx)
	}
	if why := locked(v.snap, v.present.Jobs...); why != "" {
		return conflict("%s", why)
	}
	wishes, err := v.wishes(block)
	if err != nil {
		return err
	}
	clear(v.notes) // they tell what stays against the files
	for i, job := range v.app.Jobs {
		changed, detached, err := v.grantAll(ctx, job, func(u apps.Unit) *wish { return wishes[u] })
		if err != nil {
			return err
		}
		if changed {
			untouched[i], v.detached = job, append(v.detached, detached...)
			if r := v.sent(job.ID); r != nil {
				r.KeepScaled = false
			}
			v.plain[job.ID] = &model.Job{} // even if it is as its file has it, the settings of its present version must not return
		}
	}
	edited := &apps.Target{App: v.app.App, Jobs: v.app.Jobs}
	crons := seq.Map(apps.Units(edited.Jobs...), func(u apps.Unit) []*kinds.Cron { return wishes[u].Crons })
	v.app.Jobs = untouched
	if err := v.registerEdited(ctx); err != nil {
		return err
	}
	if edited.Crons, err = v.declareCrons(ctx, crons); err != nil {
		return err
	}
	out.After = v.blockOf(ctx, edited)
	v.intent.Reason = cmp.Or(v.intent.Reason, reasonOf(out))
	return nil
}

func reasonOf(out *Declared) string {
	if out.Before == nil {
		return ""
	}
	fields := kinds.Named(kinds.KindApp).Diff(out.Before, out.After)
	if len(fields) == 0 {
		return ""
	}
	return strings.Join(seq.Abridge(seq.Map(fields, func(f kinds.Field) string { return f.Path }), 5), ", ") + " as in the files"
}

// wish has all settings of one service. own has the part that is from the service's own block.
type wish struct {
	kinds.Settings
	own kinds.Settings
}

// wishes gives the settings at the top of a block to the services that a command would give them to.
func (d *draft) wishes(block *kinds.App) (map[apps.Unit]*wish, error) {
	all := map[apps.Unit]*wish{}
	for _, u := range apps.Units(d.app.Jobs...) {
		all[u] = &wish{}
	}
	lead, err := d.app.Lead()
	if err != nil && !isEmpty(&block.Settings) {
		return nil, model.Errorf(model.CodeInvalid, "%w, each as a service block", err)
	}
	if err == nil {
		top := &block.Settings
		for _, u := range d.withSameImage(lead) {
			all[u].Settings = kinds.Settings{
				Image: top.Image, StopTimeout: top.StopTimeout, Volumes: top.Volumes, Disposable: top.Disposable,
				Env: top.Env, Secrets: top.Secrets, BuildEnv: top.BuildEnv, UnsetEnv: top.UnsetEnv, Uses: top.Uses,
			}
		}
		all[lead].Settings = *top
	}
	for _, service := range block.Services {
		named := &apps.Target{App: d.app.App, Jobs: d.app.Jobs}
		if err := named.Select(service.Name); err != nil {
			return nil, err
		}
		u, err := named.Main()
		if err != nil {
			return nil, err
		}
		all[u].add(&service.Settings)
	}
	for u, w := range all {
		if u != lead && lead.Job != nil {
			w.takeGuards(u, lead, all[lead].Domains)
		}
	}
	return all, nil
}

// add lays the settings of a service's block over those of its app.
func (w *wish) add(own *kinds.Settings) {
	top := w.Settings
	w.own = *own
	for field, value := range reflect.ValueOf(own).Elem().Fields() {
		if !value.IsZero() {
			reflect.ValueOf(&w.Settings).Elem().FieldByIndex(field.Index).Set(value)
		}
	}
	w.Volumes, w.Disposable = slices.Concat(top.Volumes, own.Volumes), slices.Concat(top.Disposable, own.Disposable)
	w.BuildEnv, w.UnsetEnv = slices.Concat(top.BuildEnv, own.BuildEnv), slices.Concat(top.UnsetEnv, own.UnsetEnv)
	w.UnsetDomains, w.Uses = slices.Concat(top.UnsetDomains, own.UnsetDomains), slices.Concat(top.Uses, own.Uses)
	w.Domains, w.Crons = slices.Concat(top.Domains, own.Domains), slices.Concat(top.Crons, own.Crons)
	w.Env, w.Secrets = overlay(top.Env, own.Env, own.Secrets), overlay(top.Secrets, own.Secrets, own.Env)
}

// overlay returns the variables of an app and of its service, without those that the service has in the other form.
func overlay[V, W any](top, own map[string]V, otherForm map[string]W) map[string]V {
	all := map[string]V{}
	maps.Copy(all, top)
	for name := range otherForm {
		delete(all, name)
	}
	maps.Copy(all, own)
	return all
}

// takeGuards gives a service that serves a path of a host the password and the login that the main service has for the rest.
func (w *wish) takeGuards(u, lead apps.Unit, domains []*kinds.Domain) {
	for _, domain := range domains {
		host := model.CanonicalHost(domain.Host)
		hasOwn := slices.ContainsFunc(w.Domains, func(own *kinds.Domain) bool { return model.CanonicalHost(own.Host) == host })
		fileGuards := func(kind string) bool { return u.Rule(kind, host) != "" && u.Setting(kind, host) == nil }
		leadsOtherGroup := u.Group != lead.Group && u.Task == apps.MainTask(u.Group)
		servesPath := leadsOtherGroup && slices.Contains(u.Hosts(), host) && lead.ServesRoot(host)
		isSetByItself := hasOwn || u.Setting(apps.KindDomain, host) != nil
		isGuardedByFile := fileGuards(apps.KindLogin) || fileGuards(apps.KindTeam)
		if !servesPath || isSetByItself || isGuardedByFile {
			continue
		}
		w.Domains = append(slices.Clip(w.Domains), &kinds.Domain{Host: host, User: domain.User, Login: domain.Login, Roles: domain.Roles, Open: domain.Open})
	}
}

// declareCrons makes the app's cron jobs those that are wanted, which are listed for each service, and returns them.
func (v *derivation) declareCrons(ctx context.Context, wanted [][]*kinds.Cron) (jobs []*model.Job, err error) {
	defer func() { v.app.Named = nil }()
	lead, _ := v.app.Lead() // without one, no service is that
	for i, u := range apps.Units(v.app.Jobs...) {
		for _, cron := range wanted[i] {
			want := *cron
			if want.TimeZone == defaultZone {
				want.TimeZone = ""
			}
			job := v.cron(cron.Name)
			if job == nil || !isCronOf(job, u) || !reflect.DeepEqual(cronBlock(job), &want) {
				v.app.Named = seq.Select([]apps.Unit{u}, func(u apps.Unit) bool { return u != lead })
				if err := v.addCron(ctx, kinds.Copy(&apps.Cron{}, cron)); err != nil {
					return nil, model.Errorf(model.CodeOf(err), "cron %q: %w", cron.Name, err)
				}
				job = v.write.Jobs[len(v.write.Jobs)-1].Job
			}
			jobs = append(jobs, job)
		}
	}
	for _, job := range v.app.Crons {
		stays := slices.ContainsFunc(jobs, func(other *model.Job) bool { return other.ID == job.ID })
		if !stays && v.stored(job.ActsFor.Job) != nil { // the others go with their service
			v.purge(job.ID)
		}
	}
	return jobs, nil
}
