package agent

import (
	"bufio"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

const withACL = "acl { enabled = true }\n"

func TestNamespacesAreApart(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	mine, other := g.place("team", "x-mine"), g.place("hidden", "x-hidden")
	secret := g.token("team", `namespace "team" { policy = "write" } node { policy = "read" }`).SecretID
	for request, body := range map[string]string{
		"GET /v1/jobs": "", "GET /v1/jobs/statuses": "", "GET /v1/allocations": "", "GET /v1/evaluations": "", "GET /v1/deployments": "",
		"GET /v1/scaling/policies": "", "GET /v1/namespaces": "", "GET /v1/node/" + ownNode + "/allocations": "",
		"GET /v1/evaluation/" + other.EvalID + "/allocations": "", "GET /v1/deployment/allocations/" + other.DeploymentID: "",
		"PUT /v1/search": `{"Context":"all"}`, "PUT /v1/search/fuzzy": `{"Text":"x-","Context":"all"}`,
		"PUT /v1/jobs/statuses": `{"Jobs":[{"Namespace":"hidden","ID":"x-hidden"}]}`,
	} {
		all, own := g.want(200, rootSecret, request+"?namespace=*", body), g.want(200, secret, request+"?namespace=*", body)
		if !strings.Contains(all, "hidden") || strings.Contains(own, "hidden") || strings.Contains(own, other.ID) ||
			strings.Contains(all, "team") != strings.Contains(own, "team") {
			t.Errorf("%s: all %.200s, own %.200s", request, all, own)
		}
	}
	page := g.open(secret, "GET /v1/allocations?namespace=*&per_page=1", "")
	page.Body.Close()
	if page.Header.Get("X-Nomad-NextToken") != "" {
		t.Error("the token of a page names another namespace's row")
	}
	// The object's namespace counts, and not the one in the request.
	for _, request := range []string{
		"GET /v1/allocation/{a}", "GET /v1/evaluation/{e}", "GET /v1/deployment/{d}", "GET /v1/explain/allocation/{a}", "GET /v1/explain/evaluation/{e}",
		"PUT /v1/deployment/fail/{d}", "PUT /v1/allocation/{a}/stop",
	} {
		of := func(a *model.Allocation) string {
			return strings.NewReplacer("{a}", a.ID, "{e}", a.EvalID, "{d}", a.DeploymentID).Replace(request)
		}
		g.want(403, secret, of(other)+"?namespace=team", "{}")
		g.want(200, secret, of(mine), "{}")
	}
	g.want(403, secret, "GET /v1/client/fs/cat/"+other.ID+"?namespace=team", "")
	g.want(403, secret, "PUT /v1/jobs?namespace=team", "{"+jobJSON("hidden", "j", "")+"}")
	g.want(403, secret, "PUT /v1/jobs", "{"+jobJSON("team", "j", `"DependsOn":[{"Name":"d","Job":"x-hidden","Namespace":"hidden"}],`)+"}")
	for ns, secret := range map[string]string{"team": secret, "hidden": rootSecret} {
		g.want(200, secret, "PUT /v1/jobs?idempotency_token=same", "{"+jobJSON(ns, "once", "")+"}")
		g.want(200, secret, "GET /v1/job/once?namespace="+ns, "")
	}
	g.want(403, secret, "PUT /v1/whatif", `{"Lose":[{"Node":"n"}]}`)
	if got := g.want(200, secret, "GET /v1/nodes?filter="+url.QueryEscape(`SecretID == "`+nodeSecret+`"`), ""); got != "[]" {
		t.Error("a filter finds a node by its secret")
	}
}

func TestRemediesNameNoHiddenJob(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	g.place("hidden", "x-hidden")
	secret := g.token("team", `namespace "default" { policy = "write" }`).SecretID
	job := "{" +
		strings.NewReplacer(`"Driver"`, `"Resources":{"MemoryMB":7900},"Driver"`, `"ID"`, `"Priority":70,"ID"`).Replace(jobJSON("default", "big", "")) + "}"
	g.want(200, secret, "PUT /v1/jobs", job)
	for request, body := range map[string]string{"PUT /v1/job/big/plan": job, "GET /v1/explain/job/big": ""} {
		if all, own :=
			g.want(200, rootSecret, request, body), g.want(200, secret, request, body); !strings.Contains(all, "hidden") || strings.Contains(own, "hidden") {
			t.Errorf("%s: all %s, own %s", request, all, own)
		}
	}
}

func failure[T any](_ T, err error) error { return err }

func TestNodeSpeaksOnlyForItself(t *testing.T) {
	t.Parallel()
	g, node := startWithNode(t)
	ctx := t.Context()
	must(msg.NodeRegisterAt.Call(ctx, node, &msg.NodeRegisterRequest{Node: testNode(ownNode)}))
	g.want(200, rootSecret, "PUT /v1/node/"+ownNode+"/eligibility", `{"Eligibility":"ineligible"}`)
	other := testNode(noSuchID)
	must(msg.NodeRegisterAt.Call(ctx, g.servers(), &msg.NodeRegisterRequest{Node: other}))
	a := g.place("default", "web")
	session := must(msg.NodeSession.Open(ctx, node))
	must(0, session.Send(&msg.NodeUp{Register: &msg.NodeRegister{Node: other}}))
	for what, err := range map[string]error{
		"session":   failure(session.Recv()),
		"tunnel":    rpc.ServeTunnel(ctx, node, rpc.NodeHello{NodeID: other.ID, Secret: nodeSecret}, rpc.NewServer(rpc.Config{})),
		"register":  failure(msg.NodeRegisterAt.Call(ctx, node, &msg.NodeRegisterRequest{Node: other})),
		"away":      failure(msg.NodeAway.Call(ctx, node, &msg.NodeAwayRequest{NodeID: other.ID, SecretID: nodeSecret})),
		"identity":  failure(msg.IdentitySign.Call(ctx, node, &msg.IdentityRequest{NodeID: other.ID, SecretID: nodeSecret, AllocID: a.ID})),
		"begin":     failure(msg.NodeMayBegin.Call(ctx, node, &msg.NodeMayBeginRequest{AllocIDs: []string{a.ID}})),
		"leaving":   failure(msg.RaftRemovePeer.Call(ctx, node, &msg.RaftPeerRequest{ID: g.id, Leaving: true})),
		"keys":      failure(msg.Keyring.Call(ctx, node, &msg.KeyringRequest{Within: true})),
		"to a node": failure(rpc.Ping.Call(metadata.AppendToOutgoingContext(ctx, "steppe-node", other.ID), node, &rpc.Nothing{})),
		"hop":       failure(rpc.Ping.Call(metadata.AppendToOutgoingContext(ctx, "steppe-hop", "1"), node, &rpc.Nothing{})),
	} {
		if !refused(fmt.Sprint(err)) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if !must(g.clientConfig()).Bridge.AgentPorts {
		t.Error("containers do not reach a secured agent")
	}
}

func TestWaitingEndsWithItsToken(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	g.place("hidden", "x-hidden")
	g.place("team", "x-mine")
	token := g.token("team", `namespace "team" { policy = "read" } agent { policy = "read" }`)
	var blocked sync.WaitGroup
	blocked.Go(func() { g.want(403, token.SecretID, "GET /v1/jobs?namespace=team&index=99999", "") })
	monitor, events := g.open(token.SecretID, "GET /v1/agent/monitor", ""), g.open(token.SecretID, "GET /v1/event/stream?namespace=*", "")
	defer monitor.Body.Close()
	defer events.Body.Close()
	lines, seen := bufio.NewReader(events.Body), ""
	for !strings.Contains(seen, "x-mine") {
		seen += must(lines.ReadString('\n'))
	}
	g.want(200, rootSecret, "DELETE /v1/acl/token/"+token.AccessorID, "")
	g.place("team", "x-later")
	seen += string(must(io.ReadAll(lines)))
	if regexp.MustCompile(`hidden|x-later|"Topic":"Node`).MatchString(seen) {
		t.Errorf("events: %s", seen)
	}
	must(io.ReadAll(monitor.Body))
	blocked.Wait()
	if text := g.want(403, token.SecretID, "GET /v1/jobs", ""); !strings.HasPrefix(text, "ACL token not found") || !strings.Contains(text, "another region") {
		t.Error(text)
	}
}

func TestNeitherRestoreNorRestartOpens(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, "")
	g.want(200, "", "GET /v1/jobs", "")
	before := g.want(200, "", "GET /v1/operator/snapshot", "")
	g.bootstrap()
	g.want(200, rootSecret, "PUT /v1/operator/snapshot", before)
	if g.srv.store.Snapshot().ACLSettings() == nil {
		t.Error("the restored state has no access control")
	}
	g.want(200, rootSecret, "GET /v1/jobs", "")

	g = startGuarded(t, "") // it has no snapshot, so it starts with an empty state
	g.bootstrap()
	g.stop()
	g = runGuarded(t, g.cfg)
	g.want(403, "", "GET /v1/agent/self", "")
	g.want(200, rootSecret, "GET /v1/jobs", "")
}

func TestAuditLimitsAndSecrets(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL+"log_level = \"trace\"\nenable_debug = true\nlimits {\nhttp_max_request_kb = 1\nhttp_rate_per_address = 3\n}")
	token := g.token("ci", `namespace "default" { policy = "write" }`)
	g.want(200, token.SecretID, "PUT /v1/jobs", "{"+jobJSON("default", "web", "")+"}")
	g.want(413, token.SecretID, "PUT /v1/jobs", strings.Repeat(" ", 2000))
	g.want(403, token.SecretID, "GET /debug/pprof/heap", "")
	shown := g.want(403, token.SecretID, "PUT /v1/agent/leave", "") + g.want(403, nodeSecret, "DELETE /v1/job/web", "") +
		g.want(403, token.SecretID, "DELETE /v1/acl/token/"+token.SecretID, "")
	path := filepath.Join(g.cfg.DataDir, "audit", "audit.log")
	audit := string(must(os.ReadFile(path)))
	for _, line := range []string{
		token.AccessorID + `","name":"ci","from":"127.0.0.1:\d+","action":"Job.Register","namespace":"default","object":"Job ID=web","result":"ok"`,
		`"ci".*"PUT /v1/agent/leave".*"denied"`, `"anonymous".*"Job.Deregister".*JobID=web.*"denied"`, `"ACL.Put".*Policy Name=ci`,
	} {
		if len(regexp.MustCompile(line).FindAllString(audit, -1)) != 1 || must(os.Stat(path)).Mode() != 0o600 {
			t.Errorf("not once: %s in\n%s", line, audit)
		}
	}
	for _, route := range []string{"agent/self", "agent/host", "metrics", "job/web"} {
		shown += g.want(200, rootSecret, "GET /v1/"+route, "")
	}
	shown += audit + string(must(os.ReadFile(g.cfg.DataDir+".log")))
	if at := regexp.MustCompile(".{0,99}(5ec2e700|" + token.SecretID + ")").FindString(shown); at != "" {
		t.Errorf("a secret is shown: %s", at)
	}
	for i := 0; ; i++ {
		resp := g.open("guess"+strconv.Itoa(i), "GET /v1/jobs", "")
		resp.Body.Close()
		if resp.StatusCode == 429 && resp.Header.Get("Retry-After") == "1" {
			break
		} else if i == 1000 {
			t.Fatal("bad tokens are not limited")
		}
	}
	g.want(200, token.SecretID, "GET /v1/jobs", "")
}
