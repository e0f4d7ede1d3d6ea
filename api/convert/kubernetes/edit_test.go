package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// edited sends the documents one by one, as a client of the API does, and returns the job files in the end.
func edited(t *testing.T, documents []string) map[string]string {
	t.Helper()
	var records []*model.Variable
	jobs := map[string]string{}
	for _, text := range documents {
		roots, err := convert.Documents(convert.Source{Data: []byte(text)})
		if err != nil || len(roots) != 1 {
			t.Fatalf("%d documents, %v", len(roots), err)
		}
		row := kube.Object{Key: kube.Key{Namespace: "default", Kind: child(roots[0], "kind").Value, Name: nameOf(roots[0])}}
		row.Manifest, _ = json.Marshal(plainData(roots[0]))
		edit := &Edit{Records: records, Kind: row.Key.Kind, Name: row.Key.Name, Manifest: row.Manifest, Items: func(string) map[string]string { return nil }}
		out, err := edit.Convert(convert.Options{Namespace: "default"})
		if err != nil || len(out.Refusals) > 0 {
			t.Fatalf("%v %+v", err, out)
		}
		row.Job, row.Memo = out.Job, out.Memo
		records = append(records, row.Record())
		for _, w := range out.Workloads {
			if w.Waiting == "" {
				jobs[w.After.ID] = string(w.After.HCL)
			}
		}
	}
	return jobs
}

func TestEditsGiveTheJobsOfFiles(t *testing.T) {
	const (
		probed  = `readinessProbe: {exec: {command: ["false"]}}`
		mounts  = `volumeMounts: [{name: v, mountPath: /v}]`
		volumes = `volumes: [{name: v, configMap: {name: c}}]`
		config  = "{kind: ConfigMap, metadata: {name: c}, data: {a: b}}"
		service = "{kind: Service, metadata: {name: front}, spec: {selector: {app: web}, ports: [{port: 80}]}}"
	)
	deployment := func(inPod, inContainer string) string {
		return "{kind: Deployment, metadata: {name: web}, spec: {template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: worker, " +
			inContainer + "}], " + inPod + "}}}}"
	}
	for _, documents := range [][]string{{deployment("", probed)}, {deployment("", probed), service}, {deployment(volumes, mounts), config, service}} {
		want := applied(t, strings.Join(documents, "\n---\n"))
		for range 2 {
			if got := edited(t, documents); len(want) == 0 || !maps.Equal(got, want) {
				t.Errorf("got %v\nwant %v", got, want)
			}
			slices.Reverse(documents)
		}
	}
}

func TestAnEditHasABudget(t *testing.T) {
	many := func(n int, item string) string {
		items := make([]string, n)
		for i := range items {
			items[i] = strings.ReplaceAll(item, "#", fmt.Sprint(i))
		}
		return strings.Join(items, ",")
	}
	store := kube.Object{Key: kube.Key{Namespace: "default", Kind: "ConfigMap", Name: "keys"}}
	store.Manifest = []byte(`{"kind":"ConfigMap","metadata":{"name":"keys"},"data":{` + many(2000, `"k#":""`) + `}}`)
	refusals := func(ctx context.Context, containers string) string {
		pod := `{"kind":"Pod","metadata":{"name":"p"},"spec":{"volumes":[{"name":"v","configMap":{"name":"keys"}}],"containers":[` + containers + `]}}`
		edit := &Edit{Records: []*model.Variable{store.Record()}, Kind: "Pod", Name: "p", Manifest: []byte(pod)}
		out, err := edit.ConvertContext(ctx, convert.Options{Namespace: "default"})
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(out.Refusals)
	}
	const head, mounts = `{"name":"c#","image":"i",`, `"volumeMounts":[{"name":"v","mountPath":"/v"}]}`
	long := `"env":[{"name":"X","value":"` + strings.Repeat("x", 100_000) + `"}],`
	for name, c := range map[string]struct{ containers, want string }{
		"one mount": {many(1, head+mounts), "[]"},
		"mounts":    {many(500, head+mounts), "expands"},
		"envFrom":   {many(1, head) + `"envFrom":[` + many(500, `{"prefix":"p#","configMapRef":{"name":"keys"}}`) + `]}`, "expands"},
		"arguments": {many(1, head) + long + `"args":[` + many(1000, `"$(X)"`) + `]}`, "expands"},
		"a probe":   {many(1, head) + long + `"readinessProbe":{"exec":{"command":["sh","` + many(1000, "$(X)") + `"]}}}`, "expands"},
		"values":    {many(1, head) + `"args":[` + strings.Repeat("1,", maxInputValues) + `1]}`, "the limits are"},
	} {
		if got := refusals(t.Context(), c.containers); !strings.Contains(got, c.want) {
			t.Errorf("%s: got the refusals %s, want %q", name, got, c.want)
		}
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if got := refusals(gone, many(1, head+mounts)); !strings.Contains(got, "too long") {
		t.Errorf("after its caller has gone: got the refusals %s, want it to give up", got)
	}
}
