package gitwatch

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
)

const (
	maxSources      = 100 // of a namespace
	maxWatches      = 10  // of a namespace; the leader keeps the files of each in memory
	maxRequestBytes = 64 << 10
)

// connect stores nothing unless the repository can be read, or only lacks the deploy key.
func (h *Handlers) connect(ctx context.Context, req *msg.GitRequest) (*repos.Connected, error) {
	r, who := &req.Connect, rpc.PrincipalOf(ctx)
	s := &repos.Source{Namespace: req.RequestNamespace(), App: req.Name}
	unlock, err := h.listing.Lock(ctx, s.Key())
	if err != nil {
		return nil, err
	}
	defer unlock()
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	s = cmp.Or(snap.SourceOrWatch(s.Namespace, s.App), s)
	trial := s.Copy()
	merge(trial, r, who)
	if err := cmp.Or(checkRequest(snap, s, r), checkAuthor(who, s, trial), checkPreviews(snap, trial)); err != nil {
		return nil, err
	}
	if trial.CopyData && !s.CopyData && lacksData(snap, trial) { // an app that loses its data later still gets previews
		return nil, invalid("-preview-data copies the app's databases and volumes, and it has none: leave the option out")
	}
	login, err := h.credentials(ctx, s, r)
	if err != nil {
		return nil, err
	}
	found := h.list(ctx, trial, login)
	if found.err == nil {
		_, found.err = found.advance(&trial.Main)
	}
	if found.err != nil && (!errors.Is(found.err, git.ErrRefused) || login.KeySeed == nil) {
		return nil, invalid("%s: %v", trial.Repository, found.err)
	}
	s, err = h.update(ctx, s, func(c *change) error {
		merge(c.Source, r, who)
		if login.KeySeed != nil {
			c.DeployKey = git.PublicKey(login.KeySeed)
		}
		c.dropPreviews(func(i int, _ *repos.Branch) bool { return i >= c.MaxPreviews || s.CopyData && !c.CopyData })
		c.want(&c.Main, "")
		c.record(found)
		c.Main.Asked = true
		return h.seal(ctx, c.Source, login)
	})
	if err != nil {
		return nil, err
	}
	return &repos.Connected{Source: s, HookPath: "/v1/app/" + s.App + "/git/hook?namespace=" + s.Namespace, HookSecret: login.HookSecret}, nil
}

// merge applies a request to a source.
func merge(s *repos.Source, r *repos.Request, who *acl.Principal) {
	s.Repository = cmp.Or(r.Repository, s.Repository)
	s.Main.Name, s.Main.Namespace = cmp.Or(r.Branch, s.Main.Name), s.Namespace
	s.Dir = path.Clean(cmp.Or(r.Dir, s.Dir))
	if s.Dir == "." {
		s.Dir = ""
	}
	s.Dockerfile = cmp.Or(r.Dockerfile, s.Dockerfile)
	s.Target = cmp.Or(r.Target, s.Target)
	s.MemoryMB = cmp.Or(r.MemoryMB, s.MemoryMB)
	s.Watch = s.Watch || r.Watch
	s.Prune = *cmp.Or(r.Prune, &s.Prune)
	s.Databases, s.Domains = r.Databases, r.Domains
	s.MaxPreviews = *cmp.Or(r.MaxPreviews, &s.MaxPreviews)
	s.CopyData = *cmp.Or(r.CopyData, new(s.CopyData && s.MaxPreviews > 0))
	s.PublicPreviews = *cmp.Or(r.PublicPreviews, &s.PublicPreviews)
	if r.Rehearse != nil {
		s.Rehearse = nil
		if *r.Rehearse {
			s.Rehearse = &r.Access
		}
	}
	if r.NewHostKey {
		s.HostKey = ""
	}
	if f := r.Files; f != nil {
		s.Files = &repos.Files{WholeCluster: who.Management && !f.OnlyNamespace, Heal: f.Heal}
		if !who.Management {
			s.Files.Rights = who.Rules
		}
	}
	s.Author, s.Accessor, s.Managed = who.Name, who.ID, who.Management && who.Kind == acl.KindToken
	if s.Managed && who.ID == acl.RootID { // root of a server has no token that could be revoked
		s.Accessor = ""
	}
}

