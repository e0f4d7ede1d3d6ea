package agent

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func TestServiceChangesItsType(t *testing.T) {
	f := startFront(t)
	const path = inDefault + "services/s"
	first := f.do(201, "POST "+inDefault+"services", kubeObject("v1", "Service", `"name":"s"`, `,"spec":{"type":"NodePort","ports":[{"port":80}]}`))
	address, port := first.at("spec.clusterIP"), first.at("spec.ports.*.nodePort")
	if address == "" || port == "" {
		t.Fatalf("got %s, want an address and a node port", first.text())
	}
	f.expect(f.do(200, "PUT "+path, first.text()), "spec.ports.*.nodePort", port)
	f.do(404, "GET "+inDefault+"endpoints/s", "")
	f.do(201, "POST "+inDefault+"endpoints", endpointsAt("192.0.2.1"))
	f.expect(f.do(200, "GET /apis/discovery.k8s.io/v1/namespaces/default/endpointslices/s", ""), "endpoints.*.addresses.*", "192.0.2.1")
	f.do(200, "MERGE "+path, `{"spec":{"ports":[{"port":80,"protocol":"UDP"}]}}`)
	alias := f.do(200, "MERGE "+path, `{"spec":{"type":"ExternalName","externalName":"db.example.com"}}`)
	f.expect(alias, "spec.clusterIP", "")
	f.expect(alias, "spec.ports.*.nodePort", "")
	f.expect(f.do(200, "MERGE "+path, `{"spec":{"type":"ClusterIP"}}`), "spec.clusterIP", address)
	f.do(200, "DELETE "+path, "")
	f.do(404, "GET "+inDefault+"endpoints/s", "")
}

func endpointsAt(address string) string {
	return kubeObject("v1", "Endpoints", `"name":"s"`, fmt.Sprintf(`,"subsets":[{"addresses":[{"ip":%q}],"ports":[{"port":80}]}]`, address))
}

// The server has no node, so nothing connects to these addresses.
func TestServicesKeepToTheRulesOfTheirNamespace(t *testing.T) {
	f := startFront(t)
	f.send("PUT /v1/namespace/team", `{"Name":"team","Capabilities":{"OutsideBackends":["192.0.2.0/24"],"NodePorts":"31000-31001"}}`).Body.Close()
	team := f.as("team", `namespace "team" { policy = "write" }`)
	service := func(name, spec string) string {
		return kubeObject("v1", "Service", `"name":"`+name+`"`, `,"spec":{`+spec+`}`)
	}
	foreign := f.do(201, "POST "+inDefault+"services", service("secret", `"type":"NodePort","ports":[{"port":80,"nodePort":31000}]`))
	const core, discovery = "/api/v1/namespaces/team/", "/apis/discovery.k8s.io/v1/namespaces/team/"
	for _, c := range []struct {
		path, body string
		status     int
		says       string
	}{
		{core + "services", service("s", `"type":"NodePort","ports":[{"port":80,"nodePort":31000}]`), 403, "belongs to another namespace"},
		{core + "services", service("s", `"type":"LoadBalancer","ports":[{"port":8080}]`), 403, "node_ports"},
		{core + "services", service("s", `"ports":[{"port":80},{"port":81}]`), 422, "each of several ports needs one"},
		{core + "services", service("s", `"ports":[{"name":"a","port":80},{"name":"b","port":80}]`), 422, "Duplicate value"},
		{core + "services", service("s", `"ports":[{"name":"a","port":80},{"name":"b","port":80,"protocol":"UDP","targetPort":53}]`), 403, "one targetPort"},
		{core + "services", service("s", `"type":"ExternalName","externalName":"a b"`), 422, "RFC 1123"},
		{core + "services", service("s", `"type":"NodePort","ports":[{"port":80}]`), 201, "31001"},
		{core + "services", service("t", `"type":"NodePort","ports":[{"port":80}]`), 403, "no node port is left"},
		{core + "endpoints", endpointsAt("198.51.100.1"), 403, "outside_backends"},
		{core + "endpoints", endpointsAt("127.0.0.1"), 403, "not the IPv4 address"},
		{core + "endpoints", endpointsAt(foreign.at("spec.clusterIP")), 403, "not the IPv4 address"},
		{discovery + "endpointslices", kubeObject("discovery.k8s.io/v1", "EndpointSlice", `"name":"s-1","labels":{"kubernetes.io/service-name":"s"}`,
			`,"addressType":"IPv4","ports":[{"port":80}],"endpoints":[{"addresses":["198.51.100.1"]}]`), 403, "outside_backends"},
		{core + "endpoints", endpointsAt("192.0.2.1"), 201, "192.0.2.1"},
		{inDefault + "endpoints", endpointsAt("192.0.2.1"), 403, "default"},
	} {
		f.mentions(team.do(c.status, "POST "+c.path, c.body).text(), c.says)
	}
}

func TestPausedDeploymentKeepsItsPods(t *testing.T) {
	f := startFront(t)
	const path = deploymentsPath + "/web"
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	f.mentions(fmt.Sprint(f.job("web").TaskGroups[0].Networks[0].DNS), "default.svc.cluster.local")
	f.until("the rollout has begun", func() bool { return f.rollout("web") == "running" })
	for _, step := range [][2]string{
		{`{"spec":{"paused":true}}`, "nginx:1 2 paused"},
		{`{"spec":{"paused":false}}`, "nginx:1 2 running"},
		{`{"spec":{"paused":true,"template":{"spec":{"containers":[{"name":"c","image":"nginx:2"}]}}}}`, "nginx:1 2 paused"},
		{`{"spec":{"replicas":3}}`, "nginx:1 3"},
		{`{"spec":{"paused":null}}`, "nginx:2 3"},
	} {
		f.do(200, "MERGE "+path, step[0])
		g := f.job("web").TaskGroups[0]
		f.mentions(fmt.Sprintln(g.Tasks[0].Config["image"], g.Count, f.rollout("web")), step[1])
	}
}

func (f front) rollout(job string) string {
	for d := range f.srv.store.Snapshot().DeploymentsByJob("default", job) {
		return d.Status
	}
	return ""
}

func TestClaimOfAStatefulSetGoesToTheTrash(t *testing.T) {
	f := startFront(t)
	const claim = inDefault + "persistentvolumeclaims/data-db-0"
	propose := func(body fsm.Body) { must(0, must(f.srv.host.Propose(t.Context(), must(fsm.NewCommand(body))))[0].Err) }
	volume := func(id string) {
		propose(&fsm.PutVolume{Volume: model.HostVolume{ID: id, Namespace: "default", Name: "data-db[0]", NodeID: "n", State: model.VolumeReady}})
	}
	undo := func(status int) string {
		return f.want(status, rootSecret, "PUT /v1/trash/persistentvolumeclaim/data-db-0", "")
	}
	propose(&fsm.RegisterNode{Node: &model.Node{ID: "n", SecretID: "s", Status: model.NodeStatusDown}})
	volume("old")
	f.as("deployer", `namespace "default" { capabilities = ["read-job", "submit-job"] }`).do(403, "DELETE "+claim, "")
	f.do(200, "DELETE "+claim, "")
	f.do(404, "GET "+claim, "")
	volume("new")
	f.mentions(undo(409), "has a new volume")
	propose(&fsm.DeleteVolume{ID: "new"})
	undo(200)
	if snap := f.srv.store.Snapshot(); snap.Volume("old") == nil {
		t.Error("got no volume, want the old one back")
	}
}
