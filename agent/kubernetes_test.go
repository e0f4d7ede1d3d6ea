package agent

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

const webService = `{"apiVersion":"v1","kind":"Service","metadata":{"name":"shop"},"spec":{"selector":{"app":"web"},"ports":[{"port":80}]}}`

const postIngress = "POST /apis/networking.k8s.io/v1/namespaces/default/ingresses"

// webIngress leads to webService, and so changes the job behind it.
func webIngress(name string) string {
	return kubeObject("networking.k8s.io/v1", "Ingress", `"name":"`+name+`"`, `,"spec":{"rules":[{"host":"`+name+`.test",
		"http":{"paths":[{"path":"/","pathType":"Prefix","backend":{"service":{"name":"shop","port":{"number":80}}}}]}}]}`)
}

func TestObjectsBecomeJobs(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+deploymentsPath+"?dryRun=All", deployment("web", "", ""))
	f.do(404, "GET "+deploymentsPath+"/web", "")
	created := f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	row := f.srv.store.Snapshot().Object(kube.Key{Namespace: "default", Group: kube.Apps, Kind: "Deployment", Name: "web"})
	if job := f.job("web"); job == nil || job.TaskGroups[0].Count != 2 || job.CreateIndex != row.CreateIndex {
		t.Fatalf("the job is %+v, and its object of index %d", job, row.CreateIndex)
	}
	f.expect(created, "spec.strategy.type", "RollingUpdate")
	f.do(409, "POST "+deploymentsPath, deployment("web", "", ""))

	// Neither writing back what was shown, nor a label, changes the job.
	f.do(200, "PUT "+deploymentsPath+"/web", f.do(200, "GET "+deploymentsPath+"/web", "").text())
	labelled := f.do(200, "MERGE "+deploymentsPath+"/web", `{"metadata":{"labels":{"tier":"front"}}}`)
	f.expect(labelled, "metadata.generation", "1")
	if version := f.job("web").Version; version != 0 {
		t.Errorf("the job has version %d", version)
	}

	f.want(200, rootSecret, "PUT /v1/job/web/scale", `{"Count":5,"Target":{"Group":"web"}}`)
	f.expect(f.do(200, "GET "+deploymentsPath+"/web", ""), "spec.replicas", "5")
	f.do(409, "PUT "+deploymentsPath+"/web", labelled.text())
	f.do(201, "POST "+inDefault+"services", webService)
	f.do(201, postIngress, webIngress("a"))
	if g := f.job("web").TaskGroups[0]; g.Count != 5 || !g.HasRoutes() || f.job("web").Meta["tier"] != "" {
		t.Errorf("with its Ingress, the job has %d instances, the services %q and the meta %v", g.Count, f.job("web").ServiceNames(), f.job("web").Meta)
	}
	f.expect(f.do(200, "MERGE "+deploymentsPath+"/web/scale", `{"spec":{"replicas":3}}`), "spec.replicas", "3")
	f.do(200, "APPLY "+deploymentsPath+"/web?fieldManager=test&force=true", deployment("web", "", ""))
	if count := f.job("web").TaskGroups[0].Count; count != 2 {
		t.Errorf("the manifest's count does not apply again: %d", count)
	}

	f.do(200, "DELETE "+inDefault+"services/shop", "")
	if names := f.job("web").ServiceNames(); len(names) > 0 {
		t.Errorf("the deleted Service stays as %q", names)
	}
	f.do(200, "DELETE "+deploymentsPath+"/web", "")
	if f.job("web") != nil {
		t.Error("the job outlives its Deployment")
	}
}

