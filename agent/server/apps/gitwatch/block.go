package gitwatch

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/repos"
)

// Block describes an app's repository with its secrets, whoever asks. It returns nil if there is none.
func (h *Handlers) Block(ctx context.Context, namespace, app string) (*kinds.Git, error) {
	s := h.Store.Snapshot().Source(namespace, app)
	if s == nil {
		return nil, nil
	}
	login, err := h.open(ctx, s)
	if err != nil {
		return nil, err
	}
	block := &kinds.Git{
		Repository: s.Repository, Branch: s.Main.Name, Dir: s.Dir, Dockerfile: s.Dockerfile, Target: s.Target, MemoryMB: s.MemoryMB, Prune: s.Prune,
		MaxPreviews: s.MaxPreviews, CopyData: s.CopyData, PublicPreviews: s.PublicPreviews, HostKey: s.HostKey,
		Token: kinds.Secret(login.Token), HookSecret: kinds.Secret(login.HookSecret), DeployKey: kinds.Secret(base64.StdEncoding.EncodeToString(login.KeySeed)),
	}
	if s.Watch {
		block.Watch, block.Branch = block.Branch, ""
	}
	if s.Rehearse != nil {
		block.Rehearse = kinds.Copy(&kinds.Rehearse{}, s.Rehearse)
	}
	return block, nil
}

// Declare makes an app's repository that of its block, or disconnects it if that is nil. Unlike connect it does not ask the git
// server, which may itself be one of the apps that are to start. The leader's next check does.
func (h *Handlers) Declare(ctx context.Context, namespace, app string, want *kinds.Git) error {
	who, asked := rpc.PrincipalOf(ctx), &msg.GitRequest{WriteOptions: msg.WriteOptions{Namespace: namespace}, Name: app}
	if err := msg.GitConnect.Needs.Check(who, namespace); err != nil {
		return err
	}
	if want == nil {
		_, err := h.delete(ctx, asked)
		return err
	}
	if want.Watch != "" && want.Branch != "" {
		return invalid("write watch or branch, and not both")
	}
	snap := h.Store.Snapshot()
	before := cmp.Or(snap.Source(namespace, app), &repos.Source{Namespace: namespace, App: app})
	r := &repos.Request{
		Repository: want.Repository, Branch: cmp.Or(want.Watch, want.Branch), Watch: want.Watch != "", Dir: want.Dir, Dockerfile: want.Dockerfile,
		Target: want.Target, MemoryMB: want.MemoryMB, Prune: &want.Prune, Token: string(want.Token), Databases: before.Databases, Domains: before.Domains,
		MaxPreviews: &want.MaxPreviews, CopyData: &want.CopyData, PublicPreviews: &want.PublicPreviews, Rehearse: new(want.Rehearse != nil),
	}
	kinds.Copy(&r.Access, cmp.Or(want.Rehearse, &kinds.Rehearse{}))
	login, err := h.credentials(ctx, before, r)
	if err != nil {
		return err
	}
	login.HookSecret = cmp.Or(string(want.HookSecret), login.HookSecret)
	if want.DeployKey != "" {
		if login.KeySeed, err = base64.StdEncoding.DecodeString(string(want.DeployKey)); err != nil || len(login.KeySeed) != ed25519.SeedSize {
			return invalid("deploy_key is not one that steppe export has written: leave it out, and the cluster makes one")
		}
	}
	_, err = h.update(ctx, before, func(c *change) error {
		c.Watch, c.Dir, c.Dockerfile, c.Target, c.MemoryMB = false, "", "", "", 0 // merge keeps what a request leaves out
		if err := checkRequest(snap, c.Source, r); err != nil {
			return err
		}
		merge(c.Source, r, who)
		if err := cmp.Or(checkAuthor(who, before, c.Source), checkPreviews(snap, c.Source)); err != nil {
			return err
		}
		c.HostKey = cmp.Or(want.HostKey, c.HostKey)
		if login.KeySeed != nil {
			c.DeployKey = git.PublicKey(login.KeySeed)
		}
		c.dropPreviews(func(i int, _ *repos.Branch) bool { return i >= c.MaxPreviews || before.CopyData && !c.CopyData })
		if !slices.Equal(codeOf(before), codeOf(c.Source)) || c.Main.Status == repos.Failed {
			c.want(&c.Main, "")
			c.Problem = ""
		}
		return h.seal(ctx, c.Source, login)
	})
	return err
}

// codeOf returns what decides on the code that a source builds.
func codeOf(s *repos.Source) []string {
	return []string{s.Repository, s.Main.Name, s.Dir, s.Dockerfile, s.Target}
}

// Hold keeps the leader from writing some sources, by their keys in order, while another package does. Once they are released,
// it checks their repositories.
func (h *Handlers) Hold(ctx context.Context, keys []string) (release func(), err error) {
	var unlocks []func()
	release = func() {
		for i, unlock := range unlocks {
			unlock()
			if hooked, isWatched := h.hooks.Load(keys[i]); isWatched {
				wake.Signal(hooked.(chan struct{}))
			}
		}
	}
	for _, key := range keys {
		unlock, err := h.writing.Lock(ctx, key)
		if err != nil {
			release()
			return nil, err
		}
		unlocks = append(unlocks, unlock)
	}
	return release, nil
}
