package agent

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

const everyRight = `namespace "*" {
  policy       = "write"
  capabilities = ["alloc-node-exec", "host-volume-write", "csi-register-plugin", "undoable-only"]
  variables { path "*" { capabilities = ["list", "read", "write", "destroy"] } }
}
host_volume "*" { policy = "write" } node { policy = "write" } node_pool "*" { policy = "write" }
agent { policy = "write" } operator { policy = "write" } quota { policy = "write" }`

func idleApp(mode string) string {
	return `"Job":{"ID":"shop","Namespace":"default","TaskGroups":[{"Name":"shop","Count":0,
		"Networks":[{"DynamicPorts":[{"Label":"http","To":80}]}],"Services":[{"Name":"shop","PortLabel":"http","Routes":[{"Hosts":["shop.example.com"]}]}],
		"Tasks":[{"Name":"shop","Driver":"docker","Config":{"image":"localhost/shop:1"},"Env":{"MODE":"` + mode + `"}}]}]}`
}

const (
	changeShop   = `PUT /v1/app/shop/settings {"Env":{"MODE":"changed"},"Secrets":{"KEY":"changed"}}`
	rollShopBack = `PUT /v1/app/shop/rollback {}`
)

// An undoing has requests, each with its body. A person prepares, the agent does, and a person takes that back.
type undoing struct{ prepare, do, undo []string }

// undoings must have each method that calls itself undoable. Those without requests leave nothing among the app's things: a build
// only adds an image, and TestForks deletes an agent's forks.
var undoings = map[string]undoing{
	"App.Change":   {do: []string{changeShop}, undo: []string{rollShopBack}},
	"App.Rollback": {prepare: []string{changeShop}, do: []string{rollShopBack}, undo: []string{`PUT /v1/app/shop/rollback {"To":PREVIOUS}`}},
	"App.Create":   {do: []string{`PUT /v1/app/fresh {}`}, undo: []string{`PUT /v1/app/fresh/delete {}`}},
	"Objects.Write": {
		do:   []string{`PUT /v1/apply/commit {"Jobs":[{` + idleApp("deployed") + `}],"Release":{"Namespace":"default","App":"shop"}}`},
		undo: []string{rollShopBack},
	},
	"Variables.Put": {do: []string{`PUT /v1/var/fresh?cas=0 {"Items":{"k":"v"}}`}, undo: []string{`DELETE /v1/var/fresh `}},
	"Trash.Undo": {
		prepare: []string{`PUT /v1/var/old {"Items":{"k":"v"}}`, `DELETE /v1/var/old `},
		do:      []string{`PUT /v1/trash/variable/old `}, undo: []string{`DELETE /v1/var/old `},
	},
	"Database.Create": {}, "App.Values": {}, "Image.Inspect": {}, "Image.Export": {}, "Build.Start": {}, "Client.BuildUpload": {},
	"Fork.Create": {}, "Fork.Rehearse": {}, "Fork.Delete": {},
}

// belongings describes all that users have stored.
func (f front) belongings() string {
	snap, all := f.srv.store.Snapshot(), map[string]any{}
	for job := range snap.JobsIn("default") {
		all["job "+job.ID] = []any{job.Stop, job.TaskGroups}
	}
	for v := range snap.Variables(state.Range{}) {
		all["variable "+v.Path] = answer[model.Variable](f.guarded, rootSecret, "GET /v1/var/"+v.Path, "").Items
	}
	for _, table := range []state.Table{state.TableNamespaces, state.TableVolumes, state.TableACLPolicies, state.TableApps, state.TableNodes} {
		all[fmt.Sprint("rows of ", table)] = snap.Count(table)
	}
	return string(must(json.Marshal(all)))
}

