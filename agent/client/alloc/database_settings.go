package alloc

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	pgdata "github.com/steppe-project/steppe/drivers/storage/postgres"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica/failover"
	"github.com/steppe-project/steppe/model/standing"
)

// dataOf finds the volume that has the server's data.
func (d *database) dataOf(given *attach.Task) (pgdata.Settings, error) {
	for _, m := range given.Mounts {
		if dir, within := strings.CutPrefix(d.t.task.Env["PGDATA"]+"/", m.TaskPath+"/"); within && m.TaskPath != "" {
			return pgdata.Settings{Volume: m.HostPath, Dir: "./" + dir, HasReplica: apps.Replicated(d.r.Assigned().Alloc.Job)}, nil
		}
	}
	return pgdata.Settings{}, errors.New("the data is in no volume")
}

// lastStart returns when the task has last started, and whether its last end was a crash.
func (d *database) lastStart(ctx context.Context) (at time.Time, crashed bool, err error) {
	err = d.r.ask(ctx, func() {
		at, crashed = d.t.status.StartedAt, standing.LastCrash(&model.TaskState{Events: d.t.history}) != ""
	})
	return at, crashed, err
}

// Install implements preparer. It brings the last good settings back if the server could not start with its present ones. Trouble with
// that does not keep the server from another try.
func (d *database) Install(ctx context.Context, p *startPlan) error {
	started, crashed, err := d.lastStart(ctx)
	if err != nil {
		return err
	}
	if !crashed {
		started = time.Time{}
	}
	data, err := d.dataOf(p.attached.Task(p.task.Name))
	if err == nil {
		err = data.Prepare(started)
	}
	if err != nil {
		d.r.log.Warn("cannot check the settings of a database's server", "error", err)
	}
	return nil
}

// confirmSettings waits until the server runs, keeps its settings as the last good ones, and tells of any that were rejected.
func (d *database) confirmSettings(server *Database, in *instance, given *attach.Task) {
	_ = server.Watch(server.Life, func(r failover.Report) error { // it ends with the server, or with io.EOF
		if r.Health != "" {
			return io.EOF
		}
		return nil
	})
	started, _, err := d.lastStart(server.Life)
	if err != nil || server.Life.Err() != nil {
		return
	}
	var rejected []string
	data, err := d.dataOf(given)
	if err == nil {
		rejected, err = data.Confirm(started)
	}
	if err != nil {
		d.r.log.Warn("cannot keep the settings with which a database's server has started", "error", err)
	}
	if len(rejected) > 0 {
		names := d.r.mask(alert.Line(strings.Join(seq.Abridge(rejected, 10), ", "), alert.MaxText/2))
		d.r.notify(d.t.index, in, standing.SettingsRejected, "could not start with its new settings, and runs with the last good ones. "+
			"It lacks the changes of "+names+", which are in "+pgdata.RejectedFile+
			". Repeat or reset them with ALTER SYSTEM, in steppe db shell -admin, and restart it")
	}
}

// whyNotRestart says why a running task would not start again with its settings, or returns "". d may be nil.
func (d *database) whyNotRestart(ctx context.Context, task string) string {
	if d == nil || task != "" && task != d.t.task.Name {
		return ""
	}
	if server := d.current.Load(); server != nil {
		return server.TrySettings(ctx)
	}
	return ""
}
