package agent

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

const hookConfigurations = "/apis/admissionregistration.k8s.io/v1/"

// serveHook starts a webhook, and returns its clientConfig. answer returns the fields of the response, or "" for an endless one.
func (f front) serveHook(answer func(request reply) string) string {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review struct{ Request any }
		must(0, json.NewDecoder(r.Body).Decode(&review))
		request := reply{body: review.Request}
		fields := answer(request)
		_, err := fmt.Fprintf(w, `{"response":{"uid":%q,%s}}`, request.at("uid"), fields)
		for fields == "" && err == nil {
			_, err = w.Write(make([]byte, 64<<10))
		}
	}))
	f.t.Cleanup(server.Close)
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	return fmt.Sprintf(`{"url":%q,"caBundle":%q}`, server.URL, base64.StdEncoding.EncodeToString(authority))
}

// register sets the only webhook of a kind, and returns the path of its configuration.
func (f front) register(kind, resource, client, more string) string {
	f.t.Helper()
	path := hookConfigurations + strings.ToLower(kind) + "webhookconfigurations"
	f.send("DELETE "+path, "").Body.Close()
	f.do(201, "POST "+path, fmt.Sprintf(`{"metadata":{"name":"h"},"webhooks":[{"name":"h.example.com","admissionReviewVersions":["v1"],"sideEffects":"None",
		"clientConfig":%s,"rules":[{"apiGroups":["*"],"apiVersions":["*"],"operations":["*"],"resources":[%q]}]%s}]}`, client, resource, more))
	return path + "/h"
}

func TestWebhooksChangeAndRefusePods(t *testing.T) {
	f := startFront(t)
	patch := base64.StdEncoding.EncodeToString([]byte(`[{"op":"add","path":"/spec/containers/-","value":{"name":"side","image":"proxy:1"}}]`))
	f.register("Mutating", "pods", f.serveHook(func(reply) string { return `"allowed":true,"patch":"` + patch + `"` }),
		`,"objectSelector":{"matchLabels":{"app":"web"}}`)
	f.register("Validating", "pods", f.serveHook(func(r reply) string {
		return fmt.Sprintf(`"allowed":%t,"status":{"code":403,"message":"no sidecar"}`, r.at("object.spec.containers.*.name") == "c side")
	}), `,"matchConditions":[{"name":"c","expression":"object.metadata.labels.app != 'exempt'"}]`)

	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	version := f.job("web").Version
	f.expect(f.do(200, "PUT "+deploymentsPath+"/web", deployment("web", "", "")), "metadata.generation", "1")
	if got := f.job("web").Version; got != version {
		t.Errorf("the same manifest has made version %d of the job", got)
	}
	for _, change := range []string{`"replicas":3`, `"template":{"metadata":{"annotations":{"restarted":"now"}}}`} {
		shown := f.do(200, "MERGE "+deploymentsPath+"/web", `{"spec":{`+change+`}}`)
		if tasks := f.job("web").TaskGroups[0].Tasks; len(tasks) != 2 || strings.Contains(shown.text(), "proxy:1") {
			t.Errorf("the job has %d tasks, want 2, and no sidecar in %s", len(tasks), shown.text())
		}
	}
	f.expect(f.do(200, "GET /apis/apps/v1/namespaces/default/replicasets", ""), "items.*.spec.template.spec.containers.*.name", "c c")
	f.mentions(f.do(403, "POST "+deploymentsPath, deployment("other", "", "")).at("message"), "h.example.com", "no sidecar")
	f.do(201, "POST "+deploymentsPath, deployment("exempt", "", ""))

	for name, want := range map[string]string{"other": "no sidecar", "web": "would change it"} {
		plan := fmt.Sprintf(`{"Put":[{"Namespace":"default","Kind":"Deployment","Name":%q,"Manifest":%q}]}`, name, deployment(name, "", ""))
		resp := f.send("PUT /v1/objects", plan)
		f.mentions(string(must(io.ReadAll(resp.Body))), want)
		resp.Body.Close()
	}
}

