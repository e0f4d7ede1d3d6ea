package settings

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
)

// forkSecrets gives a fork the encrypted variables that its jobs read. Production's values are replaced unless they were asked for,
// since most programs do not start without any.
type forkSecrets struct {
	*draft
	fork *repos.Fork
	code *Code
	// standIns has the replacements by the original, so that services which share a password still do.
	standIns map[string]string
	replaced map[string]bool
}

// openVariables returns the variables of an app's namespace that some code reads, as of its release. It checks no permission.
func (h *Handlers) openVariables(ctx context.Context, snap *state.Snapshot, f *repos.Fork, code *Code) (opened []*model.Variable, err error) {
	all := map[string]*model.SealedVariable{}
	for v := range snap.Variables(state.Range{Namespace: f.Parent}) {
		all[v.Path] = v
	}
	if code.Release != 0 {
		since := seq.Select(snap.Releases(f.Parent, f.App), func(r *apps.Record) bool { return r.Number >= code.Release })
		maps.Copy(all, apps.FirstValues(since))
	}
	for _, path := range seq.Select(seq.SortedKeys(all), func(path string) bool { return isCopied(code, path) }) {
		v, err := h.Secrets.Open(ctx, all[path])
		if err != nil {
			return nil, err
		}
		opened = append(opened, v)
	}
	return opened, nil
}

// isCopied reports whether a fork needs a variable that it does not get from its own databases.
func isCopied(code *Code, path string) bool {
	ofDatabase := slices.Contains(seq.Map(apps.DatabasesOf(code.Jobs...), passwordPath), path) || apps.FollowsProvider(path)
	return !ofDatabase && slices.ContainsFunc(code.Jobs, func(job *model.Job) bool { return apps.Reads(job, path) })
}

// CheckSecrets refuses a fork that asks for secrets which its author may not read, or which the code does not have.
func (h *Handlers) CheckSecrets(ctx context.Context, f *repos.Fork, code *Code) error {
	if len(f.Secrets) == 0 {
		return nil
	}
	unknown := seq.Select(f.Secrets, func(name string) bool { return name != allSecrets })
	opened, err := h.openVariables(ctx, h.Store.Snapshot(), f, code)
	if err != nil {
		return err
	}
	for _, v := range opened {
		if err := secrets.Authorize(ctx, f.Parent, v.Path, acl.Read); err != nil {
			return err
		}
		unknown = slices.DeleteFunc(unknown, func(name string) bool {
			return slices.ContainsFunc(seq.SortedKeys(v.Items), func(item string) bool { return secretName(v.Path, item) == name })
		})
	}
	if len(unknown) > 0 {
		return invalid("%s has no secret %.80q: see steppe env list %[1]s", f.App, unknown[0])
	}
	return nil
}

const allSecrets = "*"

func gets(f *repos.Fork, secret string) bool {
	return slices.Contains(f.Secrets, secret) || slices.Contains(f.Secrets, allSecrets)
}

// storedPassword matches the variables that the common images of databases read only when they make their data.
var storedPassword = lazy.Regexp(`^(POSTGRES(QL)?_PASSWORD|(MYSQL|MARIADB)_(ROOT_)?PASSWORD|MONGO_INITDB_ROOT_PASSWORD|RABBITMQ_DEFAULT_PASS)$`)

// StoresPassword reports whether a job is a database of the app's own file, whose data has production's password.
func StoresPassword(job *model.Job) bool {
	return slices.ContainsFunc(apps.SecretNames(job), storedPassword().MatchString)
}

