package agent

import (
	"bufio"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/standing"
)

// answer makes a request that must succeed, and decodes its answer.
func answer[T any](g *guarded, secret, request, body string) (out T) {
	g.t.Helper()
	must(0, json.Unmarshal([]byte(g.want(200, secret, request, body)), &out))
	return out
}

func TestViewersSeeOnlyTheirNamespaces(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	own, other := g.place("default", "web"), g.place("team", "hidden")
	reader := g.token("reader", `namespace "default" {
		policy = "read"
		variables { path "app/*" { capabilities = ["read"] } }
	}
	host_volume "pg*" { policy = "read" }`).SecretID

	if jobs := answer[[]standing.JobRow](g, reader, "GET /v1/standing/jobs?namespace=*", ""); len(jobs) != 1 || jobs[0].ID != "web" || jobs[0].Wanted != 1 {
		t.Errorf("jobs: %+v", jobs)
	}
	for query, want := range map[string]int{"": 1, "&node=" + ownNode: 1, "&id=" + own.ID: 1, "&id=" + other.ID: 0, "&job=hidden": 0} {
		if rows := answer[[]standing.AllocRow](g, reader, "GET /v1/standing/allocations?namespace=*"+query, ""); len(rows) != want {
			t.Errorf("allocations with %q: %+v", query, rows)
		}
	}
	g.want(403, reader, "GET /v1/standing/jobs?namespace=team", "")
	g.want(403, reader, "GET /v1/standing/nodes", "")
	if n := answer[[]standing.NodeRow](g, rootSecret, "GET /v1/standing/nodes", "")[0]; n.Allocs != 2 || n.Memory.Total != 8000 || n.Memory.Reserved == 0 {
		t.Errorf("node: %+v", n)
	}

	p := answer[acl.Permissions](g, reader, "GET /v1/acl/permissions?variable=db", "")
	if !p.Enabled || p.Management || p.Name != "reader" || len(p.Namespaces) != 1 || len(p.Variable)+len(p.Node) != 0 ||
		!slices.Contains(p.Namespaces["default"], acl.ReadJob) || slices.Contains(p.Namespaces["default"], acl.SubmitJob) ||
		!slices.Equal(p.Variables["default"], []acl.Capability{acl.List, acl.Read}) {
		t.Errorf("reader: %+v", p)
	}
	for name, want := range map[string][]acl.Capability{"pgdata": {acl.MountReadOnly}, "media": nil} {
		if got := answer[acl.Permissions](g, reader, "GET /v1/acl/permissions?volume="+name, "").HostVolume; !slices.Equal(got, want) {
			t.Errorf("reader, with volume %s: %v", name, got)
		}
	}
	p = answer[acl.Permissions](g, rootSecret, "GET /v1/acl/permissions?variable=db", "")
	if !p.Enabled || !p.Management || len(p.Variable) != 4 || len(p.Node) != 2 || !slices.Contains(p.Namespaces["team"], acl.AllocExec) {
		t.Errorf("management: %+v", p)
	}
	if p = answer[acl.Permissions](g, "", "GET /v1/acl/permissions", ""); !p.Enabled || !p.Anonymous || len(p.Namespaces) != 0 {
		t.Errorf("anonymous: %+v", p)
	}
	g.want(403, noSuchID, "GET /v1/acl/permissions", "")
}

func TestPermissionsOfATask(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	group := g.place("default", "web").TaskGroup
	g.place("team", "other")
	request := "GET /v1/acl/permissions?variable=db&job_namespace=default&job=web&task=t&group=" + group + "&namespace="
	mayRead := func(namespace string) bool {
		p := answer[acl.Permissions](g, rootSecret, request+namespace, "")
		return p.Management || slices.Contains(p.Variable, acl.Read)
	}
	if !mayRead("default") || mayRead("team") {
		t.Error("the task must read in its own namespace, and in no other")
	}
	g.want(200, rootSecret, "PUT /v1/acl/policy/lent", `{"Name":"lent","JobACL":{"Namespace":"default","JobID":"web"},
		"Rules":"namespace \"team\" {\n variables {\n path \"db\" { capabilities = [\"read\"] }\n }\n}"}`)
	if !mayRead("team") {
		t.Error("the policy of the task does not count")
	}
	g.want(403, g.token("stranger", `namespace "team" { policy = "read" }`).SecretID, request+"team", "")
}

