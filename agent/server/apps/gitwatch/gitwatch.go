// Package gitwatch keeps apps, their previews, and sets of files at the heads of git branches.
//
// Invariants:
//   - For an app, a server only lists branches. A batch job fetches and deploys a commit, with the rights of identity.Deployer.
//   - The leader fetches a set's commit itself. The process of an upload applies it, with the rights of identity.Watcher.
//   - A branch has at most one such job, which is written in the same log entry as its record.
//   - A commit is deployed once, and again only for new variables of builds or previews. So a rollback holds until the next.
//   - Package forks deletes a preview's namespace that no source lists. Only a complete list of branches ends a preview.
package gitwatch

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/repos"
)

// Config is what Handlers needs. All fields are required.
type Config struct {
	Store   *state.Store
	Host    admit.Proposer
	Secrets *secrets.Handlers
	Now     func() time.Time
	Region  string
	// Servers returns a new list of the servers' IP addresses.
	Servers func() []string
	// CopyVolume restores the newest data of a job's volume into another namespace.
	CopyVolume func(ctx context.Context, job *model.Job, name, into, as string) error
	// EnsureBackup reports whether a volume has a backup, and otherwise has one made.
	EnsureBackup func(context.Context, *model.HostVolume) (ready bool, err error)
	// CopyDatabase starts a database like another one, with a password of its own.
	CopyDatabase func(ctx context.Context, like *model.Job, namespace, app string, restore func(from, to string) error) error
	// ProtectPreview gives a preview the password of its app.
	ProtectPreview func(ctx context.Context, namespace, app string) error
	// Upload reads the files of a watch, and Signer makes the token for that.
	Upload Uploader
	Signer *identity.Signer
}

// Uploader plans or applies files with the rights of a token.
type Uploader func(ctx context.Context, token string, r *upload.Request) (*api.ApplyResult, error)

// Handlers answers the calls about repositories.
type Handlers struct {
	Config
	writing keylock.Set[string] // by source
	// listing keeps an older list of branches from being recorded after a newer one.
	listing keylock.Set[string]
	slots   *keylock.Pool
	fetches *keylock.Pool
	hooks   sync.Map // by source, the channel that wakes its watcher
	// followers has a *follower for each source of files.
	followers sync.Map
	// termIndex is the index of the state when this server became the leader.
	termIndex atomic.Uint64
}

// New makes the handlers.
func New(cfg Config) *Handlers {
	return &Handlers{Config: cfg, slots: keylock.NewPool(parallelLists), fetches: keylock.NewPool(parallelFetches)}
}

// Register adds the handlers to srv. Package query answers reads.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.GitConnect, h.connect)
	rpc.Handle(srv, msg.GitSync, h.sync)
	rpc.Handle(srv, msg.GitDelete, h.delete)
	rpc.Handle(srv, msg.GitPlan, h.planFiles)
	rpc.Handle(srv, msg.GitHook, h.hook)
	rpc.Handle(srv, msg.GitOrder, h.order)
	rpc.Handle(srv, msg.GitReport, h.report)
}

// LeaderTasks returns the tasks of one term.
func (h *Handlers) LeaderTasks() []loop.Task {
	return []loop.Task{h.pollTask(), h.driveTask(), h.followTask(), loop.Continuous(h.observe, state.TableSources), {
		Run: h.protectPreviews, Tables: []state.Table{state.TableReleases}, Interval: pollInterval, MaxBackoff: 10 * time.Second,
		Failure: "a preview does not have the password of its app yet",
	}, {
		Run: h.redeployAll, Tables: []state.Table{state.TableReleases, state.TableApps}, Failure: "an app is not built with its new variables yet",
	}}
}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

func notFound(format string, args ...any) error {
	return model.Errorf(model.CodeNotFound, format, args...)
}

func conflict(format string, args ...any) error {
	return model.Errorf(model.CodeConflict, format, args...)
}

