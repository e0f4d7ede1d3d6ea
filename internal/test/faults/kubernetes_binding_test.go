package faults

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// TestLabelsMoveTraffic promotes pods by a label, as the operator of a database does.
func TestLabelsMoveTraffic(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newEmptyShop(t, OnlyIPv4)
	s.cli("network", "enable", "-range", networkRange)
	pods, services := s.kube(s.nodes[0], "pods.v1"), s.kube(s.nodes[0], "services.v1")
	spec := func(a *Agent) string {
		return fmt.Sprintf(`{nodeName: %s, terminationGracePeriodSeconds: 1, containers: [{name: c, image: %q, command: [web, "8000"], `+
			`env: [{name: %s, value: %q}], readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 1}}]}`, a.Name, webImage, Mark, s.tag)
	}
	s.create(services, "{apiVersion: v1, kind: Service, metadata: {name: rw}, "+
		"spec: {selector: {role: primary}, sessionAffinity: ClientIP, ports: [{port: 80, targetPort: 9000}]}}")
	address, _, _ := unstructured.NestedString(must(services.Get(short(), "rw", metav1.GetOptions{})).Object, "spec", "clusterIP")
	s.create(pods, "{apiVersion: v1, kind: Pod, metadata: {name: bare, finalizers: [example.com/hold]}, spec: "+spec(s.nodes[0])+"}")
	s.create(s.kube(s.nodes[0], "statefulsets.v1.apps"), "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: set}, "+
		"spec: {selector: {matchLabels: {app: set}}, template: {metadata: {labels: {app: set}}, spec: "+spec(s.nodes[1])+"}}}")
	s.create(s.kube(s.nodes[0], "networkpolicies.v1.networking.k8s.io"), "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p}, "+
		"spec: {podSelector: {matchLabels: {role: primary}}, ingress: [{from: [{podSelector: {matchLabels: {role: client}}}]}]}}")
	client, server := s.partyOf(s.nodes[0], "bare"), s.partyOf(s.nodes[1], "set")
	s.listen(connection{to: server, network: "tcp4", port: "9000"})
	tasks := s.Tasks()
	patch := func(pod, metadata string) {
		must(pods.Patch(short(), pod, types.MergePatchType, []byte(`{"metadata":{`+metadata+`}}`), metav1.PatchOptions{}))
	}
	c := connection{text: "bare>rw", from: client, to: party{address: address}, network: "tcp4", port: "80", refused: true}
	patch("set-0", `"labels":{"role":"primary"}`)
	s.holds("the policy guards the new primary", []connection{c})
	patch("bare", `"labels":{"role":"client"}`)
	c.refused = false
	s.holds("the policy admits the new client", []connection{c})
	patch("set-0", `"labels":{"role":null}`)
	s.Await("the Service leads nowhere", Patience, func() error {
		if err := c.try(time.Second); !strings.Contains(fmt.Sprint(err), "refused") {
			return fmt.Errorf("got %v, want a refusal", err)
		}
		return nil
	})
	if now := s.Tasks(); !maps.Equal(tasks, now) {
		t.Errorf("got the tasks %v, want %v", now, tasks)
	}

	s.must(pods.Delete(short(), "bare", metav1.DeleteOptions{}))
	s.Await("a finalizer does not keep the pod running", Patience, func() error {
		phase, _, _ := unstructured.NestedString(must(pods.Get(short(), "bare", metav1.GetOptions{})).Object, "status", "phase")
		if phase != "Succeeded" && phase != "Failed" {
			return fmt.Errorf("it is %s", phase)
		}
		return nil
	})
	patch("bare", `"finalizers":null`)
	if _, err := pods.Get(short(), "bare", metav1.GetOptions{}); !apierrors.IsNotFound(err) || len(s.Tasks()) != len(tasks)-1 {
		t.Errorf("got %v and the tasks %v, want the pod and its task gone", err, s.Tasks())
	}
}
