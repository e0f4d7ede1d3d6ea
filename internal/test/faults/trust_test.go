package faults

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// secured is a cluster that init and join have made.
type secured struct {
	*Site
	server *Agent
	// environment is added to that of the commands on each machine.
	environment []string
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func failsWith(t testing.TB, what string, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("%s: %v, want %q", what, err, words)
	}
}

// setUp runs init or join for an agent.
func (c secured) setUp(a *Agent, args ...string) (string, error) {
	a.conf = filepath.Join(c.dir, a.Name, "conf")
	a.Env = append([]string{"XDG_CONFIG_HOME=" + filepath.Join(c.dir, a.Name, "user")}, c.environment...)
	out, err := a.CLI(append(args, "-name", a.Name, "-bind", a.Addr, "-config-dir", a.conf,
		"-data-dir", a.DataDir, "-with", filepath.Join(c.dir, "with.hcl"))...)
	if err != nil {
		err = errors.New(out)
	}
	return out, err
}

func (c secured) token(o join.Options) *join.Created {
	return must(c.server.API.Cluster().CreateJoinToken(short(), o))
}

func (c secured) logged(a *Agent, words string) {
	c.t.Helper()
	c.Await(a.Name+" logs "+words, Patience, func() error {
		text, _ := os.ReadFile(filepath.Join(a.DataDir, "agent.log"))
		if !strings.Contains(string(text)+a.Log(64<<10), words) {
			return fmt.Errorf("not in %s", text)
		}
		return nil
	})
}

func TestInitAndJoin(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Loopback)
	c := secured{Site: s, server: s.Agent("server", "")}
	must(0, os.WriteFile(filepath.Join(s.dir, "with.hcl"), []byte(`client { options = { "driver.raw_exec.enable" = "1" } }`), 0o600))

	taken := must(net.Listen("tcp", c.server.Addr+":4647"))
	_, err := c.setUp(c.server, "init")
	failsWith(t, "init on a taken port", err, "another process uses the port")
	taken.Close()
	out := must(c.setUp(c.server, "init"))
	_, err = c.setUp(c.server, "init")
	failsWith(t, "a second init", err, "nothing was changed")
	c.server.UseToken(regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(out)[1])
	if out, err := c.server.CLI("status"); err != nil || strings.Contains(out, "Warning") {
		t.Errorf("the next command: %v: %s", err, out)
	}
	c.server.Register(s.Script("private", model.JobTypeService, "raw_exec", 1, Forever))
	c.server.AwaitRunning("private", 1)

	client := s.Agent("client", "")
	must(c.setUp(client, "join", c.server.Addr, regexp.MustCompile(`steppe-client-\S+`).FindString(out), "-no-start"))
	c.comesBackLate(t, client)
	if out, err := c.server.CLI("status", "-address", "https://"+client.Addr+":4646"); err == nil || !strings.Contains(out, "no token") {
		t.Errorf("the saved token went to another address: %v: %s", err, out)
	}
	c.refusesTokens(t)
	client.Signal(syscall.SIGTERM)
	c.refusesCopy(t, client)
	c.server.AwaitGone("private")
}

