package agent

import (
	"fmt"
	"strings"
	"testing"
)

func TestRulesAndScaleOfACustomKind(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+definitions, strings.NewReplacer(
		`"status":{}`, `"status":{},"scale":{"specReplicasPath":".spec.size","statusReplicasPath":".status.seen"}`,
		`"minimum":0`, `"x-kubernetes-validations":[{"rule":"self >= oldSelf","message":"it cannot shrink"},{"rule":"self % 2 == 1"}]`,
	).Replace(widgetDefinition))
	f.mentions(f.do(422, "POST "+widgets, widget(`"name":"a"`, 2)).at("message"), "spec.size", "self % 2 == 1")
	f.do(201, "APPLY "+widgets+"/a?fieldManager=m", "\ufeffapiVersion: example.com/v1\r\nkind: Widget\r\nmetadata: {name: a}\r\nspec:\r\n  size: 3\r\n")
	f.mentions(f.do(422, "MERGE "+widgets+"/a/scale", `{"spec":{"replicas":1}}`).at("message"), "it cannot shrink")
	f.expect(f.do(200, "MERGE "+widgets+"/a/scale", `{"spec":{"replicas":5}}`), "spec.replicas", "5")
	f.expect(f.do(200, "GET "+widgets+"/a", ""), "spec.size", "5")
	f.mentions(f.do(200, "GET /openapi/v2", "").text(), `"com.example.v1.Widget"`, `"$ref":"#/definitions/io.k8s.api.core.v1.PodSpec"`)
}

func TestPagesAreOfOneState(t *testing.T) {
	f := startFront(t)
	const path, template = inDefault + "podtemplates", `"template":{"spec":{"containers":[{"name":"c","image":"i"}]}}`
	for _, name := range []string{"a", "b", "c"} {
		f.do(201, "POST "+path, `{"metadata":{"name":"`+name+`"},`+template+`}`)
	}
	first := f.do(200, "GET "+path+"?limit=2", "")
	f.expect(first, "items.*.metadata.name", "a b")
	f.do(200, "DELETE "+path+"/c", "")
	f.do(201, "POST "+path, `{"metadata":{"name":"d"},`+template+`}`)
	second := f.do(200, "GET "+path+"?limit=2&continue="+first.at("metadata.continue"), "")
	f.expect(second, "items.*.metadata.name", "c")
	f.expect(second, "metadata.resourceVersion", first.at("metadata.resourceVersion"))
	f.expect(second, "metadata.continue", "")
}

func TestControllersWriteStatusesAndEvents(t *testing.T) {
	f := startFront(t)
	const web = deploymentsPath + "/web"
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	written := f.do(200, "MERGE "+web+"/status", `{"spec":{"replicas":9},"status":{"readyReplicas":9,"conditions":[{"type":"Scanned","status":"True"}]}}`)
	f.mentions(written.warnings, "readyReplicas")
	after := f.do(200, "MERGE "+web, `{"metadata":{"annotations":{"a":"b"}}}`)
	f.mentions(after.at("status.conditions.*.type"), "Available", "Scanned")
	f.expect(after, "spec.replicas", "2")
	f.expect(after, "status.readyReplicas", "")

	f.mentions(f.do(422, "MERGE "+web, `{"spec":{"strategy":{"type":"Recreate"}}}`).at("message"), "rollingUpdate")

	const events = "/apis/events.k8s.io/v1/namespaces/default/events"
	f.do(201, "POST "+events, `{"metadata":{"name":"e"},"note":"scanned","regarding":{"name":"web"}}`)
	f.expect(f.do(200, "MERGE "+events+"/e", `{"series":{"count":2}}`), "note", "scanned")
	f.expect(f.do(200, "GET "+inDefault+"events/e", ""), "involvedObject.name", "web")
}

