package cni

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

// debianPath is where the package containernetworking-plugins puts its programs.
const debianPath = "/usr/lib/cni"

func TestMain(m *testing.M) { suite.NetworkMain(m, nil) }

// site is a provider with directories of its own.
type site struct {
	*Provider
	t   *testing.T
	dir string
}

func newSite(t *testing.T) *site {
	suite.OwnNetwork(t)
	if _, err := os.Stat(debianPath); err != nil {
		t.Skip("it needs Debian's containernetworking-plugins")
	}
	s := &site{t: t, dir: t.TempDir()}
	s.restart()
	t.Cleanup(func() { s.must(s.DetachAll(context.Background())) })
	return s
}

func (s *site) restart() {
	s.Provider = New(Config{
		ConfigDir: s.path("config"), Path: []string{s.path("bin"), debianPath}, StateDir: s.path("state"), NamespaceDir: s.path("run"),
		Logger: slog.New(slog.NewTextHandler(s.t.Output(), nil)),
	})
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// write replaces a file in one step, as the provider may be reading it.
func (s *site) write(name, text string) {
	s.must(os.MkdirAll(filepath.Dir(s.path(name)), 0o755))
	s.must(os.WriteFile(s.path("draft"), []byte(text), 0o755))
	s.must(os.Rename(s.path("draft"), s.path(name)))
}

// conflist writes the network "net". first is the body of the program that gets addresses from subnet.
func (s *site) conflist(first, subnet string, more ...string) {
	ipam := fmt.Sprintf(`{%s, "ipam": {"type": "host-local", "subnet": %q, "dataDir": %q}}`, first, subnet, s.path("ipam"))
	s.write("config/net.conflist", fmt.Sprintf(`{"cniVersion": "1.0.0", "name": "net", "plugins": [%s]}`, strings.Join(slices.Insert(more, 0, ipam), ",")))
}

func (s *site) attach(r *plugins.NetworkRequest) *plugins.NetworkStatus {
	s.t.Helper()
	r.Name = "net"
	status, err := s.Attach(s.t.Context(), r)
	s.must(err)
	return status
}

func (s *site) answers(addr, name string) {
	s.t.Helper()
	for _, protocol := range []string{"tcp4", "udp4"} {
		if got, err := suite.Ask(protocol, addr); err != nil || !strings.HasPrefix(got, name) {
			s.t.Errorf("%s %s: %q, %v", protocol, addr, got, err)
		}
	}
}

func (s *site) addresses() []string {
	found, err := filepath.Glob(s.path("ipam/net/10.*"))
	s.must(err)
	return found
}

func (s *site) nothingLeft() {
	s.t.Helper()
	ids, err := s.Attached(s.t.Context())
	if left := append(ids, s.addresses()...); err != nil || len(left) > 0 {
		s.t.Errorf("left behind: %q, %v", left, err)
	}
}

const (
	ptp     = `"type": "ptp"`
	portmap = `{"type": "portmap", "capabilities": {"portMappings": true}}`
)

func TestBridgeWithPortmap(t *testing.T) {
	s := newSite(t)
	s.conflist(`"type": "bridge", "bridge": "cni0", "isGateway": true, "dns": {"nameservers": ["10.1.0.53"], "domain": "lan"}`, "10.1.0.0/24", portmap)
	r := &plugins.NetworkRequest{ID: "a", Args: map[string]string{"IP": "10.1.0.7"},
		Ports: []plugins.PublishedPort{{HostIP: "10.1.0.1", HostPort: 8080, To: 80}}}
	got := s.attach(r)
	if got.Address != "10.1.0.7" || got.Gateway != "10.1.0.1" || got.Interface != "eth0" || got.Direct || fmt.Sprint(*got.DNS) != "{[10.1.0.53] [lan] []}" {
		t.Errorf("%+v, %+v", got, got.DNS)
	}
	suite.Greet(t, got.Path, 80, "web")
	s.answers("10.1.0.1:8080", "web")
	s.restart()
	s.attach(r) // a second ADD would fail, since eth0 exists
	r.Ports[0].HostPort = 8081
	s.attach(r)
	s.answers("10.1.0.1:8081", "web")
	s.must(s.Detach(t.Context(), "a"))
	s.nothingLeft()
	if rules, err := exec.Command("iptables", "-t", "nat", "-S").CombinedOutput(); err != nil || strings.Contains(string(rules), "808") {
		t.Errorf("%v: %s", err, rules)
	}
}

func TestMacvlan(t *testing.T) {
	s := newSite(t)
	script := "ip link add lan0 up type veth peer name lan1 && ip addr add 10.2.0.1/24 dev lan1 && ip link set lan1 up"
	if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.conflist(`"type": "macvlan", "master": "lan0"`, "10.2.0.0/24")
	got := s.attach(&plugins.NetworkRequest{ID: "a", Ports: []plugins.PublishedPort{{HostPort: 8080, To: 80}}})
	if !got.Direct {
		t.Errorf("a network without portmap claims to publish ports: %+v", got)
	}
	suite.Greet(t, got.Path, 80, "web")
	s.answers(net.JoinHostPort(got.Address, "80"), "web")
	s.must(s.Check(t.Context(), "a"))
	s.must(s.Detach(t.Context(), "a"))
	s.nothingLeft()
}

// A boot takes the namespaces with it, and leaves the addresses reserved on disk.
func TestBoot(t *testing.T) {
	s := newSite(t)
	s.conflist(ptp, "10.3.0.0/24")
	for _, id := range []string{"ends", "returns"} {
		s.must(netns.Remove(s.attach(&plugins.NetworkRequest{ID: id}).Path))
	}
	s.restart()
	if got := s.attach(&plugins.NetworkRequest{ID: "returns"}); !netns.Exists(got.Path) || len(s.addresses()) != 2 {
		t.Errorf("%+v, with the addresses %q", got, s.addresses())
	}
	s.must(os.Remove(s.path("config/net.conflist")))
	s.must(s.DetachAll(t.Context()))
	s.nothingLeft()
}

func TestBadProgram(t *testing.T) {
	for script, want := range map[string]string{
		`echo '{"code": 7, "msg": "no such VLAN"}'; exit 1`: "bad: no such VLAN",
		`echo it broke >&2; kill -KILL $$`:                  "bad: signal: killed: it broke",
		`echo nonsense`:                                     `type="bad" failed (add)`,
		`sleep 1000 & wait`:                                 "did not finish within",
	} {
		t.Run("", func(t *testing.T) {
			s := newSite(t)
			if strings.HasPrefix(script, "sleep") {
				s.addTimeout = 500 * time.Millisecond
				script = `[ $CNI_COMMAND = ADD ] || exit 1; ` + script
			}
			s.write("bin/bad", "#!/bin/sh\n"+script)
			s.conflist(ptp, "10.4.0.0/24", `{"type": "bad"}`)
			if _, err := s.Attach(t.Context(), &plugins.NetworkRequest{ID: "a", Name: "net"}); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
			s.nothingLeft()
		})
	}
}

func TestFailedDeleteIsTriedAgain(t *testing.T) {
	s := newSite(t)
	const works = "#!/bin/sh\necho '{}'"
	s.write("bin/extra", works)
	s.conflist(ptp, "10.5.0.0/24", `{"type": "extra"}`)
	got := s.attach(&plugins.NetworkRequest{ID: "a"})
	s.must(os.Remove(s.path("bin/extra")))
	if err := s.Detach(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), `"extra" is not in cni_path`) {
		t.Errorf("Detach without its program: %v", err)
	}
	if ids, _ := s.Attached(t.Context()); len(ids) != 1 || netns.Exists(got.Path) || len(s.addresses()) > 0 {
		t.Errorf("networks %q, addresses %q", ids, s.addresses())
	}
	s.write("bin/extra", works)
	s.must(s.Detach(t.Context(), "a"))
	s.nothingLeft()
}

