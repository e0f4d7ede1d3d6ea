package gitwatch

// This file keeps a goroutine for each watch of files, and tells it of the changes to its objects.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/declare/touched"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/repos"
)

// follower is the leader's memory of one watch.
type follower struct {
	wake chan struct{}

	mu sync.Mutex
	// applied is the commit that the cluster is compared with, or nil.
	applied *checkout
	// origins says who has last changed each object since that. changedAt is the time of the first change since the last comparison.
	origins   map[kinds.Key]state.Origin
	changedAt time.Time
	// found has the differences of that comparison. One that outlasts a commit keeps its author.
	found []repos.Difference
}

func (f *follower) commit() *checkout {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.applied
}

func (f *follower) setCommit(applied *checkout) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.applied, f.changedAt = applied, time.Now()
}

func (h *Handlers) followerOf(s *repos.Source) *follower {
	f, _ := h.followers.Load(s.Key())
	found, _ := f.(*follower)
	return found
}

func (h *Handlers) followTask() loop.Task {
	var running sync.WaitGroup
	tables := []state.Table{state.TableSources, state.TableConfig} // a restored cluster is resumed in the second
	return loop.Task{Tables: tables, Interval: pollInterval, Close: running.Wait, Run: func(ctx context.Context) error {
		for s := range h.Store.Snapshot().Watches(state.Range{}) {
			if h.followerOf(s) == nil {
				f := &follower{wake: make(chan struct{}, 1), origins: map[kinds.Key]state.Origin{}}
				h.followers.Store(s.Key(), f)
				running.Go(func() { h.followFiles(ctx, s, f) })
			}
		}
		h.followers.Range(func(_, f any) bool { // also those whose watch is gone
			wake.Signal(f.(*follower).wake)
			return true
		})
		return nil
	}}
}