func TestResourceQuotaAndLimitRange(t *testing.T) {
	f := startFront(t)
	const quota = inDefault + "resourcequotas"
	f.do(201, "POST "+quota, `{"metadata":{"name":"q"},"spec":{"hard":{"requests.memory":"300Mi","secrets":"0"}}}`)
	f.mentions(f.do(403, "POST "+inDefault+"secrets", `{"metadata":{"name":"s"}}`).at("message"), "exceeded quota: q")
	f.mentions(f.do(403, "POST "+deploymentsPath, deployment("web", "", "")).at("message"), "must specify requests.memory")
	f.do(201, "POST "+inDefault+"limitranges", `{"metadata":{"name":"l"},"spec":{"limits":[{"type":"Container","max":{"memory":"100Mi"}}]}}`)
	f.mentions(f.do(403, "POST "+deploymentsPath, deployment("web", `,"resources":{"limits":{"memory":"101Mi"}}`, "")).at("message"), "maximum memory")
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(200, "MERGE "+deploymentsPath+"/web/scale", `{"spec":{"replicas":3}}`)
	f.mentions(f.do(403, "MERGE "+deploymentsPath+"/web/scale", `{"spec":{"replicas":4}}`).at("message"), "from 300Mi to 400Mi")

	t.Log("a namespace above its quota can shrink, and its team cannot lift the quota")
	f.do(200, "MERGE "+quota+"/q", `{"spec":{"hard":{"requests.memory":"1Mi"}}}`)
	f.do(200, "MERGE "+deploymentsPath+"/web/scale", `{"spec":{"replicas":2}}`)
	f.mentions(f.do(200, "GET "+quota+"/q", "").at("status.used"), "200Mi")
	f.as("team", `namespace "default" { policy = "write" }`).do(403, "DELETE "+quota+"/q", "")
}

func TestAutoscalerUsesAnAdapter(t *testing.T) {
	f := startFront(t)
	const services, scalers = "/apis/apiregistration.k8s.io/v1/apiservices", "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
	adapter := f.do(201, "POST "+services, `{"metadata":{"name":"v1beta1.external.metrics.k8s.io"},
		"spec":{"group":"external.metrics.k8s.io","version":"v1beta1","service":{"namespace":"default","name":"adapter"}}}`)
	f.expect(adapter, "status.conditions.*.status", "False")
	f.mentions(f.do(200, "GET /apis", "").at("groups.*.name"), "external.metrics.k8s.io")
	f.do(503, "GET /apis/external.metrics.k8s.io/v1beta1/namespaces/default/queue", "")
	f.as("team", `namespace "other" { policy = "write" }`).do(403, "GET /apis/external.metrics.k8s.io/v1beta1/namespaces/default/queue", "")

	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(201, "POST "+scalers, `{"metadata":{"name":"web"},"spec":{"maxReplicas":5,"scaleTargetRef":{"kind":"Deployment","name":"web"},"metrics":[
		{"type":"External","external":{"metric":{"name":"s0-queue","selector":{"matchLabels":{"a":"b"}}},
		"target":{"type":"AverageValue","averageValue":"5"}}}]}}`)
	f.do(200, "DELETE "+services+"/v1beta1.external.metrics.k8s.io", "")
	f.expect(f.do(200, "GET "+services, ""), "items.*.metadata.name", "v1beta1.metrics.k8s.io")
	f.do(200, "MERGE "+deploymentsPath+"/web", `{"spec":{"minReadySeconds":5}}`)
	if got, want := f.job("web").TaskGroups[0].Scaling.Metrics[0].Query, "external.metrics.k8s.io/s0-queue?labelSelector=a%3Db"; got != want {
		t.Errorf("query = %q, want %q", got, want)
	}
}

func TestIngressServesWhatCertManagerRenews(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(201, "POST "+inDefault+"services", `{"metadata":{"name":"web"},"spec":{"selector":{"app":"web"},"ports":[{"port":80}]}}`)
	f.do(201, "POST /apis/networking.k8s.io/v1/namespaces/default/ingresses", `{"metadata":{"name":"web","annotations":{"cert-manager.io/issuer":"i"}},
		"spec":{"tls":[{"secretName":"tls"}],"rules":[{"host":"a.test"}],"defaultBackend":{"service":{"name":"web","port":{"number":80}}}}}`)
	served := func() bool { return strings.Contains(reply{body: f.job("web")}.text(), "secrets/tls") }
	f.do(201, "POST "+inDefault+"secrets",
		`{"metadata":{"name":"tls","annotations":{"cert-manager.io/certificate-name":"c"}},"stringData":{"tls.crt":"a","tls.key":"b"}}`)
	if served() {
		t.Error("a certificate that nothing renews is served")
	}
	names := strings.NewReplacer("example.com", "cert-manager.io", "widget", "certificate", "Widget", "Certificate")
	f.do(201, "POST "+definitions, names.Replace(widgetDefinition))
	f.do(201, "POST /apis/cert-manager.io/v1/namespaces/default/certificates", `{"metadata":{"name":"c"}}`)
	f.do(200, "MERGE "+inDefault+"secrets/tls", `{"stringData":{"tls.crt":"renewed"}}`)
	if !served() {
		t.Error("the renewed certificate is not served")
	}
}

