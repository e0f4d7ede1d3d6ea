package gitwatch

// This file applies the commits of the watches of files.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/repos"
)

const (
	maxSubject  = 100
	maxLogLines = 100
	maxLogLine  = 300
)

func setOf(s *repos.Source) kinds.Key {
	if s.Files.SetName == "" {
		return kinds.Key{}
	}
	return kinds.Key{Kind: kinds.KindSet, Namespace: s.Files.SetNamespace, Name: s.Files.SetName}
}

func isOfFiles(s *repos.Source) bool { return s.Files != nil }
func isOfApp(s *repos.Source) bool   { return s.Files == nil }

// request returns the request for a watch's files.
func (h *Handlers) request(s *repos.Source, mode upload.Mode, files []api.UploadedFile) *upload.Request {
	w := &upload.Watch{Path: cmp.Or(s.Dir, "."), Name: s.Name(), Set: setOf(s), Reset: s.Files.Heal}
	for other := range h.Store.Snapshot().Watches(state.Range{}) {
		if other.Key() != s.Key() {
			w.Taken = append(w.Taken, setOf(other))
		}
	}
	return &upload.Request{Mode: mode, Region: h.Region, Namespace: s.Namespace, Upload: api.Upload{Files: files, Prune: s.Prune}, Watch: w}
}

// runAs has the files of a request read with a watch's rights. name is what the audit log and the timeline call it.
func (h *Handlers) runAs(ctx context.Context, s *repos.Source, name string, r *upload.Request) (*api.ApplyResult, error) {
	snap := h.Store.Snapshot()
	if err := identity.CheckAuthor(snap, s); err != nil {
		return nil, err
	}
	who := identity.Watcher(snap, s)
	who.Name = name
	token, err := h.Signer.Delegate(ctx, who, "")
	if err != nil {
		return nil, err
	}
	return h.Upload(ctx, token, r)
}

// attempt applies one commit.
type attempt struct {
	*Handlers
	source   *repos.Source
	checkout *checkout
	// result is that of the last pass, and log has the lines of all.
	result *api.ApplyResult
	log    []string
}

// errOvertaken ends the wait for a commit's releases.
var errOvertaken = errors.New("a later commit has taken its place")

// held is the reason why a commit waits for a person.
type held string

// Error implements error.
func (h held) Error() string { return string(h) }

// actor names the commit and its author.
func (a *attempt) actor() string {
	return fmt.Sprintf("%s@%.7s (%s)", a.source.Actor(), a.checkout.ID, alert.Line(a.checkout.Author, maxSubject))
}

// edit changes the source, unless it has gone on to another commit.
func (a *attempt) edit(ctx context.Context, do func(*change)) error {
	_, err := a.update(ctx, a.source, func(c *change) error {
		if c.Main.SeenTime != a.source.Main.SeenTime || c.Files == nil {
			return errOvertaken
		}
		do(c)
		return nil
	})
	return err
}

// pause returns how long a commit that is on its way must still wait.
func pause(snap *state.Snapshot, b *repos.Branch, now time.Time) time.Duration {
	if config := snap.SchedulerConfig(); config.RestoreHold || config.RejectJobRegistration {
		return pollInterval
	}
	if b.Status != repos.Waiting {
		return 0
	}
	return time.Unix(0, b.StartTime).Add(retryPause * time.Duration(b.Attempts*b.Attempts*b.Attempts)).Sub(now)
}

// applyHead makes one attempt, and records how it has ended. It returns the commit if the cluster now is as that says.
func (h *Handlers) applyHead(ctx context.Context, s *repos.Source) (applied *checkout, isTouched bool, err error) {
	a := &attempt{Handlers: h, source: s}
	err = a.edit(ctx, func(c *change) {
		c.Main.Status, c.Main.Reason, c.Main.StartTime = repos.Deploying, "", c.now.UnixNano()
		c.Main.Attempts++
	})
	if err != nil {
		return nil, false, err
	}
	failure := a.run(ctx)
	isTouched = a.result != nil && a.result.Applied
	if ctx.Err() != nil {
		return nil, isTouched, ctx.Err()
	}
	err = a.edit(ctx, func(c *change) { a.conclude(c, failure) })
	if failure == nil {
		applied = a.checkout
	}
	return applied, isTouched, err
}

func (a *attempt) run(ctx context.Context) (err error) {
	if a.source.Main.Attempts >= 2*maxAttempts { // it may be what ends them
		return fmt.Errorf("%d attempts have not ended, since the leader was lost each time", a.source.Main.Attempts)
	}
	if a.checkout, err = a.fetch(ctx, a.source); err != nil {
		return err
	}
	// An earlier attempt may have begun releases. If one of those has failed, a second must not repeat it.
	if err := a.awaitGoals(ctx); err != nil {
		return err
	}
	const passes = 2 // the settings of a repository's app wait for its first release
	for range passes {
		if err := a.pass(ctx); err != nil {
			return err
		}
		if err := a.awaitGoals(ctx); err != nil {
			return err
		}
		if !a.result.Unfinished {
			break
		}
	}
	a.log = append(a.log, seq.Map(a.result.Problems, func(m api.FileMessage) string { return "Not done: " + m.String() })...)
	return nil
}