func (f front) perform(secret string, requests ...string) {
	f.t.Helper()
	for _, request := range requests {
		parts := strings.SplitN(request, " ", 3)
		previous := fmt.Sprint(len(f.srv.store.Snapshot().Releases("default", "shop")) - 1)
		resp := f.open(secret, parts[0]+" "+parts[1], strings.ReplaceAll(parts[2], "PREVIOUS", previous))
		resp.Body.Close()
		if resp.StatusCode >= 300 {
			f.t.Fatal(f.want(200, secret, parts[0]+" "+parts[1], parts[2]))
		}
		f.awaitRest()
	}
}

func (f front) awaitRest() {
	f.until("the change has ended", func() bool {
		snap := f.srv.store.Snapshot()
		for _, r := range snap.Releases("default", "shop") {
			if r.Status.Active() {
				return false
			}
		}
		return !seq.Any(snap.Operations(), func(op *operation.Operation) bool { return op.Status.Active() })
	})
}

// TestAgentRoleCanBeUndone calls every method with the role agent, and with all rights beside its limit.
func TestAgentRoleCanBeUndone(t *testing.T) {
	t.Parallel()
	g, node := startWithNode(t)
	f := front{g, rootSecret}
	g.leaving.Store(true) // so that nobody ends it
	a := g.place("default", "web")
	f.propose(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: ownNode, Status: model.NodeStatusInit}}})
	f.perform(rootSecret, `PUT /v1/jobs {`+idleApp("first")+`}`, `PUT /v1/app/shop/settings {"Secrets":{"KEY":"first"}}`)
	agent, mighty := g.token("agent", acl.AgentPolicy("default")).SecretID, g.token("mighty", everyRight).SecretID

	for _, m := range g.srv.rpc.Methods() {
		writes, undoable := m.Writes()
		u, known := undoings[m.Name]
		if undoable != known {
			t.Errorf("%s is undoable: %v, and undoings has it: %v", m.Name, undoable, known)
		}
		if m.Needs.Who == rpc.WhoNode {
			continue // a token does not open it
		}
		f.perform(rootSecret, u.prepare...)
		before := f.belongings()
		for _, secret := range []string{agent, mighty} {
			if known && u.do != nil {
				break
			}
			err := callMethod(t.Context(), m, a, secret, node)
			if writes && !undoable && m.Needs.Who != rpc.WhoPublic && !refused(fmt.Sprint(err)) {
				t.Errorf("%s writes, and is not refused: %v", m.Name, err)
			}
		}
		f.perform(agent, u.do...)
		if u.do != nil && f.belongings() == before {
			t.Errorf("%s has changed nothing", m.Name)
		}
		f.perform(rootSecret, u.undo...)
		if after := f.belongings(); after != before {
			t.Errorf("%s has left a change:\nbefore %s\nafter  %s", m.Name, before, after)
		}
	}

	f.perform(rootSecret, `PUT /v1/var/others {"Items":{"k":"v"}}`)
	f.propose(&fsm.PutVolume{Volume: model.HostVolume{ID: "v", Namespace: "default", Name: "others", NodeID: ownNode, PluginID: model.VolumePlugin}})
	f.perform(rootSecret, `PUT /v1/app/shop/settings {"AddCron":{"Name":"tidy","Schedule":"@daily","Command":["true"]}}`,
		`DELETE /v1/job/shop-cron-tidy?purge=true `)
	f.post(201, "v1", "Secret", "default", "old", `,"stringData":{"k":"v"}`)
	f.do(200, "DELETE "+collection("v1", "Secret", "default")+"/old", "")
	release := `"Release":{"Namespace":"default","App":"shop"}`
	for _, call := range [][2]string{
		{"PUT /v1/app/shop/settings", `{"Env":{"A":"b"},"Force":true}`},
		{"PUT /v1/app/shop/settings", `{"RemoveDomains":["shop.example.com"]}`},
		{"PUT /v1/app/shop/settings", `{"AddCron":{"Schedule":"@daily","Command":["true"]}}`},
		{"PUT /v1/apply/commit", `{"Jobs":[{` + idleApp("bare") + `}]}`},
		{"PUT /v1/apply/commit", `{"Jobs":[{` + jobJSON("default", "web", "") + `}],` + release + `}`},
		{"PUT /v1/apply/commit", `{"Jobs":[{` + idleApp("pruned") + `}],"Purge":[{"Namespace":"default","ID":"web"}],` + release + `}`},
		{"PUT /v1/apply/commit", `{"Jobs":[{` + idleApp("other") + `}],"Variables":[{"Path":"others","Items":{"k":"new"}}],` + release + `}`},
		{"PUT /v1/apply/commit", `{"Jobs":[{` + strings.Replace(idleApp("a"), `"Config":{`, `"Config":{"volumes":["others:/a"],`, 1) + `}],` + release + `}`},
		{"PUT /v1/apply/commit", `{"Jobs":[{` + strings.Replace(idleApp("b"), `"Config":{`, `"Config":{"volumes":["/srv:/data"],`, 1) + `}],` + release + `}`},
		{"PUT /v1/apply/commit", `{"Jobs":[{` + strings.Replace(idleApp("c"), "shop.example.com", "new.example.com", 1) + `}],` + release + `}`},
		{"PUT /v1/trash/job/shop-cron-tidy", ""},
		{"PUT /v1/trash/secret/old", ""},
		{"PUT /v1/var/any", `{"Items":{"k":"v"}}`},
	} {
		says(t, f.want(403, mighty, call[0], call[1]), "only what can be undone")
	}
}