// CheckPasswords refuses a fork whose code could not log in to a database of its own file. The copied data of such a job has
// production's password, which no stand-in replaces. withData has the IDs of the jobs whose volumes are copied.
func (h *Handlers) CheckPasswords(ctx context.Context, f *repos.Fork, code *Code, withData []string) error {
	opened, err := h.openVariables(ctx, h.Store.Snapshot(), f, code)
	if err != nil {
		return err
	}
	for _, job := range seq.Select(code.Jobs, func(job *model.Job) bool { return slices.Contains(withData, job.ID) }) {
		if lacking := seq.Select(holdersOfPasswords(job, opened), func(name string) bool { return !gets(f, name) }); len(lacking) > 0 {
			return invalid("the data of %s has production's password, so the fork could not log in to it: add -with-secret %s. "+
				"A database of steppe db create gets a password of its own instead", job.ID, strings.Join(lacking, " -with-secret "))
		}
	}
	return nil
}

// holdersOfPasswords returns the names of the secrets that are one of a job's stored passwords, or a URL with it.
func holdersOfPasswords(job *model.Job, variables []*model.Variable) (names []string) {
	passwords := storedPasswords(job, variables)
	for _, v := range variables {
		for name, value := range v.Items {
			value = strings.TrimSpace(value)
			if u := innerURL(value); u != nil {
				value, _ = u.User.Password()
			}
			if slices.Contains(passwords, value) {
				names = append(names, secretName(v.Path, name))
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// storedPasswords returns those that a job gets as secrets, also in the file that a variable such as POSTGRES_PASSWORD_FILE names.
func storedPasswords(job *model.Job, variables []*model.Variable) (passwords []string) {
	variables = seq.Select(variables, func(v *model.Variable) bool { return apps.Reads(job, v.Path) })
	for _, u := range tasksOf(job) {
		addFile := func(name, file string) {
			if name, isFile := strings.CutSuffix(name, "_FILE"); isFile && storedPassword().MatchString(name) {
				passwords = append(passwords, mountedText(u.Task, file, variables))
			}
		}
		for name, value := range u.Task.Env {
			addFile(name, value)
		}
		for _, v := range variables {
			for name, value := range v.Items {
				addFile(name, value)
				if storedPassword().MatchString(name) {
					passwords = append(passwords, value)
				}
			}
		}
	}
	return seq.Select(seq.Map(passwords, strings.TrimSpace), func(password string) bool { return password != "" })
}

// innerURL parses the URL of a database or queue with a password, if its host is a plain name, as that of a file's service is.
// It returns nil for any other text. The path of a web address may be a secret too.
func innerURL(text string) *url.URL {
	u, err := url.Parse(text)
	if err != nil || strings.HasPrefix(u.Scheme, "http") || u.Hostname() == "" || strings.ContainsAny(u.Hostname(), ".:") {
		return nil
	}
	if _, hasPassword := u.User.Password(); !hasPassword || apps.LooksSecret("", u.RawQuery) {
		return nil
	}
	return u
}

// write adds the values that the fork lacks to the draft.
func (s *forkSecrets) write(ctx context.Context) error {
	passwords, err := s.databasePasswords(ctx)
	if err != nil {
		return err
	}
	opened, err := s.openVariables(ctx, s.snap, s.fork, s.code)
	if err != nil {
		return err
	}
	wanted := map[string]map[string]string{}
	for _, v := range opened {
		wanted[v.Path] = s.itemsOf(v, passwords)
	}
	add := func(path, name, value string) {
		if wanted[path] == nil {
			wanted[path] = map[string]string{}
		}
		wanted[path][name] = value
	}
	for path, names := range s.code.Added {
		for _, name := range names {
			if _, has := wanted[path][name]; !has && isCopied(s.code, path) {
				add(path, name, s.standIn(path, name, "new "+name))
			}
		}
	}
	for path, items := range s.values {
		for name, value := range items {
			add(path, name, value)
		}
	}
	if err := s.addUsers(ctx, add); err != nil {
		return err
	}
	return s.storeMissing(ctx, wanted)
}

// itemsOf returns what the fork gets in place of the items of one of its app's variables.
func (s *forkSecrets) itemsOf(v *model.Variable, passwords *strings.Replacer) map[string]string {
	items := maps.Clone(v.Items)
	for name, value := range v.Items {
		asked := gets(s.fork, secretName(v.Path, name))
		if own := passwords.Replace(value); own != value && (asked || s.standIns[value] == own) {
			items[name] = own
		} else if !asked && !isPlainFile(v.Path, name, value) {
			items[name] = s.standIn(v.Path, name, value)
		}
	}
	return items
}

// databasePasswords turns the passwords of the app's databases into those of the fork's, and makes these their stand-ins. Many apps
// read no URL, so their users have copied the password into a variable.
func (s *forkSecrets) databasePasswords(ctx context.Context) (*strings.Replacer, error) {
	var pairs []string
	for _, name := range apps.DatabasesOf(s.code.Jobs...) {
		sealed := s.snap.Variable(s.fork.Parent, passwordPath(name))
		if sealed == nil {
			continue
		}
		original, err := s.Secrets.Open(ctx, sealed)
		if err != nil {
			return nil, err
		}
		own, err := s.variable(ctx, passwordPath(name))
		if err != nil {
			return nil, err
		}
		if from, to := original.Items[itemPassword], own.Items[itemPassword]; from != "" && to != "" {
			s.standIns[from], pairs = to, append(pairs, from, to)
		}
	}
	return strings.NewReplacer(pairs...), nil
}

// secretName returns what users call an item of a variable. Each secret of a Compose file is a variable with one item.
func secretName(variable, item string) string {
	if item == "value" && strings.HasPrefix(variable, "compose/") {
		return variable[strings.LastIndexByte(variable, '/')+1:]
	}
	return item
}

// standIn returns the replacement of a secret. The URL of another service of the app still leads there.
func (s *forkSecrets) standIn(path, name, original string) string {
	if !s.isOverridden(path, name) {
		s.replaced[secretName(path, name)] = true
	}
	if u := innerURL(original); u != nil {
		password, _ := u.User.Password()
		u.User = url.UserPassword(u.User.Username(), s.random(password))
		return u.String()
	}
	return s.random(original)
}

// isOverridden reports whether a value for previews, or a plain setting, takes the place of a secret.
func (s *forkSecrets) isOverridden(path, name string) bool {
	_, encrypted := s.values[path][name]
	return encrypted || s.app != nil && slices.ContainsFunc(apps.Units(s.app.Jobs...), func(u apps.Unit) bool {
		setting := u.Setting(apps.KindEnv, name)
		return setting != nil && !setting.Secret && (u.SecretsPath(false) == path || u.FileSecretPath(name) == path)
	})
}

// random returns the same value for the same original. Frameworks want at least 32 bytes, and Laravel the encoding that its key had.
func (s *forkSecrets) random(original string) string {
	random := make([]byte, 32)
	_, _ = rand.Read(random) // it never fails
	value := hex.EncodeToString(random)
	if strings.HasPrefix(original, "base64:") {
		value = "base64:" + base64.StdEncoding.EncodeToString(random)
	}
	s.standIns[original] = cmp.Or(s.standIns[original], value)
	return s.standIns[original]
}

// addUsers adds the hashes of the passwords that routes ask for, so that the fork is no easier to enter than its app.
func (s *forkSecrets) addUsers(ctx context.Context, add func(path, name, value string)) error {
	for _, job := range s.code.Jobs {
		for _, e := range routing.Blocks(job) {
			sealed := s.snap.Variable(s.fork.Parent, e.UsersVariable())
			if sealed == nil {
				continue
			}
			v, err := s.Secrets.Open(ctx, sealed)
			if err != nil {
				return err
			}
			lines, _ := routing.ParseUsers(v) // the app's own route reports the lines that are skipped
			add(v.Path, "users", strings.Join(lines, "\n"))
		}
	}
	return nil
}

func (s *forkSecrets) storeMissing(ctx context.Context, wanted map[string]map[string]string) error {
	for _, path := range seq.SortedKeys(wanted) {
		now, err := s.variable(ctx, path)
		if err != nil {
			return err
		}
		items := wanted[path]
		maps.Copy(items, now.Items)
		if len(items) > len(now.Items) {
			s.store(now, items)
		}
	}
	return nil
}
