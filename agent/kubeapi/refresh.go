package kubeapi

import (
	"context"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// Follow updates the jobs that use a ConfigMap or Secret, after the Steppe variable that holds its values was written. before
// is the variable's earlier value, or nil.
func (f *Front) Follow(ctx context.Context, key kube.Key, before *model.SealedVariable, writer msg.ObjectsWriter) error {
	q := (&collector{Front: f, ctx: ctx, snap: f.cfg.Store.Snapshot()}).requestFor(key)
	q.writer, q.replaced, q.party = writer, before, key.Namespace
	if due, err := q.refreshIsDue(); !due {
		return err
	}
	release, err := q.takeTurn(q.turns.writes, "writes")
	if err != nil {
		return err
	}
	defer release()
	return q.attempt(q.follow)
}

// follow updates the jobs that use a ConfigMap or Secret to match its current set of keys.
func (q *request) follow() error {
	if due, err := q.refreshIsDue(); !due {
		return err
	}
	current, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	if current != nil {
		_, err = q.save("update", kinds.Copy(current), current)
	}
	return err
}

// needs reports whether a workload must be converted again after the request's ConfigMap or Secret has changed. That is so if
// the workload was waiting for it, or if its job's templates refer to keys of the previous version.
func (q *request) needs(o *kube.Object) bool {
	job := q.snap.Job(q.namespace, o.Job)
	return strings.Contains(o.Waiting, strconv.Quote(q.name)) || q.replaced != nil && job != nil && job.TemplatesContain(`"`+q.replaced.Path+"/")
}

func (q *request) refreshIsDue() (bool, error) {
	row := q.snap.Object(q.key())
	if row == nil {
		return seq.Any(q.snap.ObjectsIn(q.namespace), q.needs), nil
	}
	current, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	if err != nil {
		return false, err
	}
	now, err := q.res.Row(current, row)
	return !kube.SameManifest(row.Manifest, now.Row.Manifest), err
}
