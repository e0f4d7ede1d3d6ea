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
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// maxChangeBytes limits the values of one change. Linux usually starts no program with more than 2 MiB of them.
	maxChangeBytes = 1 << 20
	maxNameBytes   = 512
)

var imageName = lazy.Regexp(`^[\w\[][\w.:/@\]-]{0,511}$`)

func (h *Handlers) change(ctx context.Context, r *msg.AppChangeRequest) (*msg.AppChangeResponse, error) {
	c := &r.Change
	listed := len(c.Env) + len(c.Secrets) + len(c.UnsetEnv) + len(c.AddDomains) + len(c.RemoveDomains) + len(c.Unset)
	sets := listed > 0 || c.Image+c.ReleaseCommand != "" || c.CPU != 0 || c.MemoryMB != 0 || c.Count != nil || c.Renew
	switch crons := c.AddCron != nil || c.RemoveCron != ""; {
	case listed > apps.MaxSettings:
		return nil, invalid("the change has %d settings, and the limit is %d", listed, apps.MaxSettings)
	case valueBytes(c.Env)+valueBytes(c.Secrets) > maxChangeBytes:
		return nil, invalid("the values have more than %d MiB together: pass large ones as files, with a template", maxChangeBytes>>20)
	case hasLongName(c):
		return nil, invalid("a name in the change has more than %d bytes", maxNameBytes)
	case sets == crons:
		return nil, invalid("a change needs either settings or a cron job")
	}
	return h.commit(ctx, r.WriteOptions, r.Name, func(d *draft) error {
		d.write.DryRun, d.force = c.DryRun, c.Force
		if err := d.open(r.Name, c.Service); err != nil {
			return err
		}
		if !sets {
			if err := d.removeCron(c.RemoveCron); err != nil {
				return err
			}
			return d.addCron(c.AddCron)
		}
		units, err := d.services()
		if err != nil {
			return err
		}
		if err := checkDatabaseChange(units[0], c); err != nil {
			return err
		}
		if err := d.unset(units, c.Unset); err != nil {
			return err
		}
		if err := d.env(ctx, units, c); err != nil {
			return err
		}
		if err := d.size(units[0], c); err != nil {
			return err
		}
		if err := d.code(units, c); err != nil {
			return err
		}
		if err := d.domains(ctx, units[0], c); err != nil {
			return err
		}
		if err := d.settleDatabase(ctx, units[0], c); err != nil {
			return err
		}
		return d.release(ctx, c.Reason)
	})
}

func hasLongName(c *apps.Change) bool {
	names := slices.Concat([]string{c.Service, c.Image, c.RemoveCron, cmp.Or(c.AddCron, &apps.Cron{}).Name},
		seq.SortedKeys(c.Env), seq.SortedKeys(c.Secrets), c.UnsetEnv, c.AddDomains, c.RemoveDomains, c.Unset)
	return slices.ContainsFunc(names, func(name string) bool { return len(name) > maxNameBytes })
}

func valueBytes(values map[string]string) (size int) {
	for _, value := range values {
		size += len(value)
	}
	return size
}

func (d *draft) env(ctx context.Context, units []apps.Unit, c *apps.Change) error {
	names := slices.Concat(seq.SortedKeys(c.Env), seq.SortedKeys(c.Secrets), c.UnsetEnv)
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return invalid("the change names the variable %.40q twice", name)
		}
		if err := apps.CheckEnv(name, c.Env[name]+c.Secrets[name]); err != nil {
			return err
		}
		verb := "added"
		if slices.ContainsFunc(units, func(u apps.Unit) bool { return u.HasVariable(name) }) {
			verb = "changed"
		}
		if slices.Contains(c.UnsetEnv, name) {
			if verb == "added" {
				return model.Errorf(model.CodeNotFound, "%s has no variable %s: see steppe env list %s", units[0].Name(), name, d.app.App)
			}
			verb = "unset"
		}
		d.because("%s %s", name, verb)
		for _, u := range units {
			if err := d.editVariable(ctx, u, name, c); err != nil {
				return err
			}
		}
	}
	if len(names) > 0 {
		for _, u := range units {
			u.WriteTemplate()
		}
		d.noteShared(units)
	}
	return nil
}

func (d *draft) editVariable(ctx context.Context, u apps.Unit, name string, c *apps.Change) error {
	if len(u.Job.Settings) > apps.MaxSettings {
		return invalid("job %q would have more than %d settings: move some into its file", u.Job.ID, apps.MaxSettings)
	}
	before := *cmp.Or(u.Setting(apps.KindEnv, name), &model.Setting{})
	if before.Database != "" {
		return conflict("%s is the URL of the database %s: first run steppe db detach %[2]s %s", name, before.Database, d.app.App)
	}
	if before.Secret {
		d.secretsOf(u, false)
	}
	value, plain := c.Env[name]
	secret, hidden := c.Secrets[name]
	switch {
	case plain && !before.Secret && !c.Plain && apps.LooksSecret(name, value):
		if err := canHaveSecrets(ctx, u, u.SecretsPath(false)); err != nil {
			d.warn("%s looks like a secret, but is stored as text, which everybody who may read the job sees. It cannot be encrypted: %v", name, err)
			u.SetEnv(name, value)
			break
		}
		u.SetSecret(name, "")
		d.secretsOf(u, false)[name] = value
		d.note("%s looks like a secret, so it is stored encrypted, as with -secret. To store it as text, unset it and set it with -plain.", name)
	case hidden || plain && before.Secret: // forgetting -secret must not publish a new password
		u.SetSecret(name, "")
		d.secretsOf(u, false)[name] = secret + value
		if plain {
			d.note("%s stays a secret. To make it a plain variable, unset it first.", name)
		}
	case plain:
		u.SetEnv(name, value)
	case u.UnsetEnv(name) && u.HasVariable(name):
		d.note("%s has the file's value again. To remove that too, unset it once more.", name)
	}
	return nil
}

