package kubeapi

import (
	"net/http"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// refreshPath ends the path of a ConfigMap or Secret for a POST that only steppe var put sends. Discovery does not list it.
const refreshPath = "refresh"

// refresh brings the jobs that use a ConfigMap or Secret in line with the keys that its variable has now.
func (q *request) refresh() error {
	q.subresource = ""
	if err := q.authorize("update"); err != nil {
		return err
	}
	due, err := q.refreshIsDue()
	if err != nil {
		return err
	}
	if !due { // which a token that may only write the variable learns too
		return q.send(http.StatusOK, metav1.Status{TypeMeta: coreType("Status"), Status: metav1.StatusSuccess})
	}
	return q.write("update", func(current kinds.Object) (kinds.Object, error) {
		if current == nil {
			return nil, q.notFound()
		}
		return kinds.Copy(current), nil
	})
}

func (q *request) refreshIsDue() (bool, error) {
	row := q.snap.Object(q.key())
	if row == nil {
		return seq.Any(q.snap.ObjectsIn(q.namespace), func(o *kube.Object) bool { return strings.Contains(o.Waiting, strconv.Quote(q.name)) }), nil
	}
	current, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	if err != nil {
		return false, err
	}
	now, err := q.res.Row(current, row)
	return !kube.SameManifest(row.Manifest, now.Row.Manifest), err
}
