package timerestore

import (
	"context"
	"strings"

	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// A copy has the subscriptions that its original had at the time, whatever became of them. If it connected to a publisher, it would
// take rows that the rightful subscriber then never gets. So every copy starts without a network, and gets one when they are disabled.

// disableSubscriptions prints a line for each one.
const disableSubscriptions = `databases=$(sql -c 'SELECT DISTINCT subdbid FROM pg_subscription WHERE subenabled')
for oid in $databases; do
  PGDATABASE=$(sql -d postgres -c "SELECT datname FROM pg_database WHERE oid = $oid")
  sql -v oid="$oid" <<'END'
SELECT format('ALTER SUBSCRIPTION %I DISABLE', subname), 'SELECT 1' FROM pg_subscription WHERE subenabled AND subdbid = :oid \gexec
END
done`

// readyServer returns the copy's instance once that admits logins. A script would fail in one that is starting again.
func (h *Handlers) readyServer(ctx context.Context, run *operations.Run, p *progress) (*model.Allocation, error) {
	a := run.Snapshot().DatabaseServer(run.Namespace, p.Name)
	if a == nil {
		return nil, run.WaitForStart(p.Name, "waiting for %s to start", p.Name)
	}
	return a, h.cfg.Databases.AwaitLogin(ctx, run, p.Name)
}

// run runs a script in a database's server.
func (h *Handlers) run(ctx context.Context, a *model.Allocation, script string) (string, error) {
	out := remoteexec.Output{Limit: 1 << 20}
	command := remoteexec.Command{Task: apps.MainTask(a.Job.TaskGroups[0]).Name, Args: remoteexec.Shell(script), Out: &out}
	err := remoteexec.Run(ctx, h.cfg.Node(a.NodeID), a, command)
	return strings.TrimSpace(string(out.Bytes)), err
}

func (h *Handlers) unsubscribe(ctx context.Context, run *operations.Run, p *progress) error {
	a, err := h.readyServer(ctx, run, p)
	if err != nil {
		return err
	}
	disabled, err := h.run(ctx, a, postgres.Login()+disableSubscriptions)
	if err != nil || disabled == "" {
		return err
	}
	return run.Say(ctx, "The subscriptions of %s are disabled, so that it takes no rows away from another subscriber.", p.Name)
}

// open gives the copy its network.
func (h *Handlers) open(ctx context.Context, run *operations.Run, p *progress) error {
	if err := h.write(ctx, run, p, p.clone(run.ID)); err != nil {
		return err
	}
	for a := range run.Snapshot().AllocsByJob(run.Namespace, p.Name) {
		if !a.ClientTerminal() && settings.IsSealed(a.Job) {
			return operations.Wait("waiting for %s to restart with a network", p.Name)
		}
	}
	return h.awaitServer(ctx, run, p)
}
