//go:build !race

// The race detector would make these hundred thousand requests take minutes.

package agent

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/backup"
)

// tenant is what a team has put into a namespace. All of its objects have one name, and all of their values one content.
type tenant struct {
	namespace, name, content, secret string
	alloc                            *model.Allocation
	volume                           string
}

// words returns everything that tells of the tenant.
func (x *tenant) words() []string {
	return []string{x.name, x.content, x.secret, x.alloc.ID, x.alloc.EvalID, x.alloc.DeploymentID, x.volume}
}

// plant fills a namespace with one thing of each kind, and its trash with some.
func (f front) plant(namespace, team string, number int) *tenant {
	x := &tenant{namespace: namespace, name: team + "name", content: team + "content", secret: team + "secret"}
	x.volume = fmt.Sprintf("%08d-0000-4000-8000-000000000000", number)
	x.alloc = f.place(namespace, x.name)
	fill := strings.NewReplacer("NS", namespace, "NAME", x.name, "CONTENT", x.content, "SECRET", x.secret).Replace
	job := jobJSON("NS", "NAME", `"Meta":{"k":"CONTENT"},"Services":[{"Name":"NAME","Provider":"nomad"}],`)
	const template = `"Templates":[{"DestPath":"local/env","Envvars":true,"EmbeddedTmpl":"A=b"}],` // beside it, settings are repeated in another
	for _, step := range [][2]string{
		{"PUT /v1/jobs", "{" + strings.Replace(job, `"Driver"`, `"Env":{"LATER":"SECRET"},`+template+`"Driver"`, 1) + "}"},
		{"PUT /v1/app/NAME/settings?namespace=NS", `{"Env":{"LATER":"SECRET3"},"Plain":true}`},
		{"PUT /v1/app/NAME/settings?namespace=NS", `{"Secrets":{"LATER":"SECRET"}}`},
		{"PUT /v1/job/NAME/revert?namespace=NS", `{"JobID":"NAME","JobVersion":1}`},
		{"PUT /v1/jobs", "{" + strings.ReplaceAll(job, "NAME", "NAME-gone") + "}"},
		{"DELETE /v1/job/NAME-gone?purge=true&namespace=NS"},
		{"PUT /v1/var/NAME?namespace=NS", `{"Items":{"k":"SECRET"}}`},
		{"PUT /v1/var/NAME?namespace=NS", `{"Items":{"k":"SECRET2"}}`},
		{"PUT /v1/alerts/silences?namespace=NS", `{"Kind":"crash_loop","Comment":"CONTENT"}`},
	} {
		f.want(200, rootSecret, fill(step[0]), fill(step[1]))
	}
	f.do(201, "POST "+collection("apps/v1", "Deployment", namespace), deployment(x.name+"-k", fill(`,"args":["CONTENT"]`), ""))
	f.post(201, "v1", "ConfigMap", namespace, x.name, fill(`,"data":{"k":"CONTENT"}`))
	f.post(201, "v1", "Secret", namespace, x.name, fill(`,"stringData":{"k":"SECRET"}`))
	f.post(201, "v1", "Service", namespace, x.name+"-k", fill(`,"spec":{"selector":{"app":"NAME-k"},"ports":[{"port":80}]}`))
	f.post(201, "v1", "ServiceAccount", namespace, x.name, "")
	f.post(201, rbacVersion, "Role", namespace, x.name, allowing("get", x.content))
	f.do(201, fill("POST /apis/networking.k8s.io/v1/namespaces/NS/ingresses"), kubeObject("networking.k8s.io/v1", "Ingress", fill(`"name":"NAME"`),
		fill(`,"spec":{"rules":[{"host":"CONTENT.example.com",
			"http":{"paths":[{"path":"/","pathType":"Prefix","backend":{"service":{"name":"NAME-k","port":{"number":80}}}}]}}]}`)))
	volume := model.HostVolume{ID: x.volume, Namespace: namespace, Name: x.name, NodeID: ownNode, PluginID: model.VolumePlugin, State: model.VolumeReady}
	if f.srv.store.Snapshot().BackupConfig() == nil { // nothing can open its key, so no backup runs
		f.propose(&fsm.PutBackupConfig{Config: backup.Config{Destination: backup.Destination{Address: f.t.TempDir()}, Sealed: "none"}})
	}
	saved := backup.Volume{ID: x.volume, Namespace: namespace, Name: x.name, Record: &volume, Points: []backup.Point{{ID: x.content}}}
	f.propose(
		&fsm.PutVolume{Volume: volume},
		&fsm.RecordBackups{ConfigIndex: f.srv.store.Snapshot().BackupConfig().CreateIndex, Volumes: []backup.Volume{saved}},
		&fsm.UpdateAlerts{Begin: []*alert.Alert{{ID: x.name, Key: x.name, Namespace: namespace, JobID: x.name, Cause: x.content}}},
	)
	return x
}

