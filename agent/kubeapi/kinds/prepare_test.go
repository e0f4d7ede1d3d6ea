package kinds

import (
	"regexp"
	"strings"
	"testing"
)

func TestInvalidObjects(t *testing.T) {
	for _, c := range [][3]string{
		{"ConfigMap", `{}`, "name or generateName is required"},
		{"ConfigMap", `{"metadata":{"name":"A"}}`, "metadata.name"},
		{"Service", `{"metadata":{"name":"a.b"}}`, "metadata.name"},
		{"Role", `{"metadata":{"name":"a/b"}}`, "metadata.name"},
		{"HTTPRoute", `{"metadata":{"name":"a","labels":{"a":"b c"}}}`, "metadata.labels"},
		{"Pod", `{"metadata":{"name":"a","ownerReferences":[{"name":"b"}]}}`, "ownerReferences"},
		{"Deployment", `{"metadata":{"name":"a"},"spec":{"template":{"metadata":{"labels":{"a":"b"}}}}}`, "spec.selector: Required"},
		{"Job", `{"metadata":{"name":"a"},"spec":{"template":{"metadata":{"labels":{"a b":"c"}},"spec":{"restartPolicy":"Never"}}}}`, "metadata.labels"},
		{"Job", `{"metadata":{"name":"a"}}`, "restartPolicy: Required"},
		{"Pod", `{"metadata":{"name":"a"},"spec":{"volumes":[{"name":"v","configMap":{"name":"c","defaultMode":644}}]}}`, "configMap.defaultMode"},
		{"Pod", `{"metadata":{"name":"a"},"spec":{"containers":[{"env":[{"name":"A","value":"hunter2","valueFrom":{}}]}]}}`, "env[0].valueFrom"},
		{"Secret", `{"metadata":{"name":"a"},"type":"kubernetes.io/dockercfg","stringData":{".dockercfg":"hunter2"}}`, "must be JSON"},
		{"ConfigMap", `{"metadata":{"name":"a"},"data":{"k":""},"binaryData":{"k":""}}`, "binaryData has this key too"},
		{"Secret", `{"metadata":{"name":"a"},"stringData":{"../k":"hunter2"}}`, "data[../k]"},
		{"Secret", `{"metadata":{"name":"a"},"stringData":{"k":"` + strings.Repeat("hunter2!", 1<<17) + `x"}}`, "1048576"},
		{"Secret", `{"metadata":{"name":"a"},"type":"kubernetes.io/tls","stringData":{"tls.key":"hunter2"}}`, "data[tls.crt]: Required"},
	} {
		refused(t, (&slot{Resource: builtin(c[0])}).put(c[1]), 422, c[2])
	}
	created(builtin("ClusterRole"), `{"metadata":{"name":"system:Viewer"}}`)
}

func TestForbiddenChanges(t *testing.T) {
	const template = `"spec":{"containers":[{"name":"a","image":"b"}]}`
	const claim = `"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}`
	for _, c := range []struct{ kind, fields, allowed, forbidden, text string }{
		{"Deployment", `"spec":{"selector":{"matchLabels":{"a":"b"}},"template":{"metadata":{"labels":{"a":"b"}},` + template + `}}`, `{"spec":{"replicas":2}}`,
			`{"spec":{"selector":{"matchLabels":{"c":"d"}}}}`, "spec.selector"},
		{"Job", `"spec":{"template":{"spec":{"restartPolicy":"Never","containers":[{"name":"a","image":"b"}]}}}`, `{"spec":{"suspend":true}}`,
			`{"spec":{"template":{"spec":{"hostPID":true}}}}`, "spec.template"},
		{"Pod", template, `{"spec":{"containers":[{"name":"a","image":"c"}]}}`, `{"spec":{"hostname":"x"}}`, "only change its images"},
		{"PersistentVolumeClaim", claim, `{"spec":{"resources":{"requests":{"storage":"2Gi"}}}}`, `{"spec":{"storageClassName":"x"}}`, "only the size"},
		{"PersistentVolumeClaim", claim, `{}`, `{"spec":{"resources":{"requests":{"storage":"1Mi"}}}}`, "cannot shrink"},
		{"Service", `"spec":{"ports":[{"port":1}]}`, `{"spec":{"type":"NodePort"}}`, `{"spec":{"type":"ClusterIP","clusterIP":"None"}}`, "spec.clusterIP"},
		{"RoleBinding", `"roleRef":{"kind":"Role","name":"a"}`, `{"subjects":[{"kind":"User","name":"u"}]}`, `{"roleRef":{"name":"b"}}`, "roleRef"},
		{"ConfigMap", `"immutable":true`, `{"metadata":{"labels":{"a":"b"}}}`, `{"data":{"a":"b"}}`, "data: Invalid"},
		{"Secret", `"immutable":false`, `{"immutable":true}`, `{"stringData":{"a":"hunter2"}}`, "data: Invalid"},
		{"Secret", `"immutable":true`, `{"type":"Opaque"}`, `{"immutable":null}`, "immutable: Invalid"},
		{"Secret", `"type":""`, `{"type":null}`, `{"type":"mine"}`, "type: Invalid"},
		{"Lease", `"spec":{}`, `{"metadata":{"uid":null}}`, `{"metadata":{"uid":"u2"}}`, "metadata.uid"},
	} {
		s := created(builtin(c.kind), `{"metadata":{"name":"a"},`+c.fields+`}`)
		ok(t, s.put(`{"metadata":{"name":"a"},`+c.fields+`}`))
		ok(t, s.merge(c.allowed))
		refused(t, s.merge(c.forbidden), 422, c.text)
	}
}

func TestAnObjectThatIsBeingDeletedGainsNoFinalizer(t *testing.T) {
	s := created(builtin("Lease"), `{"metadata":{"name":"a","finalizers":["example.com/a"]}}`)
	s.row.DeleteTime = 1e18
	refused(t, s.merge(`{"metadata":{"finalizers":["example.com/b"]}}`), 422, "no new finalizers")
	ok(t, s.merge(`{"metadata":{"finalizers":null}}`))
	if len(s.row.Finalizers) > 0 {
		t.Errorf("got %v", s.row.Finalizers)
	}
}

func TestAnOldFaultBlocksNoChange(t *testing.T) {
	s := holding(builtin("Service"), `{"metadata":{"name":"My_Service","labels":{"a":"b c"}}}`)
	ok(t, s.merge(`{"metadata":{"labels":{"d":"e"}}}`))
	refused(t, s.merge(`{"metadata":{"labels":{"d":"e f"}}}`), 422, `"e f"`)
}

func TestGenerateName(t *testing.T) {
	job := builtin("Job").New()
	job.SetGenerateName("run-")
	GenerateName(job)
	if name := job.GetName(); !regexp.MustCompile(`^run-\w{5}$`).MatchString(name) {
		t.Errorf("the name is %q", name)
	}
}
