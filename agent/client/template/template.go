// Package template keeps the files of one task's template blocks in step with variables and services.
//
// Contract and invariants:
//
//   - All templates of a task are rendered from the same values, so one change causes at most one restart.
//   - A file is written when its output changes. A restart, signal or script is pending ("owed") while the
//     output differs from what the task started with or was last notified of.
//   - A variable change that would restart or notify the task is written to the files only once the leader
//     permits it. That permission is called a turn, and the leader grants it to a few instances of a group at a
//     time. Until then the files still follow service changes, but keep the previous values of the variables.
//   - A running task's files are not rewritten just because the time or the environment has changed.
//   - A file that cannot be rendered stays as it is, and the task may start again with it.
//   - The state is stored encrypted (allocdir.Seal): it survives an agent restart but not a reboot.
//
// Example:
//
//	s := template.New(config)
//	defer s.Close()
//	err := s.Prepare(ctx, build, false) // before each start
//	s.Follow(ctx, build, actor)         // while that start runs
package template

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/render"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// patience is how long a starting task waits for the servers before it falls back to the files rendered earlier.
	patience = 2 * time.Second
	// pollPause is the interval for re-reading files that templates include, and for retrying a failed write.
	pollPause = 2 * time.Second
	stateName = "templates"
)

// Handle is a watched query; *watch.Handle is one.
type Handle interface {
	Value() *msg.WatchValue
	Close()
}

// Config holds the dependencies of a Set.
type Config struct {
	Dir   *allocdir.Dir
	Task  *model.Task
	Watch func(q msg.WatchQuery, changed func()) Handle
	// Pod returns the allocation's current pod, which may be nil, and Token the current token of an identity of the task.
	Pod   func() *model.AllocPod
	Token func(name string) string
	// Tell adds an event to the task's history.
	Tell func(text string)
	// Report is called when problem or held changes. problem is the reason why the files are out of date, or "". held
	// is true while changed variables wait for the leader's permission to be applied.
	Report func(problem string, held bool)
	// Admit waits for the leader's permission to apply changed variables. Call the returned function once they are
	// applied, with any error from the change script or signal.
	Admit func(ctx context.Context, changed []model.ChangedVariable) (acted func(error), err error)
}

// Set is the templates of one task.
type Set struct {
	Config
	wake      chan struct{}
	published atomic.Pointer[snapshot]

	mu      sync.Mutex // Prepare and Follow hold it throughout
	state   state
	handles map[msg.WatchQuery]*query
	told    string
	status  status   // as last reported
	quiet   []output // postponed outputs whose wait block delay has already passed
	polls   bool
	used    int  // queries that the current rendering has asked
	peers   bool // a template lists the group's own instances
}

type status struct {
	problem string
	held    bool
}

// snapshot is the part of a Set's state that other goroutines may read.
type snapshot struct {
	env    map[string]string
	values []string
	owes   bool
}

type state struct {
	Files []file
	// Env caches the environment variables that templates have read since the task started.
	Env map[string]*string
	// Values are the variable values that the task may have seen, oldest first. They are masked in messages.
	Values []string
	// Accepted are the variable values that the files on disk were rendered from; nil when that is not known.
	Accepted variables
}

// file is the state of one template.
type file struct {
	Sum, Acted string // checksums of the file on disk, and of the version that the task was last started with or notified of
	Now        time.Time
	Source     []byte
	Env        map[string]string

	parsed *render.Template
}

// New creates a Set, and restores any state that an earlier run of the agent saved.
func New(c Config) *Set {
	s := &Set{Config: c, wake: make(chan struct{}, 1), handles: map[msg.WatchQuery]*query{}}
	if !c.Dir.Unseal(c.Task.Name, stateName, &s.state) || len(s.state.Files) != len(c.Task.Templates) {
		s.state = state{Files: make([]file, len(c.Task.Templates)), Env: map[string]*string{}}
	}
	s.publish()
	return s
}

// Close ends the queries, once Prepare and Follow have returned.
func (s *Set) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.handles {
		q.Close()
	}
	clear(s.handles)
}

// Env returns the environment variables from templates with env = true. A nil Set has none.
func (s *Set) Env() map[string]string {
	if s == nil {
		return nil
	}
	return s.published.Load().env
}

// Values returns the secret strings to pass to Mask. A nil Set has none.
func (s *Set) Values() []string {
	if s == nil {
		return nil
	}
	return s.published.Load().values
}

func (s *Set) publish() {
	g := &snapshot{env: map[string]string{}, values: spellings(s.state.Values), owes: len(s.owed("restart", "signal", "script")) > 0}
	for _, f := range s.state.Files {
		maps.Copy(g.env, f.Env)
	}
	s.published.Store(g)
}

func (s *Set) save() error {
	s.publish()
	if err := s.Dir.Seal(s.Task.Name, stateName, &s.state); err != nil {
		return plugins.Recoverable(fmt.Errorf("cannot save the state of templates: %w", cause(err)))
	}
	return nil
}

