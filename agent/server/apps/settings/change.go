package settings

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

const (
	// maxChangeBytes limits the values of one change. Linux usually starts no program with more than 2 MiB of them.
	maxChangeBytes = 1 << 20
	maxNameBytes   = 512
)

var (
	imageName = lazy.Regexp(`^[\w\[][\w.:/@\]-]{0,511}$`)
	commitID  = lazy.Regexp(`^[0-9a-f]{0,64}$`)
)

func isImageName(name string) bool {
	return imageName().MatchString(name) && !strings.Contains(name, "//")
}

func variableNames(c *apps.Change) []string {
	return slices.Concat(seq.SortedKeys(c.Env), seq.SortedKeys(c.Secrets), c.UnsetEnv, c.MarkSecret, c.MarkPlain)
}

func variables(c *apps.Change) int { return len(variableNames(c)) }

func paths(c *apps.Change) int { return len(c.AddVolumes) + len(c.RemoveVolumes) + len(c.Disposable) }

func linkNames(c *apps.Change) []string {
	return slices.Concat(c.AddUses, c.RemoveUses, c.AddOffers, c.RemoveOffers, c.OfferVariables)
}

// setsOne reports whether a change has a setting that is for a single service.
func setsOne(c *apps.Change) bool {
	setsDomains := len(c.AddDomains)+len(c.RemoveDomains) > 0 || c.DomainRules != nil
	setsProcess := c.Start+c.Health != "" || c.Port != 0
	scales := resizes(c) || c.Count != nil
	unsetsOwn := slices.ContainsFunc(c.Unset, func(kind string) bool { return !isShared(kind) })
	changesReach := setsDomains || changesOffer(c)
	return changesReach || setsProcess || scales || unsetsOwn
}

// setsMore reports whether a change has other settings than variables.
func setsMore(c *apps.Change) bool {
	setsShared := paths(c)+len(c.Unset)+len(c.AddUses)+len(c.RemoveUses) > 0 || c.Image+c.ReleaseCommand != "" || c.StopTimeout != 0
	setsDatabase := c.Renew || c.Replica != nil
	return setsOne(c) || setsShared || setsDatabase
}

func checkSize(c *apps.Change) error {
	switch listed := variables(c) + len(c.AddDomains) + len(c.RemoveDomains) + paths(c) + len(c.Unset) + len(linkNames(c)); {
	case listed > apps.MaxSettings:
		return invalid("the change has %d settings, and the limit is %d", listed, apps.MaxSettings)
	case valueBytes(c.Env)+valueBytes(c.Secrets) > maxChangeBytes:
		return invalid("the values have more than %d MiB together: pass large ones as files, with a template", maxChangeBytes>>20)
	case hasLongName(c):
		return invalid("a name in the change has more than %d bytes", maxNameBytes)
	}
	return nil
}

func (h *Handlers) change(ctx context.Context, r *msg.AppChangeRequest) (*msg.AppChangeResponse, error) {
	c, err := withEnvFile(r.Change)
	if err != nil {
		return nil, err
	}
	if err := checkSize(c); err != nil {
		return nil, err
	}
	if database, detach := h.databaseIn(r.RequestNamespace(), c); database != "" {
		return h.changeDatabaseLink(ctx, r, database, detach)
	}
	crons := c.AddCron != nil || c.RemoveCron != ""
	switch {
	case (variables(c) > 0 || setsMore(c)) == crons:
		return nil, invalid("a change needs either settings or a cron job")
	case c.Previews && (setsMore(c) || crons):
		return nil, invalid("previews have only variables of their own: they get the start command, health path, port and volumes from the app")
	}
	var last *draft
	out, err := h.commit(ctx, r.WriteOptions, r.Name, func(d *draft) error {
		d.write.DryRun, d.force, last = c.DryRun, c.Force, d
		if err := d.open(r.Name, c.Service); err != nil {
			return err
		}
		if d.role != "" && (crons || c.Image != "") {
			return conflict("%s has no code yet: first release it, with steppe deploy, or steppe run -name %[1]s IMAGE", d.app.App)
		}
		if !crons {
			return d.applyChange(ctx, c)
		}
		if err := d.removeCron(c.RemoveCron); err != nil {
			return err
		}
		return d.addCron(ctx, c.AddCron)
	})
	if err == nil && last != nil && !c.DryRun {
		last.buildAgain(ctx)
		out.Result = last.withRegions()
	}
	return out, err
}