func checkRequest(snap *state.Snapshot, s *repos.Source, r *repos.Request) error {
	switch {
	case snap.Namespace(s.Namespace) == nil:
		return model.Errorf(model.CodeNotFound, "namespace %q not found", s.Namespace)
	case repos.OwnerOf(snap.Namespace(s.Namespace)) != "":
		return invalid("namespace %q is a preview's or a fork's, and goes with that: choose another", s.Namespace)
	case s.Repository == "" && len(slices.Collect(snap.Sources(state.Range{Namespace: s.Namespace}))) >= maxSources:
		return conflict("namespace %q has %d repositories: remove one with steppe git delete", s.Namespace, maxSources)
	case r.Files != nil:
		return checkFilesRequest(snap, s, r)
	case apps.CheckName(s.App) != nil:
		return invalid("%.60q cannot name an app: give a -name of up to %d lower-case letters, digits and single hyphens", s.App, apps.MaxName)
	case !fs.ValidPath(path.Clean(r.Dir)) || !fs.ValidPath(path.Clean(r.Dockerfile)):
		return invalid("-dir and -f are paths from the top of the repository, such as services/web")
	case s.Repository != "" && cmp.Or(r.Repository, s.Repository) != s.Repository:
		return conflict("the app %q is connected to %s: choose another -name, or first run steppe git delete %[1]s", s.App, s.Repository)
	case s.Watch && !r.Watch && cmp.Or(r.Branch, s.Main.Name) != s.Main.Name:
		return conflict("the app %q follows the branch %s: to follow another, give it with -watch", s.App, s.Main.Name)
	}
	if r.PublicPreviews != nil && *r.PublicPreviews != s.PublicPreviews && len(s.Previews) > 0 {
		return conflict("-public-previews changes only while %s has no previews: first delete them with steppe preview delete", s.App)
	}
	if _, err := r.Access.Rules(""); err != nil {
		return err
	}
	if _, err := envfile.Parse(r.EnvFile, envfile.Strict, nil); err != nil && !errors.Is(err, envfile.ErrEmpty) {
		return invalid("the file of variables, %v", err)
	}
	options := *r
	options.EnvFile = nil // it has the limit of all env files
	return checkSize(options)
}

func checkFilesRequest(snap *state.Snapshot, s *repos.Source, r *repos.Request) error {
	hasBuildOptions := r.Dockerfile+r.Target+r.Start != "" || r.MemoryMB != 0 || r.Rehearse != nil
	hasSettings := len(r.Env)+len(r.EnvFile)+len(r.Volumes)+len(r.Databases)+len(r.Domains) > 0
	hasPreviews := r.MaxPreviews != nil || r.CopyData != nil || r.PublicPreviews != nil
	watches := slices.Collect(snap.Watches(state.Range{Namespace: s.Namespace}))
	switch {
	case s.Repository == "" && len(watches) >= maxWatches:
		return conflict("namespace %q has %d watches: remove one with steppe git delete, or put the files of several in one set", s.Namespace, maxWatches)
	case !strings.HasSuffix(s.App, repos.FilesSuffix) || apps.CheckName(s.Name()) != nil:
		return invalid("%.60q cannot name a watch: give -set up to %d lower-case letters, digits and single hyphens", s.Name(), apps.MaxName)
	case !r.Watch || hasBuildOptions || hasSettings || hasPreviews:
		return invalid("a watch of files needs Watch, and takes no option of an app")
	case !fs.ValidPath(path.Clean(r.Dir)):
		return invalid("-path is a directory from the top of the repository, such as clusters/prod")
	case s.Repository != "" && cmp.Or(r.Repository, s.Repository) != s.Repository:
		return conflict("the watch %q follows another repository: choose another -set, or first run steppe git delete %s", s.Name(), s.App)
	}
	return cmp.Or(fsm.RequireNewest(snap), checkNotOnHold(snap), checkSize(r))
}

func checkSize(v any) error {
	if text, _ := json.Marshal(v); len(text) > maxRequestBytes {
		return invalid("the options and variables of a repository must stay below %d KiB", maxRequestBytes>>10)
	}
	return nil
}

func checkAuthor(who *acl.Principal, before, s *repos.Source) error {
	switch {
	case who.Management && who.Kind == acl.KindAnonymous: // access control is off
		return nil
	case !who.Management && before.IsOfCluster():
		return rpc.Denied(who, "a management token, because this watch is one of the whole cluster")
	case !who.Management && (before.MaxPreviews > 0 || s.MaxPreviews != 0 || s.CopyData):
		return rpc.Denied(who, "a management token, because with previews anybody who can push a branch runs code in the cluster")
	case who.Kind != acl.KindToken:
		return rpc.Denied(who, "an ACL token, whose rights the deploys then have")
	case who.Expires != 0 && s.Watch:
		return rpc.Denied(who, "a token that does not expire, because the deploys would end with it")
	}
	return nil
}

