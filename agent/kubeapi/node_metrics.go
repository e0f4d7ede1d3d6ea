package kubeapi

import (
	"net/http"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/steppe-project/steppe/agent/kubeapi/rbac"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/kubestatus"
)

// nodeMetrics is the subresource that a role grants for a kubelet's port. A node asks for it with the token of each scrape.
const nodeMetrics = "metrics"

// permitScrape answers that question.
func (q *request) permitScrape() error {
	if err := q.authorize("get"); err != nil {
		return err
	}
	q.w.WriteHeader(http.StatusNoContent)
	return nil
}

// proxyNode serves nodes/NAME/proxy/metrics and the pages below it, which work also for a node that has not opened the kubelet's port.
func (q *request) proxyNode() error {
	if q.r.Method != http.MethodGet {
		return apierrors.NewMethodNotSupported(q.res.GroupResource(), q.r.Method)
	}
	if err := q.authorize("get"); err != nil {
		return err
	}
	node := q.viewOf(q.snap).Node(q.name)
	if node == nil {
		return q.notFound()
	}
	const ownSegments = 5 // api/v1/nodes/NAME/proxy
	segments := strings.Split(strings.Trim(q.r.URL.Path, "/"), "/")
	asked := &msg.KubeletMetricsRequest{NodeID: node.ID, Path: "/" + strings.Join(segments[ownSegments:], "/")}
	page, err := msg.ClientKubeletMetrics.Call(q.ctx, q.cfg.Servers, asked)
	if err != nil {
		return err
	}
	return q.sendDocument(kubestatus.MetricsType, page.Text, nil)
}

// serveOwnMetrics answers the scrape of the API server. All servers share its address, so their counters cannot be shown here.
func (q *request) serveOwnMetrics() error {
	text := "# TYPE kubernetes_build_info gauge\n" +
		`kubernetes_build_info{major="1",minor="` + minorVersion + `",git_version="v1.` + minorVersion + `.0"} 1` + "\n"
	return q.sendDocument(kubestatus.MetricsType, []byte(text), nil)
}

// warnOfClosedKubelets tells the author of a role for scraping nodes that no node can be scraped.
func (q *request) warnOfClosedKubelets(o *rbac.Object) {
	scrapes := func(r rbacv1.PolicyRule) bool { return slices.Contains(r.Resources, "nodes/"+nodeMetrics) }
	if q.res.Namespaced || !slices.ContainsFunc(o.Rules, scrapes) {
		return
	}
	for n := range q.snap.Nodes(state.Range{}) {
		if n.Attributes[msg.AttrKubeletMetrics] != "" {
			return
		}
	}
	q.warn("nodes/metrics: container metrics are at port %d only on nodes whose agent has: client { kubelet_metrics = true }", msg.KubeletPort)
}