func TestObjectsComeInAnyOrder(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+inDefault+"services", webService)
	f.do(201, postIngress, webIngress("a"))
	waiting := f.do(201, "POST "+deploymentsPath, deployment("web", `,"args":["$(MODE)"],"envFrom":[{"configMapRef":{"name":"conf"}}]`, ""))
	f.mentions(waiting.warnings, "it waits for")
	f.mentions(waiting.at("status.conditions.*.message"), "$(MODE)")
	if f.job("web") != nil {
		t.Fatal("the job runs without its arguments")
	}
	f.do(201, "POST "+inDefault+"configmaps", kubeObject("v1", "ConfigMap", `"name":"conf"`, `,"data":{"MODE":"1"}`))
	job := f.job("web")
	if job == nil || !job.TaskGroups[0].HasRoutes() {
		t.Fatalf("with its ConfigMap, the job is %+v", job)
	}
	f.want(200, rootSecret, "PUT /v1/var/configmaps/conf", `{"Items":{"MODE":"1","MORE":"2"}}`)
	f.do(200, "DELETE "+inDefault+"configmaps/conf", "")
	if f.job("web").Version != job.Version {
		t.Error("a new key or deleting the ConfigMap has changed the job")
	}
}

func TestOtherJobsAreNotOverwritten(t *testing.T) {
	f := startFront(t)
	f.want(200, rootSecret, "PUT /v1/jobs", "{"+jobJSON("default", "mine", "")+"}")
	f.mentions(f.do(403, "POST "+deploymentsPath, deployment("mine", "", "")).at("message"), `a job "mine" exists`)

	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(200, "APPLY "+deploymentsPath+"/web?fieldManager=test", deployment("web", `,"args":["bad"]`, ""))
	f.want(200, rootSecret, "PUT /v1/job/web/revert", `{"JobID":"web","JobVersion":0}`)
	reverted := f.do(200, "GET "+deploymentsPath+"/web", "")
	f.expect(reverted, "spec.template.spec.containers.*.args", "")
	f.expect(reverted, "metadata.generation", "3")
	f.do(201, "POST "+inDefault+"services", webService)
	f.do(201, postIngress, webIngress("a"))
	if args := f.job("web").TaskGroups[0].Tasks[0].Config["args"]; args != nil {
		t.Errorf("the Ingress has undone the revert: %v", args)
	}

	f.want(200, rootSecret, "DELETE /v1/job/web", "")
	f.mentions(f.do(200, "MERGE "+deploymentsPath+"/web", `{"metadata":{"labels":{"a":"b"}}}`).warnings, "its job is stopped")
	if !f.job("web").Stop {
		t.Error("a label has started the job")
	}
	f.want(200, rootSecret, "PUT /v1/jobs", "{"+jobJSON("default", "web", "")+"}")
	f.mentions(f.do(403, postIngress, webIngress("b")).at("message"), "changed by other means")
}

func TestReplicasOfAnAutoscaledDeployment(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(201, "POST /apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers", kubeObject("autoscaling/v1", "HorizontalPodAutoscaler", `"name":"web"`,
		`,"spec":{"scaleTargetRef":{"apiVersion":"apps/v1","kind":"Deployment","name":"web"},`+
			`"minReplicas":1,"maxReplicas":6,"targetCPUUtilizationPercentage":50}`))
	f.expect(f.do(200, "MERGE "+deploymentsPath+"/web", `{"spec":{"replicas":5}}`), "spec.replicas", "5")
	f.mentions(f.do(200, "MERGE "+deploymentsPath+"/web", `{"spec":{"replicas":9}}`).warnings, "make it 6")
	f.do(200, "MERGE "+deploymentsPath+"/web/scale", `{"spec":{"replicas":0}}`)
	if group := f.job("web").TaskGroups[0]; group.Count != 0 {
		t.Errorf("scaled to zero, the group has the count %d", group.Count)
	}
}

func TestDeletedTokenSeesNoLaterObject(t *testing.T) {
	f := startFront(t)
	token := f.token("reader", `namespace "default" { policy = "read" }`)
	next := front{f.guarded, token.SecretID}.watch(deploymentsPath + "?watch=1")
	f.want(200, rootSecret, "DELETE /v1/acl/token/"+token.AccessorID, "")
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.expect(next(), "object.code", "403")
}

func TestConcurrentWritesOfObjectsAllCount(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(201, "POST "+inDefault+"services", webService)
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			f.send(postIngress, webIngress(fmt.Sprint("s", i))).Body.Close()
		})
	}
	wg.Wait()
	if n := len(f.job("web").TaskGroups[0].Services[1].Routes); n != 8 {
		t.Errorf("the job has %d of 8 routes", n)
	}
}