func (a *attempt) pass(ctx context.Context) error {
	r := a.request(a.source, upload.Apply, a.checkout.files)
	r.Watch.Reason = fmt.Sprintf("%.7s %s", a.checkout.ID, alert.Line(a.checkout.Subject, maxSubject))
	r.Watch.Approved, r.Watch.Forecast = a.source.Files.Approved == a.checkout.ID, a.source.Prune
	result, err := a.runAs(ctx, a.source, a.actor(), r)
	if err != nil {
		return err
	}
	a.result = result
	for _, step := range seq.Select(result.Steps, func(step api.ApplyStep) bool { return step.Verb != string(kinds.Unchanged) || step.Note != "" }) {
		a.log = append(a.log, strings.TrimSuffix(fmt.Sprintf("%-10s %s: %s", step.Verb, step.Object(), step.Note), ": "))
	}
	a.log = append(a.log, seq.Map(result.Warnings, api.FileMessage.String)...)
	switch {
	case result.Held != "":
		return held(result.Held)
	case !result.Applied:
		return errors.New(strings.Join(seq.Map(result.Problems, api.FileMessage.String), "; "))
	}
	// From now on the set is this watch's, also if a later commit overtakes this one.
	_, err = a.update(ctx, a.source, func(c *change) error {
		if c.Files != nil && c.Files.SetName == "" {
			c.Files.SetNamespace, c.Files.SetName = result.SetBlock.Namespace, result.SetBlock.Name
		}
		return nil
	})
	return err
}

// awaitGoals waits for the releases that the commit has begun, and for the builds of the apps that it has connected.
func (a *attempt) awaitGoals(ctx context.Context) error {
	var releases []*apps.Record
	for r := range a.Store.Snapshot().AllReleases() {
		if r.Author == a.actor() && r.CreateTime >= a.source.Main.SeenTime {
			releases = append(releases, r)
		}
	}
	for began := a.Now(); ; {
		snap := a.Store.Snapshot()
		now := snap.SourceOrWatch(a.source.Namespace, a.source.App)
		if now == nil || now.Main.SeenTime != a.source.Main.SeenTime {
			return errOvertaken
		}
		pending, failures := goalsOf(snap, releases, cmp.Or(a.result, &api.ApplyResult{}).Deploys)
		switch {
		case len(pending) == 0 && len(failures) == 0:
			return nil
		case len(pending) == 0:
			return errors.New("it is applied, but " + strings.Join(failures, "; "))
		case a.Now().Sub(began) > maxRunTime:
			return errors.New("it is applied, but these have not started: " + strings.Join(pending, ", "))
		}
		if !wake.Sleep(ctx, lookInterval) {
			return ctx.Err()
		}
	}
}

func goalsOf(snap *state.Snapshot, releases []*apps.Record, deploys []model.NamespacedID) (pending, failures []string) {
	for _, begun := range releases {
		switch r := snap.Release(begun.Namespace, begun.App, begun.Number); {
		case r == nil:
		case r.Status.Active():
			pending = append(pending, r.Namespace+"/"+r.App)
		case r.Status == apps.Failed:
			failures = append(failures, fmt.Sprintf("v%d of %s/%s has failed: %s", r.Number, r.Namespace, r.App, r.Failure))
		}
	}
	for _, app := range deploys {
		switch s := snap.Source(app.Namespace, app.ID); {
		case s == nil:
		case s.Main.Commit == "" && s.Problem != "":
			failures = append(failures, fmt.Sprintf("the repository of %s cannot be read: %s", s.Key(), s.Problem))
		case !s.Main.Ended():
			pending = append(pending, s.Key())
		case s.Main.Status == repos.Failed:
			failures = append(failures, fmt.Sprintf("%s was not deployed: %s", s.Key(), s.Main.Reason))
		}
	}
	return pending, failures
}

func (a *attempt) conclude(c *change, failure error) {
	b := &c.Main
	if a.checkout != nil && a.checkout.ID != "" {
		b.Commit = a.checkout.ID
		c.Files.Subject, c.Files.Author = alert.Line(a.checkout.Subject, maxSubject), alert.Line(a.checkout.Author, maxSubject)
	}
	c.Files.Log = seq.Abridge(seq.Map(a.log, func(line string) string { return alert.Line(line, maxLogLine) }), maxLogLines)
	if a.result != nil && a.result.Applied {
		c.Files.Drift, c.Files.MoreDrift = nil, 0
	}
	_, mayPass := errors.AsType[passing](failure)
	switch reason, isHeld := errors.AsType[held](failure); {
	case isHeld:
		b.Status, b.Reason = repos.Held, alert.Line(string(reason), maxReason)
	case failure != nil:
		c.fail(b, failure.Error(), mayPass || retry.Transient(failure))
	case len(a.result.Problems) > 0:
		b.Deployed = b.Commit
		c.fail(b, "it is applied, but for this: "+a.result.Problems[0].String(), false)
	default:
		b.Status, b.Deployed = repos.Deployed, b.Commit
	}
}

// approve lets the commit that waits go on. prefix is what the person has seen of its ID.
func (c *change) approve(prefix string) error {
	const shortest = 7
	if c.Main.Status != repos.Held {
		return conflict("no commit of %s waits for approval: see steppe git status %[1]s", c.Name())
	}
	if len(prefix) < shortest || !strings.HasPrefix(c.Main.Commit, prefix) {
		return conflict("the commit that waits is %.7s, and not %.40q: see steppe git status %s", c.Main.Commit, prefix, c.Name())
	}
	c.Files.Approved = c.Main.Commit
	return nil
}

// changedFiles returns the names of the files that a commit lacks, or has with another content.
func changedFiles(files []api.UploadedFile, commit *checkout) map[string]bool {
	changed, known := map[string]bool{}, map[string][]byte{}
	for _, f := range cmp.Or(commit, &checkout{}).files {
		known[f.Name] = f.Base64
	}
	for _, f := range files {
		if text, isKnown := known[f.Name]; !isKnown || f.Content != "" || !slices.Equal(text, f.Base64) {
			changed[f.Name] = true
		}
		delete(known, f.Name)
	}
	for name := range known { // without it, a folder may mean something else
		changed[name] = true
	}
	return changed
}