// Prepare writes the files for a task start, waiting for any missing values. ran is true if the task has run
// before. Call hook.Lay first.
func (s *Set) Prepare(ctx context.Context, b *hook.Build, ran bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	policy := cmp.Or(b.Task.RestartPolicy, b.Group.RestartPolicy, &model.RestartPolicy{})
	clear(s.state.Env)
	s.review(b, ran)
	asked, turn := false, false
	for late, force := time.Now().Add(patience), policy.RenderTemplates; ctx.Err() == nil; {
		p := s.next(ctx, b, force, turn)
		if ctx.Err() != nil { // a cancelled rendering may have skipped templates
			break
		}
		if p.pending && time.Now().Before(late) {
			s.await(ctx, time.Until(late))
			continue
		}
		if len(p.held) > 0 && !asked { // apply the change now: a crashing task never runs long enough for Follow to
			asked = true
			brief, cancel := context.WithTimeout(ctx, patience)
			acted, err := s.Admit(brief, p.held)
			cancel()
			if err == nil {
				defer acted(nil)
				turn = true
			}
			continue
		}
		before := s.absent()
		if err := s.write(p); err != nil {
			return plugins.Recoverable(err)
		}
		s.accept(p)
		switch absent := s.absent(); {
		case absent == 0:
			s.report(p, "the task starts with its previously rendered files")
			for i, t := range s.Task.Templates {
				if f := &s.state.Files[i]; f.Acted != "" || t.ChangeMode != "script" || !t.ChangeScript.RunOnFirstRender {
					f.Acted = f.Sum
				}
			}
			return s.save()
		case p.err != nil:
			return errors.New(s.mask(p.err.Error()))
		case absent == before: // after progress, render again: a template may read a file that another just wrote
			s.tell(p.trouble("the task waits"))
			s.await(ctx, forever)
		}
	}
	return ctx.Err()
}

func (s *Set) absent() int {
	return seq.Count(slices.Values(s.state.Files), func(f file) bool { return f.Sum == "" })
}

// review reconciles the state with the disk: it forgets files that are gone, and adopts existing ones whose state
// was lost.
func (s *Set) review(b *hook.Build, ran bool) {
	for i, t := range s.Task.Templates {
		f := &s.state.Files[i]
		name, err := b.Path(t.DestPath)
		if err != nil || !ran {
			continue
		}
		if t.Directory {
			s.reviewDirectory(name, f)
			continue
		}
		data, err := s.Dir.Read(name, render.MaxBytes)
		if errors.Is(err, fs.ErrNotExist) {
			f.Sum = ""
		} else if f.Sum == "" && len(data) > 0 { // do not adopt an empty file: a power loss may have truncated it
			if f.Env, err = render.EnvOf(t, string(data)); err == nil {
				f.Sum, f.Acted = sum(string(data)), sum(string(data))
			}
		}
	}
}

func sum(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

const forever = time.Duration(1<<63 - 1)

// await returns when a value may have changed, or after limit.
func (s *Set) await(ctx context.Context, limit time.Duration) {
	if s.polls {
		limit = min(limit, pollPause)
	}
	select {
	case <-s.wake:
	case <-time.After(limit):
	case <-ctx.Done():
	}
}

// write puts the changed files of a rendering on disk.
func (s *Set) write(p *pass) error {
	s.publish() // before writing, so that a value is masked as soon as the task can print it
	for _, o := range p.outputs {
		t, f := s.Task.Templates[o.index], &s.state.Files[o.index]
		mode, _ := strconv.ParseUint(cmp.Or(t.Perms, "644"), 8, 32)
		err := s.writeOutput(t, allocdir.File{
			Path: o.path, Data: []byte(o.text), Mode: os.FileMode(mode).Perm(), UID: t.Uid, GID: t.Gid, InPlace: mounted(p.b, o.path),
		})
		if err != nil {
			return fmt.Errorf("template %s: cannot write it: %w", t.DestPath, cause(err))
		}
		f.Sum = sum(o.text)
		f.Now = o.now
		f.Env = o.env
		if len(o.empty) > 0 {
			s.Tell(fmt.Sprintf("%s: no value for %s; error_on_missing_key = true makes that an error", t.DestPath, strings.Join(o.empty, ", ")))
		}
	}
	return nil
}

// mounted reports whether a task of the group may have this file bind-mounted on its own, rather than through its directory.
func mounted(b *hook.Build, name string) bool {
	return slices.ContainsFunc(b.Group.Tasks, func(t *model.Task) bool {
		return strings.Contains(b.Env.Replace(fmt.Sprint(t.Config["volumes"], t.Config["mount"], t.Config["mounts"])), path.Base(name))
	})
}

// cause strips the name of a temporary file from an error. The name differs in each attempt, so each would become a
// new task event.
func cause(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	return err
}

// report publishes a rendering's problem, if any, as a task event and in the task's state.
func (s *Set) report(p *pass, consequence string) {
	trouble := p.trouble(consequence)
	s.tell(trouble)
	now := status{problem: s.mask(trouble), held: len(p.held) > 0}
	if now != s.status {
		s.status = now
		s.Report(now.problem, now.held)
	}
}

// tell emits a task event, unless text is empty or repeats the last one.
func (s *Set) tell(text string) {
	if text != s.told && text != "" {
		s.Tell(s.mask(text))
	}
	s.told = text
}

// mask hides secret values in text, except those that appear literally in the job file, so that a value "web" does
// not hide the path config/web.
func (s *Set) mask(text string) string {
	return fmt.Sprintf("%.600s", Mask(text, slices.DeleteFunc(spellings(s.state.Values), func(v string) bool {
		return slices.ContainsFunc(s.Task.Templates, func(t *model.Template) bool {
			return strings.Contains(t.EmbeddedTmpl, v) || strings.Contains(t.DestPath, v)
		})
	})))
}