func TestBadObjectsGetKubernetesCodes(t *testing.T) {
	f := startFront(t)
	first := f.do(201, "POST "+inDefault+"configmaps", kubeObject("v1", "ConfigMap", `"name":"c"`, `,"data":{"a":"1"}`))
	f.do(200, "MERGE "+inDefault+"configmaps/c", `{"data":{"a":"2"}}`)
	f.do(201, "POST "+inDefault+"configmaps", kubeObject("v1", "ConfigMap", `"name":"other"`, ""))
	large := func(n int) string {
		return kubeObject("v1", "ConfigMap", `"name":"large"`, `,"data":{"a":"`+strings.Repeat("x", n)+`"}`)
	}
	for _, c := range []struct {
		status               int
		request, body, words string
	}{
		{400, "POST " + deploymentsPath + "?fieldValidation=Strict", deployment("web", `,"imag":"x"`, ""),
			`unknown field "spec.template.spec.containers[0].imag"`},
		{403, "POST " + deploymentsPath, deployment("web", `,"lifecycle":{"postStart":{"tcpSocket":{"port":80}}}`, ""),
			"spec.template.spec.containers[0].lifecycle.postStart.tcpSocket"},
		{422, "POST " + deploymentsPath, deployment("Web_1", "", ""), "metadata.name"},
		{409, "PUT " + inDefault + "configmaps/c", first.text(), "the object has been modified"},
		{422, "POST " + inDefault + "configmaps", large(1<<20 + 1), "1048576"},
		{413, "POST " + inDefault + "configmaps", large(4 << 20), "limit"},
		{404, "POST /apis/example.com/v1/widgets", "{}", "kubectl api-resources"},
		{404, "POST /apis/apps/v1/namespaces/nowhere/deployments", deployment("web", "", ""), `namespaces "nowhere" not found`},
		{400, "PUT " + inDefault + "configmaps/other", first.text(), "does not match the name on the URL"},
		{400, "POST " + deploymentsPath, "{", ""},
		{400, "GET " + inDefault + "pods?fieldSelector=spec.color%3Dred", "", "field label not supported"},
		{400, "GET " + inDefault + "pods?labelSelector=%21%21", "", "labelSelector"},
		{405, "PUT " + deploymentsPath, "{}", "not supported"},
	} {
		got := f.do(c.status, c.request, c.body)
		f.expect(got, "kind", "Status")
		f.mentions(got.at("message"), c.words)
	}
	f.mentions(f.do(201, "POST "+deploymentsPath, deployment("web", `,"imag":"x"`, `,"imagePullSecrets":[{"name":"s"}]`)).warnings,
		"unknown field", "spec.template.spec.imagePullSecrets: nodes pull")
}

