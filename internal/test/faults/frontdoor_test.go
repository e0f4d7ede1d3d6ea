package faults

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/acmetest"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/join"
)

const floatingAddress = subnet + "50"

// door is a cluster from init and join that serves shopHost, beside a BIND with the zone example.com.
type door struct {
	*Site
	nodes []*Agent // those with an ingress
	token string
}

// newDoor starts the servers, and clients up to a total. With clients, the servers have no ingress.
func newDoor(t *testing.T, servers, total int, ingress string) *door {
	d := &door{Site: NewSite(t, Namespaces)}
	d.startBIND()
	for i := range total {
		a := d.Agent(fmt.Sprint("m", i+1), "")
		args := []string{"init"}
		if i > 0 {
			role := map[bool]string{true: join.Server, false: join.Client}[i < servers]
			args = []string{"join", d.agents[0].Addr, must(d.agents[0].API.Cluster().CreateJoinToken(short(), join.Options{Role: role})).Secret}
		}
		serves := servers == total || i >= servers
		with := d.file("with.hcl", fmt.Sprintf("client {\n%s ingress {\n enabled = %t\n%s\n}\n}", options, serves, strings.ReplaceAll(ingress, "DIR", d.dir)))
		a.conf = filepath.Join(d.dir, a.Name, "conf")
		a.Env = []string{"XDG_CONFIG_HOME=" + filepath.Join(d.dir, "user")}
		out := a.succeeds(append(args, "-name", a.Name, "-advertise", a.Addr, "-config-dir", a.conf, "-data-dir", a.DataDir, "-with", with)...)
		if i == 0 {
			d.token = regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(out)[1]
		}
		a.UseToken(d.token)
		a.Env = append(a.Env, "STEPPE_TOKEN="+d.token, "STEPPE_CACERT="+filepath.Join(a.DataDir, "cluster-ca.pem"))
		if serves {
			d.nodes = append(d.nodes, a)
		}
	}
	for _, a := range d.agents[1:servers] {
		d.Await(a.Name+" votes", 2*Patience, func() error { return inQuorum(a, d.agents[0]) })
	}
	hosts := fmt.Sprintf(`[%q, "*.%[1]s", "www.example.com", "a.apps.example.com", "b.apps.example.com"]`, shopHost)
	d.agents[0].succeeds("job", "run", "-detach", d.file("job.hcl", strings.Replace(redirectJob, strconv.Quote(shopHost), hosts, 1)))
	return d
}

func (d *door) file(name, content string) string {
	path := filepath.Join(d.dir, name)
	return must(path, os.WriteFile(path, []byte(content), 0o755))
}

func (d *door) startBIND() {
	d.ResolvConf = d.file("resolv.conf", "nameserver "+subnet+"1\n")
	d.file("zone", "$TTL 60\n@ SOA ns ops 1 60 60 60 60\n@ NS ns\nns A "+subnet+"1\nwww A "+subnet+"200\n")
	conf := d.file("named.conf", fmt.Sprintf(`include %q;
		options { directory %q; pid-file none; session-keyfile none; recursion no; notify no; dnssec-validation no; };
		controls {};
		zone "example.com" { type primary; file "zone"; update-policy { grant steppe zonesub A AAAA TXT; }; allow-transfer { key steppe; }; };`,
		d.file("key", string(must(exec.Command("tsig-keygen", "steppe").Output()))), d.dir))
	named := exec.CommandContext(d.t.Context(), "nsenter", "--net=/run/netns/"+d.space("hub"), "named", "-f", "-4", "-n", "1", "-c", conf)
	must(0, named.Start())
	d.t.Cleanup(func() { _ = named.Wait() }) // it is killed
	d.resolves("ns.example.com", dns.TypeA, subnet+"1")
}

func (d *door) lookUp(name string, kind uint16) []string {
	conn, err := d.dial(short(), "udp", subnet+"1:53")
	if err != nil {
		return []string{err.Error()}
	}
	defer conn.Close()
	reply, _, err := new(dns.Client).ExchangeWithConn(new(dns.Msg).SetQuestion(dns.Fqdn(name), kind), &dns.Conn{Conn: conn})
	if err != nil {
		return []string{err.Error()}
	}
	return slices.Sorted(slices.Values(seq.Map(reply.Answer, func(rr dns.RR) string { return dns.Field(rr, 1) })))
}