func TestWebhooksSeeCascadingDeletions(t *testing.T) {
	f := startFront(t)
	const shop = "/api/v1/namespaces/shop"
	var askedByOwner atomic.Bool
	f.post(201, "v1", "Namespace", "", "shop", "")
	owner := f.post(201, "v1", "ConfigMap", "shop", "owner", "").at("metadata.uid")
	f.do(201, "POST "+shop+"/configmaps", fmt.Sprintf(
		`{"metadata":{"name":"keep","ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"owner","uid":%q}]}}`, owner))
	f.want(200, rootSecret, "PUT /v1/var/secrets/keep?namespace=shop", `{"Items":{"a":"b"}}`)
	hook := f.serveHook(func(r reply) string {
		if r.at("userInfo.username") == "system:serviceaccount:kube-system:generic-garbage-collector" {
			askedByOwner.Store(true)
		}
		return fmt.Sprintf(`"allowed":%t,"status":{"message":"protected"}`, r.at("name") != "keep" || r.at("options.kind") != "DeleteOptions")
	})
	f.register("Validating", "configmaps", hook, "")
	path := f.register("Mutating", "secrets", hook, "")
	f.do(200, "DELETE "+shop+"/configmaps/owner", "")
	f.until("the webhook is asked about the dependent", askedByOwner.Load)

	f.do(200, "DELETE "+shop, "")
	awaitKept := func(kind string) {
		f.until("the status names the "+kind, func() bool { return strings.Contains(f.do(200, "GET "+shop, "").text(), kind+" keep in shop stays") })
		f.do(200, "GET "+shop+"/"+strings.ToLower(kind)+"s/keep", "")
	}
	awaitKept("ConfigMap")
	f.do(200, "DELETE "+hookConfigurations+"validatingwebhookconfigurations/h", "")
	awaitKept("Secret")
	f.do(200, "DELETE "+path, "")
	f.awaitGone(shop)
}

func TestBrokenWebhooks(t *testing.T) {
	f := startFront(t)
	const configs, config = "POST " + inDefault + "configmaps", `{"metadata":{"generateName":"c"}}`
	called, release := make(chan bool, 3), make(chan bool)
	hanging := f.serveHook(func(reply) string {
		called <- true
		<-release
		return `"allowed":true`
	})

	t.Log("while a request waits, its caller can write others and remove the webhook")
	path := f.register("Validating", "configmaps", hanging, `,"timeoutSeconds":30`)
	var waiting sync.WaitGroup
	waiting.Go(func() { f.do(201, configs, config) })
	defer waiting.Wait()
	defer close(release)
	<-called
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(200, "DELETE "+path, "")

	for want, client := range map[string]string{
		"deadline":           hanging + `,"timeoutSeconds":1`,
		"more than 3 MiB":    f.serveHook(func(reply) string { return "" }),
		`\"none\" not found`: `{"service":{"namespace":"default","name":"none"}}`,
	} {
		f.register("Mutating", "*", client, "")
		f.mentions(f.do(500, configs, config).text(), "failed calling webhook", want)
		f.register("Mutating", "*", client, `,"failurePolicy":"Ignore"`)
		f.mentions(f.do(201, configs, config).warnings, "was skipped")
	}
	f.register("Mutating", "*", `{"service":{"namespace":"default","name":"starting"}}`, `,"failurePolicy":"Ignore"`)
	if first, second := f.do(201, configs, config).warnings, f.do(201, configs, config).warnings; first == "" || second != "" {
		t.Errorf("want one warning for a whole chart, got %q and %q", first, second)
	}
	f.as("operator", `operator { policy = "write" }`).do(403, "DELETE "+hookConfigurations+"mutatingwebhookconfigurations/h", "")
}

func TestConversionWebhook(t *testing.T) {
	f := startFront(t)
	var broken atomic.Bool
	client := f.serveHook(func(r reply) string {
		if broken.Load() {
			return `"result":{"status":"Failure","message":"out of order"}`
		}
		to := r.at("desiredAPIVersion")
		return fmt.Sprintf(`"result":{"status":"Success"},"convertedObjects":[{"apiVersion":%q,"kind":"Widget","metadata":{"name":"x"},"spec":{%q:%s}}]`,
			to, map[string]string{"example.com/v1": "size", "example.com/v2": "width"}[to], r.at("objects.*.spec.size")+r.at("objects.*.spec.width"))
	})
	f.do(201, "POST "+definitions, strings.Replace(widgetDefinition, `"versions":[`, `"conversion":{"strategy":"Webhook","webhook":{"clientConfig":`+client+
		`,"conversionReviewVersions":["v1"]}},"versions":[{"name":"v2","served":true,"storage":false,
		"schema":{"openAPIV3Schema":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}},`, 1))
	newer := strings.Replace(widgets, "v1", "v2", 1)
	f.do(201, "POST "+widgets, widget(`"name":"a"`, 3))
	f.expect(f.do(200, "GET "+newer, ""), "items.*.spec.width", "3")
	f.expect(f.do(200, "MERGE "+newer+"/a", `{"spec":{"width":4}}`), "metadata.name", "a")

	broken.Store(true)
	f.expect(f.do(200, "GET "+widgets+"/a", ""), "spec.size", "4")
	f.mentions(f.do(500, "GET "+newer+"/a", "").text(), "out of order")
	f.do(200, "DELETE "+definitions+"/widgets.example.com", "")
	f.awaitGone(definitions + "/widgets.example.com")
}
