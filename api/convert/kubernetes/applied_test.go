package kubernetes

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

type memory struct {
	records []*model.Variable
	jobs    map[string]string
}

func (m *memory) Records(namespace string) ([]*model.Variable, error) {
	return slices.DeleteFunc(slices.Clone(m.records), func(v *model.Variable) bool { return v.Namespace != namespace }), nil
}
func (m *memory) Items(_, _ string) map[string]string { return nil }
func (m *memory) Pruned(_, _ string) bool             { return false }

func applied(t *testing.T, files ...string) map[string]string {
	t.Helper()
	m := &memory{jobs: map[string]string{}}
	for _, text := range files {
		r, err := Apply([]convert.Source{{Name: "f", Data: []byte(text)}}, convert.Options{}, m)
		if err != nil {
			t.Fatal(err)
		}
		for _, j := range r.Jobs {
			if before := r.Before[j]; before != nil && string(before) != m.jobs[j.ID] {
				t.Errorf("the record gives\n%s\nand the file gave\n%s", before, m.jobs[j.ID])
			}
			m.jobs[j.ID] = string(j.HCL)
		}
		for _, v := range r.Records {
			if err := v.Validate(); err != nil || strings.Contains(fmt.Sprint(v.Items), "hunter2") {
				t.Errorf("%v: %v", v.Items, err)
			}
			if i := slices.IndexFunc(m.records, func(o *model.Variable) bool { return o.Path == v.Path }); i >= 0 {
				m.records[i] = v
			} else {
				m.records = append(m.records, v)
			}
		}
	}
	return m.jobs
}

func TestFileByFile(t *testing.T) {
	const service = "{kind: Service, metadata: {name: %s}, spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}}\n---\n"
	odd := workloadOf("Job", "", "", `args: ["\x7f\x85 \U0001F600 <\\/ ${a}", "", "null", 010]`) + fmt.Sprintf(service, "b") + fmt.Sprintf(service, "a")
	for i, text := range []string{read(t, "testdata/pod.yaml"), read(t, "testdata/services.yaml"),
		read(t, "testdata/batch.yaml"), read(t, "testdata/autoscaler.yaml"), odd} {
		forward, backward := strings.SplitAfter(text, "\n---\n"), strings.SplitAfter(text, "\n---\n")
		slices.Reverse(backward)
		for _, files := range [][]string{forward, backward} {
			want := applied(t, strings.Join(files, "\n---\n"))
			if got := applied(t, files...); len(want) == 0 || !maps.Equal(got, want) {
				t.Errorf("%d: got %v\nwant %v", i, got, want)
			}
			if got := applied(t, slices.Concat(files, backward, forward)...); !maps.Equal(got, want) {
				t.Errorf("%d again: got %v\nwant %v", i, got, want)
			}
		}
	}
}

func TestEarlierWorkloadKeepsItsJob(t *testing.T) {
	jobs := applied(t, workloadOf("Job", "", "", ""), workloadOf("Deployment", "", "", ""), workloadOf("Deployment", "", "", ""))
	if fmt.Sprint(keys(jobs)) != "[web web-deployment]" || !strings.Contains(jobs["web"], `"batch"`) {
		t.Error(jobs)
	}
}

func TestServiceAccountDecidesUnlessThePodDoes(t *testing.T) {
	for _, c := range []struct {
		account, pod string
		want         bool
	}{
		{"true", "serviceAccountName: a,", true},
		{"true", "serviceAccountName: a, automountServiceAccountToken: false,", false},
		{"false", "serviceAccountName: a, automountServiceAccountToken: true,", true},
		{"null", "serviceAccountName: a,", false},
		{"true", "", false},
	} {
		account := "{kind: ServiceAccount, metadata: {name: a}, automountServiceAccountToken: " + c.account + "}\n---\n"
		workload := workloadOf("Deployment", "", c.pod, "")
		for _, files := range [][]string{{account, workload}, {workload, account}} {
			if got := strings.Contains(applied(t, files...)["web"], "kubernetes = true"); got != c.want {
				t.Errorf("%+v: got %v", c, got)
			}
		}
	}
}

func TestObjectsOfTheAPIAreEarlierObjects(t *testing.T) {
	const hook = `{"apiVersion":"batch/v1","kind":"Job","metadata":{"name":"migrate","annotations":{"helm.sh/hook":"pre-upgrade"}},"spec":{"backoffLimit":1,
		"template":{"spec":{"restartPolicy":"Never","volumes":[{"name":"v","configMap":{"name":"sql"}}],
		"containers":[{"name":"c","image":"redis","resources":{},"volumeMounts":[{"name":"v","mountPath":"/v"}]}]}}}}`
	items := map[string]string{"manifest": hook, RecordJob: "migrate", RecordWaiting: "it waits", RecordManaged: "true"}
	m := &memory{records: []*model.Variable{{Namespace: "default", Path: Records + "Job/migrate", Items: items}}}
	for name, jobs := range map[string]int{"other": 0, "sql": 1} {
		text := "{kind: ConfigMap, metadata: {name: " + name + "}, data: {a: b}}"
		r, err := Apply([]convert.Source{{Name: "f", Data: []byte(text)}}, convert.Options{}, m)
		if err != nil || r.Count(refused) > 0 || len(r.Jobs) != jobs || len(r.Released) != jobs {
			t.Fatalf("with the ConfigMap %s: %+v, %v", name, r, err)
		}
		for _, v := range r.Released {
			if v.Items["manifest"] != hook || v.Items[RecordWaiting] != "" {
				t.Errorf("its new record is %v", v.Items)
			}
		}
	}
}