func (d *door) resolves(name string, kind uint16, want ...string) {
	d.t.Helper()
	d.Await(name, Patience, func() error {
		if got := d.lookUp(name, kind); !slices.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}

func (d *door) refuses(want string, args ...string) {
	d.t.Helper()
	if out, err := d.agents[0].CLI(args...); err == nil || !strings.Contains(out, want) {
		d.t.Errorf("%v: got %v, %s, want %q", args, err, out, want)
	}
}

// get requests a URL at an address. It gives up on a connection early, so that no retransmission adds to a measurement.
func (d *door) get(address, url string, conf *tls.Config) error {
	transport := &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}
	transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		return d.dial(ctx, network, address)
	}
	resp, err := transport.RoundTrip(must(http.NewRequestWithContext(short(), http.MethodGet, url, nil)))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusBadRequest {
		return errors.New(resp.Status)
	}
	return nil
}

// access makes a context and a kubeconfig on a server, and returns a check that both work.
func (d *door) access(a *Agent) func() {
	a.succeeds("context", "create", "prod", "-address", a.URL())
	a.succeeds("job", "list", "-context", "prod")
	config := a.succeeds("kubeconfig")
	field := func(name string) string {
		return regexp.MustCompile(` ` + name + `: (\S+)`).FindStringSubmatch(config)[1]
	}
	conf := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: field("tls-server-name")}
	conf.RootCAs.AppendCertsFromPEM(must(base64.StdEncoding.DecodeString(field("certificate-authority-data"))))
	return func() {
		a.succeeds("job", "list", "-context", "prod")
		host := must(url.Parse(field("server"))).Hostname()
		must(0, d.get(append(d.lookUp(host, dns.TypeA), host)[0]+":4646", field("server")+"/version", conf))
	}
}

// cutPower also silences the machine's kernel, and checks how soon the rest has recovered.
func (d *door) cutPower(a *Agent, limit time.Duration, recovered func()) {
	began := time.Now()
	d.Cut(a)
	a.PowerOff()
	d.nodes = seq.Select(d.nodes, func(other *Agent) bool { return other != a })
	recovered()
	d.t.Logf("recovered from the loss of %s in %v", a.Name, time.Since(began))
	if took := time.Since(began); took > limit {
		d.t.Errorf("got %v, want at most %v", took, limit)
	}
}

func TestFrontDoorDNS(t *testing.T) {
	tier.Accept(t, tier.Root, "bind9")
	t.Parallel()
	d := newDoor(t, 3, 3, "")
	connect := func(zone, key string) []string {
		return []string{"dns", "connect", "rfc2136", "-zone", zone, "-server", "ns.example.com", "-secret-file", filepath.Join(d.dir, key)}
	}
	d.file("wrong", string(must(exec.Command("tsig-keygen", "steppe").Output())))
	d.refuses("refuses the key steppe", connect("example.com", "wrong")...)
	d.refuses("does not serve the zone", connect("example.org", "key")...)
	leader := must(d.nodes[0].Leader())
	t.Log(leader.succeeds(connect("example.com", "key")...))

	closed := httptest.NewServer(http.NotFoundHandler()) // the authority reaches no node, as with a LAN
	defer closed.Close()
	port := closed.Listener.Addr().(*net.TCPAddr).Port
	listen := func() (*net.TCPListener, error) {
		return net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(subnet + "1")})
	}
	key := strings.Repeat("A", 43)
	authority := acmetest.Start(t, acmetest.Config{
		Listener: must(inSpace("/run/netns/"+d.space("hub"), listen)), HTTPPort: port, TLSPort: port, Bindings: map[string]string{"me": key},
		Texts:     func(name string) []string { return d.lookUp(name, dns.TypeTXT) },
		Intercept: func(w http.ResponseWriter, r *http.Request, pebble http.Handler) { pebble.ServeHTTP(w, r) },
	})
	leader.succeeds("ingress", "set", "-email", "ops@example.com", "-domain", "apps.example.com", "-directory", authority.Directory,
		"-directory-ca", d.file("ca.pem", authority.DirectoryCA), "-eab-id", "me", "-eab-key-file", d.file("eab", key))
	for _, host := range []string{shopHost, "any." + shopHost, "www.example.com", "a.apps.example.com", "b.apps.example.com"} {
		d.Await(host+" has a certificate", Patience, func() error {
			return d.get(d.nodes[2].Addr+":443", "https://"+host, &tls.Config{RootCAs: authority.Roots})
		})
	}
	if got := must(leader.API.Ingress().Settings(short())).Binding; authority.Issued() != 4 || got.Key != "" {
		t.Errorf("got %d certificates and the binding %v, want 4 and no key", authority.Issued(), got)
	}
	d.resolves("_acme-challenge."+shopHost, dns.TypeTXT)

	works := d.access(leader)
	follow := func() {
		for _, host := range []string{shopHost, "new.apps.example.com", must(d.nodes[0].API.Cluster().Addresses(short())).Stable[0]} {
			d.resolves(host, dns.TypeA, seq.Map(d.nodes, func(a *Agent) string { return a.Addr })...)
		}
	}
	follow()
	d.hangs(d.nodes[2])
	d.cutPower(leader, 15*time.Second, follow)
	works()
	d.restoresElsewhere()
	d.resolves("www.example.com", dns.TypeA, subnet+"200")
}

