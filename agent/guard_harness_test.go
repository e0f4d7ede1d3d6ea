package agent

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/logs"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

const (
	rootSecret = "5ec2e700-0000-4000-8000-000000000001"
	nodeSecret = "5ec2e700-0000-4000-8000-000000000002"
	ownNode    = "00000000-0000-4000-8000-00000000000a"
	noSuchID   = "00000000-0000-4000-8000-00000000000b"
)

// guarded is a real server agent on loopback.
type guarded struct {
	*Agent
	t    testing.TB
	web  *http.Client
	stop func()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// startGuarded starts an agent with more settings, and bootstraps it if they enable access control.
func startGuarded(t testing.TB, more string) *guarded {
	cfg, dir := config.Default(), t.TempDir()
	file := filepath.Join(dir, "agent.hcl")
	must(0, os.WriteFile(file, []byte("server {\nenabled = true\nbootstrap_expect = 1\nheartbeat_grace = \"10m\"\n}\n"+more), 0o600))
	must(0, config.Load([]string{file}, cfg))
	cfg.DataDir, cfg.BindAddr = filepath.Join(dir, "data"), "127.0.0.1"
	cfg.Ports.HTTP = 0
	cfg.Ports.RPC = 0
	cfg.Ports.Serf = 0
	cfg.Ports.WAN = -1
	g := runGuarded(t, cfg)
	if cfg.ACL.Enabled {
		g.want(403, "", "GET /v1/jobs?stale", "") // there is no leader yet
		g.bootstrap()
	}
	return g
}

func runGuarded(t testing.TB, cfg *config.Config) *guarded {
	log := must(os.Create(cfg.DataDir + ".log"))
	g := &guarded{Agent: must(New(cfg, must(logs.New(cfg, log)))), t: t,
		web: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: time.Minute}}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- g.Run(ctx) }()
	g.stop = sync.OnceFunc(func() {
		g.web.CloseIdleConnections()
		cancel()
		if err := errors.Join(<-done, log.Close()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(g.stop)
	return g
}

func (g *guarded) bootstrap() {
	g.want(200, "", "PUT /v1/acl/bootstrap?enable=true", `{"BootstrapSecret":"`+rootSecret+`"}`)
}

func (g *guarded) open(secret, request, body string) *http.Response {
	method, path, _ := strings.Cut(request, " ")
	r := must(http.NewRequest(method, "http://"+g.ends.HTTP.Advertise+path, strings.NewReader(body)))
	r.Header.Set("X-Nomad-Token", secret)
	return must(g.web.Do(r))
}

func (g *guarded) want(status int, secret, request, body string) string {
	resp := g.open(secret, request, body)
	defer resp.Body.Close()
	text := string(must(io.ReadAll(resp.Body)))
	if resp.StatusCode != status {
		g.t.Helper()
		g.t.Errorf("%s: %d, not %d: %.300s", request, resp.StatusCode, status, text)
	}
	return text
}

// token makes a policy and a token with it.
func (g *guarded) token(name, rules string) (t struct{ AccessorID, SecretID string }) {
	g.want(200, rootSecret, "PUT /v1/acl/policy/"+name, fmt.Sprintf(`{"Name":%q,"Rules":%q}`, name, rules))
	must(0, json.Unmarshal([]byte(g.want(200, rootSecret, "PUT /v1/acl/token", fmt.Sprintf(`{"Name":%q,"Type":"client","Policies":[%[1]q]}`, name))), &t))
	return t
}

func jobJSON(namespace, id, inGroup string) string {
	return fmt.Sprintf(`"Job":{"ID":%q,"Namespace":%q,"TaskGroups":[{%s"Name":"g","Count":1,"Scaling":{"Min":1,"Max":2},
		"Tasks":[{"Name":"t","Driver":"exec","Config":{"command":"/bin/%[1]s"},"Identity":{"Env":true}}]}]}`, id, namespace, inGroup)
}

func testNode(id string) *model.Node {
	n := new(model.Node)
	must(0, json.Unmarshal([]byte(`{"Name":"n","Datacenter":"dc1","NodePool":"default","Drivers":{"exec":{"Detected":true,"Healthy":true}},
		"NodeResources":{"Cpu":{"CpuShares":8000},"Memory":{"MemoryMB":8000},"Disk":{"DiskMB":80000}}}`), n))
	n.ID = id
	n.SecretID = nodeSecret
	n.Attributes = model.ReleaseAttributes()
	return n
}

// place runs a job on a node that has no agent.
func (g *guarded) place(namespace, id string) *model.Allocation {
	ctx, cancel := context.WithTimeout(g.t.Context(), 30*time.Second)
	defer cancel()
	must(msg.NodeRegisterAt.Call(ctx, g.servers(), &msg.NodeRegisterRequest{Node: testNode(ownNode)}))
	g.want(200, rootSecret, "PUT /v1/namespace", `{"Name":"`+namespace+`"}`)
	g.want(200, rootSecret, "PUT /v1/jobs", "{"+jobJSON(namespace, id, "")+"}")
	for snap := g.srv.store.Snapshot(); ; snap = must(g.srv.store.SnapshotAt(ctx, snap.Index()+1)) {
		for a := range snap.AllocsByJob(namespace, id) {
			return a
		}
	}
}

func (g *guarded) identity(a *model.Allocation) string {
	g.signingKey()
	name := a.Job.TaskGroups[0].Tasks[0].ExposedIdentities()[0].Name
	return must(msg.IdentitySign.Call(g.t.Context(), g.servers(),
		&msg.IdentityRequest{NodeID: ownNode, SecretID: nodeSecret, AllocID: a.ID, Task: "t", Name: name})).Token
}

// startWithNode also returns a connection with the certificate of the client ownNode.
func startWithNode(t *testing.T) (*guarded, rpc.Caller) {
	g := startGuarded(t, withACL+`encrypt = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="`)
	for stage := range int(port.StageOwn) {
		must(g.cert.MoveTrust(t.Context(), &msg.TrustRequest{Stage: stage + 1}))
	}
	ca, key := g.cert.CA.Load(), must(authority.NewKey())
	chain := must(ca.Issue(authority.Identity{ID: ownNode, Role: join.Client, Region: g.cfg.Region}, key.Public(), nil, time.Now()))
	security := must(port.FromKey(g.ring.Keys()[0], ownNode, g.cfg.Region))
	security.SetOwn(port.Own{CA: ca.Cert, Stage: port.StageOwn, Leaf: tls.Certificate{Certificate: chain, PrivateKey: key}})
	pool := rpc.NewPool(security, g.log)
	t.Cleanup(pool.Close)
	return g, pool.At(g.ends.RPC.Advertise)
}
