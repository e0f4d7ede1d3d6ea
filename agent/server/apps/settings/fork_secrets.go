package settings

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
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

// variablesOf returns, by path, the variables of an app's namespace that some code reads, as of its release.
func variablesOf(snap *state.Snapshot, f *repos.Fork, code *Code) map[string]*model.SealedVariable {
	all := map[string]*model.SealedVariable{}
	for v := range snap.Variables(state.Range{Namespace: f.Parent}) {
		all[v.Path] = v
	}
	if code.Release != 0 {
		since := seq.Select(snap.Releases(f.Parent, f.App), func(r *apps.Record) bool { return r.Number >= code.Release })
		maps.Copy(all, apps.FirstValues(since))
	}
	maps.DeleteFunc(all, func(path string, _ *model.SealedVariable) bool { return !isCopied(code, path) })
	return all
}

// isCopied reports whether a fork needs a variable that it does not get from its own databases.
func isCopied(code *Code, path string) bool {
	ofDatabase := slices.Contains(seq.Map(apps.DatabasesOf(code.Jobs...), passwordPath), path) || apps.HoldsDatabaseURLs(path)
	return !ofDatabase && slices.ContainsFunc(code.Jobs, func(job *model.Job) bool { return apps.Reads(job, path) })
}

// CheckSecrets refuses a fork that asks for secrets which its author may not read, or which the code does not have.
func (h *Handlers) CheckSecrets(ctx context.Context, f *repos.Fork, code *Code) error {
	if len(f.Secrets) == 0 {
		return nil
	}
	unknown := seq.Select(f.Secrets, func(name string) bool { return name != allSecrets })
	for path, sealed := range variablesOf(h.Store.Snapshot(), f, code) {
		if err := secrets.Authorize(ctx, f.Parent, path, acl.Read); err != nil {
			return err
		}
		v, err := h.Secrets.Open(ctx, sealed)
		if err != nil {
			return err
		}
		unknown = slices.DeleteFunc(unknown, func(name string) bool { return slices.Contains(seq.SortedKeys(v.Items), name) })
	}
	if len(unknown) > 0 {
		return invalid("%s has no secret %.80q: see steppe env list %[1]s", f.App, unknown[0])
	}
	return nil
}

const allSecrets = "*"

// write adds the values that the fork lacks to the draft.
func (s *forkSecrets) write(ctx context.Context) error {
	wanted := map[string]map[string]string{}
	for path, sealed := range variablesOf(s.snap, s.fork, s.code) {
		v, err := s.Secrets.Open(ctx, sealed)
		if err != nil {
			return err
		}
		wanted[path] = maps.Clone(v.Items)
		for name, value := range v.Items {
			if !slices.Contains(s.fork.Secrets, name) && !slices.Contains(s.fork.Secrets, allSecrets) {
				wanted[path][name] = s.standIn(path, name, value)
			}
		}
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

// standIn returns a random value. Frameworks want at least 32 bytes, and Laravel the encoding that its key had.
func (s *forkSecrets) standIn(path, name, original string) string {
	if _, forPreviews := s.values[path][name]; !forPreviews {
		s.replaced[name] = true
	}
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