// hangs stops a node's proxy, and checks that the node leaves the records until a new proxy serves.
func (d *door) hangs(a *Agent) {
	address := func(a *Agent) string { return a.Addr }
	began := time.Now()
	for _, p := range d.processes() {
		if p.agent == a.Name && p.kind == "ingress" {
			must(0, syscall.Kill(p.pid, syscall.SIGSTOP))
		}
	}
	d.resolves(shopHost, dns.TypeA, seq.Map(seq.Select(d.nodes, func(other *Agent) bool { return other != a }), address)...)
	d.t.Logf("the node with the stopped proxy left the records in %v", time.Since(began))
	d.Await("a new proxy answers", 2*Patience, func() error { return d.get(a.Addr+":80", "http://"+shopHost, nil) })
	d.resolves(shopHost, dns.TypeA, seq.Map(d.nodes, address)...)
}

// restoresElsewhere checks that a copy takes the records only once its user agrees.
func (d *door) restoresElsewhere() {
	snapshot, key := filepath.Join(d.dir, "saved.snap"), filepath.Join(d.dir, "variables.key")
	d.nodes[0].succeeds("operator", "snapshot", "save", snapshot)
	d.nodes[0].succeeds("var", "key", "export", key)
	other := d.Agent("copy", bothRoles)
	other.Env = []string{"STEPPE_TOKEN=" + d.token}
	other.Start()
	d.Await("the copy is ready", Patience, func() error { return other.Nodes(1) })
	other.succeeds("operator", "snapshot", "restore", "-key", key, snapshot)
	if out, err := other.CLI("operator", "snapshot", "resume"); err == nil || !strings.Contains(out, "dns disconnect example.com") {
		d.t.Errorf("got %v, %s, want a question about the records", err, out)
	}
	d.resolves(shopHost, dns.TypeA, d.nodes[0].Addr, d.nodes[1].Addr)
	other.succeeds("operator", "snapshot", "resume", "-yes")
	d.resolves(shopHost, dns.TypeA, other.Addr)
	other.succeeds("dns", "disconnect", "example.com")
	d.resolves(shopHost, dns.TypeA, other.Addr)
}

func (d *door) holds(a *Agent) bool {
	return strings.Contains(fmt.Sprint(must(inSpace("/run/netns/"+d.space(a.Name), net.InterfaceAddrs))), floatingAddress+"/")
}

func (d *door) answers() error { return d.get(floatingAddress+":80", "http://"+shopHost, nil) }

// successor waits until a node other than old answers at the address, and checks that no two have it at once.
func (d *door) successor(old *Agent) (holder *Agent) {
	d.t.Helper()
	d.Await("another node has the address", Patience, func() error {
		holders := seq.Select(d.nodes, d.holds)
		if len(holders) > 1 {
			d.t.Fatalf("got %d holders, want one", len(holders))
		}
		if len(holders) == 0 || holders[0] == old {
			return errors.New("none has")
		}
		holder = holders[0]
		return d.answers()
	})
	return holder
}