// evict deletes a tenant with its namespace.
func (f front) evict(x *tenant) {
	in := "?namespace=" + x.namespace
	f.do(200, "DELETE "+collection("apps/v1", "Deployment", x.namespace)+"/"+x.name+"-k", "")
	f.want(200, rootSecret, "DELETE /v1/job/"+x.name+in+"&purge=true", "")
	for v := range f.srv.store.Snapshot().Variables(state.Range{Namespace: x.namespace}) {
		if !strings.HasPrefix(v.Path, "secrets/") && !strings.HasPrefix(v.Path, "configmaps/") {
			f.want(204, rootSecret, "DELETE /v1/var/"+v.Path+in, "")
		}
	}
	for a := range f.srv.store.Snapshot().AllocsIn(x.namespace) {
		f.propose(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: a.ID, ClientStatus: model.ClientComplete}}})
	}
	f.propose(&fsm.DeleteVolume{ID: x.volume})
	f.do(200, "DELETE /api/v1/namespaces/"+x.namespace, "")
	f.awaitGone("/api/v1/namespaces/" + x.namespace)
}

// readyMade returns a token for each of the console's roles, by the role's name.
func (f front) readyMade(team, namespace string) map[string]string {
	source := string(must(os.ReadFile("../website/console/src/pages/tokens/team.ts")))
	tokens := map[string]string{}
	for _, m := range regexp.MustCompile("(?s)(\\w+): \\(namespace: string\\) => `(.*?)`").FindAllStringSubmatch(source, -1) {
		tokens[m[1]] = f.token(team+"-"+m[1], strings.ReplaceAll(m[2], "${namespace}", namespace)).SecretID
	}
	if tokens["viewer"] == "" || tokens["developer"] == "" {
		f.t.Fatalf("the ready-made roles are %v", slices.Collect(maps.Keys(tokens)))
	}
	return tokens
}

type probe struct{ method, target, body string }

func (p probe) reads() bool { return p.method == "GET" }

// nativeProbes asks every route about a tenant's objects: in its namespace, in the caller's and in all, now and at some moments.
func (f front) nativeProbes(x *tenant, own string, moments []string) (all []probe) {
	api := httpapi.New(httpapi.Config{Servers: f.servers(), Guard: f.guard, Agent: (*httpAgent)(f.Agent),
		Region: f.cfg.Region, Gatherer: f.registry, Logger: f.log})
	ids := [][2]string{
		{"/allocation", x.alloc.ID}, {"{alloc}", x.alloc.ID}, {"/evaluation/", x.alloc.EvalID}, {"/deployment/", x.alloc.DeploymentID},
		{"/volume/", x.volume}, {"/namespace/", x.namespace}, {"/node/pool/", "default"}, {"/node/{id}", ownNode},
	}
	body := fmt.Sprintf(`{"Context":"all","Text":%[1]q,"Prefix":%[1]q,"Name":%[1]q,"JobID":%[1]q,"Volume":%[1]q,
		"Items":{"k":"v"},"Lose":[{"Node":"n"}]}`, x.name)
	for _, r := range api.Routes() {
		id := x.name
		if i := slices.IndexFunc(ids, func(kind [2]string) bool { return strings.Contains(r.Path, kind[0]) }); i >= 0 {
			id = ids[i][1]
		}
		path := regexp.MustCompile(`\{.*?\}`).ReplaceAllString(strings.Replace(r.Path, "{kind}", "job", 1), id)
		for method := range r.Methods {
			for _, namespace := range slices.Compact([]string{x.namespace, own, "*"}) {
				target := path + "?all=true&meta=true&diffs=true&version=1&task=t&type=stdout&namespace=" + namespace
				if r.Stream {
					target += "&index=1&name=" + x.name
				}
				if method != "GET" {
					all = append(all, probe{method, target, body})
					continue
				}
				all = append(all, probe{method, target, ""})
				for i := 0; i < len(moments) && !r.Stream; i++ {
					all = append(all, probe{method, target + "&at=" + moments[i], ""})
				}
			}
		}
	}
	return all
}

// kubernetesProbes does the same for every resource and subresource that discovery lists.
func (f front) kubernetesProbes(x *tenant, own string) (all []probe) {
	versions := strings.Fields(f.do(200, "GET /apis", "").at("groups.*.versions.*.groupVersion"))
	for _, version := range append(versions, "v1") {
		base := strings.Replace("/apis/"+version, "/apis/v1", "/api/v1", 1)
		for resource := range strings.FieldsSeq(f.do(200, "GET "+base, "").at("resources.*.name")) {
			plural, sub, _ := strings.Cut(resource, "/")
			for _, scope := range slices.Compact([]string{"/namespaces/" + x.namespace, "/namespaces/" + own, ""}) {
				list := base + scope + "/" + plural
				if sub == "" {
					all = append(all, probe{"GET", list, ""}, probe{"GET", list + "?watch=true&resourceVersion=1", ""})
				}
				for _, name := range []string{x.name, x.name + "-k"} {
					for _, method := range []string{"GET", "PATCH", "POST", "DELETE"} {
						all = append(all, probe{method, strings.TrimSuffix(list+"/"+name+"/"+sub, "/"), "{}"})
					}
				}
			}
		}
	}
	return all
}

