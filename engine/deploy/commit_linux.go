package deploy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/git"
	"github.com/steppe-project/steppe/engine/outcome"
	"github.com/steppe-project/steppe/engine/poll"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
)

const (
	// CommitProgram is the argument with which the container driver starts ServeCommit.
	CommitProgram = "__git"

	checkoutDir = "/local/repository"
	envFile     = "/dev/shm/env"
	maxSubject  = 100
	maxLine     = 2000

	maxCommitFiles = 100_000
	maxCommitBytes = 1 << 30
	fetchTime      = 5 * time.Minute
	dialTime       = 15 * time.Second
)

// commitRun deploys the head of one branch.
type commitRun struct {
	*repos.Order
	client  *api.Client
	log     io.Writer
	outcome repos.Outcome
	ranges  []string // of the cluster
	// acceptsLoss is set if the commit has AcceptLossTag.
	acceptsLoss bool
}

// ServeCommit is the main function of the task that deploys a commit. A repository's files can name any path of the
// task's container, so its token and the repository's login are only in its memory.
func ServeCommit(log io.Writer) error {
	client, err := api.New(api.Config{Address: "unix:///secrets/api.sock", Token: os.Getenv("NOMAD_TOKEN")})
	c := &commitRun{log: log, ranges: strings.Fields(os.Getenv(git.EnvRanges))}
	os.Clearenv()
	// This gives /proc/self/environ, which still has the token, to root.
	if err != nil {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return err
	}
	debug.SetMemoryLimit(repos.TaskMemoryMB << 20 * 3 / 4)
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT)
	defer stop()
	err = patiently(ctx, func() (err error) {
		c.Order, err = client.Git().Order(ctx)
		return err
	})
	if err != nil {
		return err
	}
	c.client = client.WithNamespace(c.Branch.Namespace)
	if err := c.deploy(ctx); err != nil {
		options := strings.NewReplacer(" -force", " -force (only in a checkout)", " -accept-loss", " "+AcceptLossTag+" in the first line of a commit's message")
		c.outcome.Failure = options.Replace(conceal(err.Error(), c.Credentials.Env, envFile))
		c.outcome.Retry = c.outcome.Retry || retry.Transient(err)
	}
	if ctx.Err() != nil {
		return errors.New("this attempt was stopped before it had finished")
	}
	err = patiently(ctx, func() error { return client.Git().Report(ctx, &c.outcome) })
	if ctx.Err() != nil { // the leader stops the task as soon as it has the report, which may be before its answer arrives
		return nil
	}
	return err
}

// conceal hides the repository's secret variables in a failure, which anybody who may see the app can read.
func conceal(text string, env map[string]string, file string) string {
	const leastSecret = 6 // a shorter value would match ordinary words and numbers
	var values []string
	if secrets, err := envfile.ReadFiles([]string{file}, envfile.Strict, nil); err == nil { // there may be no such file
		values = slices.Collect(maps.Values(secrets.Values))
	}
	for name, value := range env {
		if apps.IsSecret(name, value) {
			values = append(values, value)
		}
	}
	slices.SortFunc(values, func(a, b string) int { return len(b) - len(a) })
	for _, value := range values {
		if len(value) >= leastSecret {
			text = strings.ReplaceAll(text, value, "***")
		}
	}
	return text
}

// patiently repeats a call while there is no agent or no leader. The leader ends a task that takes too long.
func patiently(ctx context.Context, call func() error) error {
	return retry.Policy{First: time.Second / 4, Max: 2 * time.Second}.Do(ctx, call)
}

func (c *commitRun) say(text string) {
	indent := len(text) - len(strings.TrimLeft(text, " "))
	fmt.Fprintln(c.log, text[:indent]+alert.Line(text, maxLine))
}

// fetch enters a checkout, and returns the reason of its release.
func (c *commitRun) fetch(ctx context.Context) (string, error) {
	origin, err := git.Parse(c.Source.Repository)
	if err != nil {
		return "", err
	}
	if err := os.RemoveAll(checkoutDir); err != nil {
		return "", err
	}
	if err := os.Mkdir(checkoutDir, 0o700); err != nil {
		return "", err
	}
	if err := os.Chdir(checkoutDir); err != nil {
		return "", err
	}
	origin.Login, origin.HostKey = c.Credentials, c.Source.HostKey
	// A commit names further servers. Even a preview's is fetched in the app's namespace, whose services it must not reach.
	origin.Dialer.Control = func(_, address string, _ syscall.RawConn) error { return git.CheckAddress(address, c.ranges) }
	origin.Dialer.Timeout = dialTime
	c.say(fmt.Sprintf("Fetching %s of %s", c.Branch.Name, c.Source.Repository))
	needed := c.Source.Dir
	if filepath.Ext(needed) != "" { // a file needs those beside it
		needed = strings.TrimSuffix(filepath.Dir(needed), ".")
	}
	commit, err := origin.Fetch(ctx, git.Checkout{
		Branch: c.Branch.Name, Into: ".", Needed: needed, MaxFiles: maxCommitFiles, MaxBytes: maxCommitBytes, Timeout: fetchTime, Say: c.say,
		Untrusted: c.Branch.Namespace != c.Source.Namespace,
	})
	c.outcome.Commit = commit.ID
	if err != nil {
		c.outcome.Retry = model.CodeOf(err) != model.CodeInvalid
		return "", fmt.Errorf("%s: %w", c.Source.Repository, err)
	}
	if _, err := os.Stat(filepath.Join(".", c.Source.Dir)); err != nil {
		return "", invalid("the commit has no %q: correct -dir", c.Source.Dir)
	}
	c.acceptsLoss = strings.Contains(commit.Subject, AcceptLossTag)
	if strings.Contains(commit.Subject, apps.NoBackupTag) {
		c.client = c.client.WithoutBackup()
	}
	if strings.Contains(commit.Subject, apps.NoWatchTag) {
		c.client = c.client.WithoutWatch()
	}
	return fmt.Sprintf("%.7s %s", commit.ID, alert.Line(commit.Subject, maxSubject)), nil
}

