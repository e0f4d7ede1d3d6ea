package table

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/internal/seq"
)

var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// printed returns the row of an object named x, which is an hour old, with "|" between its cells.
func printed(t *testing.T, res *kinds.Resource, fields string) string {
	t.Helper()
	o := res.New()
	text := fmt.Sprintf(`{"kind":%q,"metadata":{"name":"x","creationTimestamp":"2026-01-01T11:00:00Z"},%s}`, res.Kind, fields)
	if err := json.Unmarshal([]byte(text), o); err != nil {
		t.Fatal(err)
	}
	_, cells := Of(res)
	return strings.Join(seq.Map(cells(o, now), func(cell any) string { return fmt.Sprint(cell) }), "|")
}

// An object whose manifest cannot be read is empty, and must be printed too.
func TestEveryCellFitsItsColumn(t *testing.T) {
	for _, res := range kinds.Builtin() {
		columns, cellsOf := Of(res)
		cells := cellsOf(res.New(), now)
		if len(cells) != len(columns) {
			t.Fatalf("%s: the cells %v for %v", res.Kind, cells, columns)
		}
		for i, c := range columns {
			if _, number := cells[i].(int64); number != (c.Type == "integer") {
				t.Errorf("%s: %s is of type %s, and has a %T", res.Kind, c.Name, c.Type, cells[i])
			}
		}
	}
}

func TestWideColumns(t *testing.T) {
	columns, _ := Of(kinds.Lookup("", "Pod"))
	narrow := seq.Select(columns, func(c metav1.TableColumnDefinition) bool { return c.Priority == 0 })
	if got := seq.Map(narrow, func(c metav1.TableColumnDefinition) string {
		return c.Name + c.Format
	}); fmt.Sprint(got) != "[Namename Ready Status Restarts Age]" {
		t.Errorf("got %v", got)
	}
}

