package variable

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// stopGrace is how long the command may take to end after Ctrl-C.
	stopGrace = 10 * time.Second
	// retryPause is the longest pause after a request that failed.
	retryPause = time.Second
	// releaseTimeout limits the release of the lock, which otherwise expires.
	releaseTimeout = 5 * time.Second
)

var lockCommand = &base.Command{
	Name: "var lock", Synopsis: "Run a command while holding the lock of a variable", Args: "[PATH] [@FILE] COMMAND [ARG...]",
	MinArgs: 2, MaxArgs: -1, Verbatim: 2, StopsSlowly: true,
	Long: "Waits for the lock, runs COMMAND, and releases the lock when it ends. A missing variable is created. @FILE is a variable as for var put; " +
		"its items are written when the lock is acquired. Put options before COMMAND. The exit code is that of the command.\n\n" +
		"If the lock cannot be renewed, the command and its process group get SIGTERM, and then SIGKILL before anybody else can get the lock. " +
		"The command can read a pipe or a file, but not the terminal.",
	Example: "steppe var lock locks/migrate ./migrate.sh\nsteppe var lock -early-return -shell=false locks/backup restic backup /data",
	New:     func() base.Runner { return &lock{} },
}

type lock struct {
	ttl, delay, backoff         time.Duration
	retries                     uint
	shell, earlyReturn, verbose bool
	flags                       *flag.FlagSet
}

func (l *lock) Flags(fs *flag.FlagSet) {
	l.flags = fs
	fs.DurationVar(&l.ttl, "ttl", model.DefaultLockTTL, "The lock expires if it is not renewed for this `duration`, from 1s to 24h.")
	fs.DurationVar(&l.delay, "delay", model.DefaultLockDelay, "Nobody can acquire a lock for this `duration` after it has expired.")
	fs.DurationVar(&l.backoff, "backoff", 0, "Wait this `duration` between attempts while another holds the lock. Default: until it is free.")
	fs.UintVar(&l.retries, "max-retry", 5, "Give up acquiring after this `number` of retries in a row that the servers did not answer.")
	fs.BoolVar(&l.shell, "shell", true, "Join COMMAND and its arguments with spaces, and run that with $SHELL, or else /bin/sh.")
	fs.BoolVar(&l.earlyReturn, "early-return", false, "If another holds the lock, exit with code 0 and do not run the command.")
	fs.BoolVar(&l.verbose, "verbose", false, "Report when the lock is acquired and released.")
}

func (l *lock) Run(ctx context.Context, o *base.IO, args []string) error {
	v, args, err := l.variable(o, args)
	if err != nil {
		return err
	}
	if l.shell {
		args = shellCommand(strings.Join(args, " "))
	}
	cmd := exec.Command(args[0], args[1:]...)
	if cmd.Err != nil {
		return cmd.Err
	}
	cmd.Stdout, cmd.Stderr = base.Raw(o.Out), base.Raw(o.Err)
	cmd.WaitDelay = time.Second
	if base.Terminal(o.In) == nil { // never pass a terminal: reading it would suspend the background process group
		cmd.Stdin = o.In
	}
	h, err := l.acquire(ctx, o, v)
	if h == nil {
		return err
	}
	if l.verbose {
		o.Say("Acquired the lock on %q", v.Path)
	}
	err = h.run(ctx, cmd)
	if !errors.Is(err, errLost) {
		l.release(ctx, o, h.held)
	}
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return &base.Exit{Code: exitCode(exit)}
	}
	return err
}

// variable builds the variable from the arguments, and returns the remaining arguments. Command-line options override the Lock
// settings in a file.
func (l *lock) variable(o *base.IO, args []string) (*model.Variable, []string, error) {
	n := 1
	if strings.HasPrefix(args[1], "@") {
		n = 2
	}
	if args[n-1] == "-" || strings.Contains(args[0], "=") && !strings.HasPrefix(args[0], "@") {
		return nil, nil, invalid("the first argument is the variable's path, or @FILE")
	}
	v, err := new(put).variable(o, args[:n])
	if err != nil {
		return nil, nil, err
	}
	if args = args[n:]; len(args) > 0 && args[0] == "--" {
		args = args[1:]
	}
	if len(args) == 0 {
		return nil, nil, invalid("no command is named")
	}
	v.Lock = cmp.Or(v.Lock, &model.VariableLock{})
	l.flags.Visit(func(f *flag.Flag) {
		switch f.Name {
		case "ttl":
			v.Lock.TTL = l.ttl.String()
		case "delay":
			v.Lock.LockDelay = l.delay.String()
		}
	})
	l.ttl, l.delay, err = v.Lock.Times()
	return v, args, err
}

// acquire waits for the lock. If it gives up because of -early-return, it returns a nil holder and a nil error.
func (l *lock) acquire(ctx context.Context, o *base.IO, v *model.Variable) (*holder, error) {
	vars := o.Client.Variables()
	waiting := sync.OnceFunc(func() { o.Say("Waiting for the lock on %q", v.Path) })
	var failures uint
	for ctx.Err() == nil {
		sent := time.Now()
		held, _, err := vars.AcquireLock(ctx, v, nil)
		var conflict *api.VariableConflict
		switch {
		case err == nil:
			return &holder{vars: vars, held: held, ttl: l.ttl, delay: l.delay, since: sent}, nil
		case errors.As(err, &conflict) && l.earlyReturn && failures > 0:
			return nil, model.Errorf(model.CodeConflict, "variable %q is locked, perhaps by this command's own request, whose answer was lost. "+
				"The command was not run: try again in %v", v.Path, l.ttl+l.delay)
		case conflict != nil && l.earlyReturn:
			o.Say("Variable %q is locked, so the command was not run", v.Path)
			return nil, nil
		case conflict != nil:
			failures = 0
			waiting()
			l.awaitChange(ctx, vars, conflict.Current)
		case !retry.NotRefused(err) || failures == l.retries:
			return nil, err
		default:
			failures++
			wake.Sleep(ctx, retry.Jitter(retryPause))
		}
	}
	return nil, ctx.Err()
}

