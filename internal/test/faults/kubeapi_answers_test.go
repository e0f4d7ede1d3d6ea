package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"
	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/internal/test/tier"
)

const (
	deploymentsPath = "/apis/apps/v1/namespaces/NS/deployments"
	policiesPath    = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
	bindingsPath    = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings"
	// No node matches this pod, so that nothing starts.
	idlePod        = `{"nodeSelector":{"none":"x"},"containers":[{"name":"c","image":"i:1","resources":{"requests":{"cpu":"50m","memory":"%s"}}}]}`
	idleDeployment = `{"metadata":{"name":"%s"},"spec":{"replicas":2,"selector":{"matchLabels":{"app":"%[1]s"}},
		"template":{"metadata":{"labels":{"app":"%[1]s"}},"spec":` + idlePod + `}}}`
)

// TestKubernetesAnswers has what operators expect of the API, and needs no pod to run.
func TestKubernetesAnswers(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Loopback)
	a := s.Agent("n1", bothRoles)
	a.Start()
	s.Await("the agent is ready", Patience, func() error { return a.Nodes(1) })
	s.Await("the feature level", Patience, func() error { _, err := a.CLI("operator", "feature", "activate"); return err })
	u := tenant{Agent: a}
	u.in("watched").watchesOverWebSocket()
	u.in("scaled").restsAtZero()
	u.in("restored").dropsRestoredPods()
	u.in("kept").keepsWhatWasWritten()
	u.in("judged").enforcesPolicies()
	u.in("busy").writesSideBySide()
}

// says fails unless the answer to a request has a status and a text.
func (u tenant) says(want int, request, body, text string) {
	u.site.t.Helper()
	if status, answer := u.send(request, body); status != want || !strings.Contains(answer, text) {
		u.site.t.Fatalf("%s: got %d, want %d with %q: %s", request, status, want, text, answer)
	}
}

func (u tenant) watchesOverWebSocket() {
	url := strings.Replace(u.URL(), "http", "ws", 1) + "/api/v1/namespaces/" + u.namespace + "/secrets?watch=true"
	conn, resp, err := (&websocket.Dialer{NetDialContext: u.site.dial}).Dial(url, nil)
	if err != nil {
		u.site.t.Fatal(err, resp)
	}
	defer resp.Body.Close()
	defer conn.Close()
	must(0, conn.SetReadDeadline(time.Now().Add(Patience)))
	u.do(201, "POST /api/v1/namespaces/NS/secrets", `{"metadata":{"name":"a"}}`)
	for _, want := range []string{"ADDED", "DELETED"} {
		var event struct{ Type string }
		if err := conn.ReadJSON(&event); err != nil || event.Type != want {
			u.site.t.Fatalf("got %+v and %v, want %s", event, err, want)
		}
		u.send("DELETE /api/v1/namespaces/NS/secrets/a", "")
	}
}

func (u tenant) restsAtZero() {
	u.do(201, "POST "+deploymentsPath, fmt.Sprintf(idleDeployment, "worker", "64Mi"))
	u.do(201, "POST /apis/autoscaling/v2/namespaces/NS/horizontalpodautoscalers",
		`{"metadata":{"name":"h"},"spec":{"maxReplicas":5,"scaleTargetRef":{"apiVersion":"apps/v1","kind":"Deployment","name":"worker"}}}`)
	for _, count := range []int{0, 1, 0} {
		u.do(200, "MERGE "+deploymentsPath+"/worker/scale", fmt.Sprintf(`{"spec":{"replicas":%d}}`, count))
		var job struct {
			TaskGroups []struct{ Count, Scaling any }
		}
		resp := must(u.open("GET /v1/job/worker?namespace=NS", ""))
		must(0, errors.Join(json.NewDecoder(resp.Body).Decode(&job), resp.Body.Close()))
		if g := job.TaskGroups[0]; g.Count != float64(count) || (g.Scaling == nil) != (count == 0) {
			u.site.t.Fatalf("after scaling to %d: %+v", count, g)
		}
	}
}

func (u tenant) dropsRestoredPods() {
	const pods = "/api/v1/namespaces/NS/pods"
	pod := `{"metadata":{"name":"%s","labels":{"app":%q%s}},"spec":` + idlePod + `}`
	u.do(201, "POST "+pods, fmt.Sprintf(pod, "by-hand", "web", "", "64Mi"))
	u.do(201, "POST "+pods, fmt.Sprintf(pod, "of-another", "api", `,"pod-template-hash":"abc"`, "64Mi"))
	u.do(201, "POST "+pods, fmt.Sprintf(pod, "restored", "web", `,"pod-template-hash":"abc"`, "64Mi"))
	u.do(201, "POST "+deploymentsPath, fmt.Sprintf(idleDeployment, "web", "64Mi"))
	u.site.Await("the restored pod is gone", Patience, func() error { return u.try(404, "GET "+pods+"/restored", "") })
	u.do(200, "GET "+pods+"/by-hand", "")
	u.do(200, "GET "+pods+"/of-another", "")
}

