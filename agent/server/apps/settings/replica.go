package settings

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/tenancy"
)

// setReplica gives the renewed job of a database a replica, or removes that.
func (d *draft) setReplica(job *model.Job, wanted bool) error {
	if !apps.IsPostgres(job) {
		return invalid("only postgres can have a replica. %s can have a standby: steppe volume set -standby %s",
			job.ID, hint.InNamespace(d.namespace, volumeName(job.ID)))
	}
	if wanted == apps.Replicated(job) {
		return nil
	}
	if !wanted {
		replicas.Disable(job)
		d.because("no replica")
		d.note("%s restarts, and its replica's data is deleted.", job.ID)
		return nil
	}
	if err := d.checkReplica(job); err != nil {
		return err
	}
	replicas.Enable(job)
	d.because("with a replica")
	if d.Servers != nil && d.Servers() < 3 {
		d.warn("the cluster has fewer than three servers. The replica of %s has every commit, but takes over only while all servers run, "+
			"and commits wait if it is lost together with a server", job.ID)
	}
	return nil
}

// checkRollout refuses a change of a PostgreSQL database whose server would not start again, and one of a pair during a takeover, or
// if the switch that it causes would lose something unasked.
func (d *draft) checkRollout(ctx context.Context, job *model.Job) error {
	p, now := d.snap.Pair(d.namespace, job.ID), d.snap.Job(d.namespace, job.ID)
	if !apps.IsPostgres(now) {
		return nil
	}
	isPair := p != nil && apps.Replicated(now)
	same, err := message.SameSpec(now, job)
	switch {
	case err != nil || same:
		return err
	case isPair && p.Promoting:
		return conflict("the replica of %s is taking over: wait until it serves", job.ID)
	case d.force:
		return nil
	}
	if a := d.snap.DatabaseServer(d.namespace, job.ID); a != nil {
		if why := replicas.TrySettings(ctx, d.Node(a.NodeID), a); why != "" {
			return conflict("%s is left running, because it would not start again: %s. To go on anyway, give -force", job.ID, why)
		}
	}
	if !isPair || !apps.Replicated(job) {
		return nil
	}
	return replicas.CheckLoss(ctx, d.Caller, d.namespace, job.ID, "-force")
}

// checkReplica says why a database cannot have a replica.
func (d *draft) checkReplica(job *model.Job) error {
	ns := cmp.Or(d.snap.Namespace(d.namespace), &tenancy.Namespace{})
	pool := cmp.Or(job.NodePool, ns.Pool())
	nodes := slices.Collect(seq.Filter(d.snap.Nodes(state.Range{}), func(n *model.Node) bool {
		return n.Ready() && (n.NodePool == pool || pool == model.AllNodePool)
	}))
	volumes := d.snap.VolumesNamed(d.namespace, volumeName(job.ID))
	switch version := job.Meta[apps.MetaVersion]; {
	case !postgres.Supported(version):
		return invalid("a replica needs PostgreSQL %d or later, and %s is %s: see steppe db upgrade", postgres.MinVersion, job.ID, version)
	case len(nodes) < 2:
		return conflict("a replica needs two machines that take work, and the node pool %s has %d: add one with steppe join", pool, len(nodes))
	case !d.snap.MeshConfig().InUse():
		return conflict("a replica reaches its primary over the cluster's network: turn that on with steppe network enable")
	case serverOf(job).Task.Config["entrypoint"] != nil || slices.Contains([]string{"", "."}, apps.DataDir(job)):
		return conflict("the job of %s was edited to have another entrypoint or data directory, so it cannot have a replica", job.ID)
	case len(volumes) > 1 || len(volumes) == 1 && !volumes[0].Managed():
		return conflict("a replica needs %s to be one volume that Steppe has made: see steppe volume list", volumeName(job.ID))
	case len(volumes) == 1 && volumes[0].Policy.StandbyEvery() > 0:
		return conflict("%s has a standby, which the replica replaces. First run: steppe volume set -standby=false %s",
			job.ID, hint.InNamespace(d.namespace, volumes[0].Name))
	}
	return nil
}

func replicaWarning(r *apps.Replication) string {
	if r.InSync {
		return r.Problem
	}
	return "its replica CANNOT TAKE OVER, because " + r.Problem
}

// describeLog adds the times to which a database can be restored, and its last trial restore.
func describeLog(snap *state.Snapshot, job *model.Job, d *apps.Database) {
	if !apps.IsPostgres(job) || snap.BackupConfig() == nil {
		return
	}
	d.Windows = snap.RestoreWindows(job.Namespace, job.ID)
	if l := snap.OpenLog(job.Namespace, job.ID); l != nil && l.Check.At != 0 {
		d.Check = &l.Check
	}
}
