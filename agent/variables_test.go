package agent

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/watch"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

const planted = "planted-5ecret-va1ue-x"

var ownProof = msg.NodeProof{NodeID: ownNode, SecretID: nodeSecret}

func await(t testing.TB, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !is(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("waited in vain for " + what)
		}
	}
}

func says(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("%q is not in: %v", want, got)
	}
}

func (g *guarded) api() *api.Client {
	return must(api.New(api.Config{Address: g.ends.HTTP.Advertise, Token: rootSecret}))
}

func (g *guarded) putVariable(path, value string) {
	g.want(200, rootSecret, "PUT /v1/var/"+path, fmt.Sprintf(`{"Items":{"k":%q}}`, value))
}

func (g *guarded) keyFiles() []string {
	return must(filepath.Glob(filepath.Join(g.cfg.DataDir, "server/keys/variables-"+strings.Repeat("?", 32))))
}

// startPeer starts a server of a cluster that has only a shared key.
func startPeer(t *testing.T, name string, expect int, join ...*guarded) *guarded {
	cfg := config.Default()
	cfg.Name = name
	cfg.DataDir = filepath.Join(t.TempDir(), "data")
	cfg.BindAddr = "127.0.0.1"
	cfg.Ports.HTTP = 0
	cfg.Ports.RPC = 0
	cfg.Ports.Serf = 0
	cfg.Ports.WAN = -1
	cfg.Server.Enabled = true
	cfg.Server.BootstrapExpect = expect
	cfg.Server.HeartbeatGrace = "10m"
	cfg.Encrypt = strings.Repeat("A", 43) + "="
	for _, g := range join {
		for _, m := range g.members() {
			if m.ID == g.id {
				cfg.Server.RetryJoin = append(cfg.Server.RetryJoin, m.Addr)
			}
		}
	}
	return runGuarded(t, cfg)
}

func (g *guarded) watcher(server func() rpc.Caller) *watch.Watcher {
	w := watch.New(watch.Config{Node: ownProof, Server: server, Logger: g.log})
	var wg sync.WaitGroup
	wg.Go(func() { _ = w.Run(g.t.Context()) })
	g.t.Cleanup(wg.Wait)
	return w
}

// awaitValue waits for a value whose text has want.
func awaitValue(t *testing.T, h *watch.Handle, want string) {
	t.Helper()
	await(t, want, func() bool {
		v, text := h.Value(), ""
		if v == nil {
			return false
		}
		for _, one := range v.Variables {
			text += one.Path + "=" + one.Items["k"] + ";"
		}
		return strings.Contains("<"+v.Denied+text+">", want)
	})
}

// searchDisk fails for each file of an agent, its log included, that has the text.
func (g *guarded) searchDisk(text string, but ...string) {
	must(0, filepath.WalkDir(filepath.Dir(g.cfg.DataDir), func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() || slices.Contains(but, path) || strings.Contains(e.Name(), "reserve") {
			return nil
		}
		if data, _ := os.ReadFile(path); bytes.Contains(data, []byte(text)) ||
			bytes.Contains(data, []byte(base64.RawStdEncoding.EncodeToString([]byte(text)))) {
			g.t.Errorf("%s has %q", path, text)
		}
		return nil
	}))
}

func TestVariablesOutliveServers(t *testing.T) {
	t.Parallel()
	first := startPeer(t, "a", 3)
	all := []*guarded{first, startPeer(t, "b", 3, first), startPeer(t, "c", 3, first)}
	first.putVariable("db?idempotency_token=1", planted)
	if n := len(all[0].keyFiles()) + len(all[1].keyFiles()) + len(all[2].keyFiles()); n < 2 {
		t.Errorf("a write was acknowledged with the key on %d servers", n)
	}
	a, archive := first.place("default", "web"), first.want(200, "", "GET /v1/operator/snapshot", "")
	key, _, err := first.api().Variables().ExportKey(t.Context())
	must(0, err)
	if plain := string(must(io.ReadAll(must(gzip.NewReader(strings.NewReader(archive)))))); strings.Contains(plain, planted) || strings.Contains(plain, key) {
		t.Error("the snapshot has the value or the key")
	}
	lead := -1
	await(t, "a leader", func() bool {
		lead = slices.IndexFunc(all, func(g *guarded) bool { return g.srv.host.Leadership().Self })
		return lead >= 0
	})
	var at atomic.Pointer[guarded]
	at.Store(all[lead])
	w, next := first.watcher(func() rpc.Caller { return at.Load().servers() }), all[(lead+1)%3]
	h := w.Watch(msg.WatchQuery{AllocID: a.ID, Task: "t", Kind: msg.WatchVariable, Name: "db"}, func() {})
	awaitValue(t, h, planted)
	all[lead].stop()
	awaitValue(t, h, planted)
	says(t, next.want(200, "", "GET /v1/var/db", ""), planted)
	late := startPeer(t, "d", 0, next, all[(lead+2)%3])
	await(t, "the key on a new server", func() bool { return len(late.keyFiles()) == 1 })
	at.Store(late)
	w.Moved()
	next.putVariable("db", planted+"2")
	awaitValue(t, h, planted+"2")
	must(w.RestartTurn(t.Context(), a.ID))() // through a follower
	if mode := must(os.Stat(late.keyFiles()[0])).Mode(); mode != 0o600 {
		t.Errorf("the key's file has mode %v", mode)
	}
	for _, g := range append(all, late) {
		g.searchDisk(planted)
	}
	restoreElsewhere(t, archive, key)
}