func TestOwnerWaitsOnlyForBlockingDependents(t *testing.T) {
	f := startFront(t)
	const path = inDefault + "configmaps"
	owner := f.do(201, "POST "+path, `{"metadata":{"name":"owner"}}`)
	f.do(201, "POST "+path, `{"metadata":{"name":"held","finalizers":["example.com/keep"],`+ownedBy(owner)+`}}`)
	f.do(200, "DELETE "+path+"/owner?propagationPolicy=Foreground", "")
	f.awaitGone(path + "/owner")
	f.mentions(f.do(200, "GET "+path+"/held", "").text(), "deletionTimestamp")
}

func TestJobScaleKeepsToResourceQuotas(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(201, "POST "+inDefault+"resourcequotas", `{"metadata":{"name":"q"},"spec":{"hard":{"pods":"3"}}}`)
	to := func(count int) string {
		return fmt.Sprintf(`{"Count":%d,"Target":{"Group":%q}}`, count, f.job("web").TaskGroups[0].Name)
	}
	says(t, f.want(403, rootSecret, "POST /v1/job/web/scale", to(4)), "exceeded quota: q")
	f.want(200, rootSecret, "POST /v1/job/web/scale", to(3))
	f.do(200, "MERGE "+inDefault+"resourcequotas/q", `{"spec":{"hard":{"pods":"1"}}}`)
	f.want(200, rootSecret, "POST /v1/job/web/scale", to(2)) // a step towards the quota
}

func TestPodNeedsItsRuntimeClass(t *testing.T) {
	f := startFront(t)
	const pods = "POST /api/v1/namespaces/default/pods"
	pod := kubeObject("v1", "Pod", `"name":"p"`, `,"spec":{"runtimeClassName":"safe","containers":[{"name":"c","image":"nginx:1"}]}`)
	f.mentions(f.do(403, pods, pod).at("message"), `RuntimeClass "safe" not found`)
	f.do(201, "POST /apis/node.k8s.io/v1/runtimeclasses", kubeObject("node.k8s.io/v1", "RuntimeClass", `"name":"safe"`, `,"handler":"runsc"`))
	f.do(201, pods, pod)
}

func TestContainerMetricsNeedAManagementToken(t *testing.T) {
	f := startFront(t)
	reader := f.as("reader", `node { policy = "write" }`+"\n"+`operator { policy = "write" }`+"\n"+`namespace "default" { policy = "write" }`)
	for _, path := range []string{"metrics", "proxy/metrics/cadvisor"} {
		reader.do(403, "GET /api/v1/nodes/n1/"+path, "")
	}
	const roles = "POST /apis/rbac.authorization.k8s.io/v1/clusterroles"
	role := kubeObject("rbac.authorization.k8s.io/v1", "ClusterRole", `"name":"r"`,
		`,"rules":[{"apiGroups":[""],"resources":["nodes/metrics"],"verbs":["get"]}]`)
	f.mentions(reader.do(201, roles, role).warnings, "client { kubelet_metrics = true }")
	f.do(201, "POST /apis/rbac.authorization.k8s.io/v1/clusterrolebindings", kubeObject("rbac.authorization.k8s.io/v1", "ClusterRoleBinding", `"name":"r"`,
		`,"roleRef":{"kind":"ClusterRole","name":"r"},"subjects":[{"kind":"ServiceAccount","name":"default","namespace":"default"}]`))
	account := front{f.guarded, f.do(201, "POST "+inDefault+"serviceaccounts/default/token", "{}").at("status.token")}
	f.mentions(account.do(403, "GET /api/v1/nodes/n1/metrics", "").at("message"), "could not grant that")
}
