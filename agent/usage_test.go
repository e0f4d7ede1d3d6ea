package agent

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

func TestUsageIsGuarded(t *testing.T) {
	t.Parallel()
	g, node := startWithNode(t)
	ours := g.place("default", "web")
	theirs := g.place("other", "hidden")
	report := &msg.UsageReportRequest{NodeProof: msg.NodeProof{NodeID: ownNode, SecretID: nodeSecret}}
	for _, a := range []*model.Allocation{ours, theirs} {
		report.Report.Tasks = append(report.Report.Tasks, usage.TaskSample{AllocID: a.ID, Task: "t", Values: usage.Values{usage.CPU: 123}})
	}
	report.Report.Ingress = &usage.IngressReport{}
	for namespace, id := range map[string]string{"default": "shop", "other": "hidden-shop"} {
		g.want(200, rootSecret, "PUT /v1/jobs",
			fmt.Sprintf(`{"Job":{"Namespace":%q,"ID":%q,"TaskGroups":[{"Name":"g","Networks":[{"DynamicPorts":[{"Label":"http"}]}],
			"Services":[{"Name":"s","PortLabel":"http","Routes":[{"Hosts":[%[2]q]}]}],"Tasks":[{"Name":"t","Driver":"exec",`+
				`"Config":{"command":"/bin/true"}}]}]}}`, namespace, id))
		route := usage.RouteID{Namespace: namespace, JobID: id, Service: "s", Address: id + "/"}
		report.Report.Ingress.Routes = append(report.Report.Ingress.Routes, usage.RouteSample{ID: route, Rates: usage.RouteRates{Requests: 456}})
	}
	must(msg.UsageReport.Call(t.Context(), node, report))
	report.NodeID = noSuchID
	if _, err := msg.UsageReport.Call(t.Context(), node, report); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("a report for another node: %v", err)
	}

	reader := g.token("reader", `namespace "default" { policy = "read" }`).SecretID
	for secret, groups := range map[string]int{reader: 1, rootSecret: 2} {
		text := g.want(200, secret, "GET /v1/usage/groups?namespace=*", "")
		if strings.Count(text, `"CPU":123`) != groups || strings.Contains(text, "hidden") != (groups == 2) {
			t.Errorf("want %d groups: %s", groups, text)
		}
		text = g.want(200, secret, "GET /v1/usage/routes?namespace=*", "")
		if strings.Count(text, `"Requests":456`) != 2*groups || strings.Contains(text, "hidden") != (groups == 2) {
			t.Errorf("want a route and a sum for %d groups: %s", groups, text)
		}
	}
	g.want(200, reader, "GET /v1/usage/groups?job=web", "")
	g.want(404, reader, "GET /v1/usage/groups?job=hidden", "")
	g.want(400, reader, "GET /v1/usage/groups?job=hidden&namespace=*", "")
	g.want(400, reader, "GET /v1/usage/groups?since=60d", "")
	g.want(400, reader, "GET /v1/usage/groups?points=-1", "")
	g.want(403, reader, "GET /v1/usage/groups?namespace=other", "")
	g.want(403, reader, "GET /v1/usage/allocation/"+theirs.ID, "")
	g.want(403, reader, "GET /v1/usage/nodes", "")
	g.want(403, reader, "GET /v1/usage/nodes?sum=true", "")
	g.want(200, rootSecret, "GET /v1/usage/nodes?sum=true", "")
	g.want(400, rootSecret, "GET /v1/usage/nodes?sum=true&since=1m", "")
	g.want(403, "", "GET /v1/usage/groups", "")
	g.want(404, reader, "GET /v1/usage/routes?job=hidden-shop", "")
	g.want(403, reader, "GET /v1/usage/routes?namespace=other", "")
	g.want(403, "", "GET /v1/usage/routes", "")
	if text := g.want(200, g.token("nodes", `node { policy = "read" }`).SecretID, "GET /v1/usage/nodes", ""); !strings.Contains(text, ownNode) {
		t.Errorf("the node is missing: %s", text)
	}
}
