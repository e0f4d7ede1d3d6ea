package faults

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// outsider serves HTTP at the hub's IPv6 address, and returns that with the port.
func (s *shop) outsider() string {
	l := must(inSpace("/run/netns/"+s.space("hub"), func() (net.Listener, error) { return net.Listen("tcp6", "[::]:0") }))
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "outside") })}
	go func() { _ = server.Serve(l) }() // it ends with Close
	s.t.Cleanup(func() { server.Close() })
	return fmt.Sprintf("[%s1]:%d", subnet6, l.Addr().(*net.TCPAddr).Port)
}

// TestOnlyIPv6 makes a cluster with init and join, which are told no address of their own machine.
func TestOnlyIPv6(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := &shop{Site: newSite(t, Namespaces, OnlyIPv6), program: buildGuest(t, "web")}
	s.http = &http.Client{Transport: &http.Transport{DialContext: s.dial, DisableKeepAlives: true}}
	n1, n2 := s.Agent("n1", ""), s.Agent("n2", "")
	s.nodes = []*Agent{n1, n2}
	with := filepath.Join(s.dir, "with.hcl")
	s.must(os.WriteFile(with, fmt.Appendf(nil, "client {\n dns_forwarders = [%q]\n%s}\n", subnet6+"1", options), 0o600))
	setUp := func(a *Agent, args ...string) string {
		dir := filepath.Join(s.dir, a.Name)
		a.Env = []string{"XDG_CONFIG_HOME=" + dir + "/user"}
		return a.succeeds(append(args, "-name", a.Name, "-config-dir", dir+"/conf", "-data-dir", a.DataDir, "-with", with)...)
	}
	out := setUp(n1, "init")
	n1.UseToken(regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(out)[1])
	line := regexp.MustCompile(`steppe (join \S+ steppe-client-\S+)`).FindStringSubmatch(out)
	if line == nil || !strings.Contains(line[1], n1.IP()) {
		t.Fatalf("no command joins at %s:\n%s", n1.Addr, out)
	}
	setUp(n2, strings.Fields(strings.ReplaceAll(line[1], "'", ""))...)
	s.Await("both nodes are ready", 2*Patience, func() error { return n1.Nodes(2) })
	s.must(WriteImage(s.program+".tar", webImage, s.program))
	s.Await("both have the image", Patience, func() error {
		_, err := n1.CLI("image", "load", s.program+".tar")
		return err
	})
	s.run(mateJob)
	s.guardWeb("mate")
	s.isKnown(n1, n2)
	outside := s.outsider()
	for _, a := range s.nodes {
		s.reaches(mate(a), outside, true)
		s.reaches(mate(a), "web:80", true)
	}
	s.served(nil, "http://web.test/")
	s.status("1 of 1")
	if out, _ := n1.CLI("doctor"); !strings.Contains(out, "and has IPv6") || regexp.MustCompile(`(?i)fail.*(ports|network|firewall|gossip)`).MatchString(out) {
		t.Errorf("doctor says:\n%s", out)
	}
}

// TestTrafficOverIPv6 repeats the tests of traffic on machines that have IPv6.
func TestTrafficOverIPv6(t *testing.T) {
	tier.Accept(t, tier.Root)
	for _, families := range []Families{Both, OnlyIPv6} {
		t.Run(string(families), func(t *testing.T) {
			t.Run("services", func(t *testing.T) { testServices(t, families, 0, 1) })
			t.Run("routes", func(t *testing.T) { testRoutes(t, families, 1) })
			t.Run("tunnel", func(t *testing.T) { testNetwork(t, families) })
			t.Run("policy", func(t *testing.T) { testNetworkPolicy(t, families) })
		})
	}
}
