//go:build !race

package agent

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/trash"
)

// tellsNothing fails if the ready-made roles of a team find a tenant's content.
func (f front) tellsNothing(team map[string]string, of *tenant) {
	f.t.Helper()
	f.propose(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: ownNode, Status: model.NodeStatusInit}}})
	var reads []probe
	for _, p := range f.nativeProbes(of, of.namespace, nil) {
		if p.reads() {
			reads = append(reads, p)
		}
	}
	for p, text := range (front{f.guarded, team["developer"]}).findings(reads, of.words()) {
		f.t.Errorf("%s: %s", p.target, text)
	}
}

func TestRestoreKeepsTeamsOfOneNameApart(t *testing.T) {
	f := startFront(t)
	first, firstTeam := f.plant("shop", "zzfirst", 1), f.readyMade("first", "shop")
	archive := f.save()
	f.evict(first)
	second, secondTeam := f.plant("shop", "zzsecond", 2), f.readyMade("second", "shop")
	says(t, f.want(400, rootSecret, "PUT /v1/operator/snapshot", archive), "-merge-namespaces")
	f.propose(&fsm.DeleteVolume{ID: second.volume})
	f.want(200, rootSecret, "PUT /v1/operator/snapshot", archive)

	says(t, f.want(200, firstTeam["developer"], "GET /v1/var/"+first.name+"?namespace=shop", ""), first.secret)
	says(t, f.want(403, secondTeam["developer"], "GET /v1/jobs?namespace=shop", ""), "deleted namespace")
	f.tellsNothing(secondTeam, first)
	f.tellsNothing(firstTeam, second)
}

func TestRestoreMergesNamespacesIfAsked(t *testing.T) {
	f := startFront(t)
	first := f.plant("shop", "zzfirst", 1)
	archive := f.save()
	f.evict(first)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"shop"}`)
	team := f.readyMade("second", "shop")
	says(t, f.want(200, rootSecret, "PUT /v1/operator/snapshot/plan?merge_namespaces=true", archive), `"Reused":["shop"]`)
	f.want(200, rootSecret, "PUT /v1/operator/snapshot?merge_namespaces=true", archive)
	says(t, f.want(200, team["developer"], "GET /v1/var/"+first.name+"?namespace=shop", ""), first.secret)
}

func TestErasedNamespaceLeavesNothingToAnEarlierOne(t *testing.T) {
	f := startFront(t)
	first, firstTeam := f.plant("shop", "zzfirst", 1), f.readyMade("first", "shop")
	f.evict(first)
	between := f.srv.store.Snapshot().Index()
	second := f.plant("shop", "zzsecond", 2)
	f.evict(second)
	for _, e := range answer[[]trash.Entry](f.guarded, rootSecret, "GET /v1/trash", "") {
		if e.Kind == trash.Namespace && e.Index > between {
			f.want(200, rootSecret, fmt.Sprint("DELETE /v1/trash/namespace/shop?deleted=", e.Index), "")
		}
	}
	f.want(200, rootSecret, "PUT /v1/trash/namespace/shop", "")
	f.want(200, firstTeam["developer"], "PUT /v1/trash/variable/"+first.name+"?namespace=shop", "")
	f.tellsNothing(firstTeam, second)
}

func TestPolicyOfADeletedNamespaceWaitsToBeAppliedAgain(t *testing.T) {
	f := startFront(t)
	const rules = `namespace "shop" { policy = "read" }`
	early := f.token("team", rules).SecretID // before the namespace exists
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"shop"}`)
	f.want(200, early, "GET /v1/jobs?namespace=shop", "")
	f.want(200, rootSecret, "DELETE /v1/namespace/shop", "")
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"shop"}`)
	f.want(403, early, "GET /v1/jobs?namespace=shop", "")
	says(t, f.want(200, rootSecret, "GET /v1/acl/policies", ""), `"Former":["shop"]`)
	f.token("team", rules)
	f.want(200, early, "GET /v1/jobs?namespace=shop", "")
}

func TestDeletedTokenNamesWhatItLeaves(t *testing.T) {
	root, _ := startTeams(t)
	member := root.token("member", `namespace "shop" { policy = "write" }`)
	team := front{root.guarded, member.SecretID}
	team.account("a")
	team.grant("a", "list", "pods")
	root.grant("other", "list", "pods")
	root.mentions(root.do(200, "GET "+collection(rbacVersion, "RoleBinding", "shop")+"/a", "").text(), `"steppe.io/authors":"member"`)
	a := root.place("shop", "web")
	root.propose(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: a.ID, ClientStatus: model.ClientRunning}}})
	var out struct{ Remnants []acl.Remnant }
	must(0, json.Unmarshal([]byte(root.want(200, rootSecret, "DELETE /v1/acl/token/"+member.AccessorID, "")), &out))
	var commands []string
	for _, r := range out.Remnants {
		commands = append(commands, r.Command)
	}
	const want = "kubectl delete rolebinding a -n shop; kubectl delete role a -n shop; " +
		`for job in web; do steppe job restart -reschedule -yes -namespace shop "$job"; done`
	if got := strings.Join(commands, "; "); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestCrashOutputNeedsItsRight(t *testing.T) {
	f := startFront(t)
	a := f.place("default", "web")
	event := &model.TaskEvent{Type: model.EventTerminated, ExitCode: 1, Time: 1, Details: map[string]string{standing.DetailOutput: planted}}
	states := map[string]*model.TaskState{"t": {State: model.TaskDead, Failed: true, Events: []*model.TaskEvent{event}}}
	f.propose(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: a.ID, ClientStatus: model.ClientFailed, TaskStates: states}}})
	f.propose(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: ownNode, Status: model.NodeStatusInit}}})
	x := &tenant{namespace: "default", name: "web", alloc: a, volume: noSuchID}
	var reads []probe
	for _, p := range append(f.nativeProbes(x, "default", nil), f.kubernetesProbes(x, "default")...) {
		if p.reads() && !strings.Contains(p.target, "/client/") && !strings.HasPrefix(p.target, "/v1/logs") {
			reads = append(reads, p)
		}
	}
	for capability, sees := range map[string]bool{"read-job": false, "read-crashes": true} {
		reader := f.as(capability, fmt.Sprintf(`namespace "default" { policy = "read" capabilities = [%q] }`, capability))
		if found := reader.findings(reads, []string{planted}); len(found) > 0 != sees {
			t.Errorf("with %s: %v", capability, found)
		}
	}
}

func TestPortConflictNamesNoUnreadableJob(t *testing.T) {
	f := startFront(t)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"hidden"}`)
	job := func(namespace, id string) string {
		const published = `"Networks":[{"Mode":"bridge"}],"Services":[{"Name":"s","Provider":"nomad","PortLabel":"80","NodePort":8080}],`
		return "{" + jobJSON(namespace, id, published) + "}"
	}
	f.want(200, rootSecret, "PUT /v1/jobs", job("hidden", "x-hidden"))
	says(t, f.want(500, rootSecret, "PUT /v1/jobs", job("default", "web")), "x-hidden")
	team := f.token("team", `namespace "default" { policy = "write" }`).SecretID
	for range 2 { // the second answer comes from the record of the request
		got := f.want(500, team, "PUT /v1/jobs?idempotency_token=1", job("default", "web"))
		if strings.Contains(got, "hidden") || !strings.Contains(got, "8080") {
			t.Error(got)
		}
	}
}

