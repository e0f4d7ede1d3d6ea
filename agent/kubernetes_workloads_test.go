package agent

import (
	"encoding/base64"
	"net/http"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/kubeapi"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

const (
	setsPath = "/apis/apps/v1/namespaces/default/statefulsets"
	// deployer may not delete volumes.
	deployer = `namespace "default" { capabilities = ["read-job", "submit-job", "host-volume-create"] }
		host_volume "*" { policy = "write" }`
)

// statefulSet returns the StatefulSet db, which mounts a claim of a size. inSpec begins with a comma.
func statefulSet(size, inSpec string) string {
	spec := `"replicas":2,"serviceName":"db","volumeClaimTemplates":[{"metadata":{"name":"data"},
		"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"` + size + `"}}}}]` + inSpec
	return strings.NewReplacer("Deployment", "StatefulSet", `"replicas":2`, spec).
		Replace(deployment("db", `,"volumeMounts":[{"name":"data","mountPath":"/data"}]`, ""))
}

// firstVolume makes the volume of the pod db-0.
func (f front) firstVolume() {
	f.propose(&fsm.RegisterNode{Node: &model.Node{ID: "n", SecretID: "s", Status: model.NodeStatusDown}})
	f.propose(&fsm.PutVolume{Volume: model.HostVolume{
		ID: "first", Namespace: "default", Name: "data-db[0]", NodeID: "n", PluginID: model.VolumePlugin, State: model.VolumeReady,
	}})
}

func (f front) hasFirstVolume() bool { return f.srv.store.Snapshot().Volume("first") != nil }

// This is how RabbitMQ's operator enlarges its volumes.
func TestClaimsGrowWhileTheirStatefulSetIsReplaced(t *testing.T) {
	f := startFront(t)
	const claim, policy = inDefault + "persistentvolumeclaims/data-db-0", `,"persistentVolumeClaimRetentionPolicy":{"whenDeleted":"Delete"}`
	f.do(201, "POST "+setsPath, statefulSet("1Gi", policy))
	f.firstVolume()
	before, job := f.do(200, "GET "+claim, ""), f.job("db")
	f.expect(before, "status.capacity.storage", "1Gi")
	f.do(422, "MERGE "+claim, `{"spec":{"resources":{"requests":{"storage":"1Mi"}}}}`)

	f.do(200, "DELETE "+setsPath+"/db?propagationPolicy=Orphan", "")
	f.awaitGone(setsPath + "/db")
	f.expect(f.do(200, "GET "+claim, ""), "spec.resources.requests.storage", "1Gi")
	grown := f.do(200, "MERGE "+claim, `{"metadata":{"labels":{"tier":"gold"}},"spec":{"resources":{"requests":{"storage":"2Gi"}}}}`)
	f.expect(grown, "status.capacity.storage", "2Gi")
	f.expect(grown, "metadata.uid", before.at("metadata.uid"))
	f.expect(f.do(200, "GET "+inDefault+"persistentvolumeclaims?labelSelector=tier=gold,app=db", ""), "items.*.spec.volumeName", "data-db[0]")
	f.mentions(f.do(403, "POST "+deploymentsPath, deployment("db", "", "")).at("message"), "that is no Deployment")
	f.do(201, "POST "+setsPath, statefulSet("2Gi", policy))
	if now := f.job("db"); now.CreateIndex != job.CreateIndex || now.Version != job.Version || !f.hasFirstVolume() {
		t.Fatalf("got version %d of the job, want %d and its volume", now.Version, job.Version)
	}

	f.do(200, "DELETE "+setsPath+"/db", "")
	f.do(404, "GET "+claim, "")
	f.mentions(f.want(200, rootSecret, "PUT /v1/trash/statefulset/db", ""), "steppe undo persistentvolumeclaim data-db-0")
	f.want(200, rootSecret, "PUT /v1/trash/persistentvolumeclaim/data-db-0", "")
	if !f.hasFirstVolume() {
		t.Error("got no volume, want it back from the trash")
	}
}

func TestNoVolumeGoesWithoutTheRightToDeleteIt(t *testing.T) {
	f := startFront(t)
	const claim = inDefault + "persistentvolumeclaims/data-db-0"
	team := f.as("team", deployer)
	f.firstVolume()
	created := team.do(201, "POST "+setsPath, statefulSet("1Gi", `,"persistentVolumeClaimRetentionPolicy":{"whenDeleted":"Delete"}`))
	f.mentions(created.warnings, "host-volume-delete")
	f.do(200, "MERGE "+setsPath+"/db", `{"metadata":{"labels":{"seen":"by-root"}}}`)
	team.do(200, "DELETE "+setsPath+"/db", "")
	team.do(200, "MERGE "+claim, `{"metadata":{`+goneOwner+`}}`)
	f.until("the claim's row is collected", func() bool { return f.do(200, "GET "+claim, "").at("metadata.ownerReferences") == "" })
	team.do(200, "MERGE "+claim, `{"metadata":{"finalizers":["example.test/backup"]}}`)
	team.do(403, "DELETE "+claim, "")
	f.do(200, "DELETE "+claim, "")
	if !f.hasFirstVolume() {
		t.Fatal("the volume is gone before the finalizer")
	}
	team.do(200, "MERGE "+claim, `{"metadata":{"finalizers":["kubernetes.io/pvc-protection"]}}`)
	f.do(404, "GET "+claim, "")
	f.want(200, rootSecret, "PUT /v1/trash/persistentvolumeclaim/data-db-0", "")
}

func TestTokenOfASecret(t *testing.T) {
	root, team := startTeams(t)
	const secrets = "/api/v1/namespaces/shop/secrets"
	secret := func(name string) string {
		return `{"metadata":{"name":"` + name + `","annotations":{"kubernetes.io/service-account.name":"a"}},"type":"kubernetes.io/service-account-token"}`
	}
	a := root.account("a")
	made := team.do(201, "POST "+secrets, secret("open"))
	root.mentions(made.warnings, "whoever can read it")
	holder := front{root.guarded, string(must(base64.StdEncoding.DecodeString(made.at("data.token"))))}
	holder.do(200, "GET /api", "")
	root.expect(team.do(200, "PUT "+secrets+"/open", secret("open")), "data.token", made.at("data.token"))
	team.do(200, "DELETE "+secrets+"/open", "")
	team.do(201, "POST "+secrets, secret("open"))
	holder.do(401, "GET /api", "")

	root.grant("a", "create", "secrets")
	refused := a.do(201, "POST "+secrets, secret("own"))
	root.expect(refused, "data.token", "")
	root.mentions(refused.warnings, "may not request one")
	root.expect(root.do(200, "MERGE "+secrets+"/own", `{"metadata":{"labels":{"a":"b"}}}`), "data.token", "")
}

func TestPodWaitsForItsSchedulingGates(t *testing.T) {
	f := startFront(t)
	const pod = inDefault + "pods/p"
	created := f.do(201, "POST "+inDefault+"pods",
		`{"metadata":{"name":"p"},"spec":{"schedulingGates":[{"name":"a"},{"name":"b"}],"containers":[{"name":"c","image":"i:1"}]}}`)
	f.expect(created, "status.conditions.*.reason", "SchedulingGated")
	f.do(422, "MERGE "+pod, `{"spec":{"schedulingGates":[{"name":"c"}]}}`)
	f.do(200, "MERGE "+pod, `{"spec":{"schedulingGates":[{"name":"b"}],"nodeSelector":{"queue":"x"}}}`)
	if f.job("p") != nil {
		t.Fatal("the pod has a job before its last gate is open")
	}
	f.do(200, "MERGE "+pod, `{"spec":{"schedulingGates":null}}`)
	if limited := f.do(200, "MERGE "+pod, `{"spec":{"activeDeadlineSeconds":60}}`); limited.warnings != "" || f.job("p").TaskGroups[0].MaxRunDuration == 0 {
		t.Errorf("got %q, want a time limit without a restart", limited.warnings)
	}
	f.do(422, "MERGE "+pod, `{"spec":{"activeDeadlineSeconds":61}}`)
	f.do(422, "MERGE "+pod, `{"spec":{"nodeSelector":{"late":"x"}}}`)
}

func TestClassCountsWhenThePodsChange(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+deploymentsPath, deployment("web", "", `,"priorityClassName":"high"`))
	f.do(201, "POST /apis/scheduling.k8s.io/v1/priorityclasses", `{"metadata":{"name":"high"},"value":1000}`)
	for _, c := range []struct {
		change string
		want   int
	}{{`"minReadySeconds":2`, model.DefaultPriority}, {`"template":{"metadata":{"annotations":{"a":"b"}}}`, 69}, {`"minReadySeconds":3`, 69}} {
		f.do(200, "MERGE "+deploymentsPath+"/web", `{"spec":{`+c.change+`}}`)
		if got := f.job("web").Priority; got != c.want {
			t.Errorf("after %s: got the priority %d, want %d", c.change, got, c.want)
		}
	}
}

