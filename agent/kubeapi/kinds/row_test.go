package kinds

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/model/kube"
)

const loose = `{"kind":"Deployment","metadata":{"name":"web","namespace":"","labels":null,"annotations":null},"spec":{"replicas":"2","x-note":"mine",
	"strategy":{"rollingUpdate":{"maxSurge":"1"}},"template":{"metadata":{"labels":{"app":"web"},"creationTimestamp":null},"spec":{
	"volumes":[{"name":"c","configMap":{"name":"c","defaultMode":"0400"}},{"name":"e","emptyDir":{}}],
	"containers":[{"name":"web","image":"nginx","tty":"no","args":[],"env":[{"name":"A","value":""},{"name":"B","value":"1"}],
	"resources":{"requests":{"cpu":"0.5"}},"volumeMounts":[{"name":"c","mountPath":"/c","readOnly":"yes"}],
	"readinessProbe":{"httpGet":{"port":"80"},"periodSeconds":"10.0"}}]}}}}`

func TestShowTightensLooseManifests(t *testing.T) {
	for _, c := range []struct {
		kind, manifest string
		want           []string
	}{
		{"Deployment", loose, []string{`"replicas":2`, `"maxSurge":1`, `"maxUnavailable":"25%"`, `"defaultMode":256`, `"readOnly":true`, `"port":80`,
			`"value":"1"`, `"cpu":"500m"`, `"matchLabels":{"app":"web"}`, `"apiVersion":"apps/v1"`, `"failureThreshold":3`, "!x-note"}},
		{"Service", `{"metadata":{"name":"s"},"spec":{"ports":[{"port":80,"targetPort":"8080"},{"port":81,"targetPort":"8x"},{"port":82}]}}`,
			[]string{`"targetPort":8080`, `"targetPort":"8x"`, `"targetPort":82`, `"type":"ClusterIP"`}},
		{"Pod", `{"metadata":{"name":"p"},"spec":{"tolerations":"x","priority":"99999999999","overhead":{"cpu":"lots"},"containers":[null,{"name":"a"}]}}`,
			[]string{`"name":"a"`, "!tolerations", `"priority":0`}},
		{"Job", `{"metadata":{"name":"j"},"spec":{"parallelism":"2"}}`,
			[]string{`"backoffLimit":6`, `"job-name":"j"`, `controller-uid":"u1"`, `!"completions"`}},
		{"Ingress", `{"metadata":{"name":"i"},"spec":{"backend":{"serviceName":"a","servicePort":"80"},
			"rules":[{"http":{"paths":[{"backend":{"serviceName":"b","servicePort":"http"}}]}}]}}`,
			[]string{`"defaultBackend":{"service":{"name":"a","port":{"number":80}}}`, `{"name":"b","port":{"name":"http"}}`, "ImplementationSpecific"}},
		{"HTTPRoute", `{"metadata":{"name":"r","labels":null},"spec":{"rules":[{"backendRefs":[{"name":"1","port":"80"}]}]}}`,
			[]string{`{"name":"1","port":80}`, "!labels"}},
		{autoscalerKind, `{"metadata":{"name":"h"},"spec":{"targetCPUUtilizationPercentage":"50","metrics":[
			{"type":"Object","object":{"target":{"kind":"Ingress","name":"i"},"metricName":"rps","targetValue":"2k"}}]}}`,
			[]string{`"averageUtilization":50`, `"describedObject":{"kind":"Ingress","name":"i"}`,
				`"target":{"type":"Value","value":"2k"}`, `"metric":{"name":"rps"}`}},
	} {
		s := holding(builtin(c.kind), c.manifest)
		has(t, s.shown(), c.want...)
		ok(t, s.put(s.shown()))
		sameManifest(t, s.row.Manifest, c.manifest)
	}
}

