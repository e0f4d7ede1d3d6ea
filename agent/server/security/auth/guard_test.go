package auth

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/logfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	clientSecret     = "11111111-1111-4111-8111-111111111111"
	managementSecret = "22222222-2222-4222-8222-222222222222"
)

// newGuard has access control on. Its state holds an allocation, an evaluation and a deployment in
// each of the namespaces "mine" and "theirs", with the namespace's name as their id and node id.
func newGuard() *Guard {
	s := &Server{Store: state.New(), Latch: new(Latch), Now: time.Now}
	s.Latch.Set()
	s.leader = rpc.NewServer(rpc.Config{}).Caller()
	txn := s.Store.Begin(1)
	for _, name := range []string{"mine", "theirs"} {
		job := &model.Job{Namespace: name, ID: "web"}
		txn.Put(job)
		txn.Put(&model.Allocation{ID: name, Namespace: name, NodeID: name, JobID: job.ID, Job: job})
		txn.Put(&model.Evaluation{ID: name, Namespace: name, JobID: job.ID})
		txn.Put(&model.Deployment{ID: name, Namespace: name, JobID: job.ID})
	}
	txn.Put(&acl.Token{AccessorID: "client", Digest: acl.Digest(clientSecret), Type: acl.TokenClient})
	txn.Put(&acl.Token{AccessorID: "management", Digest: acl.Digest(managementSecret), Type: acl.TokenManagement})
	txn.Publish()
	return &Guard{Source: s}
}