// secretsOf marks one of a service's variables for writing, and returns its new items.
func (d *draft) secretsOf(u apps.Unit, databases bool) map[string]string {
	path := u.SecretsPath(databases)
	if d.values[path] == nil {
		d.values[path] = map[string]string{}
	}
	return d.values[path]
}

func (d *draft) noteShared(units []apps.Unit) {
	if len(units) > 1 {
		d.note("This is for %s, which run the same image. For one of them, write %s/SERVICE.", strings.Join(seq.Map(units, apps.Unit.Name), ", "), d.app.App)
	}
}

func (d *draft) unset(units []apps.Unit, kinds []string) error {
	for _, kind := range kinds {
		if kind == apps.KindCount && scaled(d.snap, units[0]) {
			d.markCount(units[0])
		}
		if units[0].Setting(kind, "") == nil {
			return model.Errorf(model.CodeNotFound, "%s has no setting %.40q; it has: %s",
				units[0].Name(), kind, cmp.Or(strings.Join(kindsSet(d.snap, units[0]), ", "), "none"))
		}
		for i, u := range units {
			if s := u.Setting(kind, ""); s != nil && (i == 0 || kind == apps.KindImage) {
				u.Unset(s)
			}
		}
		d.because("%s as in the file", kind)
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
	if c.CPU != 0 {
		u.Set(apps.KindCPU, strconv.Itoa(c.CPU))
		d.because("cpu %d MHz", c.CPU)
	}
	if c.MemoryMB != 0 {
		u.Set(apps.KindMemory, strconv.Itoa(c.MemoryMB))
		d.because("memory %d MB", c.MemoryMB)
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

func (d *draft) code(units []apps.Unit, c *apps.Change) error {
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
	case !imageName().MatchString(c.Image) || strings.Contains(c.Image, "//"):
		return invalid("%.80q is not the name of an image, such as nginx:1.29", c.Image)
	}
	for _, u := range units {
		u.Set(apps.KindImage, c.Image)
		d.intent.Commands[u.Job.ID] = apps.ReleaseCommand(u.Job)
	}
	d.noteShared(units)
	d.because("image %s", c.Image)
	return nil
}

func (d *draft) domains(ctx context.Context, u apps.Unit, c *apps.Change) error {
	if c.DomainPort < 0 || c.DomainPort > model.MaxPort {
		return invalid("%d is not a port: write a number from 1 to %d", c.DomainPort, model.MaxPort)
	}
	for _, host := range seq.Map(c.AddDomains, model.CanonicalHost) { // first, so that a renamed domain keeps its rules
		if err := d.checkHost(host); err != nil {
			return err
		}
		port := c.DomainPort
		if port == 0 && len(u.HTTPPorts()) == 0 {
			port = d.exposedPort(ctx, u.Image())
		}
		if err := u.AddDomain(host, port); err != nil {
			return err
		}
		d.because("%s added", host)
	}
	for _, host := range seq.Map(c.RemoveDomains, model.CanonicalHost) {
		d.because("%s removed", host)
		if host == generatedHost(d.snap, u) {
			host = apps.AutoHost
		}
		if err := u.RemoveDomain(host); err != nil {
			return err
		}
	}
	return nil
}

// checkHost refuses a host name that the service cannot have. Admission refuses those of other namespaces, without naming jobs.
func (d *draft) checkHost(host string) error {
	if err := model.CheckHost(host); err != nil {
		return invalid("%v", err)
	}
	for e := range d.snap.RoutesOfHost(host) {
		if job := d.snap.Job(e.Namespace, e.JobID); job != nil && e.Namespace == d.namespace && apps.NameOf(job) != d.app.App {
			return conflict("%s is taken by the app %q: first run steppe domain delete %[2]s %[1]s", host, apps.NameOf(job))
		}
	}
	return nil
}

// exposedPort returns the HTTP port that an image declares, or 0 if that is not known.
func (d *draft) exposedPort(ctx context.Context, image string) int {
	out, err := msg.ImageInspect.Call(ctx, d.Caller, &msg.ImageInspectRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, Ref: image})
	if err != nil || len(out.Images) == 0 {
		return 0
	}
	ports := seq.Select(out.Images[0].Ports, func(text string) bool { return !strings.HasSuffix(text, "/udp") })
	for _, text := range ports {
		if port, _ := strconv.Atoi(strings.TrimSuffix(text, "/tcp")); port == routing.DefaultHTTPPort || len(ports) == 1 {
			return port
		}
	}
	return 0
}