// answerTo returns the headers and the body of an answer. Of a stream it returns what comes at once.
func (f front) answerTo(p probe) string {
	ctx, cancel := context.WithCancel(f.t.Context())
	defer cancel()
	r := must(http.NewRequestWithContext(ctx, p.method, "http://"+f.ends.HTTP.Advertise+p.target, strings.NewReader(p.body)))
	r.Header.Set("Authorization", "Bearer "+f.secret)
	r.Header.Set("Content-Type", map[bool]string{true: "application/merge-patch+json", false: "application/json"}[p.method == "PATCH"])
	resp, err := f.web.Do(r)
	if err != nil {
		f.t.Errorf("%s %s: %v", p.method, p.target, err)
		return ""
	}
	defer resp.Body.Close()
	if strings.Contains(p.target, "watch=") || strings.Contains(p.target, "index=") {
		defer time.AfterFunc(200*time.Millisecond, cancel).Stop()
	}
	text, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.Header, string(text))
}

// findings sends probes, and returns the answers that have one of some words which their request lacks.
func (f front) findings(probes []probe, words []string) map[probe]string {
	found, next := map[probe]string{}, make(chan probe)
	var mu sync.Mutex
	var callers sync.WaitGroup
	for range 32 {
		callers.Go(func() {
			for p := range next {
				text := f.answerTo(p)
				for _, word := range words {
					echo := strings.Contains(p.target+p.body, word) && !strings.Contains(text, word+"-gone")
					if at := strings.Index(text, word); at >= 0 && !echo {
						mu.Lock()
						found[p] = text[max(0, at-200):min(len(text), at+100)]
						mu.Unlock()
					}
				}
			}
		})
	}
	for _, p := range probes {
		next <- p
	}
	close(next)
	callers.Wait()
	return found
}

// TestNoRouteTellsOfAnotherTeam takes its routes from the two APIs themselves, so a new one needs no entry here.
func TestNoRouteTellsOfAnotherTeam(t *testing.T) {
	tier.CI(t)
	f := startFront(t)
	f.leaving.Store(true) // so that nobody ends it
	moment := func() string {
		time.Sleep(10 * time.Millisecond)
		return time.Now().UTC().Format(time.RFC3339Nano)
	}
	other, former := f.plant("zzbank", "zzother", 1), f.plant("shop", "zzformer", 2)
	formerTeam, moments := f.readyMade("former", "shop"), []string{moment()}
	f.evict(former)
	present := f.plant("shop", "zzpresent", 3)
	presentTeam, everywhere := f.readyMade("present", "shop"), f.readyMade("all", "*")
	f.propose(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: ownNode, Status: model.NodeStatusInit}}}) // calls for a ready node would wait
	moments = append(moments, moment())

	reads, writes := map[*tenant][]probe{}, map[*tenant][]probe{}
	for _, x := range []*tenant{other, former, present} {
		for _, p := range slices.Concat(f.nativeProbes(x, "shop", moments), f.kubernetesProbes(x, "shop")) {
			if p.reads() {
				reads[x] = append(reads[x], p)
			} else {
				writes[x] = append(writes[x], p)
			}
		}
		slow := regexp.MustCompile(`/(agent|operator)/|watch=`)
		harmless := slices.DeleteFunc(slices.Clone(reads[x]), func(p probe) bool { return slow.MatchString(p.target) })
		seen := strings.Join(slices.Collect(maps.Values(f.findings(harmless, []string{x.content, x.secret}))), "")
		if !strings.Contains(seen, x.content) || !strings.Contains(seen, x.secret) {
			t.Fatalf("an administrator does not find %s, so the probes prove nothing", x.name)
		}
	}
	check := func(who, secret string, probes []probe, words ...string) {
		told := map[string]bool{}
		for p, text := range (front{f.guarded, secret}).findings(probes, words) {
			if path, _, _ := strings.Cut(p.target, "?"); !told[path] {
				told[path] = true
				t.Errorf("%s: %s %s: %s", who, p.method, p.target, text)
			}
		}
	}
	check("a viewer of all", everywhere["viewer"], slices.Concat(reads[other], reads[former], writes[other]), other.secret, former.secret, former.content)
	for role, secret := range formerTeam {
		check("the former "+role, secret, slices.Concat(reads[present], writes[present]), append(present.words(), other.namespace)...)
	}
	foreign := slices.Concat(other.words(), former.words(), []string{other.namespace})
	for role, secret := range presentTeam {
		check("the present "+role, secret, slices.Concat(reads[other], reads[former], reads[present]), foreign...)
	}
	// Writes may leave objects with the names that they were given, but must not bring any content within reach.
	hidden := []string{other.namespace, other.content, other.secret, former.content, former.secret}
	for role, secret := range presentTeam {
		check("the present "+role+", writing", secret, slices.Concat(writes[other], writes[former]), hidden...)
	}
	check("the present developer, afterwards", presentTeam["developer"], reads[former], hidden...)
}