func TestValueThatMovedToASecretLeavesOldReplicaSets(t *testing.T) {
	f := startFront(t)
	f.post(201, "v1", "Secret", "default", "s", `,"stringData":{"k":"v"}`)
	f.do(201, "POST "+deploymentsPath, deployment("web", `,"env":[{"name":"A","value":"`+planted+`"}]`, ""))
	f.do(200, "PUT "+deploymentsPath+"/web", deployment("web", `,"env":[{"name":"A","valueFrom":{"secretKeyRef":{"name":"s","key":"k"}}}]`, ""))
	for role, secret := range f.readyMade("team", "default") {
		list := front{f.guarded, secret}.do(200, "GET "+collection("apps/v1", "ReplicaSet", "default"), "").text()
		if strings.Contains(list, planted) != (role == "developer") {
			t.Errorf("the %s gets %s", role, list)
		}
	}
}

func TestRestoreOpensNoAddressUnasked(t *testing.T) {
	f := startFront(t)
	f.perform(rootSecret, `PUT /v1/jobs {`+idleApp("first")+`}`)
	archive := f.save()
	f.perform(rootSecret, `PUT /v1/jobs {`+strings.Replace(idleApp("first"), `"Hosts"`, `"Allow":["10.0.0.0/8"],"Hosts"`, 1)+`}`)
	const loss = "shop.example.com/ no longer has an allow list"
	says(t, f.want(200, rootSecret, "PUT /v1/operator/snapshot/plan", archive), loss)
	says(t, f.want(400, rootSecret, "PUT /v1/operator/snapshot", archive), loss)
	says(t, f.want(200, rootSecret, "GET /v1/job/shop", ""), "10.0.0.0/8")
	f.want(200, rootSecret, "PUT /v1/operator/snapshot?open_routes=true", archive)
}