func TestObjectsAreGuarded(t *testing.T) {
	f := startFront(t)
	const inShop, value = "/api/v1/namespaces/shop/", "hunter2-hunter2"
	secret := func(name string) string {
		return kubeObject("v1", "Secret", fmt.Sprintf(`"name":%q,"annotations":{"kubectl.kubernetes.io/last-applied-configuration":%q}`,
			name, value), `,"stringData":{"k":"`+value+`"}`)
	}
	f.do(201, "POST /api/v1/namespaces", kubeObject("v1", "Namespace", `"name":"shop"`, ""))
	f.do(201, "POST "+deploymentsPath, deployment("foreign", "", ""))
	for _, path := range []string{inDefault, inShop} {
		f.do(201, "POST "+path+"secrets", secret("open"))
		f.do(201, "POST "+path+"secrets", secret("closed"))
	}
	tenant := f.as("tenant", `namespace "shop" {
		policy = "write"
		variables {
			path "secrets/open*" { capabilities = ["read", "write", "list", "destroy"] }
			path "secrets/closed" { capabilities = ["write", "list"] }
		}
	}`)
	allDeployments, allSecrets := tenant.watch("/apis/apps/v1/deployments?watch=1"), tenant.watch("/api/v1/secrets?watch=1")
	f.expect(allSecrets(), "object.metadata.name", "open")
	for _, request := range []string{
		"GET " + deploymentsPath, "GET " + deploymentsPath + "/foreign", "GET " + deploymentsPath + "?watch=1",
		"DELETE " + deploymentsPath + "/foreign", "DELETE " + deploymentsPath,
		"MERGE " + deploymentsPath + "/foreign", "MERGE " + deploymentsPath + "/foreign/scale", "GET " + inDefault + "pods",
		"GET " + inDefault + "pods/x/log", "GET " + inDefault + "pods/x/exec",
		"GET " + inDefault + "secrets", "GET " + inDefault + "secrets/open", "GET " + inShop + "secrets/closed",
		"MERGE " + inShop + "secrets/closed", "DELETE " + inShop + "secrets/closed",
		"GET /api/v1/nodes", "GET /api/v1/namespaces/default", "MERGE /api/v1/namespaces/shop", "DELETE /api/v1/namespaces/shop",
	} {
		f.expect(tenant.do(403, request, "{}"), "reason", "Forbidden")
	}
	tenant.do(403, "POST "+deploymentsPath, deployment("web", "", ""))
	tenant.do(403, "POST "+definitions, widgetDefinition)
	tenant.do(400, "POST /apis/apps/v1/namespaces/shop/deployments",
		strings.Replace(deployment("web", "", ""), `"labels"`, `"namespace":"default","labels"`, 1))
	f.expect(tenant.do(200, "GET /api/v1/namespaces", ""), "items.*.metadata.name", "shop")
	f.expect(tenant.do(200, "GET /api/v1/secrets", ""), "items.*.data.k", base64.StdEncoding.EncodeToString([]byte(value)))

	f.do(200, "MERGE "+deploymentsPath+"/foreign", `{"spec":{"replicas":1}}`)
	f.do(200, "MERGE "+inShop+"secrets/closed", `{"stringData":{"more":"1"}}`)
	tenant.do(201, "POST /apis/apps/v1/namespaces/shop/deployments", deployment("own", "", ""))
	tenant.do(201, "POST "+inShop+"secrets", secret("open2"))
	f.expect(allDeployments(), "object.metadata.name", "own")
	f.expect(allSecrets(), "object.metadata.name", "open2")

	review := `{"apiVersion":"authorization.k8s.io/v1","kind":"SelfSubjectAccessReview","spec":{"resourceAttributes":{"verb":"create",` +
		`"group":"apps","resource":"deployments","namespace":%q}}}`
	for namespace, allowed := range map[string]string{"shop": "true", "default": "false"} {
		f.expect(tenant.do(201, "POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews", fmt.Sprintf(review, namespace)), "status.allowed", allowed)
	}
	front{f.guarded, ""}.do(401, "GET /apis", "")
	front{f.guarded, noSuchID}.do(401, "GET "+deploymentsPath, "")

	var snapshot bytes.Buffer
	must(f.srv.store.Snapshot().WriteTo(&snapshot))
	audit := must(os.ReadFile(f.audit.File.Path))
	for _, text := range []string{value, base64.StdEncoding.EncodeToString([]byte(value))} {
		if bytes.Contains(snapshot.Bytes(), []byte(text)) || bytes.Contains(audit, []byte(text)) {
			t.Errorf("the snapshot or the audit log has %q", text)
		}
	}
	f.mentions(string(audit), `"object":"Op=create Noun=secrets Name=open2","result":"ok"`, `Noun=deployments Name=foreign","result":"denied"`)
}

