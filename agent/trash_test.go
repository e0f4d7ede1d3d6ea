package agent

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rewind"
	"github.com/steppe-project/steppe/model/trash"
)

func (g *guarded) wantTrash(secret string, want ...string) {
	g.t.Helper()
	var got []string
	for _, e := range answer[[]trash.Entry](g, secret, "GET /v1/trash?namespace=*", "") {
		got = append(got, e.Kind+" "+e.Name)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		g.t.Errorf("trash = %q, want %q", got, want)
	}
}

func TestTrashIsGuarded(t *testing.T) {
	f := startFront(t)
	team := f.token("team", `namespace "shop" {
		capabilities = ["submit-job", "list-jobs"]
		variables {
			path "open/*" { capabilities = ["read", "write", "list", "destroy"] }
		}
	}`).SecretID
	reader := f.token("reader", `namespace "shop" { capabilities = ["list-jobs"] }`).SecretID
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"shop"}`)
	for _, namespace := range []string{"default", "shop"} {
		f.want(200, rootSecret, "PUT /v1/jobs", "{"+jobJSON(namespace, "web", "")+"}")
		f.want(200, rootSecret, "DELETE /v1/job/web?purge=true&namespace="+namespace, "")
	}
	for _, path := range []string{"open/a", "closed/a"} {
		f.want(200, rootSecret, "PUT /v1/var/"+path+"?namespace=shop", `{"Items":{"k":"`+planted+`"}}`)
		f.want(204, rootSecret, "DELETE /v1/var/"+path+"?namespace=shop", "")
	}
	f.searchDisk(planted)
	f.wantTrash(team, "job web", "variable open/a")
	f.wantTrash(reader, "job web")
	for _, method := range []string{"PUT", "DELETE"} {
		f.want(403, reader, method+" /v1/trash/job/web?namespace=shop", "")
		for _, path := range []string{"job/web", "job/never", "variable/closed/a?namespace=shop", "namespace/shop"} {
			f.want(403, team, method+" /v1/trash/"+path, "")
		}
	}

	// The trash of a deleted namespace is hidden until that comes back.
	f.want(200, rootSecret, "DELETE /v1/namespace/shop", "")
	f.wantTrash(team)
	f.want(403, team, "DELETE /v1/trash/job/web?namespace=shop", "")
	f.want(200, rootSecret, "PUT /v1/trash/namespace/shop", "")
	for range 2 {
		f.want(200, team, "PUT /v1/trash/variable/open/a?namespace=shop&idempotency_token=1", "")
	}
	says(t, f.want(200, team, "GET /v1/var/open/a?namespace=shop", ""), planted)

	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"shop","Capabilities":{"DisabledTaskDrivers":["exec"]}}`)
	says(t, f.want(400, team, "PUT /v1/trash/job/web?namespace=shop", ""), "exec")
	f.wantTrash(team, "job web")

	// A new namespace of the same name does not inherit the trash, and leaves nothing to the earlier one.
	f.want(204, rootSecret, "DELETE /v1/var/open/a?namespace=shop", "")
	f.want(200, rootSecret, "DELETE /v1/namespace/shop", "")
	first := answer[[]trash.Entry](f.guarded, rootSecret, "GET /v1/trash", "")[0]
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"shop"}`)
	f.wantTrash(team)
	f.want(403, team, "PUT /v1/trash/job/web?namespace=shop", "")
	f.want(200, rootSecret, "PUT /v1/var/open/later?namespace=shop", `{"Items":{"k":"v"}}`)
	f.want(204, rootSecret, "DELETE /v1/var/open/later?namespace=shop", "")
	f.want(200, rootSecret, "DELETE /v1/namespace/shop", "")
	later := seq.Select(answer[[]trash.Entry](f.guarded, rootSecret, "GET /v1/trash", ""), func(e trash.Entry) bool {
		return e.Kind == trash.Namespace && e.Index > first.Index
	})[0]
	must(f.api().Trash().Undo(t.Context(), first.Ref))
	f.wantTrash(team, "job web", "variable open/a")
	f.want(404, team, "PUT /v1/trash/variable/open/later?namespace=shop", "")
	f.want(200, rootSecret, "PUT /v1/trash/variable/open/a?namespace=shop", "")
	says(t, f.want(200, team, "GET /v1/var/open/a?namespace=shop", ""), planted)
	f.want(200, rootSecret, fmt.Sprintf("DELETE /v1/trash/namespace/shop?deleted=%d", later.Index), "")
}

func TestTrashedVolumeIsGuarded(t *testing.T) {
	f := startFront(t)
	for _, body := range []fsm.Body{
		&fsm.RegisterNode{Node: &model.Node{ID: "n", SecretID: "s", Status: model.NodeStatusDown}},
		&fsm.PutVolume{Volume: model.HostVolume{
			ID: "v", Namespace: "default", Name: "rows", NodeID: "n", PluginID: model.VolumePlugin, State: model.VolumeReady,
		}},
	} {
		must(0, must(f.srv.host.Propose(t.Context(), must(fsm.NewCommand(body))))[0].Err)
	}
	token := func(name, namespace, capabilities string) string {
		return f.token(name, fmt.Sprintf(`namespace %q { capabilities = [%s] }`, namespace, capabilities)).SecretID
	}
	deployer, stranger := token("deployer", "default", `"submit-job", "list-jobs"`), token("stranger", "shop", `"host-volume-write"`)
	reader, creator := token("reader", "default", `"host-volume-read"`), token("creator", "default", `"host-volume-create"`)
	f.want(200, rootSecret, "DELETE /v1/volume/host/v?force=true&trash=true", "")
	f.wantTrash(deployer)
	f.wantTrash(stranger)
	f.wantTrash(reader, "volume rows")
	for _, secret := range []string{deployer, stranger, reader} {
		f.want(403, secret, "PUT /v1/trash/volume/rows", "")
		f.want(403, secret, "DELETE /v1/trash/volume/rows", "")
	}
	f.want(403, creator, "DELETE /v1/trash/volume/rows", "")
	f.want(200, creator, "PUT /v1/trash/volume/rows", "")
	f.wantTrash(reader)
}

func TestUndoKeepsToResourceQuotas(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+inDefault+"secrets", kubeObject("v1", "Secret", `"name":"key"`, `,"stringData":{"k":"v"}`))
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.do(200, "DELETE "+inDefault+"secrets/key", "")
	f.do(200, "DELETE "+deploymentsPath+"/web", "")
	f.do(201, "POST "+inDefault+"resourcequotas", `{"metadata":{"name":"q"},"spec":{"hard":{"pods":"1","secrets":"0"}}}`)
	items := []string{"secret/key", "deployment/web"}
	for _, item := range items {
		says(t, f.want(403, rootSecret, "PUT /v1/trash/"+item, ""), "exceeded quota: q")
	}
	f.do(200, "MERGE "+inDefault+"resourcequotas/q", `{"spec":{"hard":{"pods":"2","secrets":"1"}}}`)
	for _, item := range items {
		f.want(200, rootSecret, "PUT /v1/trash/"+item, "")
	}
}

func TestUndoOfKubernetesObjects(t *testing.T) {
	f := startFront(t)
	undo := func(what string) string { return f.want(200, rootSecret, "PUT /v1/trash/"+what, "") }
	f.do(201, "POST "+inDefault+"secrets", kubeObject("v1", "Secret", `"name":"key"`, `,"stringData":{"k":"v"}`))
	f.do(201, "POST "+deploymentsPath, deployment("web", `,"envFrom":[{"secretRef":{"name":"key"}}]`, ""))
	f.do(201, "POST "+inDefault+"services", kubeObject("v1", "Service", `"name":"front"`, `,"spec":{"selector":{"app":"web"},"ports":[{"port":80}]}`))
	f.do(201, postIngress, strings.Replace(webIngress("a"), "shop", "front", 1))
	f.do(200, "MERGE "+deploymentsPath+"/web/scale", `{"spec":{"replicas":7}}`)
	for _, order := range []string{"secret/key service/front deployment/web", "deployment/web service/front secret/key", "secret/key job/web service/front"} {
		for _, path := range []string{inDefault + "services/front", deploymentsPath + "/web", inDefault + "secrets/key"} {
			f.do(200, "DELETE "+path, "")
		}
		f.wantTrash(rootSecret, "Service front", "job web", "variable secrets/key")
		for what := range strings.FieldsSeq(order) {
			undo(what)
		}
		f.expect(f.do(200, "GET "+inDefault+"secrets/key", ""), "data.k", "dg==")
		if job := f.job("web"); job.TaskGroups[0].Count != 7 || !slices.Contains(job.ServiceNames(), "front") {
			t.Errorf("after %s: count %d and services %q, want 7 and front", order, job.TaskGroups[0].Count, job.ServiceNames())
		}
		f.do(200, "MERGE "+deploymentsPath+"/web/scale", `{"spec":{"replicas":7}}`)
	}

	owner := f.do(201, "POST "+inDefault+"configmaps", kubeObject("v1", "ConfigMap", `"name":"owner"`, ""))
	f.do(201, "POST "+definitions, widgetDefinition)
	f.do(201, "POST "+widgets, widget(`"name":"w",`+ownedBy(owner), 1))
	f.do(200, "DELETE "+inDefault+"configmaps/owner", "")
	f.awaitGone(widgets + "/w")
	f.do(200, "DELETE "+definitions+"/widgets.example.com", "")
	f.awaitGone(definitions + "/widgets.example.com")
	says(t, failure(f.api().Trash().Undo(t.Context(), trash.Ref{Kind: "widget", Name: "w"})), "first bring back")
	undo("customresourcedefinition/widgets.example.com")
	says(t, undo("widget/w"), "no longer has that owner")
	undo("configmap/owner")

	f.do(201, "POST /api/v1/namespaces", kubeObject("v1", "Namespace", `"name":"shop"`, ""))
	f.do(200, "DELETE /api/v1/namespaces/shop", "")
	f.awaitGone("/api/v1/namespaces/shop")
	undo("namespace/shop")
	f.expect(f.do(200, "GET /api/v1/namespaces/shop", ""), "status.phase", "Active")
	f.wantTrash(rootSecret)
}

func TestRestoreRevivesNoAccess(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	const nodes = `node { policy = "read" }`
	deleted, narrowed := g.token("deleted", nodes), g.token("narrowed", nodes)
	g.putVariable("db", "old")
	archive := g.save()
	g.want(200, rootSecret, "DELETE /v1/acl/token/"+deleted.AccessorID, "")
	g.token("narrowed", `agent { policy = "read" }`)
	newer := g.token("newer", nodes)
	g.putVariable("later", "v")

	plan := fmt.Sprint(answer[rewind.Plan](g, rootSecret, "PUT /v1/operator/snapshot/plan", archive).Changes)
	says(t, plan, "remove variable default/later the present one goes to the trash")
	says(t, plan, "deleted stays deleted")
	must(0, g.restore(archive, ""))
	g.want(403, deleted.SecretID, "GET /v1/nodes", "")
	g.want(403, narrowed.SecretID, "GET /v1/nodes", "")
	g.want(200, newer.SecretID, "GET /v1/nodes", "")
	g.want(200, rootSecret, "PUT /v1/trash/variable/later", "")

	// Another cluster takes one variable, then the whole state, and then that again.
	other, ref := startGuarded(t, withACL), trash.Ref{Kind: trash.Variable, Name: "db"}
	says(t, failure(other.api().Trash().Take(t.Context(), ref, strings.NewReader(archive))), "which this cluster lacks")
	must(other.api().Trash().Take(t.Context(), ref, strings.NewReader(archive), g.exportKey()))
	says(t, other.want(200, rootSecret, "GET /v1/var/db", ""), "old")
	must(0, other.restore(archive, g.exportKey()))
	other.want(200, rootSecret, "DELETE /v1/acl/token/"+deleted.AccessorID, "")
	must(0, other.restore(archive, ""))
	other.want(403, deleted.SecretID, "GET /v1/nodes", "")
}