func checkPreviews(snap *state.Snapshot, s *repos.Source) error {
	switch {
	case s.MaxPreviews == 0 && !s.CopyData:
		return nil
	case s.MaxPreviews < 1 || s.MaxPreviews > repos.MaxPreviews || !s.Watch:
		return invalid("previews need -watch and -previews, and there can be 1 to %d", repos.MaxPreviews)
	case !s.Managed:
		return conflict("previews need access control, because without it the code of any branch could change production: see steppe acl bootstrap -help")
	case !snap.MeshConfig().InUse():
		return conflict("previews need the cluster's network, which keeps them from production: see steppe network enable -help")
	case s.CopyData && s.PublicPreviews:
		return invalid("previews with production's data cannot be open to everybody: give -public-previews=false, or -preview-data=false")
	case s.CopyData && snap.BackupConfig() == nil:
		return conflict("-preview-data restores backups, and the cluster has none: see steppe backup init -help")
	}
	return nil
}

// credentials returns those that a source has, with the changes of a request.
func (h *Handlers) credentials(ctx context.Context, s *repos.Source, r *repos.Request) (repos.Credentials, error) {
	login := repos.Credentials{HookSecret: rand.Text()}
	remote, err := git.Parse(cmp.Or(r.Repository, s.Repository))
	if err == nil && s.Sealed != "" {
		login, err = h.open(ctx, s)
	}
	switch {
	case err != nil:
		return login, err
	case r.Token != "" && remote.URL.Scheme != "https":
		return login, invalid("a token is sent only over https: give that address, or the SSH address and no token")
	case remote.URL.Scheme == "ssh" && login.KeySeed == nil:
		login.KeySeed = make([]byte, ed25519.SeedSize)
		_, _ = rand.Read(login.KeySeed) // it never fails
	}
	login.Token = cmp.Or(r.Token, login.Token)
	if login.Env == nil {
		login.Env = map[string]string{}
	}
	maps.Copy(login.Env, r.Env)
	login.Start, login.Volumes = cmp.Or(r.Start, login.Start), append(login.Volumes, r.Volumes...)
	if len(r.EnvFile) > 0 {
		login.EnvFile = r.EnvFile
	}
	options := login
	options.EnvFile = nil
	return login, checkSize(options)
}

func (h *Handlers) named(ctx context.Context, r *msg.GitRequest) (*repos.Source, error) {
	snap, err := h.current(ctx)
	s := snap.SourceOrWatch(r.RequestNamespace(), r.Name)
	if s == nil || s.IsOfCluster() && !rpc.PrincipalOf(ctx).Management {
		return nil, cmp.Or(err, repos.NotFound(r.Name))
	}
	return s, err
}

func noPreview(s *repos.Source, branch string) error {
	return model.Errorf(model.CodeNotFound, "%s has no preview of %.100q, and %d of at most %d others: see steppe preview list",
		s.App, branch, len(s.Previews), s.MaxPreviews)
}

// checkNotOnHold is for the requests whose caller would wait for a commit until the cluster is resumed.
func checkNotOnHold(snap *state.Snapshot) error {
	if snap.SchedulerConfig().RestoreHold {
		return conflict("no commit is applied now: %s", snap.HoldText())
	}
	return nil
}

func (h *Handlers) sync(ctx context.Context, r *msg.GitRequest) (*repos.Connected, error) {
	s, err := h.named(ctx, r)
	if err != nil {
		return nil, err
	}
	if err := checkNotOnHold(h.Store.Snapshot()); err != nil {
		return nil, err
	}
	s, err = h.poll(ctx, s, func(c *change, found listing) error {
		if found.err != nil {
			return conflict("%s: %v", c.Repository, found.err)
		}
		delete(c.Dismissed, r.Branch)
		c.record(found)
		b := c.Branch(r.Branch)
		if b == nil {
			return noPreview(c.Source, r.Branch)
		}
		if c.Problem != "" && b == &c.Main {
			return conflict("%s: %s", c.Repository, c.Problem)
		}
		if err := c.checkDeleted(); err != nil && b == &c.Main {
			return err
		}
		if r.Approve != "" {
			if err := c.approve(r.Approve); err != nil {
				return err
			}
		}
		if b.Ended() {
			c.want(b, b.Commit)
		}
		b.Asked = true
		return nil
	})
	return &repos.Connected{Source: s}, err
}

func (h *Handlers) delete(ctx context.Context, r *msg.GitRequest) (*msg.Empty, error) {
	s, err := h.named(ctx, r)
	if err != nil {
		return nil, err
	}
	_, err = h.update(ctx, s, func(c *change) error {
		switch b, who := c.Branch(r.Branch), rpc.PrincipalOf(ctx); {
		case r.Branch == "" && c.MaxPreviews > 0 && !who.Management:
			return rpc.Denied(who, "a management token, because only that could connect the repository with its previews again")
		case r.Branch == "":
			c.deleted = true
			c.stop(b)
		case b == nil || b == &c.Main:
			return noPreview(c.Source, r.Branch)
		default:
			c.dismiss(b.Name, b.Commit)
		}
		c.dropPreviews(func(_ int, b *repos.Branch) bool { return c.deleted || b.Name == r.Branch })
		return nil
	})
	return &msg.Empty{}, err
}
