package settings

// This file gives one service the settings that a block wishes for, with the checks of the commands.

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// grantAll gives the services of a job their wishes. If that changes no setting, the caller should go on with the job as it was,
// because values are ended and made anew.
func (d *draft) grantAll(ctx context.Context, job *model.Job, wishOf func(apps.Unit) *wish) (changed bool, detached []string, err error) {
	attached := apps.DatabasesOf(job)
	for _, u := range apps.Units(job) {
		before := d.settingsOf(ctx, u)
		if err := d.grant(ctx, u, wishOf(u)); err != nil {
			return false, nil, err
		}
		fields := kinds.Named(kinds.KindApp).Diff(&kinds.App{Settings: *before}, &kinds.App{Settings: *d.settingsOf(ctx, u)})
		changed = changed || len(fields) > 0
	}
	return changed, seq.Select(attached, func(name string) bool { return !slices.Contains(apps.DatabasesOf(job), name) }), nil
}

// valueKinds are the settings that have one value.
var valueKinds = []string{
	apps.KindImage, apps.KindAutoscale, apps.KindCount, apps.KindCPU, apps.KindCPULimit, apps.KindMemory, apps.KindRelease,
	apps.KindStart, apps.KindHealth, apps.KindPort, apps.KindStopTimeout, apps.KindDisposable,
}