func TestAChangeLeavesTheRestAsWritten(t *testing.T) {
	for patch, edits := range map[string][]string{
		`{"spec":{"replicas":3}}`:                 {`"replicas":"2"`, `"replicas":3`},
		`{"spec":{"replicas":null}}`:              {`"replicas":"2",`, ``},
		`{"metadata":{"annotations":{"a":"b"}}}`:  {`"annotations":null`, `"annotations":{"a":"b"}`},
		`{"spec":{"revisionHistoryLimit":10}}`:    nil,
		`{"status":{"replicas":7}}`:               nil,
		`{"spec":{"progressDeadlineSeconds":60}}`: {`"x-note"`, `"progressDeadlineSeconds":60,"x-note"`},
		`{"spec":{"strategy":{"$retainKeys":["type"],"type":"Recreate"}}}`: {`{"rollingUpdate":{"maxSurge":"1"}}`,
			`{"type":"Recreate"}`},
		`{"metadata":{"annotations":{"` + revisionAnnotation + `":"3"}}}`:                           nil,
		`{"spec":{"template":{"spec":{"containers":[{"name":"web","image":"nginx:1"}]}}}}`:          {`"nginx"`, `"nginx:1"`},
		`{"spec":{"template":{"spec":{"containers":[{"name":"web","imagePullPolicy":"Always"}]}}}}`: {`"tty"`, `"imagePullPolicy":"Always","tty"`},
		`{"spec":{"template":{"spec":{"containers":[{"name":"a","image":"b"},{"name":"web","image":"c"}]}}}}`: {
			`"containers":[`, `"containers":[{"name":"a","image":"b"},`, `"nginx"`, `"c"`},
	} {
		s := holding(builtin("Deployment"), loose)
		ok(t, s.patch(types.StrategicMergePatchType, patch))
		sameManifest(t, s.row.Manifest, replaced(loose, edits...))
		if changed := len(s.row.Revisions) > 1; changed != strings.Contains(patch, "template") {
			t.Errorf("%s: %d revisions", patch, len(s.row.Revisions))
		}
	}
}

func TestADefaultThatNoLongerFollowsIsStored(t *testing.T) {
	s := created(builtin("Service"), `{"metadata":{"name":"s"},"spec":{"ports":[{"port":80}]}}`)
	ok(t, s.patch(types.JSONPatchType, `[{"op":"replace","path":"/spec/ports/0/port","value":81}]`))
	sameManifest(t, s.row.Manifest, `{"kind":"Service","metadata":{"name":"s"},"spec":{"ports":[{"port":81,"targetPort":80}]}}`)

	s = holding(builtin("Job"), `{"kind":"Job","metadata":{"name":"j"}}`)
	ok(t, s.merge(`{"spec":{"parallelism":3}}`))
	sameManifest(t, s.row.Manifest, `{"kind":"Job","metadata":{"name":"j"},"spec":{"parallelism":3,"completions":1}}`)
}

func TestARollbackHasTheHashOfItsRevision(t *testing.T) {
	s := holding(builtin("Deployment"), loose)
	ok(t, s.merge(`{"spec":{"template":{"spec":{"containers":[{"name":"other","image":"redis"}]}}}}`))
	template := must(json.Marshal(must(Template(&s.row.Revisions[0]))))
	ok(t, s.patch(types.JSONPatchType, fmt.Sprintf(`[{"op":"replace","path":"/spec/template","value":%s}]`, template)))
	sameManifest(t, s.row.Manifest, loose)
	if r := s.row.Revisions; len(r) != 3 || r[2].Hash != r[0].Hash {
		t.Errorf("the revisions are %+v", r)
	}
}

