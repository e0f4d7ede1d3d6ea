package kubernetes

import (
	"encoding/json"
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
		return "{kind: Deployment, metadata: {name: web}, spec: {template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: worker, " + inContainer + "}], " + inPod + "}}}}"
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