// awaitChange returns when it is worth asking for the lock again.
func (l *lock) awaitChange(ctx context.Context, vars api.Variables, v *model.Variable) {
	if l.backoff > 0 {
		wake.Sleep(ctx, l.backoff)
		return
	}
	if v.Lock == nil { // the lock was released while the response was being built
		return
	}
	if _, _, err := vars.Get(ctx, v.Path, &api.Query{Namespace: v.Namespace, Index: v.ModifyIndex, Wait: time.Minute}); err != nil {
		wake.Sleep(ctx, max(retryPause, min(l.ttl/3, model.DefaultLockTTL))) // poll, because a token with write access may lack read access
	}
}

func (l *lock) release(ctx context.Context, o *base.IO, held *model.Variable) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	if _, _, err := o.Client.Variables().ReleaseLock(ctx, held, nil); err != nil {
		o.Say("The lock on %q was not released, and ends by itself: %v", held.Path, err)
	} else if l.verbose {
		o.Say("Released the lock on %q", held.Path)
	}
}

var errLost = errors.New("the command was stopped")

// holder keeps a lock while a command runs.
type holder struct {
	vars       api.Variables
	held       *model.Variable
	ttl, delay time.Duration
	since      time.Time // when the last successful request was sent; the servers' TTL starts later
}

// limits returns how long after the last renewal the command is asked to stop, and how long until it is killed. The last tenth
// of the lock's safe period is a margin for the kill to take effect, and for clock drift.
func limits(ttl, delay time.Duration) (stop, kill time.Duration) {
	safe := ttl + delay
	return min(ttl, safe*7/10), safe * 9 / 10
}

// renewal is the outcome of one request to renew the lock.
type renewal struct {
	sent time.Time
	err  error
}

// renew keeps renewing the lock until ctx ends, and reports each result. It abandons a slow request early enough to send
// another before the lock expires.
func (h *holder) renew(ctx context.Context, wait time.Duration, out chan<- renewal) {
	for {
		wake.Sleep(ctx, wait)
		r := renewal{sent: time.Now()}
		attempt, cancel := context.WithTimeout(ctx, h.ttl/2)
		_, _, r.err = h.vars.RenewLock(attempt, h.held, nil)
		cancel()
		select {
		case out <- r:
		case <-ctx.Done():
			return
		}
		wait = time.Until(r.sent.Add(h.ttl / 4))
		if r.err != nil {
			wait = min(retryPause, h.ttl/20)
		}
	}
}

// run runs the command, and returns when it and its process group have ended.
func (h *holder) run(ctx context.Context, cmd *exec.Cmd) error {
	stopAfter, _ := limits(h.ttl, h.delay)
	if time.Since(h.since) >= stopAfter {
		return fmt.Errorf("the servers took too long to grant the lock on %q, so the command was not run: raise -ttl", h.held.Path)
	}
	group, err := startGroup(cmd)
	if err != nil {
		return err
	}
	defer group.close()
	var running sync.WaitGroup
	defer running.Wait()
	renewing, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the lock is needed until the command has ended
	defer cancel()
	renewals, ended := make(chan renewal), make(chan error, 1)
	first := time.Until(h.since.Add(h.ttl / 4))
	running.Go(func() { h.renew(renewing, first, renewals) })
	running.Go(func() { ended <- cmd.Wait() })
	return h.supervise(ctx, group, renewals, ended)
}

// supervise waits for the command to exit. It stops the command on Ctrl-C, or when the lock is lost or about to expire.
func (h *holder) supervise(ctx context.Context, group *processGroup, renewals <-chan renewal, ended <-chan error) error {
	stopAfter, killAfter := limits(h.ttl, h.delay)
	interrupted := ctx.Done()
	var graceOver <-chan time.Time
	var lost error
	failure := errors.New("no answer")
	for {
		limit := stopAfter
		if lost != nil {
			limit = killAfter
		}
		select {
		case err := <-ended:
			if errors.Is(err, exec.ErrWaitDelay) { // the command succeeded but left a child process, which is killed now
				err = nil
			}
			return cmp.Or(lost, err)
		case <-interrupted:
			interrupted = nil
			graceOver = time.After(stopGrace)
			group.stop()
		case <-graceOver:
			group.kill()
		case <-time.After(time.Until(h.since.Add(limit))):
			if lost != nil {
				group.kill()
				<-ended
				return lost
			}
			lost = fmt.Errorf("%w, because the lock on %q could not be renewed in time: %v", errLost, h.held.Path, failure)
			group.stop()
		case r := <-renewals:
			var conflict *api.VariableConflict
			switch {
			case r.err == nil:
				h.since = r.sent
			case errors.As(r.err, &conflict): // another caller may already hold the lock
				group.kill()
				<-ended
				return fmt.Errorf("%w: %v", errLost, conflict)
			default:
				failure = r.err
			}
			if r.err == nil && lost != nil { // renewed after all, but the command was told to stop, so limit its time
				graceOver = cmp.Or(graceOver, time.After(stopGrace))
			}
		}
	}
}