func TestOnlyMeaningfulEmptiesAreStored(t *testing.T) {
	for kind, body := range map[string]string{
		"Deployment":    replaced(deployment, `"containers"`, `"volumes":[{"name":"e","emptyDir":{}}],"containers"`, `"selector"`, `"replicas":0,"selector"`),
		"NetworkPolicy": `{"kind":"NetworkPolicy","metadata":{"name":"n"},"spec":{"podSelector":{},"ingress":[{},{"from":[{"namespaceSelector":{}}]}]}}`,
		"Service":       `{"kind":"Service","metadata":{"name":"s"},"spec":{"clusterIP":"None","type":"ClusterIP","ports":[{"port":80}]}}`,
		"Pod": `{"kind":"Pod","metadata":{"name":"p"},` +
			`"spec":{"containers":[{"name":"c","image":"i","env":[{"name":"A","valueFrom":{"resourceFieldRef":{"resource":"limits.cpu"}}}]}]}}`,
	} {
		typed, _, err := builtin(kind).Decode("", []byte(body))
		ok(t, err)
		sameManifest(t, created(builtin(kind), string(must(json.Marshal(typed)))).row.Manifest, body)
	}
}

func TestWhatViewsAddToAFixedSpecIsNotStored(t *testing.T) {
	const pod = `{"kind":"Pod","metadata":{"name":"p"},"spec":{"containers":[{"name":"a","image":"one"}]}}`
	s := created(builtin("Pod"), pod)
	current := s.get().(*corev1.Pod)
	current.Spec.NodeName = "n1"
	next := current.DeepCopy()
	next.Spec.Containers[0].Image = "two"
	must(s.Prepare(next, current, ""))
	sameManifest(t, must(s.Row(next, s.row)).Row.Manifest, replaced(pod, "one", "two"))
}

func TestAutoscalersSurviveVersionOne(t *testing.T) {
	const cpu = `{"type":"Resource","resource":{"name":"cpu","target":{"type":"Utilization","averageUtilization":50}}}`
	const pods = `{"type":"Pods","pods":{"metric":{"name":"m"},"target":{"type":"AverageValue","averageValue":"3"}}}`
	v2 := builtin(autoscalerKind)
	for _, metrics := range []string{cpu, pods, cpu + "," + pods, pods + "," + cpu} {
		body := `{"kind":"HorizontalPodAutoscaler","metadata":{"name":"h"},"spec":{"maxReplicas":4,"behavior":{"scaleUp":{"selectPolicy":"Min"}},` +
			`"scaleTargetRef":{"kind":"Deployment","name":"d"},"metrics":[` + metrics + `]}}`
		s := created(v2, body)
		s.Resource = v2.versions[1]
		if got := strings.Contains(s.shown(), `"targetCPUUtilizationPercentage":50`); got != strings.HasPrefix(metrics, cpu) {
			t.Errorf("version 1 is %s", s.shown())
		}
		ok(t, s.merge(`{"spec":{"maxReplicas":5}}`))
		sameManifest(t, s.row.Manifest, replaced(body, `:4,`, `:5,`))
		has(t, s.row.Managers, `"writer"`, `"f:metrics"`, `"patcher"`)
	}
	s := holding(v2,
		`{"metadata":{"name":"h","annotations":{"a":"b","autoscaling.alpha.kubernetes.io/behavior":"{\"ScaleUp\":{\"SelectPolicy\":\"Min\"}}"}},"spec":{}}`)
	ok(t, s.merge(`{"metadata":{"annotations":null}}`))
	has(t, s.shown(), `"selectPolicy":"Min"`)
}

func TestValuesStayOutOfTheManifest(t *testing.T) {
	s := created(builtin("Secret"), `{"metadata":{"name":"s","annotations":{"`+corev1.LastAppliedConfigAnnotation+`":"hunter2!"}},
		"data":{"a":"b2xk","b":"/v8=","c":""},"stringData":{"a":"hunter2"}}`)
	sameManifest(t, s.row.Manifest, `{"kind":"Secret","metadata":{"name":"s"},"data":{"a":"","b":"/w==","c":""}}`)
	has(t, s.row.Managers, "!hunter2")
	if !maps.Equal(s.last.Values, map[string]string{"a": "hunter2", "b": "/v8=", "c": ""}) || s.last.LastApplied != "hunter2!" {
		t.Errorf("got %+v", s.last)
	}
	s = created(builtin("ConfigMap"), `{"metadata":{"name":"c"},"data":{"a":"1"}}`)
	ok(t, s.put(`{"metadata":{"name":"c"},"data":{"b":"2"}}`))
	sameManifest(t, s.row.Manifest, `{"kind":"ConfigMap","metadata":{"name":"c"},"binaryData":{"b":""}}`)
}