func (d *draft) grant(ctx context.Context, u apps.Unit, w *wish) error {
	if err := checkWish(w); err != nil {
		return err
	}
	image, count, had := u.Image(), u.Group.Count, u.Settings()
	for _, s := range had {
		if slices.Contains(valueKinds, s.Kind) {
			u.Unset(s)
		}
	}
	unsetPort(u)
	grantAutoscale(u, w.Autoscale, count)
	one, asked := []apps.Unit{u}, w.change()
	asked.DryRun = w.Image == image // its tag is not looked up again
	for _, step := range []func() error{
		func() error { return d.grantUses(ctx, u, w) },
		func() error { return d.grantVariables(ctx, u, w) },
		func() error { return d.size(u, asked) },
		func() error { return d.code(ctx, one, asked) },
		func() error { return d.grantDomains(u, w) },
		func() error { return d.process(one, asked) },
		func() error { return d.grantVolumes(ctx, u, w) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	for _, s := range u.Settings() {
		isNew := !slices.ContainsFunc(had, func(old *model.Setting) bool { return old.Kind == s.Kind && old.Name == s.Name })
		switch isValue := slices.Contains(valueKinds, s.Kind) || s.Kind == apps.KindEnv && !s.Secret && !s.Build; {
		case isNew && isValue && u.IsAsInFile(s) && d.role == "": // so a block can take over what runs, without a restart
			u.Unset(s)
		case isShared(s.Kind) && !isKept(u, s):
			s.Own = w.owns(s)
		}
	}
	return nil
}

// change returns the wish in the form of a command, but for what ends a setting.
func (w *wish) change() *apps.Change {
	c := kinds.Copy(&apps.Change{Plain: true, ReleaseCommand: w.Release, AddVolumes: w.Volumes}, &w.Settings)
	c.AddDomains = seq.Map(w.Domains, func(domain *kinds.Domain) string { return domain.Host })
	return c
}

func checkWish(w *wish) error {
	for name := range w.Env {
		if _, isSecret := w.Secrets[name]; isSecret {
			return invalid("%.40q is in env and in secrets: keep one", name)
		}
	}
	for _, name := range w.BuildEnv {
		if _, isPlain := w.Env[name]; !isPlain && w.Secrets[name] == "" {
			return invalid("build_env names %.40q, which is neither in env nor in secrets", name)
		}
	}
	if min(w.CPU, w.MemoryMB, w.ReservedMemoryMB) < 0 || w.CPULimit < 0 {
		return invalid("CPU and memory cannot be negative")
	}
	return checkSize(w.change())
}

// owns reports whether a shared setting is from the service's own block.
func (w *wish) owns(s *model.Setting) bool {
	switch s.Kind {
	case apps.KindVolume:
		return slices.Contains(w.own.Volumes, s.Name)
	case apps.KindUses:
		return slices.ContainsFunc(w.own.Uses, func(use *kinds.Use) bool { return use.Name == s.Name })
	case apps.KindStopTimeout:
		return w.own.StopTimeout != 0
	case apps.KindDisposable:
		return len(w.own.Disposable) > 0
	}
	_, isPlain := w.own.Env[s.Name]
	_, isSecret := w.own.Secrets[s.Name]
	isOfOwnSource := s.Sourced && s.Own
	isOfOwnDatabase := slices.ContainsFunc(w.own.Uses, func(use *kinds.Use) bool { return use.Name == s.Database })
	return isPlain || isSecret || isOfOwnSource || isOfOwnDatabase
}

func grantAutoscale(u apps.Unit, want *kinds.Autoscale, running int) {
	if want != nil {
		u.Mark(apps.KindAutoscale, "")
		u.Group.Scaling = kinds.Copy(cmp.Or(u.Group.Scaling, &model.ScalingPolicy{}), want)
		u.Group.Scaling.Enabled = !want.Off
		u.Job.Canonicalize()
	}
	if u.Group.Autoscaled() {
		u.Group.Count = u.Group.ClampCount(running)
	}
}

func (d *draft) grantVariables(ctx context.Context, u apps.Unit, w *wish) error {
	have := d.settingsOf(ctx, u)
	lead, _ := d.app.Lead() // without one, no service is that
	change := w.change()
	// The plan tells whether a guessed value is the present one. So its author must be able to read it, or to have a task print it.
	if len(w.Secrets) > 0 && secrets.Authorize(ctx, d.namespace, u.SecretsPath(false), acl.Read) != nil {
		mayRunTasks := msg.JobRegister.Needs.Check(rpc.PrincipalOf(ctx), d.namespace)
		if err := cmp.Or(canHaveSecrets(ctx, u, u.SecretsPath(false)), mayRunTasks); err != nil {
			return err
		}
	}
	for _, s := range u.Settings() {
		if (s.Kind == apps.KindEnv || s.Kind == apps.KindWithheld) && slices.Contains(have.UnsetEnv, s.Name) && !slices.Contains(w.UnsetEnv, s.Name) {
			u.Unset(s)
		}
	}
	names := slices.Concat(seq.SortedKeys(have.Env), seq.SortedKeys(have.Secrets), seq.SortedKeys(w.Env), seq.SortedKeys(w.Secrets))
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		forBuilds := slices.Contains(w.BuildEnv, name)
		if sameEntry(have.Env, w.Env, name) && sameEntry(have.Secrets, w.Secrets, name) && forBuilds == slices.Contains(have.BuildEnv, name) {
			continue
		}
		if err := apps.CheckEnv(name, w.Env[name]+change.Secrets[name]); err != nil {
			return err
		}
		if u == lead {
			if err := d.noteBuild(u, name, forBuilds); err != nil {
				return err
			}
		}
		if err := d.editVariable(ctx, u, name, change); err != nil {
			return err
		}
		if s := u.Setting(apps.KindEnv, name); s != nil {
			s.Build = forBuilds
		}
	}
	for _, name := range w.UnsetEnv {
		if u.Setting(apps.KindEnv, name) == nil {
			u.UnsetEnv(name)
		}
	}
	return nil
}

func sameEntry[V comparable](a, b map[string]V, key string) bool {
	first, inFirst := a[key]
	second, inSecond := b[key]
	return inFirst == inSecond && first == second
}

func (d *draft) grantUses(ctx context.Context, u apps.Unit, w *wish) error {
	for _, s := range seq.Select(u.Settings(), func(s *model.Setting) bool { return s.Kind == apps.KindUses || s.Kind == apps.KindOffer }) {
		u.Unset(s)
	}
	var databases []*model.Use
	for _, wanted := range w.Uses {
		switch use := kinds.Copy(&model.Use{}, wanted); {
		case d.snap.DatabaseOf(d.namespace, use) == nil:
			if err := d.use(u, use); err != nil {
				return err
			}
		case !isStated(u, use.Name):
			databases = append(databases, use)
		}
	}
	for _, offer := range w.Offers {
		u.SetOffer(kinds.Copy(&model.Offer{}, offer))
	}
	return d.attachExactly(ctx, u, databases, func(database string) bool { return !isStated(u, database) })
}

func (d *draft) grantVolumes(ctx context.Context, u apps.Unit, w *wish) error {
	wanted := seq.Map(w.Volumes, path.Clean)
	for _, s := range seq.Select(u.Settings(), func(s *model.Setting) bool { return s.Kind == apps.KindVolume }) {
		isWanted := func(dir string) bool { return s.Name == dir || s.Name == footprint.KeptFiles+dir }
		if !slices.ContainsFunc(wanted, isWanted) && !isKept(u, s) {
			u.Unset(s)
		}
		wanted = slices.DeleteFunc(wanted, isWanted)
	}
	return d.volumes(ctx, []apps.Unit{u}, &apps.Change{AddVolumes: wanted, Disposable: w.Disposable})
}

func (d *draft) grantDomains(u apps.Unit, w *wish) error {
	if u.Task != apps.MainTask(u.Group) {
		if len(w.Domains)+len(w.UnsetDomains) > 0 {
			return invalid("%s has no domains of its own: write them for %s", u.Name(), apps.MainTask(u.Group).Name)
		}
		return nil
	}
	wanted := map[string]*kinds.Domain{}
	for _, domain := range w.Domains {
		wanted[d.written(u, model.CanonicalHost(domain.Host))] = domain
	}
	unset := seq.Map(w.UnsetDomains, model.CanonicalHost)
	for _, s := range seq.Select(u.Settings(), func(s *model.Setting) bool { return s.Kind == apps.KindDomain }) {
		switch want := wanted[s.Name]; {
		case !slices.Contains(u.Hosts(), s.Name):
			if !slices.Contains(unset, s.Name) {
				u.Unset(s)
			}
		case want == nil || s.PortGiven != (want.Port != 0) || s.PortGiven && s.Port != strconv.Itoa(want.Port):
			if err := u.RemoveDomain(s.Name); err != nil {
				return err
			}
		}
	}
	for _, host := range seq.SortedKeys(wanted) {
		if err := d.addHost(u, host, cmp.Or(wanted[host].Port, portIfUntold(u, w))); err != nil {
			return err
		}
	}
	for _, host := range seq.Select(unset, func(host string) bool { return slices.Contains(u.Hosts(), host) }) {
		if err := u.RemoveDomain(host); err != nil {
			return err
		}
	}
	before := openHosts(d.snap, u)
	for _, host := range u.Hosts() {
		if err := d.grantRules(u, host, cmp.Or(wanted[host], &kinds.Domain{})); err != nil {
			return model.Errorf(model.CodeOf(err), "domain %q: %w", host, err)
		}
	}
	if !slices.Equal(before, openHosts(d.snap, u)) {
		d.warnOfOpenHosts(u)
	}
	return nil
}

// portIfUntold returns the block's port for a service whose file declares none.
func portIfUntold(u apps.Unit, w *wish) int {
	if len(u.HTTPPorts()) > 0 {
		return 0
	}
	return w.Port
}

func (d *draft) addHost(u apps.Unit, host string, port int) error {
	if port < 0 || port > model.MaxPort {
		return invalid("%d is not a port: write a number from 1 to %d", port, model.MaxPort)
	}
	if err := model.CheckHost(host); err != nil {
		return invalid("%v", err)
	}
	return u.AddDomain(host, port)
}

// grantRules sets a host's rules, and ends those that are not wanted. The rules of its file stay.
func (d *draft) grantRules(u apps.Unit, host string, want *kinds.Domain) (err error) {
	values := map[string]string{apps.KindRedirect: "", apps.KindCompress: "", apps.KindLogin: string(want.User), apps.KindTeam: ""}
	if values[apps.KindRedirect], err = d.redirectTarget(u, []string{host}, want.Redirect); err != nil {
		return err
	}
	if want.Compress {
		values[apps.KindCompress] = "on"
	}
	_, password, _ := strings.Cut(string(want.User), ":")
	if _, notHashed := bcrypt.Cost([]byte(password)); notHashed != nil {
		if values[apps.KindLogin], err = userLine(string(want.User), u.Rule(apps.KindLogin, host)); err != nil {
			return err
		}
	}
	if want.Login {
		rules := &apps.DomainRules{TeamOnly: &want.Login, Roles: &want.Roles, Open: &want.Open}
		if values[apps.KindTeam], err = d.teamRule(nil, rules); err != nil {
			return err
		}
	} else if len(want.Roles)+len(want.Open) > 0 {
		return invalid("roles and open paths belong to a login: add login = true")
	}
	for _, kind := range seq.SortedKeys(values) {
		if values[kind] == "" && u.Setting(kind, host) == nil {
			continue
		}
		if err := u.SetRule(kind, host, values[kind]); err != nil {
			return err
		}
	}
	return nil
}
