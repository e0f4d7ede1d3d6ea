package kubeapi

import (
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
)

const maxStatusBytes = 64 << 10

// addedStatus returns what a controller adds to a derived status, such as a condition of its own or the address of its load balancer.
func (q *request) addedStatus(next kinds.Object) ([]byte, error) {
	derived, err := q.viewOf(q.snap).Observed(q.res, q.viewName())
	if err != nil {
		return nil, err
	}
	if derived == nil {
		return nil, q.notFound()
	}
	added, observed := kinds.AddedStatus(next, derived)
	if len(observed) > 0 {
		q.warn("status: these fields stay as Steppe observes them: %s", strings.Join(observed, ", "))
	}
	if len(added) > maxStatusBytes {
		return nil, apierrors.NewRequestEntityTooLargeError(fmt.Sprintf("a controller may add %d bytes to a status", maxStatusBytes))
	}
	return added, nil
}