func TestNextRunReplacesTheLast(t *testing.T) {
	f := startFront(t)
	const batch = "/apis/batch/v1/namespaces/default/"
	f.do(201, "POST "+batch+"cronjobs", `{"metadata":{"name":"c"},"spec":{"schedule":"0 3 1 1 *","concurrencyPolicy":"Replace",
		"jobTemplate":{"spec":{"template":{"spec":{"restartPolicy":"Never","containers":[{"name":"c","image":"i:1"}]}}}}}}`)
	for _, slot := range []int64{1_700_000_000, 1_700_000_060} {
		id := model.PeriodicID("c", slot)
		f.propose(&fsm.LaunchJob{Namespace: "default", ParentID: "c", ID: id, Eval: &model.Evaluation{ID: id, Status: model.EvalBlocked}})
	}
	f.awaitCollector()
	f.expect(f.do(200, "GET "+batch+"jobs", ""), "items.*.metadata.name", "c-1700000060")
}

func TestAutoscalerOfACustomKind(t *testing.T) {
	f := startFront(t)
	const scalers = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
	f.do(201, "POST "+definitions, strings.NewReplacer(
		`"status":{}`, `"scale":{"specReplicasPath":".spec.size","statusReplicasPath":".status.seen","labelSelectorPath":".status.pods"}`,
		`"seen":`, `"pods":{"type":"string"},"seen":`).Replace(widgetDefinition))
	f.do(201, "POST "+widgets, kubeObject("example.com/v1", "Widget", `"name":"w"`, `,"spec":{"size":9},"status":{"pods":"app=w"}`))
	f.do(201, "POST "+scalers, `{"metadata":{"name":"h"},"spec":{"maxReplicas":3,"scaleTargetRef":{"apiVersion":"example.com/v1","kind":"Widget","name":"w"}}}`)
	must(0, f.srv.front.(*kubeapi.Front).AutoscalerTask(auth.AsRoot).Run(t.Context()))
	f.expect(f.do(200, "GET "+widgets+"/w", ""), "spec.size", "3")
	status := f.do(200, "GET "+scalers+"/h", "")
	f.expect(status, "status.desiredReplicas", "3")
	f.expect(status, "status.conditions.*.reason", "FailedGetMetrics")
}

