package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/trash"
)

// accountManifests has a pod that listens on port 443 itself, and finds the API by its variables and by its name.
const accountManifests = `{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: view, namespace: shop},
 roleRef: {kind: ClusterRole, name: view}, subjects: [{kind: ServiceAccount, name: default}]}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data, namespace: shop}, spec: {accessModes: [ReadWriteOnce]}}
---
apiVersion: v1
kind: Pod
metadata: {name: app, namespace: shop}
spec:
  terminationGracePeriodSeconds: 1
  nodeSelector: {disk: fast}
  tolerations: [{key: reserved, operator: Exists}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
  containers:
    - {name: web, image: "` + webImage + `", command: [web, "443"], env: [MARK], volumeMounts: [{name: data, mountPath: /data}]}
    - {name: plain, image: "localhost/caller:1", command: [caller], env: [MARK]}
    - {name: named, image: "localhost/caller:1", command: [caller], env: [MARK, {name: API, value: "kubernetes.default.svc:443"}]}
`

// TestAccountOfAPod follows a pod on a labelled and tainted client, from its calls of the API to the erasure of its namespace's data.
func TestAccountOfAPod(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := &shop{Site: NewSite(t, Namespaces)}
	server := s.Agent("n1", "server {\n enabled = true\n bootstrap_expect = 1\n}\n")
	client := s.Agent("n2", fmt.Sprintf("client {\n enabled = true\n servers = [%q]\n%s}\n", subnet+"11", options))
	s.nodes = []*Agent{server, client}
	server.Start()
	client.Start()
	says := func(want string, args ...string) {
		t.Helper()
		s.Await(fmt.Sprintf("%q prints %q", args, want), Patience, func() error {
			if out, err := server.CLI(args...); err != nil || !strings.Contains(out, want) {
				return fmt.Errorf("%v: %s", err, out)
			}
			return nil
		})
	}
	says("", "operator", "feature", "activate")
	for name, image := range map[string]string{"web": webImage, "caller": "localhost/caller:1"} {
		program := buildGuest(t, name)
		s.must(WriteImage(program+".tar", image, program))
		says("", "image", "load", program+".tar")
	}
	all := must(dynamic.NewForConfig(&rest.Config{Host: server.URL(), Dial: s.dial, QPS: -1}))
	core := func(resource string) dynamic.NamespaceableResourceInterface {
		return all.Resource(schema.GroupVersionResource{Version: "v1", Resource: resource})
	}
	patchNode := func(patch string) {
		must(core("nodes").Patch(t.Context(), "n2", types.MergePatchType, []byte(patch), metav1.PatchOptions{}))
	}
	awaitGone := func(objects dynamic.ResourceInterface, name string) {
		s.Await(name+" is gone", Patience, func() error {
			if list := must(objects.List(t.Context(), metav1.ListOptions{FieldSelector: "metadata.name=" + name})); len(list.Items) > 0 {
				return fmt.Errorf("got %v", list.Items[0].Object["status"])
			}
			return nil
		})
	}
	patchNode(`{"metadata":{"labels":{"disk":"fast"}},"spec":{"taints":[{"key":"reserved","effect":"NoExecute"}]}}`)
	file := filepath.Join(s.dir, "app.yaml")
	s.must(os.WriteFile(file, []byte(strings.ReplaceAll(accountManifests, "MARK", fmt.Sprintf("{name: %s, value: %q}", Mark, s.tag))), 0o644))
	s.cli("apply", file)
	calls := func() {
		for _, task := range []string{"plain", "named"} {
			says("200 401\n403 401\n", "alloc", "exec", "-namespace=shop", "-task="+task, "-job", "app",
				"caller", "/api/v1/namespaces/OWN/pods", "/api/v1/namespaces/OWN/secrets")
		}
	}
	calls()
	client.Signal(syscall.SIGKILL)
	client.Start()
	calls()

	t.Log("after a reboot without servers, a container starts and gets its token later")
	server.Signal(syscall.SIGKILL)
	client.PowerOff()
	client.Start()
	s.Await("a container runs", 2*Patience, func() error {
		if len(s.Tasks()) == 0 {
			return errors.New("got none")
		}
		return nil
	})
	server.Start()
	says("200 401\n", "alloc", "exec", "-namespace=shop", "-task=plain", "-job", "app", "caller", "/api/v1/namespaces/OWN/pods")

	patchNode(`{"spec":{"taints":[{"key":"repair","effect":"NoExecute"}]}}`)
	awaitGone(core("pods").Namespace("shop"), "app")

	var volumes []struct{ HostPath string }
	s.must(json.Unmarshal([]byte(s.cli("volume", "list", "-namespace=shop", "-json")), &volumes))
	deleteNamespace := func() {
		s.must(core("namespaces").Delete(t.Context(), "shop", metav1.DeleteOptions{}))
		awaitGone(core("namespaces"), "shop")
		must(os.Stat(volumes[0].HostPath))
	}
	deleteNamespace()
	s.cli("undo", "namespace", "shop")
	says("data", "volume", "list", "-namespace=shop")
	deleteNamespace()
	s.must(server.API.Trash().Erase(t.Context(), trash.Ref{Kind: trash.Namespace, Name: "shop"}))
	s.Await("the data is removed", Patience, func() error {
		if _, err := os.Stat(volumes[0].HostPath); !os.IsNotExist(err) {
			return fmt.Errorf("got %v, want no directory", err)
		}
		return nil
	})
}