func TestAgentsDoNotPushAPersonsReleaseOut(t *testing.T) {
	f := startFront(t)
	agent := f.token("agent", acl.AgentPolicy("default")).SecretID
	f.perform(rootSecret, `PUT /v1/jobs {`+idleApp("first")+`}`, `PUT /v1/app/shop/settings {"Secrets":{"KEY":"the only copy"}}`)
	before, last := f.belongings(), len(f.srv.store.Snapshot().Releases("default", "shop"))
	for i := range apps.MaxReleases + 5 {
		f.perform(agent, fmt.Sprintf(`PUT /v1/app/shop/settings {"Env":{"MODE":"%d"},"Secrets":{"KEY":"careless %d"}}`, i, i/3))
	}
	f.perform(agent, `PUT /v1/app/shop/settings {"UnsetEnv":["KEY"]}`)
	f.perform(rootSecret, fmt.Sprintf(`PUT /v1/app/shop/rollback {"To":%d}`, last))
	if after := f.belongings(); after != before {
		t.Errorf("before %s\nafter  %s", before, after)
	}
}

func TestTheConsoleHasTheSameRole(t *testing.T) {
	if source := must(os.ReadFile("../website/console/src/pages/tokens/team.ts")); !strings.Contains(string(source), acl.AgentPolicy("${namespace}")) {
		t.Error("team.ts lacks the rules of acl.AgentPolicy")
	}
}

func TestAnAgentDeploysANewAppWithASecret(t *testing.T) {
	f := startFront(t)
	f.perform(f.token("agent", acl.AgentPolicy("default")).SecretID, `PUT /v1/app/shop {}`, `PUT /v1/app/shop/settings {"Secrets":{"KEY":"first"}}`,
		`PUT /v1/apply/commit {"Plan":true,"Jobs":[{`+strings.Replace(idleApp("first"), `{"Hosts":["shop.example.com"]}`, ``, 1)+
			`}],"Release":{"Namespace":"default","App":"shop","Deploy":{}}}`)
	says(t, f.belongings(), `"KEY":"first"`)
}