func (c *commitRun) deploy(ctx context.Context) (err error) {
	defer os.RemoveAll(checkoutDir)
	s := c.Source
	o := Options{
		Path: cmp.Or(s.Dir, "."), Top: checkoutDir, Name: s.App, Domains: s.Domains, Databases: s.Databases, Env: c.Credentials.Env, Prune: s.Prune,
		Dockerfile: s.Dockerfile, Start: c.Credentials.Start, Volumes: c.Credentials.Volumes,
		Repository: git.Identify(s.Repository, s.Dir), Say: c.say, Log: c.log, preview: c.Branch.Namespace != s.Namespace,
	}
	o.Build.Input.Target, o.Build.Request.MemoryMB, o.Rehearse = s.Target, s.MemoryMB, s.Rehearse
	if o.Reason, err = c.fetch(ctx); err != nil {
		return err
	}
	o.Commit, o.AcceptLoss = c.outcome.Commit, c.acceptsLoss
	if len(c.Credentials.EnvFile) > 0 {
		o.EnvFiles = []string{envFile}
		if err := os.WriteFile(envFile, c.Credentials.EnvFile, 0o600); err != nil {
			return err
		}
	}
	// If an earlier attempt has begun the release, a second one must not repeat a failed migration, or undo a rollback.
	begun := func(r *apps.Release) bool {
		return r.Reason == o.Reason && r.Author == s.Actor() && r.CreateTime >= c.Branch.SeenTime
	}
	if err := c.follow(ctx, begun); err != nil {
		return err
	}
	o.awaitTurn = func(isCode bool) error {
		c.outcome.Settled = isCode
		return c.watch(ctx, func(list []*apps.Release) bool { // a release command is never interrupted
			return len(list) == 0 || !list[0].Status.Active() || list[0].Status == apps.Starting
		})
	}
	result, err := Run(ctx, c.client, o)
	if err == nil && result.Release != nil {
		err = c.follow(ctx, func(r *apps.Release) bool { return r.Number == result.Release.Number })
	}
	if err != nil {
		return err
	}
	return patiently(ctx, func() (err error) {
		c.outcome.URLs, err = URLs(ctx, c.client, result)
		return err
	})
}

// watch reads the app's releases until a condition holds.
func (c *commitRun) watch(ctx context.Context, reached func([]*apps.Release) bool) error {
	changes := poll.Changes(api.Query{Wait: time.Minute}, func(ctx context.Context, q *api.Query) ([]*apps.Release, api.Meta, error) {
		return c.client.Apps().Releases(ctx, c.Source.App, q)
	})
	_, err := changes.Until(ctx, reached)
	if notFound(err) || model.CodeOf(err) == model.CodeInvalid { // there is no such app yet
		return nil
	}
	return err
}

// follow prints the steps of a release, if there is one, and returns an error unless that ends as the live one.
func (c *commitRun) follow(ctx context.Context, is func(*apps.Release) bool) error {
	var r *apps.Release
	shown := 0
	err := c.watch(ctx, func(list []*apps.Release) bool {
		for r = seq.Find(slices.Values(list), is); r != nil && shown < len(r.Steps); shown++ {
			c.say("  " + r.Steps[shown])
		}
		return r == nil || !r.Status.Active()
	})
	switch {
	case err != nil || r == nil:
		return err
	case r.Status == apps.Live:
		c.say(fmt.Sprintf("v%d is live: %s", r.Number, r.Reason))
		for _, line := range outcome.Files(ctx, c.client, r) {
			c.say(line)
		}
		if r.WatchedUntil != 0 {
			c.say(outcome.Watched)
		}
		return nil
	}
	for _, line := range outcome.Explain(ctx, c.client, r) {
		c.say(line)
	}
	return fmt.Errorf("v%d %s: %s", r.Number, r.Status, cmp.Or(r.Failure, "a later release has taken its place"))
}
