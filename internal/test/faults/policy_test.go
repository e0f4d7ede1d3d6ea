package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// guardWeb runs the service web with a route, and lets one job connect to it.
func (s *shop) guardWeb(job string) {
	s.admitToWeb(fmt.Sprintf("job = %q\n ports = [80]", job))
}

func (s *shop) admitToWeb(allow string) {
	rules := fmt.Sprintf("network_policy {\n inbound {\n allow {\n %s\n }\n }\n }\n service {\n route {\n host = \"web.test\"\n }", allow)
	s.run(strings.Replace(fmt.Sprintf(webJob, 1), "service {", rules, 1))
}

// reaches waits until a client's connections to an address all succeed, or all fail.
func (s *shop) reaches(client, to string, want bool) {
	s.t.Helper()
	s.Await(fmt.Sprintf("%s reaches %s: %t", client, to, want), Patience, func() error {
		var got map[string]int
		err := s.get(client+"/ask?n=12&patience=300ms&net=tcp&to="+to, &got)
		for answer := range got {
			if strings.HasPrefix(answer, "error") == want {
				err = errors.Join(err, errors.New(answer))
			}
		}
		return err
	})
}

func TestNetworkPolicy(t *testing.T) {
	tier.CI(t)
	testNetworkPolicy(t, OnlyIPv4)
}

func testNetworkPolicy(t *testing.T, families Families) {
	t.Parallel()
	s := newEmptyShop(t, families)
	s.cli("network", "enable", "-range", networkRange)
	s.run(mateJob)
	s.run(fmt.Sprintf(probeJob, s.program))
	s.guardWeb("mate")
	s.deployed()
	probe := func(a *Agent) string { return "http://" + a.Addr + ":8001" }

	t.Log("the rule holds on one node and across nodes, also at published ports and node ports, and routes work")
	instances := must(s.instances(s.nodes[0]))
	for _, a := range s.nodes {
		s.reaches(mate(a), "web:80", true)
		s.reaches(probe(a), s.mateAddress(a)+":8003", true)
		for _, to := range []string{"web:80", s.nodes[0].Addr + ":8080", net.JoinHostPort(instances[0].Address, fmt.Sprint(instances[0].Port))} {
			s.reaches(probe(a), to, false)
		}
		s.Await("the route works on "+a.Name, Patience, func() error {
			request := must(http.NewRequestWithContext(short(), http.MethodGet, "http://"+a.Addr, nil))
			request.Host = "web.test"
			resp, err := s.http.Transport.RoundTrip(request)
			if err == nil && resp.Body.Close() == nil && resp.StatusCode != http.StatusOK {
				err = errors.New(resp.Status)
			}
			return err
		})
	}

	t.Log("a change restarts nothing")
	tasks := s.Tasks()
	s.guardWeb("probe")
	for _, a := range s.nodes {
		s.reaches(probe(a), "web:80", true)
		s.reaches(mate(a), "web:80", false)
	}
	if now := s.Tasks(); !maps.Equal(tasks, now) {
		t.Errorf("the tasks were %v, and are %v", tasks, now)
	}

	t.Log("a range that has the nodes does not admit those who come through a node port")
	outsiders := func(want bool) {
		for _, a := range s.nodes {
			s.Await(fmt.Sprintf("a client outside reaches %s: %t", a.Name, want), Patience, func() error {
				for range 8 { // some of them go to the instance on another node
					ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
					request := must(http.NewRequestWithContext(ctx, http.MethodGet, "http://"+a.Addr+":8080/health", nil))
					request.Close = true
					resp, failure := s.http.Transport.RoundTrip(request)
					if failure == nil {
						failure = resp.Body.Close()
					}
					cancel()
					if (failure == nil) != want {
						return fmt.Errorf("one got %v", failure)
					}
				}
				return nil
			})
		}
	}
	s.admitToWeb("ports = [80]")
	outsiders(true)
	s.admitToWeb(fmt.Sprintf("cidr = %q", networkRange))
	outsiders(false)
	s.admitToWeb("cidr = \"0.0.0.0/0\"\n}\nallow {\ncidr = \"::/0\"")
	outsiders(true)
}