// TestRandomWritesOfAnAgentCanBeUndone has an agent send what it likes to an app with a release and to one without. A person then
// takes back what was accepted, with the commands that the manual names.
func TestRandomWritesOfAnAgentCanBeUndone(t *testing.T) {
	f := startFront(t)
	const own = `{"Env":{"A":"mine"},"Secrets":{"KEY":"mine"}}`
	f.perform(rootSecret, `PUT /v1/jobs {`+idleApp("first")+`}`, `PUT /v1/app/shop/settings `+own, `PUT /v1/app/draft {}`, `PUT /v1/app/draft/settings `+own,
		`PUT /v1/var/others {"Items":{"k":"mine"}}`, `PUT /v1/jobs {`+strings.ReplaceAll(idleApp("first"), "shop", "blog")+`}`)
	agent, dice := f.token("mighty", everyRight).SecretID, rand.New(rand.NewPCG(tier.Seed(t), 0))
	pick := func(choices ...string) string { return choices[dice.IntN(len(choices))] }
	release := func() string {
		return pick(`,"Release":{"Namespace":"default","App":"shop"}`, `,"Release":{"Namespace":"default","App":"shop","Guarded":true}`, "")
	}
	writes := []func(value string) (call, body string){
		func(value string) (string, string) {
			change := pick(`{"Env":{"A":"VALUE"}}`, `{"Env":{"NEW":"VALUE"}}`, `{"Secrets":{"KEY":"VALUE"}}`, `{"Secrets":{"NEW_KEY":"VALUE"}}`,
				`{"UnsetEnv":["A"]}`, `{"UnsetEnv":["KEY"]}`, `{"Secrets":{"A":"VALUE"}}`, `{"MemoryMB":77}`)
			return "PUT /v1/app/" + pick("shop", "draft") + "/settings", strings.ReplaceAll(change, "VALUE", value)
		},
		func(value string) (string, string) {
			more := pick("", "", `,"Purge":[{"Namespace":"default","JobID":"blog"}]`, `,"Variables":[{"Path":"others","Items":{"k":"`+value+`"}}]`,
				`,"App":{"Namespace":"default","Name":"draft"}`)
			job := strings.ReplaceAll(idleApp(value), "shop", pick("shop", "shop", "blog"))
			return "PUT /v1/apply/commit", `{"Jobs":[{` + job + `}]` + more + release() + `}`
		},
		func(string) (string, string) { return "PUT /v1/app/shop/rollback", `{}` },
		func(string) (string, string) { return "PUT /v1/builds", `{"Name":"base:1"}` },
		func(value string) (string, string) {
			return pick("PUT", "DELETE") + " /v1/var/others", `{"Items":{"k":"` + value + `"}}`
		},
	}
	draft := func() string { return f.want(200, rootSecret, "GET /v1/app/draft/variables?names=A,KEY", "") }
	accepted := 0
	for round := range 8 {
		f.perform(rootSecret, fmt.Sprintf(`PUT /v1/app/shop/settings {"Env":{"ROUND":"%d"}}`, round))
		before, waiting := f.belongings(), draft()
		all := f.srv.store.Snapshot().Releases("default", "shop")
		for i := range 8 {
			call, body := writes[dice.IntN(len(writes))](fmt.Sprint("agent-", round, "-", i))
			resp := f.open(agent, call, body)
			resp.Body.Close()
			if resp.StatusCode < 300 {
				accepted++
			}
			f.awaitRest()
		}
		if after := draft(); after != waiting {
			t.Fatalf("the app without a release had %s, and has %s", waiting, after)
		}
		f.perform(rootSecret, fmt.Sprintf(`PUT /v1/app/shop/rollback {"To":%d}`, all[len(all)-1].Number))
		for _, added := range []string{`{"UnsetEnv":["NEW"]}`, `{"UnsetEnv":["NEW_KEY"]}`, `{"Unset":["memory"]}`} {
			for _, app := range []string{"draft", "shop"} {
				f.open(rootSecret, "PUT /v1/app/"+app+"/settings", added).Body.Close() // it fails if the agent has not added that
				f.awaitRest()
			}
		}
		if after := f.belongings(); after != before {
			t.Fatalf("before %s\nafter  %s", before, after)
		}
	}
	if accepted < 10 {
		t.Errorf("only %d writes were accepted", accepted)
	}
}
