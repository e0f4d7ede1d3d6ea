package faults

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const manyPods = 10_000

func medianMillis(times []time.Duration) float64 {
	slices.Sort(times)
	return float64(times[len(times)/2].Microseconds()) / 1000
}

// BenchmarkKubernetes times a Deployment from its creation until a watch shows its pod running, and lists of many pods.
func BenchmarkKubernetes(b *testing.B) {
	s := newClosedShop(b, OnlyIPv4)
	for _, a := range s.nodes {
		a.Append("limits {\n rpc_max_conns_per_client = 0\n}\n")
	}
	s.open()
	s.cli("network", "enable", "-range", networkRange)
	deployments := s.kube(s.nodes[0], "deployments.v1.apps")
	s.create(deployments, s.manifest("warm", 3*len(s.nodes))) // the container driver of every node runs
	s.awaitField(deployments, "warm", "status.readyReplicas", 3*len(s.nodes))
	var starts []time.Duration
	for i := 0; b.Loop(); i++ {
		name := fmt.Sprint("web", i)
		pods := must(s.kube(s.nodes[0], "pods.v1").Watch(b.Context(), metav1.ListOptions{LabelSelector: "app=" + name}))
		o, start := kubeObject(s.manifest(name, 1)), time.Now()
		must(deployments.Create(short(), o, metav1.CreateOptions{}))
		for e := range pods.ResultChan() {
			if phase, _, _ := unstructured.NestedString(e.Object.(*unstructured.Unstructured).Object, "status", "phase"); phase == "Running" {
				break
			}
		}
		starts = append(starts, time.Since(start))
		pods.Stop()
		s.awaitField(deployments, name, "status.availableReplicas", 1)
	}
	b.ReportMetric(medianMillis(starts), "ms/start")
	s.simulate(manyPods)
	b.ReportMetric(s.listPods("application/json"), "ms/objects")
}

// listPods returns the median time of reading all pods in a form.
func (s *shop) listPods(accept string) float64 {
	var times []time.Duration
	for range 7 {
		r := must(http.NewRequest(http.MethodGet, s.nodes[0].URL()+"/api/v1/pods", nil))
		r.Header.Set("Accept", accept)
		start := time.Now()
		resp := must(s.http.Do(r))
		size := must(io.Copy(io.Discard, resp.Body))
		times = append(times, time.Since(start))
		s.must(resp.Body.Close())
		if size < 100*manyPods {
			s.t.Fatalf("the list has %d bytes: %s", size, resp.Status)
		}
	}
	return medianMillis(times)
}