func TestWarningsOfAChart(t *testing.T) {
	f := startFront(t)
	const limits = `,"resources":{"limits":{"ephemeral-storage":"1Gi"}},"securityContext":{"privileged":true},"volumeMounts":[{"name":"v","mountPath":"/v"}]`
	for i, name := range []string{"first", "second"} {
		warnings := f.do(201, "POST "+deploymentsPath, deployment(name, limits, `,"volumes":[{"name":"v","hostPath":{"path":"/srv"}}]`)).warnings
		f.mentions(warnings, "config { allow_privileged = true volumes { enabled = true } }")
		if got := strings.Count(warnings, "299 "); got != 2-i {
			t.Errorf("%s: got %d warnings, want %d:\n%s", name, got, 2-i, warnings)
		}
	}
}

func TestHelmCanOwnTheMetricsAPI(t *testing.T) {
	f := startFront(t)
	const service = "/apis/apiregistration.k8s.io/v1/apiservices/v1beta1.metrics.k8s.io"
	f.do(200, "GET "+service, "")
	r := must(http.NewRequest(http.MethodGet, "http://"+f.ends.HTTP.Advertise+service, nil))
	r.Header = http.Header{"Authorization": {"Bearer " + rootSecret}, "User-Agent": {"Helm/4.0.0"}}
	resp := must(f.web.Do(r))
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNotFound {
		t.Errorf("got %d, want Helm to find nothing in its way", resp.StatusCode)
	}
}

func TestSecretWithALongName(t *testing.T) {
	f, name := startFront(t), strings.Repeat("long.", 50)+"end"
	f.do(201, "POST "+inDefault+"secrets", `{"metadata":{"name":"`+name+`"},"stringData":{"a":"b"}}`)
	f.expect(f.do(200, "GET "+inDefault+"secrets/"+name, ""), "data.a", "Yg==")
	f.expect(f.do(201, "POST "+deploymentsPath, deployment("web", `,"envFrom":[{"secretRef":{"name":"`+name+`"}}]`, "")), "status.observedGeneration", "1")
	f.do(200, "DELETE "+inDefault+"secrets/"+name, "")
}

// A backup job mounts the claim of a database's pod, often before that has started.
func TestAnotherPodSharesTheClaimOfAStatefulSet(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+setsPath, statefulSet("1Gi", ""))
	volumeOf := func(name, claim string) *model.VolumeRequest {
		f.do(201, "POST "+deploymentsPath, deployment(name, `,"volumeMounts":[{"name":"v","mountPath":"/v"}]`,
			`,"volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"`+claim+`"}}]`))
		return f.job(name).TaskGroups[0].Volumes["v"]
	}
	early := volumeOf("early", "data-db-0")
	f.firstVolume()
	for _, v := range []*model.VolumeRequest{early, volumeOf("late", "data-db-0")} {
		if v.Source != "data-db[0]" || v.Create {
			t.Errorf("got %+v, want the volume of db-0", v)
		}
	}
}