// comesBackLate starts a client whose certificate expired long ago.
func (c secured) comesBackLate(t *testing.T, client *Agent) {
	dir := trust.Dir(client.DataDir)
	leaf := must(dir.Load()).Leaf
	leaf.Certificate = must(must(trust.Dir(c.server.DataDir).Authority()).Issue(authority.IdentityOf(leaf.Leaf),
		leaf.Leaf.PublicKey, nil, time.Now().AddDate(-1, 0, 0)))
	must(0, dir.Save(leaf, port.StageOwn))
	client.Start()
	c.Await("the client is ready", Patience, func() error { return c.server.Nodes(2) })
	served := func() string {
		conn := must(client.TLSConn(api.TLSConfig{CACert: dir.Path(trust.CAFile)}))
		defer conn.Close()
		cert := conn.ConnectionState().PeerCertificates[0]
		if cert.VerifyHostname("server.global.nomad") == nil || cert.VerifyHostname(c.server.Addr) == nil {
			t.Errorf("a client's certificate names %v %v", cert.DNSNames, cert.IPAddresses)
		}
		return cert.SerialNumber.Text(16)
	}
	before, ahead := served(), time.Duration(0)
	c.Await("the running client renews its certificate", Patience, func() error {
		ahead += 2 * time.Hour
		client.SetClock(ahead)
		if served() == before {
			return errors.New("not yet")
		}
		return nil
	})
	id := authority.IdentityOf(leaf.Leaf).ID
	before = served()
	c.Await("the client renews on request", Patience, func() error {
		_, err := c.server.API.Put(short(), "/v1/client/identity/renew", nil, map[string]string{"NodeID": id}, nil)
		return err
	})
	if served() == before {
		t.Error("the old certificate is still served")
	}
	c.Await("its identity is the served certificate", Patience, func() error {
		if out, err := c.server.CLI("operator", "api", "/v1/client/identity?node_id="+id); !strings.Contains(out, served()) {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}

func (c secured) refusesTokens(t *testing.T) {
	ask := func(token, id string) error {
		_, err := trust.Dir(t.TempDir()).Join(short(), c.server.Addr+":4647", must(join.Parse(token)), id, "")
		return err
	}
	once := c.token(join.Options{SingleUse: true})
	withdrawn := c.token(join.Options{})
	good := c.token(join.Options{}).Secret
	file := filepath.Join(c.dir, "before.snap")
	must(c.server.CLI("operator", "snapshot", "save", file))
	const racers = 8
	results, won := make(chan error), 0
	for range racers {
		go func() { results <- ask(once.Secret, uuid.NewString()) }()
	}
	for range racers {
		if <-results == nil {
			won++
		}
	}
	if won != 1 {
		t.Errorf("%d machines joined by one single-use token", won)
	}
	must(c.server.CLI("join-token", "delete", withdrawn.ID[:8]))
	snapshot := must(os.Open(file))
	defer snapshot.Close()
	must(0, c.server.API.Cluster().RestoreSnapshot(t.Context(), snapshot)) // it brings back neither

	changed := func(change func(*join.Ticket)) string {
		ticket := must(join.Parse(good))
		change(&ticket)
		return ticket.Text()
	}
	late := c.Agent("late", "")
	for words, token := range map[string]string{
		"has been used":   once.Secret,
		"was withdrawn":   withdrawn.Secret,
		"has expired":     c.token(join.Options{TTL: 1}).Secret,
		"mistyped":        good[:len(good)-3],
		"no join token":   uuid.NewString(),
		"another cluster": changed(func(t *join.Ticket) { t.Pin[0]++ }),
		`of region "eu"`:  changed(func(t *join.Ticket) { t.Region = "eu" }),
		"is not known":    changed(func(t *join.Ticket) { t.Role = join.Server }),
	} {
		out, err := c.setUp(late, "join", c.server.Addr, token)
		failsWith(t, "join", err, words)
		if _, err := os.Stat(late.conf); err == nil || strings.Contains(out, token) {
			t.Errorf("%s: a configuration was written, or the token shown: %s", words, out)
		}
	}
	audit := must(os.ReadFile(filepath.Join(c.server.DataDir, "audit", "audit.log")))
	if !regexp.MustCompile(`"from":"[^"]+".*"action":"Join.Admit".*"result":"denied"`).Match(audit) {
		t.Errorf("the audit log has no refused join:\n%s", audit)
	}
	nodes, _, err := c.server.API.Nodes().List(short(), nil)
	for _, n := range must(nodes, err) {
		failsWith(t, "the id of "+n.Name, ask(good, n.ID), "knows an agent")
	}
}

// refusesCopy uses all that a client's files hold: its certificate and the gossip key.
func (c secured) refusesCopy(t *testing.T, client *Agent) {
	own := must(trust.Dir(client.DataDir).Load())
	addr := c.server.Addr + ":4647"
	quiet := slog.New(slog.DiscardHandler)
	id := authority.IdentityOf(own.Leaf.Leaf).ID
	text := must(os.ReadFile(filepath.Join(client.conf, "steppe.hcl")))
	key := must(base64.StdEncoding.DecodeString(string(regexp.MustCompile(`encrypt *= "(.*)"`).FindSubmatch(text)[1])))
	grant, err := trust.Renew(short(), addr, c.server.Addr, own)
	if must(x509.ParseCertificate(must(grant, err).Chain[0])).VerifyHostname(c.server.Addr) == nil {
		t.Error("a client on a server's machine got a certificate for the server's address")
	}
	security := must(port.FromKey(key, id, "global"))
	security.SetOwn(*own)
	failsWith(t, "a start as a server", errors.New(client.Fails("-server")), "cannot be a server")

	l := port.NewListener(port.ListenerConfig{Listener: must(net.Listen("tcp", client.Addr+":4647")), Security: security, Logger: quiet})
	go l.Run(t.Context())
	raft := must(l.Raft().Dial(addr, Patience))
	defer raft.Close()
	c.logged(c.server, "is no server: its certificate is that of client "+id)
	_, err = security.Dial(short(), client.Addr+":4647", "")
	failsWith(t, "dialling it as a server", err, "is no server")

	derived := must(must(authority.Derive(key)).Mint(id, "global"))
	defer must(tls.Dial("tcp", addr, &tls.Config{Certificates: []tls.Certificate{derived}, InsecureSkipVerify: true})).Close()
	c.logged(c.server, "the encrypt key alone admits nobody")

	claim := must(gossip.New(gossip.Config{
		ID: uuid.NewString(), Bind: client.Addr + ":0", Keys: [][]byte{key}, Logger: quiet,
		Meta: gossip.Meta{Name: "false", Region: "global", Server: true, RPCAddr: client.Addr + ":4647"},
	}))
	must(claim.Join(short(), []string{c.server.Addr + ":4648"}))
	c.logged(c.server, "claims to be a server without proof")
	claim.Close()

	pool := rpc.NewPool(security, quiet)
	defer pool.Close()
	refusesWork(t, pool.At(addr), must(c.server.Allocs("private"))[0], c.server)

	must(0, c.server.API.Nodes().Purge(short(), id))
	c.Await("the purged node's connection ends", Patience, func() error {
		if _, err := msg.StatusPeers.Call(short(), pool.At(addr), &msg.StatusRequest{}); model.CodeOf(err) != model.CodeUnavailable {
			return fmt.Errorf("it is answered: %v", err)
		}
		return nil
	})
	client.Start()
	c.logged(client, "was revoked")
	must(client.CLI("join", addr, c.token(join.Options{AgentID: id}).Secret, "-config-dir", client.conf))
	c.Await("the client is readmitted", Patience, func() error { return c.server.Nodes(2) })
	_, err = trust.Renew(short(), addr, "", own)
	failsWith(t, "the copy after the readmission", err, "was revoked")
}

// refusesWork asks for the work of the server's node.
func refusesWork(t *testing.T, at rpc.Caller, a *model.AllocListStub, server *Agent) {
	_, err := msg.AllocGet.Call(short(), at, &msg.IDQuery{ID: a.ID})
	failsWith(t, "another node's allocation", err, "Permission denied")
	_, err = msg.NodeAllocs.Call(short(), at, &msg.IDQuery{ID: a.NodeID})
	failsWith(t, "another node's allocations", err, "Permission denied")
	_, err = msg.AgentTrust.Call(short(), at, &msg.TrustRequest{})
	failsWith(t, "a server's method", err, "needs a server")
	node, _, err := server.API.Nodes().Get(short(), a.NodeID, nil)
	must(node, err).SecretID = strings.TrimSpace(string(must(os.ReadFile(filepath.Join(server.DataDir, "client", "secret-id")))))
	session := must(msg.NodeSession.Open(short(), at))
	defer session.Close()
	must(0, session.Send(&msg.NodeUp{Register: &msg.NodeRegister{Node: node}}))
	_, err = session.Recv()
	failsWith(t, "another node's session, even with its secret", err, "Permission denied")
}
