package kubeapi

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// refreshPath ends the path of a ConfigMap or Secret for a POST that older command lines send after var put. Discovery does not list it.
const refreshPath = "refresh"

func (q *request) refresh() error {
	q.subresource = ""
	if err := q.authorize("update"); err != nil {
		return err
	}
	if err := q.attempt(q.follow); err != nil {
		return err
	}
	return q.send(http.StatusOK, metav1.Status{TypeMeta: coreType("Status"), Status: metav1.StatusSuccess})
}

// Follow updates the jobs of a ConfigMap or Secret whose variable was written. before is its earlier value, or nil.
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

// follow brings the jobs that use a ConfigMap or Secret in line with the keys that its variable has now.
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

// needs reports whether a workload waits for the request's ConfigMap or Secret, or has the keys of its replaced variable in its job.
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