func restoreElsewhere(t *testing.T, archive, key string) {
	g := startPeer(t, "elsewhere", 1)
	g.putVariable("own", "kept")
	ctx, c := t.Context(), g.api()
	restore := func(key string) error {
		return c.Cluster().RestoreSnapshotWithKey(ctx, strings.NewReader(archive), key)
	}
	other, _, _ := c.Variables().ExportKey(ctx)
	says(t, restore(""), "-key FILE")
	says(t, restore(other), "the key given is")
	says(t, restore(key[:40]), "no key of variables")
	must(0, c.Cluster().VerifySnapshotWithKey(ctx, strings.NewReader(archive), key))
	says(t, g.want(200, "", "GET /v1/var/own", ""), "kept")
	must(0, restore(api.NoVariableKey))
	says(t, g.want(500, "", "GET /v1/var/db", ""), "lacks the key")
	says(t, g.want(500, "", "PUT /v1/var/new", `{"Items":{"k":"v"}}`), "lacks the key")
	says(t, c.Variables().ImportKey(ctx, other), "the cluster's is")
	must(0, restore(key))
	g.stop()
	g = runGuarded(t, g.cfg)
	says(t, g.want(200, "", "GET /v1/var/db", ""), planted)
}

func TestVariablesOverHTTP(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	g.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"team"}`)
	for _, path := range []string{"hidden", "app/a.conf", "app/b", "app/c?namespace=team"} {
		g.putVariable(path, planted)
	}
	before := g.srv.store.Snapshot().TableIndex(state.TableVariables)
	g.putVariable("app/b", planted)
	if g.srv.store.Snapshot().TableIndex(state.TableVariables) != before {
		t.Error("equal items were written again")
	}
	blind := g.token("blind",
		`namespace "*" { variables { path "app/*" { capabilities = ["write", "list"] } path "steppe/*" { capabilities = ["read"] } } }`).SecretID
	const items = `{"Items":{"k":"v"}}`
	for _, c := range []struct {
		status              int
		request, body, want string
	}{
		{409, "PUT /v1/var/app/b?cas=0", items, `"Path":"app/b"`},
		{409, "PUT /v1/var/app/none?cas=3", items, `"ModifyIndex":0`},
		{403, "GET /v1/var/app/b", "", "variables:read"},
		{403, "GET /v1/var-history/app/b", "", "variables:read"},
		{403, "DELETE /v1/var/app/b", "", "variables:destroy"},
		{403, "GET /v1/var/steppe/registries/docker.io", "", "management"},
		{200, "GET /v1/vars?namespace=*", "", "app/c"},
		{200, "GET /v1/vars?namespace=*&per_page=1&next_token=default.app/b", "", `[{"Namespace":"default","Path":"app/b"`},
		{200, `GET /v1/vars?namespace=*&filter=Namespace==team`, "", `[{"Namespace":"team"`},
		{200, "PUT /v1/search", `{"Context":"vars"}`, `["app/a.conf","app/b"]`},
		{200, "PUT /v1/var/app/x", `{"Items":{"k":"\\ud800\ud83d\ude00"}}`, `\\ud800😀`},
		{400, "PUT /v1/var/app/x", `{"Items":{"k":"\ud800"}}`, "UTF-8"},
		{400, "PUT /v1/var/app/x", "{\"Items\":{\"k\":\"\xff\"}}", "UTF-8"},
		{400, "PUT /v1/var/app/x", `{"Items":{"k":"` + strings.Repeat("x", model.MaxVariableBytes) + `"}}`, "limit"},
		{400, "PUT /v1/var/app/x?cas=", items, "cas"},
		{400, "PUT /v1/var/app/x@y", items, "invalid path"},
		{400, "PUT /v1/var/app/x?namespace=none", items, "nonexistent"},
	} {
		got := g.want(c.status, blind, c.request, c.body)
		says(t, got, c.want)
		if strings.Contains(got, planted) || strings.Contains(got, "hidden") {
			t.Errorf("%s tells too much: %s", c.request, got)
		}
	}
	reader := g.token("reader", `namespace "*" { variables { path "*" { capabilities = ["read"] } } }`).SecretID
	says(t, g.want(403, reader, "GET /v1/var-history/app/b", ""), "variables:write")
	says(t, g.want(409, rootSecret, "DELETE /v1/var/app/b?cas=1", ""), planted)
	says(t, failure(g.api().Delete(t.Context(), "/v1/namespace/team", nil, nil)), "has variables")
	events := g.open(blind, "GET /v1/event/stream?topic=Variable", "")
	defer events.Body.Close()
	for lines := bufio.NewScanner(events.Body); !strings.Contains(lines.Text(), "app/b"); {
		if !lines.Scan() || strings.Contains(lines.Text(), "hidden") || strings.Contains(lines.Text(), "Items") || strings.Contains(lines.Text(), "Data") {
			t.Fatalf("events: %s, %v", lines.Text(), lines.Err())
		}
	}
	blocked := make(chan string)
	go func() { blocked <- g.want(404, rootSecret, fmt.Sprint("GET /v1/var/hidden?index=", before), "") }()
	g.want(204, rootSecret, "DELETE /v1/var/hidden", "")
	<-blocked
	key, _, _ := g.api().Variables().ExportKey(t.Context())
	must(0, g.api().Variables().ImportKey(t.Context(), key))
	g.searchDisk(planted)
	g.searchDisk(key, g.keyFiles()...)
}

func TestWatchesAreJudgedAsTheTask(t *testing.T) {
	t.Parallel()
	g, node := startWithNode(t)
	a, w := g.place("default", "web"), g.watcher(func() rpc.Caller { return node })
	ask := func(kind, namespace, name string) *watch.Handle {
		return w.Watch(msg.WatchQuery{AllocID: a.ID, Task: "t", Kind: kind, Namespace: namespace, Name: name}, func() {})
	}
	shared, others := ask(msg.WatchVariable, "", "shared"), ask(msg.WatchVariable, "", "nomad/jobs/db")
	awaitValue(t, shared, "<>")
	for _, path := range []string{"shared", "nomad/jobs/db", "nomad/jobs/web"} {
		g.putVariable(path, "1")
	}
	awaitValue(t, shared, "shared=1")
	awaitValue(t, others, `may not read variable "nomad/jobs/db"`)
	awaitValue(t, ask(msg.WatchVariables, "", "nomad/"), "<nomad/jobs/web=;>")
	awaitValue(t, ask(msg.WatchVariable, "", model.RegistryLoginPath("localhost:1")), "registry logins")
	awaitValue(t, ask(msg.WatchService, "team", "db"), "may not read the services")
	awaitValue(t, ask(msg.WatchServices, "", ""), "<>")
	awaitValue(t, w.Watch(msg.WatchQuery{AllocID: noSuchID, Task: "t", Kind: msg.WatchVariable, Name: "shared"}, func() {}), "does not run on the node")
	g.want(200, rootSecret, "PUT /v1/acl/policy/p", fmt.Sprintf(`{"Name":"p","JobACL":{"Namespace":"default","JobID":"web"},"Rules":%q}`,
		`namespace "default" { variables { path "nomad/jobs/db" { capabilities = ["read"] } } }`))
	awaitValue(t, others, "nomad/jobs/db=1")
	awaitValue(t, shared, "grant read")
	login := func(p msg.NodeProof) error {
		return failure(msg.RegistryLoginGet.Call(t.Context(), node, &msg.RegistryLoginRequest{NodeProof: p, AllocID: a.ID, Task: "t", Image: "localhost:1/x"}))
	}
	says(t, login(ownProof), "does not name the registry")
	says(t, login(msg.NodeProof{NodeID: ownNode}), "does not run on the node")
	says(t, login(msg.NodeProof{NodeID: noSuchID}), "the certificate is that of")
}

// placeMany runs count instances on the node that has no agent.
func (g *guarded) placeMany(count, parallel int) (ids []string) {
	g.place("default", "first")
	g.want(200, rootSecret, "PUT /v1/jobs", fmt.Sprintf(`{"Job":{"ID":"many","TaskGroups":[{"Name":"g","Count":%d,"Update":{"MaxParallel":%d},
		"Tasks":[{"Name":"t","Driver":"exec","Config":{"command":"/bin/true"},"Resources":{"CPU":10,"MemoryMB":20}}]}]}}`, count, parallel))
	await(g.t, "placements", func() bool {
		ids = nil
		for a := range g.srv.store.Snapshot().AllocsByJob("default", "many") {
			ids = append(ids, a.ID)
		}
		return len(ids) == count
	})
	return ids
}

func TestRestartTurns(t *testing.T) {
	t.Parallel()
	g, node := startWithNode(t)
	ids, w := g.placeMany(3, 2), g.watcher(func() rpc.Caller { return node })
	one, sibling := must(w.RestartTurn(t.Context(), ids[0])), must(w.RestartTurn(t.Context(), ids[0]))
	defer must(w.RestartTurn(t.Context(), ids[1]))()
	one()
	soon, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	says(t, failure(w.RestartTurn(soon, ids[2])), "deadline")
	sibling()
	must(w.RestartTurn(t.Context(), ids[2]))()
	says(t, failure(w.RestartTurn(t.Context(), noSuchID)), "does not run")
}
