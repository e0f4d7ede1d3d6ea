package settings

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// withEnvFile returns a change in which the values of its file have joined the others.
func withEnvFile(c apps.Change) (*apps.Change, error) {
	if c.EnvFile == "" {
		return &c, nil
	}
	file, err := envfile.Parse([]byte(c.EnvFile), envfile.Strict, nil)
	if err != nil {
		return nil, invalid("the file of variables, %v", err)
	}
	plain, secret := map[string]string{}, map[string]string{}
	for name, value := range file.Values {
		_, inEnv := c.Env[name]
		_, inSecrets := c.Secrets[name]
		switch {
		case inEnv || inSecrets:
		case c.Secret && !c.Plain && value != "":
			secret[name] = value
		default:
			plain[name] = value
		}
	}
	maps.Copy(plain, c.Env)
	maps.Copy(secret, c.Secrets)
	c.Env, c.Secrets = plain, secret
	return &c, nil
}

// noteBuild records that a variable which is about to change is one that the service's builds get.
func (d *draft) noteBuild(u apps.Unit, name string, marks bool) error {
	marked := marks || cmp.Or(u.Setting(apps.KindEnv, name), &model.Setting{}).Build
	lead, _ := (&apps.Target{Jobs: d.app.Jobs}).Lead() // without one, no service is that
	switch {
	case d.role != "" || d.deploys:
	case u.Process() != "" && u == lead:
		if recordOf(d.snap, d.namespace, d.app.App).BuildsGet(name, marked) {
			d.intent.Unbuilt = append(d.intent.Unbuilt, name)
		}
	case marks, apps.IsBuildSetting(name):
		return invalid("-build is for a whole app from source code, and %s is none: a Compose file gives its builds variables under args", u.Name())
	case apps.IsPublic(name) && strings.HasPrefix(u.Image(), "localhost/"):
		d.warn("frameworks read %s when they are built, and the build of %s does not get it", name, u.Name())
	}
	return nil
}

func (d *draft) env(ctx context.Context, units []apps.Unit, c *apps.Change) error {
	var encrypted []string // although the user has not asked for it
	names := variableNames(c)
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return invalid("the change names the variable %.40q twice", name)
		}
		if err := apps.CheckEnv(name, c.Env[name]+c.Secrets[name]); err != nil {
			return err
		}
		if secret := slices.Contains(c.MarkSecret, name); secret || slices.Contains(c.MarkPlain, name) {
			if err := d.mark(ctx, units, name, secret); err != nil {
				return err
			}
			continue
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
		before, built := d.stateOf(ctx, units, name), len(d.intent.Unbuilt)
		if c.Secrets[name] != "" && apps.IsPublic(name) && !d.deploys {
			d.warn("frameworks write a variable with a name like %s into the code that every visitor gets: if it must stay secret, rename it", name)
		}
		if err := d.noteBuild(units[0], name, c.Build); err != nil {
			return err
		}
		for _, u := range units {
			if s := u.Setting(apps.KindEnv, name); s != nil && s.Own && len(d.app.Named) == 0 && len(units) > 1 {
				d.note("This replaces the %s that was set for %s alone.", name, u.Name())
			}
			if err := d.editVariable(ctx, u, name, c); err != nil {
				return err
			}
			d.markScope(u, apps.KindEnv, name)
			if s := u.Setting(apps.KindEnv, name); s != nil && c.Build {
				s.Build = true
			}
		}
		if slices.Equal(before, d.stateOf(ctx, units, name)) { // as most lines of a file are
			d.intent.Unbuilt = d.intent.Unbuilt[:built]
			continue
		}
		d.because("%s %s", name, verb)
		if _, unmarked := c.Env[name]; unmarked && units[0].Variable(name).Secret {
			encrypted = append(encrypted, name)
		}
	}
	if len(encrypted) > 0 {
		d.note("Marked as secret: %s. To change that, use steppe env mark -plain.", strings.Join(seq.Abridge(encrypted, 10), ", "))
	}
	if len(names) > 0 {
		d.noteShared(units)
	}
	return nil
}

// variableState is all that a change can alter of one service's variable.
type variableState struct {
	model.Setting
	value string
	has   bool
}

func (d *draft) stateOf(ctx context.Context, units []apps.Unit, name string) []variableState {
	return seq.Map(units, func(u apps.Unit) variableState {
		s := variableState{Setting: *cmp.Or(u.Setting(apps.KindEnv, name), &model.Setting{}), value: u.Task.Env[name], has: u.HasVariable(name)}
		if value, changed := d.values[u.SecretsPath(false)][name]; changed && s.Secret {
			s.value = value
		} else if s.Secret {
			s.value, _ = d.storedSecret(ctx, u, &s.Setting) // one that is gone differs from the new value
		}
		return s
	})
}