func (h *Handlers) current(ctx context.Context) (*state.Snapshot, error) {
	_, err := h.Host.ReadIndex(ctx)
	return h.Store.Snapshot(), err
}

func (h *Handlers) propose(ctx context.Context, body fsm.Body) error {
	_, err := proposal.Writer{Store: h.Store, Proposer: h.Host}.Propose(ctx, "", body)
	return err
}

// change is a copy of a source that is being edited.
type change struct {
	*repos.Source
	snap    *state.Snapshot
	now     time.Time
	steps   []fsm.Body
	stopped []string // the namespaces whose builds nobody waits for any more
	deleted bool
}

// update edits the present version of a source, and stores it if it has changed. One without a ModifyIndex may be new.
func (h *Handlers) update(ctx context.Context, of *repos.Source, edit func(*change) error) (*repos.Source, error) {
	unlock, err := h.writing.Lock(ctx, of.Key())
	if err != nil {
		return nil, err
	}
	defer unlock()
	snap := h.Store.Snapshot()
	before := snap.SourceOrWatch(of.Namespace, of.App)
	if before == nil && of.ModifyIndex != 0 {
		return nil, repos.NotFound(of.App)
	}
	c := &change{Source: cmp.Or(before, of).Copy(), snap: snap, now: h.Now()}
	if err := edit(c); err != nil || !c.deleted && reflect.DeepEqual(before, c.Source) {
		return before, err
	}
	steps, err := fsm.Steps(c.steps)
	if err == nil {
		err = h.propose(ctx, &fsm.PutSource{Source: *c.Source, Delete: c.deleted, Steps: steps})
	}
	if err != nil {
		return nil, err
	}
	for _, namespace := range c.stopped {
		for b := range h.Store.Snapshot().Builds(state.Range{Namespace: namespace}) {
			if !b.Ended() && b.By == c.Actor() {
				ended := *b
				ended.Status, ended.Reason = builds.Cancelled, "its commit is no longer being deployed"
				_ = h.propose(ctx, &fsm.PutBuild{Build: ended}) // otherwise it runs to its end
			}
		}
	}
	return h.Store.Snapshot().SourceOrWatch(of.Namespace, of.App), nil
}

// stop ends a branch's job, and with it the job's rights. Its allocation keeps the log.
func (c *change) stop(b *repos.Branch) {
	if job := c.snap.Job(c.Namespace, b.Job); job != nil {
		c.steps = append(c.steps, proposal.Purge(job, c.now))
		c.stopped = append(c.stopped, b.Namespace)
	}
	b.Job, b.JobIndex = "", 0
}

// want has a commit deployed, instead of any that is on its way.
func (c *change) want(b *repos.Branch, commit string) {
	c.stop(b)
	*b = repos.Branch{
		Name: b.Name, Namespace: b.Namespace, Deployed: b.Deployed, URLs: b.URLs, Commit: commit, Status: repos.Waiting, SeenTime: c.now.UnixNano(),
		BuildChange: lastBuildChange(c.snap, b, c.App), Variables: c.snap.App(c.Namespace, c.App).PreviewsVersion(),
	}
}

// sealOwner binds the credentials to their repository.
func sealOwner(s *repos.Source) string { return "repository " + s.Repository + " of " + s.Key() }

func (h *Handlers) open(ctx context.Context, s *repos.Source) (login repos.Credentials, err error) {
	text, err := h.Secrets.OpenText(ctx, sealOwner(s), s.Sealed)
	if err == nil {
		err = json.Unmarshal([]byte(text), &login)
	}
	return login, err
}

func (h *Handlers) seal(ctx context.Context, s *repos.Source, login repos.Credentials) error {
	seal, err := h.Secrets.Sealer(ctx)
	if err != nil {
		return err
	}
	text, err := json.Marshal(login)
	s.Sealed = seal(sealOwner(s), string(text))
	return err
}
