package httpapi

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// targetGroup is an entry of Prometheus' HTTP service discovery.
type targetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

var notInLabel = lazy.Regexp(`[^a-zA-Z0-9_]`)

// prometheusTargets has the instances that are not ready too, since their metrics, or their silence, tell why.
func (s *Server) prometheusTargets(q *request) (any, error) {
	r := &msg.ServiceQuery{QueryOptions: q.query}
	r.Namespace = cmp.Or(r.Namespace, model.AllNamespaces)
	out, err := callRead(q, &msg.ServiceInstances, r)
	tag, groups := q.param("tag"), []targetGroup{}
	for _, instance := range out.Registrations {
		hasPort := instance.Address != "" && instance.Port != 0
		if hasPort && (tag == "" || slices.Contains(instance.Tags, tag)) {
			groups = append(groups, targetOf(instance))
		}
	}
	return groups, err
}

func targetOf(r *model.ServiceRegistration) targetGroup {
	const meta = "__meta_steppe_"
	labels := map[string]string{
		"namespace": r.Namespace, "service": r.ServiceName,
		meta + "job": r.JobID, meta + "alloc_id": r.AllocID, meta + "node_id": r.NodeID, meta + "datacenter": r.Datacenter,
		meta + "ready": strconv.FormatBool(r.Ready()), meta + "tags": "," + strings.Join(r.Tags, ",") + ",",
	}
	for _, key := range seq.SortedKeys(r.Meta) {
		labels[meta+"meta_"+notInLabel().ReplaceAllString(key, "_")] = r.Meta[key]
	}
	return targetGroup{Targets: []string{net.JoinHostPort(r.Address, strconv.Itoa(r.Port))}, Labels: labels}
}