func (d *draft) editVariable(ctx context.Context, u apps.Unit, name string, c *apps.Change) error {
	if len(u.Job.Settings) > apps.MaxSettings {
		return invalid("job %q would have more than %d settings: move some into its file", u.Job.ID, apps.MaxSettings)
	}
	before := *cmp.Or(u.Setting(apps.KindEnv, name), &model.Setting{})
	if before.Database != "" {
		return conflict("%s is the URL of the database %s: first run steppe db detach %[2]s %s", name, before.Database, d.app.App)
	}
	if before.Sourced && !d.intent.Sourced && d.hasEnvSource() {
		return conflict("%s comes from the env source of %s: change it in your store, or first run steppe env source -off %[2]s", name, d.app.App)
	}
	if before.Secret {
		d.secretsOf(u, false)
	}
	value, plain := c.Env[name]
	secret, hidden := c.Secrets[name]
	isPort := name == apps.EnvPort && (readsPort(u) || u.Process() != "" || d.role != "")
	if isPort && (plain || hidden) && secret+value == "" {
		return invalid("PORT is empty: give a number, or leave it out")
	}
	if name == apps.EnvPort {
		if err := d.beforeNewPort(u, secret+value); err != nil {
			return err
		}
	}
	switch {
	case isPort && (plain || hidden): // the routes show it anyway, and must follow it
		u.SetEnv(name, secret+value)
	case hidden || plain && !c.Plain && u.Variable(name).IsSecretWith(value): // forgetting -secret must not publish a new password
		if err := canHaveSecrets(ctx, u, u.SecretsPath(false)); err != nil && plain && !before.Secret {
			return model.Errorf(model.CodeOf(err), "%s looks like a secret, and cannot be encrypted: %w. "+
				"To store it as text, which everybody who may read the job sees, give -plain", name, err)
		}
		u.SetSecret(name, "")
		d.secretsOf(u, false)[name] = secret + value
	case plain:
		u.SetEnv(name, value)
	case u.UnsetEnv(name) && u.HasVariable(name) && u.Process() == "":
		d.note("%s has the file's value again. To remove that too, unset it once more.", name)
	}
	if s := u.Setting(apps.KindEnv, name); s != nil {
		s.Sourced = d.intent.Sourced
	}
	return nil
}

// mark makes a variable a secret or plain. Each service keeps its own value.
func (d *draft) mark(ctx context.Context, units []apps.Unit, name string, secret bool) error {
	holders := seq.Select(units, func(u apps.Unit) bool { return u.HasVariable(name) })
	if len(holders) == 0 {
		return model.Errorf(model.CodeNotFound, "%s has no variable %s: see steppe env list %s", units[0].Name(), name, d.app.App)
	}
	holders = seq.Select(holders, func(u apps.Unit) bool { return u.Variable(name).Secret != secret })
	for _, u := range holders {
		fromFile := u.Setting(apps.KindEnv, name) == nil
		value, err := d.reveal(ctx, u, name)
		if err != nil {
			return err
		}
		c := &apps.Change{Env: map[string]string{name: value}, Plain: true}
		if secret {
			c = &apps.Change{Secrets: c.Env}
		}
		if err := d.editVariable(ctx, u, name, c); err != nil {
			return err
		}
		if u.Variable(name).Secret != secret {
			return invalid("%s cannot be a secret, because the app's routes show it", name)
		}
		if fromFile { // a new service must not get the value of another's file
			u.Setting(apps.KindEnv, name).Own = true
		}
	}
	if len(holders) > 0 && secret {
		d.because("%s marked as secret", name)
	} else if len(holders) > 0 {
		d.because("%s marked as plain", name)
	}
	return nil
}

// reveal returns the value of a variable. For a secret, the caller needs the right to read it.
func (d *draft) reveal(ctx context.Context, u apps.Unit, name string) (string, error) {
	v, s, path := u.Variable(name), u.Setting(apps.KindEnv, name), u.FileSecretPath(name)
	switch {
	case !v.Secret && s == nil && strings.Contains(v.Value, "${"):
		return "", invalid("nodes fill in parts of %s, which they do not do for a secret: give its value with steppe env set -secret", name)
	case !v.Secret:
		return v.Value, nil
	case rpc.PrincipalOf(ctx).UndoableOnly():
		return "", rpc.Irreversible("revealing the secret " + name)
	case s != nil && s.Secret:
		return d.readSecret(ctx, u, s)
	case path == "":
		return "", invalid("a template of %s computes %s: change the file, or give the value with steppe env set -plain", u.Name(), name)
	}
	if err := secrets.Authorize(ctx, d.namespace, path, acl.Read); err != nil {
		return "", err
	}
	stored, err := d.variable(ctx, path)
	if err != nil {
		return "", err
	}
	if stored.Items[name] == "" {
		return "", conflict("the value of the secret %s is gone: deploy the app's files again", name)
	}
	return stored.Items[name], nil
}