func TestWatchResumesWhereItWas(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+definitions, widgetDefinition)
	start := f.do(200, "GET "+widgets, "").at("metadata.resourceVersion")
	f.do(201, "POST "+widgets, widget(`"name":"w","labels":{"on":"yes"}`, 0))
	f.do(200, "MERGE "+widgets+"/w", `{"spec":{"size":1}}`)
	f.do(200, "MERGE "+widgets+"/w", `{"spec":{"size":1}}`) // no change, so no event
	f.do(200, "MERGE "+widgets+"/w", `{"metadata":{"labels":{"on":"no"}},"spec":{"size":2}}`)
	f.do(200, "MERGE "+widgets+"/w", `{"metadata":{"labels":{"on":"yes"}},"spec":{"size":3}}`)
	f.do(200, "DELETE "+widgets+"/w", "")
	f.do(201, "POST "+widgets, widget(`"name":"last","labels":{"on":"yes"}`, 9))
	// Each event comes from a new watch, which begins at the version of the one before.
	version := start
	for _, want := range []string{"ADDED 0", "MODIFIED 1", "DELETED 1", "ADDED 3", "DELETED 3", "ADDED 9"} {
		e := f.watch(widgets + "?watch=true&labelSelector=on%3Dyes&resourceVersion=" + version)()
		if got := e.at("type") + " " + e.at("object.spec.size"); got != want {
			t.Fatalf("after version %s comes %s, not %s", version, got, want)
		}
		version = e.at("object.metadata.resourceVersion")
	}
	next := f.watch(widgets + "?watch=true&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan")
	f.expect(next(), "object.metadata.name", "last")
	f.mentions(next().text(), "BOOKMARK", "k8s.io/initial-events-end")
	for _, unknown := range []string{"3", "99999998"} {
		f.expect(f.watch(widgets+"?watch=true&resourceVersion="+unknown)(), "object.code", "410")
	}
}

func TestCustomObjects(t *testing.T) {
	f := startFront(t)
	f.do(404, "GET "+widgets, "")
	f.do(201, "POST "+definitions, widgetDefinition)
	f.do(403, "POST "+definitions, strings.ReplaceAll(widgetDefinition, "widgets", "gadgets"))
	f.expect(f.do(200, "GET /apis/example.com/v1", ""), "resources.*.name", "widgets widgets/status")
	f.mentions(f.do(422, "POST "+widgets, widget(`"name":"w"`, -1)).at("message"), "spec.size")
	owner := f.do(201, "POST "+widgets, widget(`"name":"w","finalizers":["example.com/clean"]`, 1))
	reported := f.do(200, "MERGE "+widgets+"/w/status", `{"spec":{"size":7},"status":{"seen":1}}`)
	for path, want := range map[string]string{"spec.size": "1", "status.seen": "1", "metadata.generation": "1"} {
		f.expect(reported, path, want)
	}
	f.do(201, "POST "+deploymentsPath, strings.Replace(deployment("web", "", ""), `"labels"`, ownedBy(owner)+`,"labels"`, 1))

	f.do(200, "DELETE "+widgets+"/w", "")
	if f.do(200, "GET "+widgets+"/w", "").at("metadata.deletionTimestamp") == "" || f.job("web") == nil {
		t.Fatal("the finalizer does not hold the object and its dependent")
	}
	f.do(200, "MERGE "+widgets+"/w", `{"metadata":{"finalizers":null}}`)
	f.do(404, "GET "+widgets+"/w", "")
	f.awaitGone(deploymentsPath + "/web")

	for policy, stays := range map[string]bool{"Orphan": true, "Foreground": false} {
		name := strings.ToLower(policy)
		owner = f.do(201, "POST "+widgets, widget(`"name":"w"`, 1))
		f.do(201, "POST "+inDefault+"configmaps", kubeObject("v1", "ConfigMap", fmt.Sprintf(`"name":%q,%s`, name, ownedBy(owner)), ""))
		f.do(200, "DELETE "+widgets+"/w", `{"propagationPolicy":"`+policy+`"}`)
		f.awaitGone(widgets + "/w")
		left := f.do(map[bool]int{true: 200, false: 404}[stays], "GET "+inDefault+"configmaps/"+name, "")
		f.expect(left, "metadata.ownerReferences.*.name", "")
	}

	owner = f.do(201, "POST "+widgets, widget(`"name":"w"`, 1))
	f.do(201, "POST "+inDefault+"configmaps", kubeObject("v1", "ConfigMap", `"name":"owned",`+ownedBy(owner), ""))
	f.do(200, "DELETE "+definitions+"/widgets.example.com", "")
	f.awaitGone(definitions + "/widgets.example.com")
	f.do(404, "GET "+inDefault+"configmaps/owned", "")
	f.do(201, "POST "+definitions, widgetDefinition)
	f.expect(f.do(200, "GET "+widgets, ""), "items.*.metadata.name", "")
}

