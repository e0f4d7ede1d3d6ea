package faults

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/steppe-project/steppe/internal/test/tier"
)

const controllerExample = "../../../examples/controller"

// webManifest has a name and a number of replicas. MARK stands for the site's mark.
const webManifest = `apiVersion: apps/v1
kind: Deployment
metadata:
  name: %[1]s
spec:
  replicas: %[2]d
  selector:
    matchLabels: {app: %[1]s}
  template:
    metadata:
      labels: {app: %[1]s}
    spec:
      containers:
        - name: web
          image: ` + webImage + `
          command: [web, "80"]
          ports: [{containerPort: 80}]
          env: [MARK]
          envFrom: [{secretRef: {name: settings, optional: true}}]
`

// kube returns a client of one agent for a resource such as deployments.v1.apps, in the default namespace.
func (s *Site) kube(a *Agent, resource string) dynamic.ResourceInterface {
	parts := append(strings.SplitN(resource, ".", 3), "")
	config := &rest.Config{Host: a.URL(), Dial: s.dial, QPS: -1, BearerToken: a.API.Config().Token}
	config.CAFile = a.API.Config().TLS.CACert
	all := must(dynamic.NewForConfig(config)).Resource(schema.GroupVersionResource{Resource: parts[0], Version: parts[1], Group: parts[2]})
	if parts[0] == "customresourcedefinitions" {
		return all
	}
	return all.Namespace("default")
}

func (s *Site) manifest(name string, replicas int) string {
	return strings.ReplaceAll(fmt.Sprintf(webManifest, name, replicas), "MARK", fmt.Sprintf("{name: %s, value: %q}", Mark, s.tag))
}

func kubeObject(manifest string) *unstructured.Unstructured {
	o := new(unstructured.Unstructured)
	must(0, o.UnmarshalJSON(must(yaml.YAMLToJSON([]byte(manifest)))))
	return o
}

// create waits for the feature level, and for a leader.
func (s *Site) create(objects dynamic.ResourceInterface, manifest string) {
	s.t.Helper()
	s.Await("an object is applied", Patience, func() error {
		o := kubeObject(manifest)
		_, err := objects.Apply(short(), o.GetName(), o, metav1.ApplyOptions{FieldManager: "test", Force: true})
		return err
	})
}

func (s *Site) awaitField(objects dynamic.ResourceInterface, name, path string, want any) {
	s.t.Helper()
	s.Await(fmt.Sprintf("%s of %s is %v", path, name, want), 2*Patience, func() error {
		o, err := objects.Get(short(), name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if got, _, _ := unstructured.NestedFieldNoCopy(o.Object, strings.Split(path, ".")...); fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("it is %v", got)
		}
		return nil
	})
}

// TestController runs the example controller against a follower while the leader dies. A watch that moves from the
// leader to another server misses no change and repeats none.
func TestController(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newEmptyShop(t, OnlyIPv4)
	leader := must(s.nodes[0].Leader())
	others := slices.DeleteFunc(slices.Clone(s.nodes), func(a *Agent) bool { return a == leader })
	for _, a := range others {
		s.Await("all servers vote", 2*Patience, func() error { return inQuorum(a, leader) })
	}
	const resource = "websites.v1.example.com"
	websites, deployments := s.kube(others[0], resource), s.kube(others[0], "deployments.v1.apps")
	s.create(s.kube(leader, "customresourcedefinitions.v1.apiextensions.k8s.io"), string(must(os.ReadFile(controllerExample+"/definition.yaml"))))
	s.create(deployments, s.manifest("web", 2))
	s.startController(others[1])

	images := s.watchImages(s.kube(leader, resource), websites)
	const changes = 12
	var want []string
	for i := range changes {
		if i == changes/2 {
			s.awaitField(deployments, "hello", "metadata.labels", map[string]any{"example.com/website": "hello"})
			leader.Signal(syscall.SIGKILL)
		}
		want = append(want, fmt.Sprint("localhost/site:", i))
		s.create(websites, fmt.Sprintf("{apiVersion: example.com/v1, kind: Website, metadata: {name: hello}, spec: {replicas: 0, image: %q}}", want[i]))
	}
	s.awaitField(websites, "hello", "status.observedGeneration", changes)
	if text := fmt.Sprint(must(deployments.Get(short(), "hello", metav1.GetOptions{})).Object["spec"]); !strings.Contains(text, want[changes-1]) {
		t.Errorf("the Deployment lacks the last image: %s", text)
	}
	s.must(websites.Delete(short(), "hello", metav1.DeleteOptions{}))
	if got := <-images; !slices.Equal(got, want) {
		t.Errorf("the watch saw %q, not %q", got, want)
	}
	s.Await("the Deployment goes with its owner", Patience, func() error {
		if list := must(deployments.List(short(), metav1.ListOptions{})); len(list.Items) != 1 {
			return fmt.Errorf("there are %d", len(list.Items))
		}
		return nil
	})
	s.awaitField(deployments, "web", "status.readyReplicas", 2)
}

func (s *shop) startController(a *Agent) {
	program, config := filepath.Join(s.t.TempDir(), "controller"), filepath.Join(s.dir, "kubeconfig")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", program, controllerExample).CombinedOutput(); err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
	a.Env = append(a.Env, "KUBECONFIG="+config)
	must(a.CLI("kubeconfig", "-merge"))
	cmd := exec.Command("nsenter", "--net=/run/netns/"+s.space("hub"), program)
	cmd.Env = a.Env
	s.must(cmd.Start())
	s.t.Cleanup(func() {
		s.must(cmd.Process.Kill())
		_ = cmd.Wait() // it was killed
	})
}

// watchImages watches a Website until it is deleted, at one server after the other, and then sends the image of each of
// its generations as often as a spec was reported as new. An error is sent as an image.
func (s *shop) watchImages(servers ...dynamic.ResourceInterface) <-chan []string {
	version := must(servers[0].List(short(), metav1.ListOptions{})).GetResourceVersion()
	ctx, cancel := context.WithTimeout(s.t.Context(), 4*Patience)
	result := make(chan []string, 1)
	go func() {
		defer cancel()
		var images []string
		var last *unstructured.Unstructured
		defer func() { result <- images }()
		for i := 0; ctx.Err() == nil; i++ {
			w, err := servers[min(i, len(servers)-1)].Watch(ctx, metav1.ListOptions{ResourceVersion: version})
			if err != nil {
				time.Sleep(100 * time.Millisecond)
				continue
			}
			for e := range w.ResultChan() {
				o, ok := e.Object.(*unstructured.Unstructured)
				switch {
				case !ok || e.Type == watch.Error: // such as the broken connection
					continue
				case e.Type == watch.Deleted:
					return
				case last == nil || fmt.Sprint(last.Object["status"]) == fmt.Sprint(o.Object["status"]):
					image, _, _ := unstructured.NestedString(o.Object, "spec", "image")
					images = append(images, image)
				}
				last, version = o, o.GetResourceVersion()
			}
		}
	}()
	return result
}