// This is the request of steppe run -d.
func TestReleaseNeedsOnlySubmitJob(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	secret := g.token("submitter", `namespace "default" { capabilities = ["submit-job"] }`).SecretID
	client := must(api.New(api.Config{Address: g.ends.HTTP.Advertise, Token: secret}))
	var in struct{ Job *model.Job }
	must(0, json.Unmarshal([]byte("{"+jobJSON("default", "web", "")+"}"), &in))
	w := &api.ObjectsWrite{
		Jobs:    []api.ObjectJob{{Job: in.Job, Register: api.Register{EnforceIndex: true}}},
		Release: &apps.Intent{Namespace: "default", App: "web", Guarded: true, Supersede: true},
	}
	if out, err := client.Objects().Commit(t.Context(), w); err != nil || len(out.Jobs) != 1 {
		t.Fatalf("got %+v, %v", out, err)
	}
	if out, err := client.Objects().Commit(t.Context(), w); !errtext.JobChanged.In(err) && (err != nil || !out.Stale) {
		t.Errorf("got %+v, %v, want to learn that the name is taken", out, err)
	}
}

func TestStreamWithoutPayloadsEndsWithItsToken(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	g.place("team", "hidden")
	g.place("default", "web")
	const request = "GET /v1/event/stream?namespace=*&payload=false"
	resp := g.open(g.token("reader", `namespace "default" { policy = "read" }`).SecretID, request, "")
	defer resp.Body.Close()
	lines := bufio.NewReader(resp.Body)
	if first, next := must(lines.ReadString('\n')), must(lines.ReadString('\n')); first != "{}\n" ||
		!strings.Contains(next, `"Key":"web"`) || strings.Contains(next, "Payload") {
		t.Errorf("the stream begins with %s%s", first, next)
	}

	bare := answer[acl.Token](g, rootSecret, "PUT /v1/acl/token", `{"Type":"client","Policies":["absent"]}`)
	resp = g.open(bare.SecretID, request, "")
	defer resp.Body.Close()
	g.want(200, rootSecret, "DELETE /v1/acl/token/"+bare.AccessorID, "")
	if all := must(io.ReadAll(resp.Body)); resp.StatusCode != 200 || strings.Trim(string(all), "{}\n") != "" {
		t.Errorf("a token without rules gets %d: %s", resp.StatusCode, all)
	}
}

func TestRemedyGivesAJobThatIsPlaced(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	g.place("default", "web")
	g.want(200, rootSecret, "PUT /v1/jobs", "{"+jobJSON("default", "picky", `"Constraints":[{"LTarget":"${meta.rack}","Operand":"=","RTarget":"7"}],`)+"}")
	steps := answer[insight.Explanation](g, rootSecret, "GET /v1/explain/job/picky", "").Groups[0].Remedies[0].Steps
	steps = append(steps, &insight.Step{Do: insight.DoStop, JobID: "web"})
	request := string(must(json.Marshal(api.RemedyRequest{JobID: "picky", Steps: steps})))
	out := answer[api.Remedied](g, rootSecret, "PUT /v1/explain/remedy", request)
	if len(out.Rest) != 1 || out.Job == nil {
		t.Fatalf("remedied: %+v", out)
	}
	job := string(must(json.Marshal(map[string]any{"Job": out.Job})))
	if plan := g.want(200, rootSecret, "PUT /v1/job/picky/plan", job); !strings.Contains(plan, `"Place":1`) ||
		strings.Contains(plan, "ConstraintFiltered\":{\"") {
		t.Errorf("plan: %s", plan)
	}
	g.want(200, rootSecret, "PUT /v1/jobs", job)
	g.want(409, rootSecret, "PUT /v1/explain/remedy", request)
	for _, step := range []string{
		`{"Do":"drop","Group":"g","Position":9}`, `{"Do":"lower","Group":"g","Task":"x","What":"cpu"}`, `{"Do":"device","Group":"g","Task":"t"}`,
		`{"Do":"count","Group":"x"}`, `{"Do":"fly","Group":"g"}`,
	} {
		g.want(409, rootSecret, "PUT /v1/explain/remedy", `{"JobID":"picky","Steps":[`+step+`]}`)
	}
	g.want(400, rootSecret, "PUT /v1/explain/remedy", `{"JobID":"picky","Steps":[null]}`)
}
