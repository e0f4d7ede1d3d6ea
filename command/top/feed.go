package top

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/usage"
)

const (
	// restFactor sets the pause between fetches, as a multiple of the last fetch's duration. So a viewer costs a server at most
	// about 2 % of a core.
	restFactor = 50
	// minRest and maxRest bound that pause. The minimum batches the events of one change. The maximum matters when a fetch was
	// slow only because it waited, for example for an election.
	minRest = 250 * time.Millisecond
	maxRest = 30 * time.Second
	// patience is the timeout of one fetch, and silence the read timeout of the event stream, which sends a line every 10 s.
	patience = 10 * time.Second
	silence  = 13 * time.Second
	retry    = time.Second
)

var (
	errSilent = errors.New("the agent has stopped answering")
	errClosed = errors.New("the connection to the agent was lost")
)

// An update is the newest state of a list, or the error from fetching it.
type update struct {
	scope scope
	table *table
	// may is nil if the token's permissions could not be read.
	may *acl.Permissions
	at  time.Time
	// rest is the pause between fetches, and so the delay before changes appear.
	rest time.Duration
	// leaderless is set if -stale has let a server without a leader answer.
	leaderless bool
	// unmeasured is the error from fetching resource usage, and err the error from fetching the list itself.
	unmeasured, err error
}

// A feed keeps the displayed list of jobs, instances or nodes up to date.
type feed struct {
	updates chan update
	// saved returns the token from the options, the environment or the last login.
	saved     func() string
	lastSaved string

	mu      sync.Mutex
	api     *api.Client
	scope   scope
	restart context.CancelFunc
}

func newFeed(client *api.Client, saved func() string) *feed {
	return &feed{updates: make(chan update), saved: saved, lastSaved: saved(), api: client, restart: func() {}}
}

// show switches the feed to another list. It does not block.
func (f *feed) show(s scope) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scope = s
	f.restart()
}

func (f *feed) client() *api.Client {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.api
}

// useToken makes the feed continue with a different token.
func (f *feed) useToken(token string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	cfg := f.api.Config()
	cfg.Token = token
	client, err := api.New(cfg)
	if err != nil {
		return err
	}
	f.api = client
	f.restart()
	return nil
}

// run keeps the selected list up to date until ctx ends, and starts over after each failure.
func (f *feed) run(ctx context.Context) {
	for ctx.Err() == nil {
		attempt, cancel := context.WithCancel(ctx)
		f.mu.Lock()
		w := &watch{client: f.api, scope: f.scope, updates: f.updates}
		f.restart = cancel
		f.mu.Unlock()

		err := w.run(attempt)
		w.send(attempt, update{err: err})
		if model.CodeOf(err) == model.CodeDenied {
			f.adoptLogin()
		}
		wake.Sleep(attempt, max(retry, w.rest))
		cancel()
	}
}

// adoptLogin takes the token that steppe login has saved in another terminal.
func (f *feed) adoptLogin() {
	token := f.saved()
	if token != f.lastSaved {
		f.lastSaved = token
		_ = f.useToken(token) // if the new token is malformed, the old token's error stays on screen
	}
}

// A watch is one attempt to keep a list up to date. It fetches the list, and fetches it again whenever the event stream reports a change.
type watch struct {
	client  *api.Client
	scope   scope
	updates chan<- update

	may        *acl.Permissions
	used       uses
	unmeasured error
	measured   time.Time
	rest       time.Duration
}

func (w *watch) send(ctx context.Context, u update) {
	if ctx.Err() != nil {
		return
	}
	u.scope, u.may = w.scope, w.may
	select {
	case w.updates <- u:
	case <-ctx.Done():
	}
}

// run keeps the list current until something fails, and returns that error.
func (w *watch) run(ctx context.Context) error {
	var listening sync.WaitGroup
	defer listening.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	changed := make(chan struct{}, 1)
	index, err := w.fetch(ctx)
	if err != nil {
		return err
	}
	listening.Go(func() { fail(w.listen(ctx, index, changed)) })
	for err == nil {
		due := time.After(usage.Step) // poll, because changes in usage produce no events
		wake.Sleep(ctx, w.rest)
		select {
		case <-changed:
		case <-due:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		_, err = w.fetch(ctx)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// listen signals each change after index, and returns the error that ends the event stream.
func (w *watch) listen(ctx context.Context, index uint64, changed chan<- struct{}) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	quiet := time.AfterFunc(silence, func() { fail(errSilent) })
	defer quiet.Stop()
	stream, err := w.client.Standings().Changes(ctx, index, &api.Query{Namespace: "*"})
	if err == nil {
		defer stream.Close()
		readChanges(stream, changed, func() { quiet.Reset(silence) })
		err = errClosed
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// readChanges reads the event stream without decoding it, because every event has the same effect: the list is fetched again.
func readChanges(stream io.Reader, changed chan<- struct{}, heard func()) {
	lines := bufio.NewReader(stream)
	for {
		line, _, err := lines.ReadLine()
		if err != nil {
			return
		}
		heard()
		if bytes.Equal(line, []byte("{}")) {
			continue
		}
		wake.Signal(changed)
	}
}

// fetch reads the list and sends it to the screen. The first list is sent without waiting for resource usage figures, so that
// the screen fills sooner.
func (w *watch) fetch(ctx context.Context) (index uint64, err error) {
	asking, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	defer func() {
		if err != nil && asking.Err() != nil {
			err = errSilent
		}
	}()
	w.may, err = w.client.ACL().Permissions(asking, "", nil)
	if err != nil {
		w.may = nil // nil means that the permissions are unknown, not that there are none
		return 0, err
	}
	began := time.Now()
	l, meta, err := fetchList(asking, w.client, w.scope)
	if err != nil {
		return 0, err
	}
	cost := time.Since(began)
	u := update{at: began, leaderless: !meta.KnownLeader && w.client.Config().Stale}
	if w.measured.IsZero() {
		u.table = l.table(nil)
		w.send(ctx, u)
	}
	if time.Since(w.measured) >= usage.Step-time.Second {
		w.measured = time.Now()
		w.used, w.unmeasured = l.usage(asking, w.client)
		cost += time.Since(w.measured)
	}
	w.rest = restAfter(cost)
	u.table, u.rest, u.unmeasured = l.table(w.used), w.rest, w.unmeasured
	w.send(ctx, u)
	return meta.Index, nil
}

func restAfter(cost time.Duration) time.Duration { return min(max(restFactor*cost, minRest), maxRest) }
