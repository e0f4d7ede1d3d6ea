package alloc

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/check"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/postgres/tend"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
)

const (
	// maxCommandBytes bounds what a command in a database's container prints.
	maxCommandBytes = 1 << 20
	// secretsLimit is how long a server may take to apply new passwords, before it is restarted for them.
	secretsLimit = 30 * time.Second
)

// A server takes these files and variables without a restart.
var (
	secretFiles     = []string{"secrets/env", "secrets/server.crt", "secrets/server.key"}
	secretVariables = []string{"POSTGRES_PASSWORD", "APP_PASSWORD"}
)

// database tends the task of a PostgreSQL server. It implements preparer.
type database struct {
	noSteps
	r *Runner
	t *taskRun
	// current is nil while the task does not run.
	current atomic.Pointer[Database]
	// writes is the check to report, or nil. Only the runner's loop uses it.
	writes *model.CheckState
}

// Database is one start of a tended server. Life ends with that.
type Database struct {
	*tend.Server
	Life context.Context
}

// isTended reports whether a task is a server that the node tends. A pair is one whatever version its job names.
func isTended(job *model.Job, t *model.Task) bool {
	isServer := apps.IsPostgres(job) && apps.MainTask(job.TaskGroups[0]).Name == t.Name
	return isServer && (apps.Replicated(job) || postgres.Supported(job.Meta[apps.MetaVersion]))
}

// Database returns the PostgreSQL server of an allocation.
func (s *Set) Database(allocID string) (*Database, error) {
	r, err := s.Get(allocID)
	if err == nil && r.database != nil {
		if d := r.database.current.Load(); d != nil {
			return d, nil
		}
	}
	return nil, model.Errorf(model.CodeUnavailable, "allocation %.8s runs no PostgreSQL server now", allocID)
}

// Follow implements preparer.
func (d *database) Follow(in *instance) {
	r, b := d.r, buildOf(d.r.Assigned())
	d.writes = nil
	r.wg.Go(func() {
		ctx, cancel := r.during(in)
		defer cancel()
		given, err := r.ensureAttached(ctx, b)
		for err != nil && wake.Sleep(ctx, attachPause) { // restoreAttachments has logged the error
			given, err = r.ensureAttached(ctx, b)
		}
		if err != nil || !isReachable(given.Task(d.t.task.Name)) {
			return
		}
		tended := &Database{Server: tend.New(d.config(b, given.Task(d.t.task.Name))), Life: ctx}
		d.current.Store(tended)
		defer d.current.CompareAndSwap(tended, nil)
		r.wg.Go(func() { tended.Run(ctx) })
		r.wg.Go(func() { d.confirmSettings(tended, in, given.Task(d.t.task.Name)) })
		d.reportWrites(ctx, tended.Server)
	})
}

// isReachable reports whether a task has a network of its own. On the machine's network, the port might be that of another server.
func isReachable(given *attach.Task) bool { return given.Network != nil && given.Network.Path != "" }

func (d *database) config(b build, given *attach.Task) tend.Config {
	r, t := d.r, d.t.task
	port := &network.Target{Path: given.Network.Path, Hosts: []string{"127.0.0.1"}, Port: postgres.Port}
	return tend.Config{
		Paired: apps.Replicated(b.job), Hook: t.PostStart, Run: d.run,
		Port: func(ctx context.Context) (net.Conn, error) {
			conn, err := port.Dial(ctx)
			if err != nil {
				return nil, err
			}
			return conn, nil
		},
		Socket: func(ctx context.Context) (net.Conn, error) {
			if r.deps.Processes == nil {
				return nil, errors.ErrUnsupported
			}
			return network.DialSocket(ctx, r.deps.Processes(r.id, t.Name), postgres.Socket)
		},
		Password: func(context.Context) (string, error) { return d.t.templates.Env()["POSTGRES_PASSWORD"], nil },
		Free:     func() (int64, error) { return d.freeBytes(given) },
	}
}

// freeBytes measures the volume that has the data, without the blocks that are reserved for root.
func (d *database) freeBytes(given *attach.Task) (int64, error) {
	data, err := d.dataOf(given)
	if err != nil {
		return 0, err
	}
	var fs unix.Statfs_t
	err = unix.Statfs(data.Volume, &fs)
	return int64(fs.Bavail) * fs.Bsize, err
}

