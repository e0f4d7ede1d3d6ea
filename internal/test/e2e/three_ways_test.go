package e2e

import (
	"encoding/json"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// shopObjects are the paths and manifests of an application. The Deployment lacks a Secret, and the Ingress a port.
var shopObjects = [][2]string{
	{"/apis/apiextensions.k8s.io/v1/customresourcedefinitions", `{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition",
	"metadata":{"name":"widgets.example.com"},"spec":{"group":"example.com","scope":"Namespaced","names":{"kind":"Widget","plural":"widgets"},
	"versions":[{"name":"v1","served":true,"storage":true,
	"schema":{"openAPIV3Schema":{"type":"object","properties":{"size":{"type":"integer"}}}}}]}}`},
	{"/apis/example.com/v1/namespaces/default/widgets", `{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"one"},"size":3}`},
	{"/apis/apps/v1/namespaces/default/deployments", `{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":"web"},
	"spec":{"replicas":2,"selector":{"matchLabels":{"app":"web"}},"template":{"metadata":{"labels":{"app":"web"}},
	"spec":{"volumes":[{"name":"v","secret":{"secretName":"tls"}}],
	"containers":[{"name":"c","image":"nginx:1","ports":[{"containerPort":80}],"args":["$(KEY)"],"envFrom":[{"secretRef":{"name":"tls"}}],
	"volumeMounts":[{"name":"v","mountPath":"/tls"}]}]}}}}`},
	{"/apis/batch/v1/namespaces/default/cronjobs", `{"apiVersion":"batch/v1","kind":"CronJob","metadata":{"name":"report"},
	"spec":{"schedule":"0 3 * * *","suspend":true,"jobTemplate":{"spec":{"template":{"spec":{"restartPolicy":"Never",
	"containers":[{"name":"c","image":"report:1","envFrom":[{"configMapRef":{"name":"settings"}}]}]}}}}}}`},
	{"/api/v1/namespaces/default/configmaps", `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"settings"},"data":{"MODE":"fast"}}`},
	{"/api/v1/namespaces/default/services", `{"apiVersion":"v1","kind":"Service","metadata":{"name":"shop"},
	"spec":{"selector":{"app":"web"},"ports":[{"port":80}]}}`},
	{"/apis/networking.k8s.io/v1/namespaces/default/ingresses", `{"apiVersion":"networking.k8s.io/v1","kind":"Ingress","metadata":{"name":"shop"},
	"spec":{"rules":[{"host":"shop.test","http":{"paths":[{"path":"/","pathType":"Prefix",
	"backend":{"service":{"name":"shop","port":{"name":"later"}}}}]}}]}}`},
}

// jobDefinitions returns each job's JSON without its history and its set, which kubectl does not have.
func jobDefinitions(t *testing.T, client *api.Client) map[string]string {
	stubs, _, err := client.Jobs().List(t.Context(), nil)
	jobs := map[string]string{}
	for _, stub := range succeed(stubs, err) {
		var job map[string]any
		succeed(client.Get(t.Context(), "/v1/job/"+stub.ID, nil, &job))
		if meta, _ := job["Meta"].(map[string]any); meta != nil {
			delete(meta, model.MetaSet)
			if len(meta) == 0 {
				job["Meta"] = nil
			}
		}
		for _, field := range strings.Fields("Version SubmitTime Status CreateIndex ModifyIndex JobModifyIndex") {
			delete(job, field)
		}
		jobs[stub.ID] = string(succeed(json.Marshal(job)))
	}
	return jobs
}

func applyByCommand(t *testing.T, client *api.Client, manifests string) {
	cmd := exec.CommandContext(t.Context(), faults.Binary, "apply", "-address", client.Config().Address, "-detach", "-set", "shop", "-")
	cmd.Env = []string{"HOME=" + t.TempDir()}
	cmd.Stdin = strings.NewReader(manifests)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("steppe apply: %v\n%s", err, out)
	}
}

func applyByUpload(t *testing.T, client *api.Client, manifests string) {
	if out := succeed(client.Uploads().Apply(t.Context(), files("shop.yaml", manifests), nil)); !out.Applied {
		t.Fatalf("the upload has the problems %v, want none", out.Problems)
	}
}

func applyByKubernetesAPI(t *testing.T, client *api.Client, _ string) {
	for _, o := range shopObjects {
		succeed(client.Do(t.Context(), http.MethodPost, o[0], nil, strings.NewReader(o[1]))).Body.Close()
	}
}

func TestThreeWaysGiveTheSameJobs(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	manifests := ""
	for _, o := range shopObjects {
		manifests += "---\n" + strings.ReplaceAll(o[1], "\t", " ") + "\n"
	}
	var want map[string]string
	for i, apply := range []func(*testing.T, *api.Client, string){applyByCommand, applyByUpload, applyByKubernetesAPI} {
		a, _ := uploadAgent(t, os.Geteuid())
		ctx, client := t.Context(), succeed(api.New(api.Config{Address: a.addr()}))
		succeed(0, a.await("the newest feature level", func() bool {
			list, _, err := client.Objects().List(ctx, nil)
			return err == nil && list.BindsLate
		}))
		apply(t, client, manifests)
		if jobs := jobDefinitions(t, client); len(jobs) != 1 || jobs["report"] == "" {
			t.Errorf("way %d: got the jobs %v, want only report while web waits", i, jobs)
		}
		var widget struct{ Size int }
		succeed(client.Get(ctx, shopObjects[1][0]+"/one", nil, &widget))
		if widget.Size != 3 {
			t.Errorf("way %d: the Widget has the size %d, want 3", i, widget.Size)
		}
		for _, items := range []map[string]string{{"cert": "a"}, {"cert": "a", "KEY": "b"}} {
			succeed(client.Put(ctx, "/v1/var/secrets/tls", nil, model.Variable{Items: items}, nil))
		}
		got := jobDefinitions(t, client)
		if want == nil {
			want = got
		}
		if !maps.Equal(got, want) || !strings.Contains(got["web"], "${KEY}") {
			t.Errorf("way %d: got the jobs\n%v\nwant, with the Secret's new key,\n%v", i, got, want)
		}
	}
}
