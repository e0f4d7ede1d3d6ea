package settings

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// loginPatience bounds one attempt to log in.
const loginPatience = 20 * time.Second

// logins has for each engine a script that logs in as the user $1 to the database $2, with $password.
var logins = map[string]string{
	"postgres": `PGPASSWORD=$password exec psql -Xw -h 127.0.0.1 -U "$1" -d "$2" -c ''`,
	"mariadb":  `MYSQL_PWD=$password exec mariadb -h 127.0.0.1 -u "$1" -e 'DO 1' "$2"`,
	"valkey":   `[ "$(REDISCLI_AUTH=$password valkey-cli ping)" = PONG ]`,
}

// AwaitLogin is a step of an operation. It waits until apps reach a database, and it accepts the password of its variable. A job
// from an earlier version is first renewed, because it would keep the password that its data has.
func (h *Handlers) AwaitLogin(ctx context.Context, run *operations.Run, name string) error {
	var password string
	err := h.edit(ctx, run, func(d *draft) error {
		v, err := d.variable(ctx, passwordPath(name))
		if err != nil {
			return err
		}
		password = v.Items[itemPassword]
		return d.renewIfOld(d.snap.Job(d.namespace, name))
	})
	snap := run.Snapshot()
	job := snap.Job(run.Namespace, name)
	switch {
	case err != nil || job == nil:
		return err
	case job.Stop:
		return run.Say(ctx, "%s is stopped, and takes the password of its apps when it starts.", name)
	}
	explain := "see steppe explain " + hint.InNamespace(job.Namespace, name)
	a := seq.Find(snap.AllocsByJob(job.Namespace, name), func(a *model.Allocation) bool {
		return isServing(snap, a) && a.Job.Meta[apps.MetaTuned] != ""
	})
	if a == nil {
		return run.WaitForStart(name, "waiting for %s to start: %s", name, explain)
	}
	if err := h.logIn(ctx, a, password); err != nil {
		return operations.Wait("waiting for %s to accept its password (%v): %s", name, err, explain)
	}
	if err := h.AwaitReachable(ctx, run, a); err != nil {
		return err
	}
	return run.Say(ctx, "%s runs, and accepts its password.", name)
}

// AwaitReachable is for a step of an operation. A database's name leads nowhere until its check has passed and the nodes know of that.
func (*Handlers) AwaitReachable(ctx context.Context, run *operations.Run, a *model.Allocation) error {
	if !verdict.Reported(a).Reaches(verdict.Passing) {
		return operations.Wait("waiting for %s to pass its health check", a.JobID)
	}
	return run.AwaitNodes(ctx)
}

// isServing reports whether apps may reach an instance of a database, and its server has started. Its check may need the login.
func isServing(snap *state.Snapshot, a *model.Allocation) bool {
	serving := verdict.Reported(a)
	return snap.MayServe(a) && serving.Reaches(verdict.Started) && serving.Code != verdict.Warming
}

func (d *draft) renewIfOld(job *model.Job) error {
	if job == nil || job.Meta[apps.MetaTuned] != "" {
		return nil
	}
	next, err := d.renewDatabase(job)
	if err == nil {
		d.register(next)
	}
	return err
}

// logIn logs in to a database as its apps do. It also demands that the container has the password, because the data of older
// databases lets anybody in on the loopback address.
func (h *Handlers) logIn(ctx context.Context, a *model.Allocation, password string) error {
	ctx, cancel := context.WithTimeout(ctx, loginPatience)
	defer cancel()
	engine := a.Job.Meta[apps.MetaDatabase]
	own := engines[engine].password
	if engine == "postgres" && !hasOwner(a.Job) {
		own = engines[engine].superuser
	}
	user, database := apps.LoginOf(a.Job)
	script := `set -e; password=$(cat); [ "$password" = "$` + own + `" ] || { echo it has not restarted yet >&2; exit 1; }` + "\n" + logins[engine]
	return remoteexec.Run(ctx, h.Node(a.NodeID), a, remoteexec.Command{
		Task: serverOf(a.Job).Task.Name, Args: remoteexec.Shell(script, user, database), In: remoteexec.Text(password),
	})
}