func (d *database) run(ctx context.Context, command []string, input []byte) ([]byte, error) {
	var out commandOutput
	err := d.r.deps.Converse(ctx, d.r.id, d.t.task.Name, command, bytes.NewReader(input), &out)
	return out, err
}

type commandOutput []byte

// Write implements io.Writer.
func (o *commandOutput) Write(p []byte) (int, error) {
	if len(*o)+len(p) > maxCommandBytes {
		return 0, errors.New("a command in the task has printed too much")
	}
	*o = append(*o, p...)
	return len(p), nil
}

// reportWrites keeps the check replica.WritesCheck up to date.
func (d *database) reportWrites(ctx context.Context, server *tend.Server) {
	var last failover.Report
	_ = server.Watch(ctx, func(now failover.Report) error { // it ends with ctx
		if now.Health == last.Health && now.Cause == last.Cause {
			return nil
		}
		last = now
		state := writesCheck(now)
		d.r.postWhile(ctx, func() {
			if state != nil {
				state.Output = d.r.mask(state.Output)
				d.r.log.Warn("a database's server does not simply take writes", "state", state.Output)
			}
			d.r.services.dirty = d.r.services.dirty || state != d.writes
			d.writes = state
		})
		return nil
	})
}

func writesCheck(r failover.Report) *model.CheckState {
	if r.Health == "" || r.Health == failover.Writes {
		return nil
	}
	state := &model.CheckState{Name: replica.WritesCheck, Status: model.CheckWarning, Output: string(r.Health) + ": " + r.Cause, Since: time.Now().UnixNano()}
	if r.Health == failover.CannotWrite {
		state.Status = model.CheckCritical
	}
	return state
}

// answers reports whether a check is the one that Steppe has given the server. d may be nil.
func (d *database) answers(c *model.ServiceCheck, given *attach.Result) bool {
	isOwn := c.Type == "script" && len(c.Args) == 2 && strings.HasSuffix(c.Args[1], postgres.ReadyCheck+" || exit 2")
	return d != nil && isOwn && isReachable(given.Task(d.t.task.Name))
}

// ready does what that check does, without a new process.
func (d *database) ready(ctx context.Context) check.Result {
	server := d.current.Load()
	if server == nil {
		return check.Result{Status: model.CheckPending}
	}
	return readiness(apps.Replicated(d.r.Assigned().Job), server.Report(), func() error { return server.Admits(ctx) })
}

// readiness keeps the status of a member of a pair that admits clients, but has not reported. After the agent's start, the first
// report can take long on a busy machine, and a primary must serve meanwhile.
func readiness(isPaired bool, report failover.Report, admits func() error) check.Result {
	isUnknown := isPaired && report.State == failover.Silent
	if isPaired && !isUnknown && !report.Ready {
		return check.Result{Status: model.CheckCritical, Output: "it is not in sync yet"}
	}
	if err := admits(); err != nil {
		return check.Result{Status: model.CheckCritical, Output: err.Error()}
	}
	if isUnknown {
		return check.Result{Status: model.CheckPending}
	}
	return check.Result{Status: model.CheckPassing}
}

// reload has a running primary take new passwords and a new certificate, and reports whether it has. d may be nil.
func (d *database) reload(ctx context.Context, t *taskRun, changed []*model.Template) bool {
	if d == nil || d.t != t {
		return false
	}
	otherFile := slices.ContainsFunc(changed, func(f *model.Template) bool { return !slices.Contains(secretFiles, f.DestPath) })
	otherVariable := seq.Any(maps.Keys(t.templates.Env()), func(name string) bool { return !slices.Contains(secretVariables, name) })
	server := d.current.Load()
	if otherFile || otherVariable || server == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, secretsLimit)
	defer cancel()
	err := server.ApplySecrets(ctx)
	if err != nil {
		d.r.log.Debug("a database's server restarts for its new passwords", "cause", d.r.mask(err.Error()))
	}
	return err == nil
}

// newerEnv returns the passwords that a server has taken since its start, for the commands that run in its container. d may be nil.
func (d *database) newerEnv(t *taskRun) map[string]string {
	if d == nil || d.t != t {
		return nil
	}
	newer, started := map[string]string{}, t.running.handle.Config.Env
	for _, name := range secretVariables {
		if value := t.templates.Env()[name]; value != "" && value != started[name] {
			newer[name] = value
		}
	}
	return newer
}