// keeps checks that a node alone serves the address for longer than any timeout.
func (d *door) keeps(a *Agent) {
	d.t.Helper()
	for began := time.Now(); time.Since(began) < 8*time.Second; time.Sleep(pollEvery) {
		if err := d.answers(); err != nil || !slices.Equal(seq.Select(d.nodes, d.holds), []*Agent{a}) {
			d.t.Fatalf("got %v and holds %t, want %s alone to serve", err, d.holds(a), a.Name)
		}
	}
}

func TestFrontDoorLosesTheLeader(t *testing.T) {
	tier.Accept(t, tier.Root, "bind9")
	t.Parallel()
	d := newDoor(t, 3, 3, "")
	for address, want := range map[string]string{
		subnet + "1": "in use by the machine", subnet + "12": "in use by the node m2", subnet + "255": "none of its networks", "x": "not an IPv4",
	} {
		d.refuses(want, "ingress", "set", "-floating-address", address)
	}
	if got := must(d.nodes[0].API.Ingress().Settings(short())); got.ModifyIndex != 0 {
		t.Errorf("got %+v, want no change", got)
	}
	// The worst case is a holder that leads.
	holdingLeader := func() *Agent {
		holder := d.successor(nil)
		d.Await("the holder leads", Patience, func() error {
			if leader, _ := holder.Leader(); leader == holder {
				return nil
			}
			out, _ := holder.CLI("operator", "raft", "transfer-leadership", "-peer-address", holder.Addr+":4647")
			return errors.New(out)
		})
		d.keeps(holder)
		return holder
	}
	t.Log(d.nodes[0].succeeds("ingress", "set", "-floating-address", floatingAddress))
	first := holdingLeader()
	must(0, d.ip("-n", d.space("hub"), "link", "set", "v"+first.Name, "nomaster")) // it keeps its carrier
	d.successor(first)
	must(0, d.ip("-n", d.space("hub"), "link", "set", "v"+first.Name, "master", "br0"))
	second := holdingLeader()
	works := d.access(second)
	d.cutPower(second, 5*time.Second, func() { d.successor(second) })
	works()
}

func TestFrontDoorWithoutServers(t *testing.T) {
	tier.Accept(t, tier.Root, "bind9")
	t.Parallel()
	d := newDoor(t, 1, 3, "")
	server := d.agents[0]
	server.succeeds("ingress", "set", "-floating-address", floatingAddress)
	first := d.successor(nil)
	d.Drop(first, server) // ARP still passes
	holder := d.successor(first)
	d.Clear(first)

	for _, p := range d.processes() {
		if p.agent == holder.Name && p.kind == "agent" {
			must(0, syscall.Kill(p.pid, syscall.SIGKILL))
		}
	}
	d.keeps(holder)
	holder.Start()
	d.keeps(holder)
	if out := server.succeeds("node", "status", "-json", holder.Name); strings.Contains(out, floatingAddress) {
		t.Errorf("got %s, want a node that does not count the address as its own", out)
	}
	d.Cut(server)
	d.keeps(holder)
	d.Heal(server)
	server.succeeds("ingress", "set", "-floating-address", "")
	d.Await("the address is gone", Patience, func() error { return map[bool]error{true: errors.New("it is not")}[d.holds(holder)] })
}

func TestFrontDoorInACloud(t *testing.T) {
	tier.Accept(t, tier.Root, "bind9")
	t.Parallel()
	d := newDoor(t, 1, 3, `floating_command = "DIR/move"`)
	d.file("move", fmt.Sprintf("#!/bin/sh\nown=$(ip -o -4 addr show eth0 | grep -o '%s[0-9]*')\n"+
		"nsenter --net=/run/netns/%s ip route replace $1 via $own\n", subnet, d.space("hub")))
	d.agents[0].succeeds("ingress", "set", "-floating-address", floatingAddress)
	first := d.successor(nil)
	d.cutPower(first, 5*time.Second, func() { d.successor(first) })
}