func (u tenant) keepsWhatWasWritten() {
	const binary = `"binaryData":{"text":"aGVsbG8="}`
	u.do(201, "POST "+configMapsPath, `{"metadata":{"name":"c","finalizers":["kubernetes.io/pvc-protection","snapshot.storage.kubernetes.io/x"]},`+binary+`}`)
	u.do(200, "DELETE "+configMapsPath+"/c", "")
	u.says(200, "GET "+configMapsPath+"/c", "", binary)
	u.says(200, "GET "+configMapsPath+"/c", "", `"finalizers":["snapshot.storage.kubernetes.io/x"]`)
}

func (u tenant) enforcesPolicies() {
	const (
		policy = `{"metadata":{"name":"small"},"spec":{"paramKind":{"apiVersion":"v1","kind":"ConfigMap"},
			"matchConstraints":{"resourceRules":[{"apiGroups":[""],"apiVersions":["v1"],"operations":["CREATE"],"resources":["pods"]}]},
			"matchConditions":[{"name":"all","expression":"namespaceObject.metadata.name == 'judged'"}],
			"variables":[{"name":"unused","expression":"object.none"},{"name":"most","expression":"quantity(params.data.most)"}],
			"validations":[{"expression":"%s","messageExpression":"'more than ' + params.data.most"}]}}`
		within  = "object.spec.containers.all(c, !quantity(c.resources.requests.memory).isGreaterThan(variables.most))"
		binding = `{"metadata":{"name":"b"},"spec":{"policyName":"small","validationActions":["Deny"],
			"paramRef":{"name":"limits","parameterNotFoundAction":"Deny"}}}`
	)
	create := func(status int, name, memory, text string) {
		u.site.t.Helper()
		u.says(status, "POST "+deploymentsPath, fmt.Sprintf(idleDeployment, name, memory), text)
	}
	u.says(422, "POST "+policiesPath, fmt.Sprintf(policy, "authorizer.x"), "undeclared reference")
	u.do(201, "POST "+policiesPath, fmt.Sprintf(policy, within))
	create(201, "unbound", "2Gi", "")
	u.do(201, "POST "+bindingsPath, binding)
	create(403, "a", "64Mi", "no params found")
	u.do(201, "POST "+configMapsPath, `{"metadata":{"name":"limits"},"data":{"most":"1Gi"}}`)
	create(201, "a", "64Mi", "")
	create(403, "b", "2Gi", "ValidatingAdmissionPolicy 'small' with binding 'b' denied request: more than 1Gi")
	u.says(422, "POST /api/v1/namespaces/NS/pods", `{"metadata":{"name":"p"},"spec":`+fmt.Sprintf(idlePod, "2Gi")+`}`, "more than 1Gi")

	u.do(200, "APPLY "+policiesPath+"/small?fieldManager=m&force=true", `{"apiVersion":"admissionregistration.k8s.io/v1","kind":"ValidatingAdmissionPolicy",`+
		fmt.Sprintf(policy, "lists.range(9999).all(a, lists.range(9999).all(b, a + b >= 0))")[1:])
	create(403, "c", "64Mi", "resulted in error")
	u.do(200, "MERGE "+bindingsPath+"/b", `{"spec":{"validationActions":["Warn"]}}`)
	create(201, "c", "64Mi", "")
}

// writesSideBySide has many callers patch one ConfigMap and create others, while workloads are written. Each list shows the last values.
func (u tenant) writesSideBySide() {
	const callers, rounds = 8, 10
	u.do(201, "POST "+configMapsPath, `{"metadata":{"name":"shared","labels":{"kind":"shared"}},"data":{"first":"old"}}`)
	var writers errgroup.Group
	for caller := range callers {
		writers.Go(func() (err error) {
			for i := range rounds {
				name := fmt.Sprintf("own-%d-%d", caller, i)
				err = errors.Join(err, u.try(201, "POST "+configMapsPath, `{"metadata":{"name":"`+name+`"},"data":{"a":"b"}}`),
					u.try(200, "MERGE "+configMapsPath+"/shared", `{"data":{"`+name+`":"set"}}`))
				if caller == 0 {
					err = errors.Join(err, u.try(201, "POST /apis/apps/v1/namespaces/NS/deployments", fmt.Sprintf(idleDeployment, fmt.Sprint("w", i), "10Mi")))
				}
			}
			return err
		})
	}
	must(0, writers.Wait())
	list := func(query string) string {
		resp := must(u.open("GET "+configMapsPath+query, ""))
		defer resp.Body.Close()
		return string(must(io.ReadAll(resp.Body)))
	}
	for range 2 { // the second comes from the cache
		all, shared := list(""), list("?labelSelector=kind%3Dshared")
		if strings.Count(all, `"a":"b"`) != callers*rounds || strings.Count(shared, `:"set"`) != callers*rounds || strings.Contains(shared, `"a":"b"`) {
			u.site.t.Fatalf("a write is missing, or the selector is ignored:\n%s\n%s", all, shared)
		}
	}
	u.do(200, "PUT /v1/var/configmaps/shared?namespace=NS", `{"Items":{"first":"new"}}`)
	if all := list(""); !strings.Contains(all, `"first":"new"`) {
		u.site.t.Errorf("the list lacks what var put has written: %s", all)
	}
}