func TestDeletingANamespaceDeletesItsObjects(t *testing.T) {
	f := startFront(t)
	const shop = "/api/v1/namespaces/shop"
	f.do(201, "POST /api/v1/namespaces", kubeObject("v1", "Namespace", `"name":"shop","labels":{"team":"a"}`, ""))
	if meta := f.srv.store.Snapshot().Namespace("shop").Meta; len(meta) != 1 || meta["team"] != "a" {
		t.Errorf("the namespace has the meta %v", meta)
	}
	f.do(201, "POST /apis/apps/v1/namespaces/shop/deployments", deployment("web", "", ""))
	f.do(201, "POST "+shop+"/services", webService)
	f.want(200, rootSecret, "PUT /v1/var/secrets/plain?namespace=shop", `{"Items":{"k":"v"}}`)
	f.want(200, rootSecret, "PUT /v1/var/other?namespace=shop", `{"Items":{"k":"v"}}`)
	f.expect(f.do(200, "GET "+shop+"/secrets", ""), "items.*.metadata.name", "plain")

	f.mentions(f.do(409, "DELETE "+shop, "").at("message"), `such as "other"`)
	f.want(204, rootSecret, "DELETE /v1/var/other?namespace=shop", "")
	f.do(200, "MERGE "+shop+"/services/shop", `{"metadata":{"finalizers":["a.b/c"]}}`)
	f.do(200, "DELETE "+shop, "")
	f.until("the namespace names the finalizer", func() bool {
		return strings.Contains(f.do(200, "GET "+shop, "").at("status.conditions.*.message"), "a.b/c")
	})
	f.mentions(f.do(403, "MERGE "+shop, `{"metadata":{"finalizers":null}}`).at("message"), "Service shop")
	f.do(403, "POST "+shop+"/configmaps", kubeObject("v1", "ConfigMap", `"name":"late"`, ""))
	f.do(200, "MERGE "+shop+"/services/shop", `{"metadata":{"finalizers":null}}`)
	f.awaitGone(shop)
	f.do(403, "DELETE /api/v1/namespaces/"+model.DefaultNamespace, "")
}

func TestNamespaceEndsAfterItsLastObstacle(t *testing.T) {
	f := startFront(t)
	const shop = "/api/v1/namespaces/shop"
	f.do(201, "POST /api/v1/namespaces", kubeObject("v1", "Namespace", `"name":"shop","finalizers":["a.b/c"]`, ""))
	f.do(200, "DELETE "+shop, "")
	f.until("only the other finalizer is left", func() bool { return f.do(200, "GET "+shop, "").at("metadata.finalizers.*") == "a.b/c" })
	f.want(400, rootSecret, "PUT /v1/apply/commit?namespace=shop",
		`{"Put":[{"Kind":"ServiceAccount","Name":"late","Manifest":"{\"kind\":\"ServiceAccount\",\"metadata\":{\"name\":\"late\"}}"}]}`)

	says(t, f.want(500, rootSecret, "PUT /v1/jobs", "{"+jobJSON("shop", "late", "")+"}"), "is being deleted")

	f.want(200, rootSecret, "PUT /v1/var/other?namespace=shop", `{"Items":{"k":"v"}}`)
	f.do(200, "MERGE "+shop, `{"metadata":{"finalizers":null}}`)
	f.expect(f.do(200, "GET "+shop, ""), "status.phase", "Terminating")
	f.until("the namespace says what holds it", func() bool {
		return strings.Contains(f.do(200, "GET "+shop, "").at("status.conditions.*.message"), "has variables")
	})
	f.want(204, rootSecret, "DELETE /v1/var/other?namespace=shop", "")
	f.awaitGone(shop)
}
