package agent

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

func TestPodSecurityAppliesToWhatIsSubmitted(t *testing.T) {
	f := startFront(t)
	label := func(status int, mode, level string) string {
		body := fmt.Sprintf(`{"metadata":{"labels":{"pod-security.kubernetes.io/%s":%q}}}`, mode, level)
		return f.do(status, "MERGE /api/v1/namespaces/default", body).warnings
	}
	label(403, "enforce", "restricetd")
	label(200, "warn", "restricted")
	f.mentions(f.do(201, "POST "+deploymentsPath, deployment("old", "", "")).warnings, "may start as root")
	f.mentions(label(200, "enforce", "restricted"), "runs on against a rule")

	f.mentions(f.do(403, "POST "+deploymentsPath, deployment("new", "", "")).at("message"), "may start as root", "cap_drop", "no-new-privileges")
	f.mentions(f.want(500, rootSecret, "PUT /v1/jobs", "{"+jobJSON("default", "plain", "")+"}"), "use a container")
	f.do(200, "MERGE "+deploymentsPath+"/old/scale", `{"spec":{"replicas":3}}`)
	f.do(200, "MERGE "+deploymentsPath+"/old", `{"spec":{"replicas":4}}`)
	f.do(201, "POST "+inDefault+"services", strings.ReplaceAll(webService, `"web"`, `"old"`))
	f.do(403, "APPLY "+deploymentsPath+"/old?fieldManager=test&force=true", deployment("old", `,"args":["x"]`, ""))

	f.do(201, "POST "+inDefault+"configmaps", kubeObject("v1", "ConfigMap", `"name":"conf"`, `,"data":{"a":"1"}`))
	f.do(201, "POST "+deploymentsPath, deployment("new",
		`,"securityContext":{"runAsNonRoot":true,"allowPrivilegeEscalation":false,"capabilities":{"drop":["ALL"]}},
		"readinessProbe":{"tcpSocket":{"port":80}},
		"volumeMounts":[{"name":"c","mountPath":"/c"},{"name":"e","mountPath":"/e"},{"name":"m","mountPath":"/m"}]`,
		`,"automountServiceAccountToken":true,
		"volumes":[{"name":"c","configMap":{"name":"conf"}},{"name":"e","emptyDir":{}},{"name":"m","emptyDir":{"medium":"Memory"}}]`))
}

func TestHostsAreReserved(t *testing.T) {
	f := startFront(t)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"pay","Capabilities":{"RouteHosts":["pay.example.com"]}}`)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"rest","Capabilities":{"RouteHosts":["*.example.com"]}}`)
	route := func(host string) string { return fmt.Sprintf(`"Routes":[{"Hosts":[%q]}]`, host) }
	for _, c := range []struct {
		namespace, service string
		status             int
		words              string
	}{
		{"default", route("pay.example.com"), 400, "reserved for another namespace"},
		{"default", `"Tags":["urlprefix-pay.example.com/"]`, 500, "reserved for another namespace"},
		{"rest", route("PAY.example.com"), 400, "pay.example.com"},
		{"rest", route("*.example.com"), 400, "reserved for another namespace"},
		{"rest", route("*"), 400, "not in route_hosts"},
		{"rest", `"Tags":["urlprefix-example.org/"]`, 500, "not in route_hosts"},
		{"rest", route("a.b.example.com"), 200, ""},
		{"pay", route("pay.example.com"), 200, ""},
		{"default", route("example.org"), 200, ""},
	} {
		group := `"Networks":[{"DynamicPorts":[{"Label":"http"}]}],"Services":[{"Name":"web","PortLabel":"http",` + c.service + `}],`
		f.mentions(f.want(c.status, rootSecret, "PUT /v1/jobs?namespace="+c.namespace, "{"+jobJSON(c.namespace, "web", group)+"}"), c.words)
	}
}

