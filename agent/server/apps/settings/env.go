package settings

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// withEnvFile returns a change in which the values of its file have joined the others.
func withEnvFile(c apps.Change) (*apps.Change, error) {
	if c.EnvFile == "" {
		return &c, nil
	}
	values, err := envfile.ParseAlone([]byte(c.EnvFile))
	if err != nil {
		return nil, invalid("the file of variables, %v", err)
	}
	plain, secret := map[string]string{}, map[string]string{}
	for name, value := range values {
		_, inEnv := c.Env[name]
		_, inSecrets := c.Secrets[name]
		switch {
		case inEnv || inSecrets:
		case c.Plain || value == "" || apps.IsPublic(name) || apps.IsBuildSetting(name):
			plain[name] = value
		default:
			secret[name] = value
		}
	}
	maps.Copy(plain, c.Env)
	maps.Copy(secret, c.Secrets)
	c.Env, c.Secrets, c.EnvFile = plain, secret, ""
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
		} else {
			d.because("%s %s", name, verb)
		}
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
	case plain && !before.Secret && !c.Plain && !apps.IsBuildSetting(name) && apps.LooksSecret(name, value):
		if err := canHaveSecrets(ctx, u, u.SecretsPath(false)); err != nil {
			d.warn("%s looks like a secret, but is stored as text, which everybody who may read the job sees. It cannot be encrypted: %v", name, err)
			u.SetEnv(name, value)
			break
		}
		u.SetSecret(name, "")
		d.secretsOf(u, false)[name] = value
		d.note("%s looks like a secret, so it is stored encrypted, as with -secret. To store it as text, set it again with -plain.", name)
	case hidden || plain && before.Secret && !c.Plain: // forgetting -secret must not publish a new password
		u.SetSecret(name, "")
		d.secretsOf(u, false)[name] = secret + value
		_, isDeclared := d.declared[name]
		u.Setting(apps.KindEnv, name).Harmless = (hidden && !isDeclared || plain && before.Harmless) && isPlain(name, secret+value) && d.hasRecords()
		if plain && !d.deploys {
			d.note("%s stays a secret. To store it as text, give -plain.", name)
		}
	case plain:
		u.SetEnv(name, value)
	case u.UnsetEnv(name) && u.HasVariable(name) && u.Process() == "":
		d.note("%s has the file's value again. To remove that too, unset it once more.", name)
	}
	return nil
}