func TestArgumentsCannotBeSmuggled(t *testing.T) {
	if _, err := arguments(map[string]string{"A": "x;NOMAD_NAMESPACE=other"}); err == nil {
		t.Error("a value with a separator is accepted")
	}
}

func TestFingerprint(t *testing.T) {
	s := newSite(t)
	s.scanInterval = time.Millisecond
	reports, err := s.Fingerprint(t.Context())
	s.must(err)
	if f := <-reports; len(f.Attributes) > 0 {
		t.Errorf("without conflists: %+v", f)
	}
	for _, c := range []struct{ file, text, attribute, want string }{
		{"a.conflist", `{"cniVersion": "1.0.0", "name": "a", "plugins": [{"type": "ptp"}]}`, "network.a", "true"},
		{"b.conf", `{"cniVersion": "0.3.1", "name": "b", "type": "ptp"}`, "network.b", "true"},
		{"c.conflist", `{"name": "c",`, "problem.c.conflist", "not a conflist in JSON"},
		{"d.conflist", `{"cniVersion": "1.0.0", "name": "d", "plugins": [{"type": "ptp", "ipam": {"type": "nowhere"}}]}`,
			"problem.d", `"nowhere" is not in cni_path`},
		{"e.conflist", `{"cniVersion": "1.0.0", "name": "a", "plugins": [{"type": "ptp"}]}`, "problem.e.conflist", `a.conflist has the name "a" too`},
		{"f.conflist", `{"cniVersion": "1.0.0", "name": "f", "plugins": []}`, "problem.f.conflist", "plugins"},
		{"g.conflist", `{"name": "g", "plugins": [{"type": "ptp"}]}`, "problem.g", "cniVersion"},
	} {
		s.write("config/"+c.file, c.text)
		if f := <-reports; !strings.Contains(f.Attributes[c.attribute].Text(), c.want) {
			t.Errorf("%s: %s is %q, want %q", c.file, c.attribute, f.Attributes[c.attribute].Text(), c.want)
		}
	}
}