func (d *draft) applyChange(ctx context.Context, c *apps.Change) error {
	if _, err := d.app.Main(); err != nil && setsOne(c) && locked(d.snap, d.app.Jobs...) == "" {
		return err
	}
	if c.Previews {
		if _, err := d.app.Lead(); err != nil || len(d.app.Named) > 0 || parentOf(d.snap, d.namespace, d.app.App) != "" {
			return invalid("the variables of previews are for a whole app that has a main service, in the app's own namespace")
		}
		d.openStandIn(d.app.App, rolePreviews)
	}
	units, err := d.services()
	if err != nil {
		return err
	}
	for _, step := range []func() error{
		func() error { return checkDatabaseChange(units[0], c) },
		func() error { return d.unset(units, c.Unset) },
		func() error { return d.env(ctx, units, c) },
		func() error { return d.changeLinks(ctx, units, c) },
		func() error { return d.size(units[0], c) },
		func() error { return d.code(ctx, units, c) },
		func() error { return d.domains(ctx, units[0], c) },
		func() error { return d.process(units, c) },
		func() error { return d.volumes(ctx, units, c) },
		func() error { return d.settleDatabase(ctx, units[0], c) },
		func() error { return d.checkRollout(ctx, units[0].Job) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return d.release(ctx, c.Reason)
}

// buildAgain says what follows a committed change of the variables that builds or previews get.
func (d *draft) buildAgain(ctx context.Context) {
	source := d.snap.Source(cmp.Or(parentOf(d.snap, d.namespace, d.app.App), d.namespace), d.app.App)
	names := strings.Join(seq.Abridge(d.intent.Unbuilt, 5), ", ")
	switch {
	case d.role == rolePreviews && d.result.Stored && source != nil && len(source.Previews) > 0:
		_ = d.Redeploy(ctx, d.namespace, d.app.App) // the leader tries again
		d.note("Its previews are deployed again: see steppe preview list.")
	case names == "" || d.result.Release == nil:
	case source == nil:
		d.warn("the image of %s keeps its %s until it is built again: run steppe deploy in its directory", d.app.App, names)
	default:
		if err := d.Redeploy(ctx, d.namespace, d.app.App); err != nil {
			d.warn("the image of %s keeps its %s until it is built again: %v", d.app.App, names, err)
		} else {
			d.note("Builds get %s, so the commit is built again, and another release follows: see steppe git logs %s.", names, d.app.App)
		}
	}
}

func hasLongName(c *apps.Change) bool {
	names := slices.Concat([]string{c.Service, c.Image, c.RemoveCron, cmp.Or(c.AddCron, &apps.Cron{}).Name},
		variableNames(c), c.AddDomains, c.RemoveDomains, c.AddVolumes, c.RemoveVolumes, c.Disposable, c.Unset, linkNames(c))
	return slices.ContainsFunc(names, func(name string) bool { return len(name) > maxNameBytes })
}

func valueBytes(values map[string]string) (size int) {
	for _, value := range values {
		size += len(value)
	}
	return size
}

func (d *draft) noteShared(units []apps.Unit) {
	if len(units) > 1 && !d.deploys && units[0].Process() == "" {
		d.note("This is for %s, which run the same image. For one of them, write %s/SERVICE.", strings.Join(seq.Map(units, apps.Unit.Name), ", "), d.app.App)
	}
}

func (d *draft) unset(units []apps.Unit, kinds []string) error {
	for _, kind := range kinds {
		if kind == apps.KindCount && scaled(d.snap, units[0]) {
			d.markCount(units[0])
		}
		if !slices.Contains(kindsSet(d.snap, units[0]), kind) {
			return model.Errorf(model.CodeNotFound, "%s has no setting %.40q; it has: %s",
				units[0].Name(), kind, cmp.Or(strings.Join(kindsSet(d.snap, units[0]), ", "), "none"))
		}
		for i, u := range units {
			if kind == apps.KindPort && i == 0 {
				unsetPort(u)
			} else if s := u.Setting(kind, ""); s != nil && (i == 0 || kind == apps.KindImage || isShared(kind)) {
				u.Unset(s)
			}
		}
		if units[0].Process() != "" || d.role != "" {
			d.because("%s unset", kind)
		} else {
			d.because("%s as in the file", kind)
		}
	}
	return nil
}

// markCount makes a count a setting. If the group was scaled before, the file's count is the one from before that.
func (d *draft) markCount(u apps.Unit) {
	if u.Setting(apps.KindCount, "") == nil && scaled(d.snap, u) {
		u.Mark(apps.KindCount, "").File = strconv.Itoa(d.snap.ScalingEvents(d.namespace, u.Job.ID).Origins[u.Group.Name].Count)
	}
}

func (d *draft) size(u apps.Unit, c *apps.Change) error {
	if err := d.resize(u, c); err != nil {
		return err
	}
	if c.Count == nil {
		return nil
	}
	if u.Group.Autoscaled() {
		return conflict("%s is autoscaled: change its bounds, or switch that off, with steppe job autoscale %s", u.Name(), u.Job.ID)
	}
	d.markCount(u)
	u.Set(apps.KindCount, strconv.Itoa(*c.Count))
	d.because("count %d", *c.Count)
	return u.Group.CheckCount(*c.Count)
}

func (d *draft) code(ctx context.Context, units []apps.Unit, c *apps.Change) error {
	if c.ReleaseCommand != "" {
		if err := apps.CheckEnv("release", c.ReleaseCommand); err != nil {
			return err
		}
		units[0].Set(apps.KindRelease, c.ReleaseCommand)
		d.because("release command set")
	}
	switch {
	case c.Image == "":
		return nil
	case units[0].Image() == "":
		return invalid("%s has the driver %s, which runs no image", units[0].Name(), units[0].Task.Driver)
	case !isImageName(c.Image):
		return invalid("%.80q is not the name of an image, such as nginx:1.29", c.Image)
	}
	for _, u := range units {
		u.Set(apps.KindImage, c.Image)
		d.intent.Commands[u.Job.ID] = apps.ReleaseCommand(u.Job)
	}
	d.noteShared(units)
	d.because("image %s", c.Image)
	if !c.DryRun {
		d.lookUpTags(ctx, units)
	}
	return nil
}