func TestADamagedRowCanBeReplaced(t *testing.T) {
	r := builtin("Deployment")
	sameManifest(t, must(r.Row(must(r.read([]byte(deployment))), &kube.Object{Manifest: []byte("{")})).Row.Manifest, deployment)
}

func TestALargeObjectIsRefused(t *testing.T) {
	s := &slot{Resource: builtin("Deployment")}
	refused(t, s.put(replaced(deployment, "nginx", strings.Repeat("x", kube.MaxObjectBytes))), 413, "the limit is")
	d := created(s.Resource, deployment).get().(*appsv1.Deployment)
	d.Spec.Template.Spec.Containers[0].Args = make([]string, 3*jsontree.MaxMergedItems)
	ok(t, s.put(string(must(json.Marshal(d)))))
}

// jobsOf converts objects, and returns their job files.
func jobsOf(objects []string) string {
	result := must(kubernetes.Convert([]convert.Source{{Name: "f", Data: []byte("[" + strings.Join(objects, ",\n") + "]")}}, convert.Options{}))
	var jobs []string
	for _, j := range result.Jobs {
		jobs = append(jobs, string(j.HCL))
	}
	slices.Sort(jobs)
	return strings.Join(jobs, "\n")
}

func loosen(value any) any {
	switch v := value.(type) {
	case jsontree.Map:
		for key := range v {
			v[key] = loosen(v[key])
		}
	case []any:
		for i := range v {
			v[i] = loosen(v[i])
		}
	case bool, int64, float64:
		return fmt.Sprint(v)
	}
	return value
}

func TestFilesGiveTheSameJobsAndSurviveAnEdit(t *testing.T) {
	files := slices.Concat(must(filepath.Glob("../../../api/convert/kubernetes/testdata/*.yaml")),
		must(filepath.Glob("../../../examples/shop/kubernetes/*.yaml")))
	if len(files) < 9 {
		t.Fatalf("found only %v", files)
	}
	for _, file := range files {
		var written, stored []string
		for _, root := range must(convert.Documents(convert.Source{Data: must(os.ReadFile(file))})) {
			var object jsontree.Map
			ok(t, root.Decode(&object))
			body, r := string(jsontree.Encode(object)), builtin(fmt.Sprint(object["kind"]))
			written = append(written, body)
			if r == nil || r.Key("", "x").VariablePath() != "" {
				stored = append(stored, body)
				continue
			}
			record := string(jsontree.Encode(loosen(jsontree.Only(must(jsontree.Stored([]byte(body))), "kind", "metadata", "spec"))))
			s := holding(r, record)
			ok(t, s.put(s.shown()))
			sameManifest(t, s.row.Manifest, record)

			o := must(r.read([]byte(body)))
			manifest := must(jsontree.Stored(must(r.Row(o, nil)).Row.Manifest))
			jsontree.At(manifest, "metadata")["namespace"] = jsontree.At(object, "metadata")["namespace"]
			stored = append(stored, string(jsontree.Encode(manifest)))
		}
		if want, got := jobsOf(written), jobsOf(stored); got != want {
			t.Errorf("%s gives\n%s\nwant\n%s", file, got, want)
		}
	}
}

func BenchmarkShow(b *testing.B) {
	for name, s := range map[string]*slot{"exact": created(builtin("Deployment"), deployment), "loose": holding(builtin("Deployment"), loose)} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				s.get()
			}
		})
	}
}
