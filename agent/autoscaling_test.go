package agent

import (
	"strings"
	"testing"
)

func TestAutoscalingOverHTTP(t *testing.T) {
	t.Parallel()
	g, _ := startWithNode(t)
	g.place("other", "hidden")
	job := func(scaling string) string {
		return `{"Job":{"ID":"web","TaskGroups":[{"Name":"g","Scaling":{"Min":1,"Max":5,` + scaling + `},
			"Tasks":[{"Name":"t","Driver":"exec","Config":{"command":"/bin/true"}}]}]}}`
	}
	if text := g.want(500, rootSecret, "PUT /v1/jobs", job(`"Metrics":[{"Name":"queue","Query":"q","Value":1}]`)); !strings.Contains(text,
		"no Prometheus to ask") {
		t.Errorf("a query without Prometheus: %s", text)
	}
	g.want(200, rootSecret, "PUT /v1/jobs", job(`"Schedules":[{"From":"00:00","To":"24:00","Min":3}]`))
	reader := g.token("reader", `namespace "default" { policy = "read" }`).SecretID
	await(t, "the schedule to raise the count", func() bool {
		text := g.want(200, reader, "GET /v1/job/web/autoscaling", "")
		return strings.Contains(text, `"Count":3`) && strings.Contains(text, "asks for at least 3")
	})
	g.want(404, reader, "GET /v1/job/hidden/autoscaling", "")
	g.want(403, reader, "GET /v1/job/hidden/autoscaling?namespace=other", "")
	g.want(403, "", "GET /v1/job/web/autoscaling", "")
	if text := g.want(200, rootSecret, "GET /v1/scaling/policies", ""); strings.Contains(text, "web") {
		t.Errorf("another autoscaler would take the policy for its own: %s", text)
	}
}
