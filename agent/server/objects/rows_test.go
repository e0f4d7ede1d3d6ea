package objects

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestRowsSayWhatObjectsHaveBecome(t *testing.T) {
	w := newWorld(t)
	w.write(shop())
	w.write(&request{Namespaces: []*tenancy.Namespace{{Name: "other"}}})
	stored := func(namespace, group, kind string) msg.ObjectPut {
		key := kube.Key{Namespace: namespace, Group: group, Kind: kind, Name: "x"}
		return msg.ObjectPut{Object: kube.Object{Key: key, Manifest: put(kind, "x", "").Object.Manifest, Finalizers: []string{"f"}}}
	}
	waits, held := put("Deployment", "late", "late"), stored("other", "example.com", "Site")
	waits.Overwrite, waits.Object.Waiting, held.Object.DeleteTime = false, "a Secret", 1
	w.write(&request{Put: []msg.ObjectPut{waits, held, put("ConfigMap", "empty", ""), stored("", "example.com", "Zone"), stored("default", "", "Event")}})

	everywhere := msg.QueryOptions{Namespace: model.AllNamespaces}
	reader := w.as([]acl.Capability{acl.ReadJob}, acl.List)
	const zone, web, site = "/Zone/x |||[]|", "default/Deployment/web web|||[]|", "other/Site/x |||[f]|"
	values := []string{"default/ConfigMap/empty |||[]|", "default/Secret/db |secrets/db||[]|"}
	rest := []string{"default/Service/a |||[]|", "default/Service/b |||[]|", "default/Deployment/late ||a Secret|[]|", web}
	for name, c := range map[string]struct {
		ctx   context.Context
		query msg.ObjectRowsQuery
		want  []string
	}{
		"all":           {w.ctx, msg.ObjectRowsQuery{QueryOptions: everywhere}, slices.Concat([]string{zone}, values, rest, []string{site})},
		"one namespace": {w.ctx, msg.ObjectRowsQuery{QueryOptions: msg.QueryOptions{Namespace: "other"}}, []string{zone, site}},
		"a job":         {w.ctx, msg.ObjectRowsQuery{JobID: "web"}, []string{web}},
		"a manifest": {w.ctx, msg.ObjectRowsQuery{Group: "example.com", Kind: "Zone", Name: "x"},
			[]string{zone + `{"kind":"Zone","metadata":{"name":"x"}}`}},
		"a reader of jobs":  {reader, msg.ObjectRowsQuery{QueryOptions: everywhere}, rest},
		"a hidden manifest": {reader, msg.ObjectRowsQuery{Kind: "Secret", Name: "db"}, nil},
	} {
		out, err := msg.ObjectRows.Call(c.ctx, w.call, &c.query)
		must(t)(out, err)
		var got []string
		for _, r := range out.Rows {
			got = append(got, fmt.Sprintf("%s/%s/%s %s|%s|%s|%s|%s", r.Namespace, r.Kind, r.Name, r.Job, r.Variable, r.Waiting, r.HeldBy, r.Manifest))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	if _, err := msg.ObjectRows.Call(w.ctx, w.call, &msg.ObjectRowsQuery{Kind: "Secret"}); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("a kind without a name: %v", err)
	}
}