func (h *Handlers) followFiles(ctx context.Context, s *repos.Source, f *follower) {
	defer h.followers.Delete(s.Key())
	var drift driftCheck
	for before := s; s != nil && ctx.Err() == nil; before, s = s, h.Store.Snapshot().SourceOrWatch(s.Namespace, s.App) {
		if s.Repository != before.Repository || s.Dir != before.Dir {
			f.setCommit(nil)
		}
		wait := pause(h.Store.Snapshot(), &s.Main, h.Now())
		switch {
		case wait > 0:
		case !s.Main.Ended() && s.Main.Commit != "":
			applied, isTouched, err := h.applyHead(ctx, s)
			if isTouched || applied != nil {
				f.setCommit(applied)
			}
			if err != nil && !errors.Is(err, errOvertaken) {
				wait = retryPause
			}
		default:
			wait = drift.step(ctx, h, s, f)
		}
		select {
		case <-f.wake:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// owner returns the watch that has applied one of some objects, with the record of that, or nil.
func owner(snap *state.Snapshot, keys []kinds.Key) (*repos.Source, *kinds.Record) {
	for _, key := range keys {
		r := snap.Declared(key)
		if r == nil || r.Set == (kinds.Key{}) {
			continue
		}
		for s := range snap.Watches(state.Range{}) {
			if setOf(s) == r.Set {
				return s, r
			}
		}
	}
	return nil, nil
}

// observe notes who changes the objects of the watches. It returns when there are none.
func (h *Handlers) observe(ctx context.Context) {
	for h.observeChanges(ctx) != nil && ctx.Err() == nil {
		h.followers.Range(func(_, f any) bool {
			f.(*follower).touch(nil, state.Origin{})
			return true
		})
	}
}

// observeChanges fails if it has missed some.
func (h *Handlers) observeChanges(ctx context.Context) error {
	snap, changes := h.Store.Subscribe(touched.Tables...)
	defer changes.Close()
	for seq.Any(snap.Sources(state.Range{}), isOfFiles) {
		batch, err := changes.Next(ctx)
		if err != nil {
			return err
		}
		snap = h.Store.Snapshot()
		for i := range batch {
			keys := touched.Keys(snap, &batch[i])
			s, _ := owner(snap, keys)
			if s == nil || isOwn(s, batch[i].Origin) {
				continue
			}
			if f := h.followerOf(s); f != nil {
				f.touch(keys, *cmp.Or(batch[i].Origin, &state.Origin{}))
			}
		}
	}
	return nil
}

func isOwn(s *repos.Source, o *state.Origin) bool {
	return o != nil && strings.HasPrefix(o.Author, s.Actor()+"@")
}

// touch notes a change. What the cluster does by itself afterwards, such as the steps of a release, keeps a person's name.
func (f *follower) touch(keys []kinds.Key, o state.Origin) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, key := range keys {
		if o.Author != "" || f.origins[key].Author == "" {
			f.origins[key] = o
		}
	}
	if f.changedAt.IsZero() {
		f.changedAt = time.Now()
	}
	wake.Signal(f.wake)
}

// Notice implements that of rpc.Config. It names the file that owns what a request has written.
func (h *Handlers) Notice(ctx context.Context) (done func() string) {
	isWatched := false
	h.followers.Range(func(_, _ any) bool {
		isWatched = true
		return false
	})
	if !isWatched {
		return func() string { return "" }
	}
	_, changes := h.Store.Subscribe(touched.Tables...)
	return func() string {
		defer changes.Close()
		batch, _ := changes.Poll() // too many to look at
		snap, who := h.Store.Snapshot(), rpc.PrincipalOf(ctx)
		for i, c := range batch {
			if c.Origin == nil || c.Origin.Author != rpc.AuthorOf(ctx) {
				continue
			}
			if s, r := owner(snap, touched.Keys(snap, &batch[i])); s != nil && !isOwn(s, c.Origin) {
				return noticeOf(s, r, who)
			}
		}
		return ""
	}
}

func noticeOf(s *repos.Source, r *kinds.Record, who *acl.Principal) string {
	place := path.Join(cmp.Or(s.Dir, "."), r.File)
	if who.Management || !s.IsOfCluster() && msg.GitList.Needs.Allows(who, s.Namespace) {
		place += " of " + s.Repository
	} else {
		place += " of the operator's repository"
	}
	outcome := "The next commit takes this change back, unless it is made there too."
	switch {
	case s.Files.Heal:
		outcome = "This change is taken back within a minute: make it there."
	case r.Key.Kind == kinds.KindCompose || r.Key.Kind == kinds.KindJob || r.Key.IsManifest():
		outcome = "Make this change there too. A setting belongs into an app block, and is a difference until then."
	}
	return fmt.Sprintf("The %s belongs to %s. %s", r.Key, place, outcome)
}

// planFiles plans a caller's files as a watch would apply them.
func (h *Handlers) planFiles(ctx context.Context, r *msg.GitPlanRequest) (*msg.GitPlanResponse, error) {
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	s := snap.SourceOrWatch(r.RequestNamespace(), r.Name+repos.FilesSuffix)
	if s == nil || !mayPlan(snap, rpc.PrincipalOf(ctx), s) {
		return nil, notFound("there is no watch %.60q that this token may plan. One of the whole cluster needs plan-job in all namespaces, "+
			`and operator { policy = "read" }`, r.Name)
	}
	files := seq.Map(r.Files, func(f msg.File) api.UploadedFile {
		return api.UploadedFile{Name: path.Join(s.Dir, f.Name), Base64: f.Data, Executable: f.Executable}
	})
	if err := upload.CheckWatched(files); err != nil {
		return nil, err
	}
	request := h.request(s, upload.Plan, files)
	request.Watch.Forecast, request.Watch.Unreviewed = true, changedFiles(files, cmp.Or(h.followerOf(s), &follower{}).commit())
	result, err := h.runAs(ctx, s, s.Actor()+", planned for "+rpc.PrincipalOf(ctx).Label(), request)
	if err != nil {
		return nil, err
	}
	result.Jobs, result.Policies, result.Digest = nil, nil, ""
	encoded, err := json.Marshal(result)
	return &msg.GitPlanResponse{Result: encoded}, err
}

func mayPlan(snap *state.Snapshot, who *acl.Principal, s *repos.Source) bool {
	if !s.IsOfCluster() || who.Management {
		return true
	}
	for n := range snap.Namespaces(state.Range{}) {
		if !msg.GitPlan.Needs.Allows(who, n.Name) {
			return false
		}
	}
	return who.May(acl.Operator, "", acl.Read)
}
