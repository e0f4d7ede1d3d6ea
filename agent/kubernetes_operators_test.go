package agent

import (
	"fmt"
	"strings"
	"testing"
)

const replicaSetsPath = "/apis/apps/v1/namespaces/default/replicasets"

func replicaSet(name, inContainer, inPod string) string {
	return strings.Replace(deployment(name, inContainer, inPod), "Deployment", "ReplicaSet", 1)
}

// This is how Argo Rollouts makes a canary the stable version.
func TestReplicaSetKeepsItsPodsWhenItsTemplateIsRelabelled(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+replicaSetsPath, strings.Replace(replicaSet("web", "", ""), `{"labels":{`, `{"labels":{"role":"canary",`, 1))
	for _, c := range []struct {
		template string
		want     uint64
	}{
		{`"metadata":{"labels":{"role":"stable","more":"x"},"annotations":{"a":"b"}}`, 0},
		{`"metadata":{"labels":{"more":null}}`, 0},
		{`"metadata":{"labels":{"role":null}}`, 1},
		{`"metadata":{"labels":{"role":"next"}},"spec":{"hostname":"other"}`, 2},
	} {
		f.do(200, "MERGE "+replicaSetsPath+"/web", `{"spec":{"template":{`+c.template+`}}}`)
		if got := f.job("web").Version; got != c.want {
			t.Fatalf("after %s: got version %d of the job, want %d", c.template, got, c.want)
		}
	}
	if got := f.job("web").Meta["role"]; got != "next" {
		t.Errorf("got the role %q, want that of the template", got)
	}
}

// Velero creates pods first, and everything without its owners.
func TestRestoredCopiesGiveWay(t *testing.T) {
	f := startFront(t)
	const (
		slicesPath = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
		mount      = `,"volumeMounts":[{"name":"v","mountPath":"/v"}]`
		claim      = `,"volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"files"}}]`
	)
	pod := func(name, labels, inContainer, inPod string) {
		f.do(201, "POST "+inDefault+"pods",
			fmt.Sprintf(`{"metadata":{"name":%q,"labels":{%s}},"spec":{"containers":[{"name":"c","image":"i:1"%s}]%s}}`, name, labels, inContainer, inPod))
	}
	f.do(201, "POST "+inDefault+"persistentvolumeclaims",
		`{"metadata":{"name":"files"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}}`)
	pod("web-0123abcd", `"app":"web","pod-template-hash":"1"`, mount, claim)
	if f.job("web-0123abcd") != nil {
		t.Error("a restored pod starts, and would share its claim with the pods of its Deployment")
	}
	pod("set-debug", `"app":"set"`, "", "")
	pod("set-x7k2p", `"app":"set"`, "", "")
	for name, manager := range map[string]string{"web-own": "example.com", "web-x7k2p": "endpointslice-controller.k8s.io"} {
		f.do(201, "POST "+slicesPath, fmt.Sprintf(`{"metadata":{"name":%q,"labels":{"kubernetes.io/service-name":"web",
			"endpointslice.kubernetes.io/managed-by":%q}},"addressType":"IPv4","endpoints":[{"addresses":["192.0.2.1"]}]}`, name, manager))
	}
	f.do(201, "POST "+replicaSetsPath, replicaSet("set", "", ""))
	f.do(201, "POST "+inDefault+"services", `{"metadata":{"name":"web"},"spec":{"selector":{"app":"web"},"ports":[{"port":80}]}}`)
	f.do(201, "POST "+deploymentsPath, deployment("web", mount, claim))
	for _, path := range []string{inDefault + "pods/set-x7k2p", slicesPath + "/web-x7k2p", inDefault + "pods/web-0123abcd"} {
		f.awaitGone(path)
	}
	f.do(200, "GET "+inDefault+"pods/set-debug", "")
	f.do(200, "GET "+slicesPath+"/web-own", "")
}

// This is how Zalando's operator deletes a database.
func TestOrphansOfAStatefulSetAreNotReplaced(t *testing.T) {
	f := startFront(t)
	f.addNodes(1)
	f.do(201, "POST "+setsPath, strings.NewReplacer("Deployment", "StatefulSet", `"replicas":2`, `"replicas":2,"podManagementPolicy":"Parallel"`).
		Replace(deployment("db", "", "")))
	f.until("both pods are placed", func() bool { return f.do(200, "GET "+inDefault+"pods", "").at("items.*.metadata.name") == "db-0 db-1" })
	f.do(200, "DELETE "+setsPath+"/db?propagationPolicy=Orphan", "")
	f.awaitGone(setsPath + "/db")
	f.do(200, "DELETE "+inDefault+"pods/db-0", "")
	if job := f.job("db"); len(job.Constraints) != 1 || !job.TaskGroups[0].Stateful.OnDelete {
		t.Errorf("got the constraints %v, want one that keeps new pods away, and spares the others", job.Constraints)
	}
	f.do(200, "DELETE "+inDefault+"pods/db-1", "")
	if f.job("db") != nil {
		t.Error("the job outlasts its last pod")
	}
}

// Argo Rollouts changes a canary's route, and then scales its ReplicaSet from the cache that a watch fills.
func TestWatchedVersionIsNeverLeftStale(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+inDefault+"services", `{"metadata":{"name":"web"},"spec":{"selector":{"app":"web"},"ports":[{"port":80}]}}`)
	f.do(201, "POST "+replicaSetsPath, strings.Replace(replicaSet("web", "", ""), `"replicas":2`, `"replicas":0`, 1))
	next := f.watch(replicaSetsPath + "?watch=true")
	cached := next()
	f.do(201, "POST /apis/networking.k8s.io/v1/namespaces/default/ingresses", `{"metadata":{"name":"web"},"spec":{"rules":[{"host":"a.test",
		"http":{"paths":[{"path":"/","pathType":"Prefix","backend":{"service":{"name":"web","port":{"number":80}}}}]}}]}}`)
	f.do(201, "POST "+replicaSetsPath, replicaSet("last", "", ""))
	for e := next(); e.at("object.metadata.name") == "web"; e = next() {
		cached = e
	}
	f.do(200, "MERGE "+replicaSetsPath+"/web",
		fmt.Sprintf(`{"metadata":{"resourceVersion":%q},"spec":{"replicas":1}}`, cached.at("object.metadata.resourceVersion")))
}
