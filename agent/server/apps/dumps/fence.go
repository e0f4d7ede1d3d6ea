package dumps

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	pg "github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/transfer"
)

// A database is closed by rules in its pg_hba.conf. Unlike a read-only default or a limit on connections, they also hold for apps that
// are the superuser. They are part of the data, so they outlast restarts and a restore of the cluster's state, and neither a dump nor
// a base backup carries them. Nor does the log, so each member of a pair gets them. What runs inside the server, such as pg_cron, is
// stopped by a read-only default, and the comparison finds whatever overrides that.

// editFence defines edit, which puts marked lines before and after those of a file in the data directory, in place of earlier ones.
const editFence = `cd "$PGDATA"
mark='` + pg.ClosedMark + `'
edit() {
  cp -p "$1" "$1.steppe"
  { printf "$2"; grep -av "$mark\$" "$1"; printf "$3"; } >"$1.steppe"
  sync "$1.steppe"
  mv "$1.steppe" "$1"
  sync .
}
`

const (
	reload = psql + ` -o /dev/null -c 'SELECT pg_reload_conf()'`
	// The method md5 also takes passwords that are stored for SCRAM.
	raiseFence = editFence + `edit pg_hba.conf "host all postgres 127.0.0.1/32 md5 $mark\nhost all all all reject $mark\n" ''
edit postgresql.conf '' "default_transaction_read_only = on $mark\n"
` + reload
	lowerFence = editFence + "edit pg_hba.conf '' ''\nedit postgresql.conf '' ''\n" + reload
)

// endSessions spares those that ship the log and make backups. The first query finds rules that the server would not load, or
// that it reads from another file.
const endSessions = `SELECT 'its rules for logins are not those of its pg_hba.conf, or have an error'
	WHERE NOT EXISTS (SELECT FROM pg_hba_file_rules WHERE line_number = 2 AND auth_method = 'reject')
	OR EXISTS (SELECT FROM pg_hba_file_rules WHERE error IS NOT NULL);
SELECT 'it has the prepared transaction ' || gid FROM pg_prepared_xacts;
SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
	WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() AND NOT ` + pg.OwnSession

// eachServer runs a script in every running instance of the database, even if it fails in one. The primary goes first, because its
// pg_hba.conf is copied to the replica some time after they differ.
func (r *restore) eachServer(ctx context.Context, script string) error {
	failure := r.run(ctx, command{script: script})
	for a := range r.op.Snapshot().AllocsByJob(r.job.Namespace, r.job.ID) {
		if a.ClientStatus == model.ClientRunning && a.DesiredStatus == model.DesiredRun && (r.alloc == nil || a.ID != r.alloc.ID) {
			member := *r.container
			member.alloc, member.node = a, r.handlers.cfg.Node(a.NodeID)
			err := member.run(ctx, command{script: script})
			failure = cmp.Or(failure, err)
		}
	}
	return r.ifDisconnected(failure)
}

// copyLoginRules gives the new database those of the old one, which a dump lacks. Otherwise it might admit whom the old one refuses.
func (u *upgrade) copyLoginRules(ctx context.Context) error {
	for _, file := range []string{"pg_ident.conf", "pg_hba.conf"} {
		rules, err := u.old.lines(ctx, command{script: `exec cat "$PGDATA/$1"`, args: []string{file}})
		if err != nil {
			return err
		}
		const replace = `cd "$PGDATA"; cp -p "$1" "$1.steppe"; cat >"$1.steppe"; sync "$1.steppe"; mv "$1.steppe" "$1"; sync .`
		if err := u.run(ctx, command{script: replace, args: []string{file}, in: remoteexec.Text(strings.Join(rules, "\n") + "\n")}); err != nil {
			return err
		}
	}
	wrong, err := u.sql(ctx, "SELECT error FROM pg_hba_file_rules WHERE error IS NOT NULL;\nSELECT pg_reload_conf() \\g /dev/null")
	if err == nil && len(wrong) > 0 {
		err = conflict("the new server does not accept the pg_hba.conf of %s, so nothing was changed: %s", u.old.job.ID, wrong[0])
	}
	return err
}

// awaitReplica waits until the database's replica, if it is to have one, has every commit.
func (r *restore) awaitReplica() error {
	if pair := r.op.Snapshot().Pair(r.job.Namespace, r.job.ID); apps.Replicated(r.job) && (pair == nil || pair.Mode != replica.InSync) {
		return operations.Wait("waiting for the replica of %s to be in sync: see steppe db list", r.job.ID)
	}
	return nil
}

// close returns once nothing but the container's own superuser can reach the data.
func (r *restore) close(ctx context.Context) error {
	if err := r.eachServer(ctx, postgresLogin+raiseFence); err != nil {
		return err
	}
	rows, err := r.sql(ctx, endSessions)
	switch {
	case err != nil:
		return err
	case len(rows) != 1:
		return fmt.Errorf("%s cannot be closed, because %s", r.job.ID, strings.Join(rows[:max(0, len(rows)-1)], ", and "))
	case rows[0] != "0":
		return operations.Wait("waiting for the sessions of %s to end", r.job.ID)
	}
	// Without this, recovery from a crash would advance the sequences, and so fail the comparison.
	_, err = r.sql(ctx, "CHECKPOINT")
	return err
}

// open undoes close. A replica that is away, or is being copied, may have the closed files, so it is awaited.
func (r *restore) open(ctx context.Context) error {
	if r.job.Stop {
		return fmt.Errorf("%s is stopped, and still closed: steppe db reopen %s", r.job.ID, r.here())
	}
	var pending error
	if pair := r.op.Snapshot().Pair(r.job.Namespace, r.job.ID); pair != nil && pair.Replica.VolumeID != "" {
		pending = r.awaitReplica()
	}
	if err := r.eachServer(ctx, postgresLogin+lowerFence); err != nil {
		return err
	}
	if err := r.op.Say(ctx, "%s is open again.", r.job.ID); err != nil {
		return err
	}
	return pending
}

func (h *Handlers) reopenKind() operations.Kind {
	start := func(ctx context.Context, op *operations.Run) error { return h.cfg.Settings.Retire(ctx, op, "") }
	return operations.Kind{
		Name: transfer.KindReopen, StartsTasks: true, Needs: msg.DatabaseReopen.Needs,
		Goal: operations.SubjectServes,
		Steps: []operations.Step{
			{Name: "start", Run: start},
			{Name: "open", Run: h.step((*restore).open), Limit: startLimit},
		},
	}
}

func (h *Handlers) startReopen(ctx context.Context, req *msg.NameRequest) (*msg.OperationResponse, error) {
	if err := h.cfg.Settings.CheckReopen(ctx, req.RequestNamespace(), req.Name); err != nil {
		return nil, err
	}
	op, err := h.cfg.Driver.Start(ctx, operations.Request{
		Kind: transfer.KindReopen, Namespace: req.RequestNamespace(), Subject: req.Name, RequestID: req.RequestID,
		Holds: []string{operation.HoldJob(req.Name)}, Data: progress{},
	})
	return &msg.OperationResponse{Operation: op}, err
}