func TestRows(t *testing.T) {
	const template = `"selector":{"matchLabels":{"app":"x"}},"template":{"spec":{"containers":[{"name":"a","image":"a:1"},{"name":"b","image":"b:1"}]}}`
	for _, c := range []struct{ group, kind, fields, want string }{
		{"", "Pod", `"spec":{"nodeName":"n","containers":[{},{}]},"status":{"phase":"Running","podIP":"10.0.0.1","containerStatuses":[{"ready":true},` +
			`{"restartCount":3,"state":{"waiting":{"reason":"CrashLoopBackOff"}},"lastState":{"terminated":{"finishedAt":"2026-01-01T11:59:55Z"}}}]}`,
			"x|1/2|CrashLoopBackOff|3 (5s ago)|60m|10.0.0.1|n|<none>|<none>"},
		{"", "Pod",
			`"spec":{"initContainers":[{}],"containers":[{}]},"status":{"initContainerStatuses":[{"restartCount":1,` +
				`"state":{"terminated":{"exitCode":1,"reason":"Error"}}}]}`,
			"x|0/1|Init:Error|1|60m|<none>|<none>|<none>|<none>"},
		{"apps", "Deployment", `"spec":{"replicas":3,` + template + `},"status":{"readyReplicas":2,"updatedReplicas":3,"availableReplicas":1}`,
			"x|2/3|3|1|60m|a,b|a:1,b:1|app=x"},
		{"apps", "StatefulSet", `"spec":{"replicas":3,` + template + `}`, "x|0/3|60m|a,b|a:1,b:1"},
		{"batch", "Job", `"spec":{` + template + `},"status":{"succeeded":1,"startTime":"2026-01-01T11:00:00Z",` +
			`"conditions":[{"type":"Complete","status":"True","lastTransitionTime":"2026-01-01T11:00:07Z"}]}`, "x|Complete|1/1|7s|60m|a,b|a:1,b:1|app=x"},
		{"batch", "CronJob", `"spec":{"schedule":"@daily","suspend":true},"status":{"active":[{}],"lastScheduleTime":"2026-01-01T11:59:00Z"}`,
			"x|@daily|<none>|True|1|60s|60m|<none>|<none>|<none>"},
		{"autoscaling", "HorizontalPodAutoscaler", `"spec":{"maxReplicas":4,"scaleTargetRef":{"kind":"Deployment","name":"web"},"metrics":[` +
			`{"resource":{"name":"cpu","target":{"averageUtilization":50}}},{"pods":{"target":{"averageValue":"10"}}}]},` +
			`"status":{"currentReplicas":2,"currentMetrics":[{},{"pods":{"current":{"averageValue":"2500m"}}}]}`,
			"x|Deployment/web|cpu: <unknown>/50%, 2500m/10|1|4|2|60m"},
		{"", "Service",
			`"spec":{"type":"LoadBalancer","clusterIP":"240.96.0.1","selector":{"app":"x"},"ports":[{"port":80,"nodePort":30080,"protocol":"TCP"}]}`,
			"x|LoadBalancer|240.96.0.1|<pending>|80:30080/TCP|60m|app=x"},
		{"", "Endpoints", `"subsets":[{"addresses":[{"ip":"a"},{"ip":"b"}],"ports":[{"port":1},{"port":2}]}]`, "x|a:1,a:2,b:1 + 1 more...|60m"},
		{"networking.k8s.io", "Ingress", `"spec":{"tls":[{}],"rules":[{"host":"a.example"}]}`, "x|<none>|a.example||80, 443|60m"},
		{"", "Event", `"type":"Warning","reason":"Failed","message":"no","involvedObject":{"kind":"Pod","name":"p"},"lastTimestamp":"2026-01-01T11:59:50Z"`,
			"10s|Warning|Failed|pod/p|||no|60m|1|x"},
		{"", "ResourceQuota", `"status":{"hard":{"pods":"3","limits.cpu":"2","requests.memory":"1Gi"},"used":{"pods":"1","limits.cpu":"500m"}}`,
			"x|pods: 1/3, requests.memory: 0/1Gi|limits.cpu: 500m/2|60m"},
		{"", "Secret", `"type":"Opaque","data":{"a":"Yg=="}`, "x|Opaque|1|60m"},
	} {
		if got := printed(t, kinds.Lookup(c.group, c.kind), c.fields); got != c.want {
			t.Errorf("%s: got %s, want %s", c.kind, got, c.want)
		}
	}
}

func TestCustomColumns(t *testing.T) {
	const fields = `"spec":{"size":3,"on":true,"tags":["a"],"empty":null},"status":{"conditions":[{"type":"Other"},{"type":"Ready","status":"True"}]}`
	res := &kinds.Resource{Group: "example.com", Version: "v1", Kind: "Pod", Custom: &kinds.Custom{}}
	if got := printed(t, res, fields); got != "x|60m" {
		t.Errorf("without columns: got %s", got)
	}
	for _, c := range []struct{ kind, path, want string }{
		{"integer", ".spec.size", "3"},
		{"number", ".spec.size", "3"},
		{"string", ".spec.size", "3"},
		{"boolean", ".spec.on", "true"},
		{"string", ".spec.tags", `["a"]`},
		{"string", `.status.conditions[?(@.type=="Ready")].status`, "True"},
		{"date", ".metadata.creationTimestamp", "60m"},
		{"integer", ".spec.on", "<nil>"},
		{"string", ".spec.missing.deeper", "<nil>"},
		{"string", ".spec.empty", "<nil>"},
		{"string", ".spec.tags[7]", "<nil>"},
		{"string", ".spec[", "<invalid>"},
	} {
		res.Custom.Columns = []kinds.Column{{Name: "C", Type: c.kind, JSONPath: c.path}}
		if got := printed(t, res, fields); got != "x|"+c.want {
			t.Errorf("%s as %s: got %s, want x|%s", c.path, c.kind, got, c.want)
		}
	}
}