func TestJudgeTokens(t *testing.T) {
	const denied = model.CodeDenied
	reader := &acl.Principal{Kind: acl.KindToken, Rules: acl.Rules{{Resource: acl.Namespace, Name: "mine", Capabilities: []acl.Capability{acl.ReadJob}}}}
	anonymous := &acl.Principal{Kind: acl.KindAnonymous}
	named := rpc.Can(acl.Namespace, acl.ReadJob)
	object := named.In(rpc.ScopeObject)
	in := func(namespace string) *msg.QueryOptions { return &msg.QueryOptions{Namespace: namespace} }
	claimsMine := msg.WriteOptions{Namespace: "mine"}
	g := newGuard()
	for _, c := range []struct {
		name  string
		who   *acl.Principal
		needs rpc.Needs
		req   any
		want  model.Code
	}{
		{"access control is off", everybody, rpc.Management, nil, ""},
		{"a public call", anonymous, rpc.Public, nil, ""},
		{"any token", reader, rpc.AnyToken, nil, ""},
		{"any token, without one", anonymous, rpc.AnyToken, nil, denied},
		{"management, with a client token", reader, rpc.Management, nil, denied},
		{"another resource", reader, rpc.Can(acl.Node, acl.Read), nil, denied},
		{"a call for nodes", reader, rpc.NodeOnly, &msg.AuthResolveRequest{}, denied},

		{"its namespace", reader, named, in("mine"), ""},
		{"another namespace", reader, named, in("theirs"), denied},
		{"no namespace means the default one", reader, named, in(""), denied},
		{"another capability", reader, rpc.Can(acl.Namespace, acl.SubmitJob), in("mine"), denied},
		{"a request without a namespace field", reader, named, &msg.Empty{}, model.CodeInvalid},
		{"all namespaces, in a call that is no list", reader, named, in("*"), denied},
		{"a list of all namespaces", reader, named.In(rpc.ScopeList), in("*"), ""},
		{"a list of another namespace", reader, named.In(rpc.ScopeList), in("theirs"), denied},
		{"rows, without any policy", anonymous, named.In(rpc.ScopeRows), in("mine"), denied},

		{"its allocation", reader, object, &msg.AllocStopRequest{AllocID: "mine"}, ""},
		{"another allocation, under its own namespace", reader, object, &msg.AllocStopRequest{WriteOptions: claimsMine, AllocID: "theirs"}, denied},
		{"an unknown allocation", reader, object, &msg.AllocStopRequest{AllocID: "gone"}, model.CodeNotFound},
		{"an unknown allocation, without any policy", anonymous, object, &msg.AllocStopRequest{AllocID: "gone"}, denied},
		{"no allocation", reader, object, &msg.AllocStopRequest{}, model.CodeInvalid},
		{"its deployment", reader, object, &msg.DeploymentPromoteRequest{DeploymentID: "mine"}, ""},
		{"another deployment", reader, object, &msg.DeploymentPromoteRequest{DeploymentID: "theirs"}, denied},
		{"its evaluation", reader, object, &msg.ExplainRequest{Kind: msg.ExplainEval, ID: "mine"}, ""},
		{"another evaluation", reader, object, &msg.ExplainRequest{QueryOptions: *in("mine"), Kind: msg.ExplainEval, ID: "theirs"}, denied},
		{"its job", reader, object, &msg.JobPlanRequest{Job: &model.Job{Namespace: "mine"}}, ""},
		{"another job, under its own namespace", reader, object,
			&msg.JobRegisterRequest{WriteOptions: claimsMine, Job: &model.Job{Namespace: "theirs"}}, denied},
		{"no job", reader, object, &msg.JobRegisterRequest{WriteOptions: claimsMine}, model.CodeInvalid},
		{"a stream into its allocation", reader, object, &msg.ExecInput{Start: &msg.ExecStart{AllocID: "mine"}}, ""},
		{"a stream without a start", reader, object, &msg.ExecInput{}, model.CodeInvalid},
		{"a request type without Object", reader, object, in("mine"), model.CodeInvalid},
	} {
		if err := g.Judge(t.Context(), c.who, c.needs, c.req); model.CodeOf(err) != c.want {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}

func TestNodeSpeaksOnlyForItself(t *testing.T) {
	g := newGuard()
	node := &acl.Principal{Kind: acl.KindNode, ID: "mine"}
	for name, request := range map[string]func(id string) any{
		"tunnel":    func(id string) any { return rpc.NodeHello{NodeID: id} },
		"session":   func(id string) any { return &msg.NodeUp{Register: &msg.NodeRegister{Node: &model.Node{ID: id}}} },
		"register":  func(id string) any { return &msg.NodeRegisterRequest{Node: &model.Node{ID: id}} },
		"away":      func(id string) any { return &msg.NodeAwayRequest{NodeID: id} },
		"identity":  func(id string) any { return &msg.IdentityRequest{NodeID: id} },
		"watch":     func(id string) any { return &msg.WatchUp{NodeProof: msg.NodeProof{NodeID: id}} },
		"may begin": func(id string) any { return &msg.NodeMayBeginRequest{AllocIDs: []string{"collected", "mine", id}} },
		"withdrawn": func(id string) any { return &msg.WithdrawnRequest{AllocID: id} },
	} {
		for id, want := range map[string]model.Code{"mine": "", "theirs": model.CodeDenied} {
			if err := g.Judge(t.Context(), node, rpc.NodeOnly, request(id)); model.CodeOf(err) != want {
				t.Errorf("%s for %q: %v", name, id, err)
			}
		}
	}
	if err := g.Judge(t.Context(), node, rpc.NodeOnly, &msg.Empty{}); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("a request type without Claims: %v", err)
	}
}

func TestAuditEntries(t *testing.T) {
	for _, c := range []struct {
		name              string
		req               any
		result            error
		namespace, object string
	}{
		{"the object's namespace counts", &msg.AllocStopRequest{WriteOptions: msg.WriteOptions{Namespace: "mine"}, AllocID: "theirs"},
			nil, "theirs", "AllocID=theirs"},
		{"a job", &msg.JobRegisterRequest{Job: &model.Job{Namespace: "mine", ID: "web", Meta: map[string]string{"k": clientSecret}}},
			nil, "mine", "Job ID=web"},
		{"no items", &msg.VariableRequest{Path: "db", Items: map[string]string{"k": clientSecret}}, nil, "", "Path=db"},
		{"no token", &msg.NameRequest{WriteOptions: msg.WriteOptions{AuthToken: clientSecret}, Name: "a"}, nil, "", "Name=a"},
		{"no secret in place of a name", &msg.NameRequest{Name: clientSecret}, nil, "", "Name=(a secret)"},
		{"no text of an error", &msg.NameRequest{Name: "a"}, errors.New(clientSecret), "", "Name=a"},
		{"a long name is cut", &msg.NameRequest{Name: strings.Repeat("a", 2*maxText)}, nil, "", "Name=" + strings.Repeat("a", maxText)},
	} {
		g := newGuard()
		g.Audit = &Audit{File: logfile.File{Path: filepath.Join(t.TempDir(), "log"), Mode: 0o600}}
		g.Record(t.Context(), root, "Test", c.req, c.result)
		line, err := os.ReadFile(g.Audit.File.Path)
		var e entry
		if err := errors.Join(err, json.Unmarshal(line, &e), g.Audit.Close()); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if e.Namespace != c.namespace || e.Object != c.object || (e.Result == "ok") != (c.result == nil) || strings.Contains(string(line), clientSecret) {
			t.Errorf("%s: %s", c.name, line)
		}
	}
}

func TestStrangersCannotFloodTheAuditLog(t *testing.T) {
	g := newGuard()
	g.Audit = &Audit{File: logfile.File{Path: filepath.Join(t.TempDir(), "log"), Mode: 0o600}}
	defer g.Audit.Close()
	size := 0
	attempts := func(who *acl.Principal, addresses int, result error) int {
		for i := range 2 * maxStrangers {
			ctx := rpc.WithCredential(t.Context(), rpc.Credential{From: fmt.Sprintf("[2001:db8:%x::%x]:0", i%addresses, i)})
			g.Record(ctx, who, loginCalls[i%len(loginCalls)], &msg.LoginRequest{}, result)
		}
		text, _ := os.ReadFile(g.Audit.File.Path)
		added := string(text[size:])
		size = len(text)
		return strings.Count(added, "\n")
	}
	stranger, teammate, denied := &acl.Principal{Kind: acl.KindAnonymous}, &acl.Principal{Kind: acl.KindToken, ID: "client"}, errors.New("no")
	got := []int{attempts(stranger, 1, denied), attempts(stranger, 1000, nil), attempts(teammate, 1000, denied), attempts(teammate, 1, nil)}
	g.Audit.since = g.Audit.since.Add(-time.Hour)
	got = append(got, attempts(stranger, 1, denied))
	if want := []int{maxRefusals, maxStrangers - maxRefusals, maxRefusals, 2 * maxStrangers, maxRefusals}; !slices.Equal(got, want) {
		t.Errorf("the log has taken %v records, want %v", got, want)
	}
}

func TestThrottle(t *testing.T) {
	from := func(addr, secret string) rpc.Credential { return rpc.Credential{From: addr, Secret: secret} }
	for _, c := range []struct {
		name         string
		flood, other rpc.Credential
		waits        bool
		bodyBytes    int64
	}{
		{"another port", from("192.0.2.1:1", ""), from("192.0.2.1:2", ""), true, 10},
		{"another address", from("192.0.2.1:1", ""), from("192.0.2.2:1", ""), false, 10},
		{"a mapped address", from("192.0.2.1:1", ""), from("[::ffff:192.0.2.1]:1", ""), true, 10},
		{"the same /64", from("[2001:db8::1]:1", ""), from("[2001:db8::2]:1", ""), true, 10},
		{"another /64", from("[2001:db8::1]:1", ""), from("[2001:db8:1::1]:1", ""), false, 10},
		{"wrong tokens count for their address", from("192.0.2.1:1", "a"), from("192.0.2.1:1", "b"), true, 10},
		{"a valid token does not", from("192.0.2.1:1", ""), from("192.0.2.1:1", clientSecret), false, 10},
		{"a token counts at every address", from("192.0.2.1:1", clientSecret), from("192.0.2.2:1", clientSecret), true, 10},
		{"management has no limit on bodies", from("192.0.2.1:1", clientSecret), from("192.0.2.1:1", managementSecret), false, 0},
	} {
		synctest.Test(t, func(t *testing.T) { // the clock stands still
			g := newGuard()
			g.Limits = Limits{TokenRate: new(1), AddressRate: new(1), BodyBytes: 10}
			for range burst / time.Second {
				g.Throttle(t.Context(), c.flood)
			}
			if bodyBytes, wait := g.Throttle(t.Context(), c.other); (wait > 0) != c.waits || bodyBytes != c.bodyBytes {
				t.Errorf("%s: waits %v, body of %d bytes", c.name, wait, bodyBytes)
			}
		})
	}
}