func TestTeammateReadsOwnQuotaOnly(t *testing.T) {
	f := startFront(t)
	for _, name := range []string{"own", "other"} {
		f.want(200, rootSecret, "PUT /v1/quota", `{"Name":"`+name+`","Limits":[{"RegionLimit":{"CPU":100}}]}`)
		f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"`+name+`","Quota":"`+name+`"}`)
	}
	const rules = `namespace "own" { policy = "read" }`
	member := f.token("member", rules).SecretID
	for _, list := range []string{"GET /v1/quotas", "GET /v1/quota-usages"} {
		if got := f.want(200, member, list, ""); !strings.Contains(got, `"own"`) || strings.Contains(got, `"other"`) {
			t.Errorf("%s: %s", list, got)
		}
		f.want(403, "", list, "")
	}
	f.want(200, member, "GET /v1/quota/usage/own", "")
	f.want(404, member, "GET /v1/quota/other", "")
	f.want(403, f.token("denied", rules+"\nquota { policy = \"deny\" }").SecretID, "GET /v1/quota/own", "")
}

func TestQuotaCountsStoredThings(t *testing.T) {
	f := startFront(t)
	f.want(200, rootSecret, "PUT /v1/quota", `{"Name":"q","Limits":[{"RegionLimit":{"Objects":1,"Variables":2,"Volumes":1,"VolumeSizeMB":500}}]}`)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"default","Quota":"q"}`)
	configMap := func(name string) string {
		return kubeObject("v1", "ConfigMap", `"name":"`+name+`"`, `,"data":{"a":"1"}`)
	}
	f.do(201, "POST "+inDefault+"configmaps", configMap("first"))
	f.mentions(f.do(403, "POST "+inDefault+"configmaps?dryRun=All", configMap("second")).at("message"), "allows objects = 1")
	f.do(200, "MERGE "+inDefault+"configmaps/first", `{"data":{"a":"2"}}`)

	const items = `{"Items":{"k":"v"}}`
	f.want(200, rootSecret, "PUT /v1/var/a", items)
	f.mentions(f.want(400, rootSecret, "PUT /v1/var/b", items), "allows variables = 2")
	f.do(200, "DELETE "+inDefault+"configmaps/first", "")
	var racers sync.WaitGroup // for the last place; the usage below shows that one gets it
	for i := range 8 {
		racers.Go(func() { f.open(rootSecret, fmt.Sprint("PUT /v1/var/b", i), items).Body.Close() })
	}
	racers.Wait()

	withVolume := func(mb int) string {
		return "{" + jobJSON("default", "db", fmt.Sprintf(`"Volumes":{"v":{"Type":"host","Source":"data","Create":true,"PerAlloc":true,"SizeMB":%d}},`, mb)) +
			"}"
	}
	f.mentions(f.want(500, rootSecret, "PUT /v1/jobs", withVolume(0)), "needs a size")
	f.mentions(f.want(500, rootSecret, "PUT /v1/jobs", withVolume(600)), "allows volume_size = 500")
	f.want(200, rootSecret, "PUT /v1/jobs", withVolume(200))
	f.mentions(f.want(409, rootSecret, "PUT /v1/job/db/scale", `{"Count":2,"Target":{"Group":"g"}}`), "allows volumes = 1")
	f.mentions(f.want(200, rootSecret, "GET /v1/quota/usage/q", ""), `"Variables":2,"Volumes":1,"VolumeSizeMB":200`)
}

func TestReadsOfSecretsAreAudited(t *testing.T) {
	f := startFront(t)
	f.do(201, "POST "+inDefault+"secrets", kubeObject("v1", "Secret", `"name":"db"`, `,"stringData":{"k":"v"}`))
	reader := f.token("reader", `namespace "default" { capabilities = ["read-job"] }`).SecretID
	for secret, status := range map[string]int{rootSecret: 200, reader: 403} {
		f.want(status, secret, "GET /v1/var/secrets/db", "")
		front{f.guarded, secret}.do(status, "GET "+inDefault+"secrets/db", "")
	}
	for _, line := range []string{
		`"Variables.Read","namespace":"default","object":"ID=secrets/db","result":"ok"`,
		`"Variables.Read","namespace":"default","object":"ID=secrets/db","result":"denied"`,
		`"Kubernetes.GET","namespace":"default","object":"Noun=secrets Name=db","result":"ok"`,
		`"Kubernetes.GET","namespace":"default","object":"Noun=secrets Name=db","result":"denied"`,
	} {
		f.until("the audit log has "+line, func() bool { return strings.Contains(string(must(os.ReadFile(f.audit.File.Path))), line) })
	}
}

func TestRulesJudgeAJobAsItIsStored(t *testing.T) {
	f := startFront(t)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"default","Capabilities":{"EnabledTaskDrivers":["container"],"DisabledNetworkModes":["host"]}}`)
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
}

func TestSourceCodeGetsDefaultsThatFit(t *testing.T) {
	f := startFront(t)
	f.want(200, rootSecret, "PUT /v1/quota", `{"Name":"q","Limits":[{"RegionLimit":{"MemoryMaxMB":1000}}]}`)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"default","Quota":"q","SchedulerConfiguration":{"MaxPriority":20}}`)
	f.want(200, rootSecret, "PUT /v1/jobs", fmt.Sprintf(`{"Job":{"ID":"web","Meta":{%q:"web",%q:"web"},
		"TaskGroups":[{"Name":"g","Tasks":[{"Name":"t","Driver":"docker","Config":{"image":"a","memory_hard_limit":-1}}]}]}}`,
		model.MetaSearch, apps.MetaProcess))
	job := f.job("web")
	if got := fmt.Sprint(job.Priority, job.TaskGroups[0].Tasks[0].Config["memory_hard_limit"]); got != "20 512" {
		t.Errorf("priority and memory limit are %s", got)
	}
}

func TestManifestsGetDefaultsThatFit(t *testing.T) {
	f := startFront(t)
	f.want(200, rootSecret, "PUT /v1/quota", `{"Name":"q","Limits":[{"RegionLimit":{"VolumeSizeMB":8000}}]}`)
	f.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"default","Quota":"q","SchedulerConfiguration":{"MaxPriority":20}}`)
	f.post(201, "v1", "PersistentVolumeClaim", "default", "disk", `,"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"2Gi"}}}`)
	f.mentions(f.do(201, "POST "+deploymentsPath, withHostVolume).warnings, "disk has 2048 MB")
	f.do(200, "MERGE "+deploymentsPath+"/db", `{"spec":{"minReadySeconds":3}}`)
	job := f.job("db")
	if got := fmt.Sprint(job.Priority, job.TaskGroups[0].VolumeRequests()[0].SizeMB); got != "20 2048" {
		t.Errorf("priority and size are %s", got)
	}
}
