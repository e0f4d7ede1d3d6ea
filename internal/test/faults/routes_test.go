package faults

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// The instances end at their signal without finishing anything, so only the ingress can save their requests.
// Each version listens on another port.
const routedJob = `job "%[1]s" {
  update {
    min_healthy_time = "200ms"
  }
  group "g" {
    count = %[2]d
    task "t" {
      driver = "docker"
      config {
        image = "` + webImage + `"
        command = "web"
        args = ["8%[3]d"]
      }
      env = { MARK, ABRUPT = "1" }
      service {
        name = "%[1]s"
        port = "8%[3]d"
        route {
          host = %[4]s
        }
      }
      resources {
        cpu = 1000 # outweighs its clients when the machine is busy
      }
    }
  }
}`

// visitor reaches every host name at one node.
func (s *shop) visitor(a *Agent, roots *x509.CertPool, keepAlive bool) *http.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return s.dial(ctx, network, net.JoinHostPort(a.IP(), port))
	}
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: !keepAlive, ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: roots}}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: Patience}
}

// visit posts, because a client would silently repeat a GET that fails on a kept connection.
func visit(c *http.Client, url string) error {
	resp, err := c.Post(url, "text/plain", strings.NewReader("order"))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}

// visitDuring has every node visited in four ways during work. No request may fail.
func (s *shop) visitDuring(roots *x509.CertPool, work func()) {
	var done atomic.Bool
	var total atomic.Int64
	var wg sync.WaitGroup
	for _, a := range s.nodes {
		for url, keepAlive := range map[string]bool{
			"http://web.test/": true, "http://web.test/new": false, "https://web.test/": true, "http://web.test/slow": true,
		} {
			c := s.visitor(a, roots, keepAlive)
			wg.Go(func() {
				for ; !done.Load(); time.Sleep(20 * time.Millisecond) {
					total.Add(1)
					if err := visit(c, url); err != nil {
						s.t.Errorf("%s at %s, %s: %v", url, a.Name, time.Now().Format("15:04:05.0"), err)
						return
					}
				}
			})
		}
	}
	defer func() {
		done.Store(true)
		wg.Wait()
		s.t.Logf("%d requests", total.Load())
	}()
	work()
}

// websocket opens one through a node, and returns a function that has a line echoed.
func (s *shop) websocket(a *Agent, host string) func() error {
	conn, err := s.dial(s.t.Context(), "tcp", a.Addr+":80")
	s.must(err)
	s.t.Cleanup(func() { conn.Close() })
	fmt.Fprintf(conn, "GET /echo HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", host)
	in := bufio.NewReader(conn)
	resp, err := http.ReadResponse(in, nil)
	if err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		s.t.Fatal(resp, err)
	}
	return func() error {
		s.must(conn.SetDeadline(time.Now().Add(Patience)))
		fmt.Fprintln(conn, "ping")
		_, err := in.ReadString('\n')
		return err
	}
}

func (s *shop) proxies() (pids []int) {
	for _, p := range s.processes() {
		if p.kind == "ingress" {
			pids = append(pids, p.pid)
		}
	}
	return pids
}

func (s *shop) served(roots *x509.CertPool, url string) {
	for _, a := range s.nodes {
		c := s.visitor(a, roots, false)
		s.Await(a.Name+" serves "+url, 2*Patience, func() error { return visit(c, url) })
	}
}

// TestRoutes is the life of a route: its visitors notice no update of its job, no change of other routes, and no
// upgrade or loss of the agents.
func TestRoutes(t *testing.T) {
	tier.CI(t)
	testRoutes(t, OnlyIPv4, 1)
}

func TestRoutesAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testRoutes(t, OnlyIPv4, 10)
}

func testRoutes(t *testing.T, families Families, upgrades int) {
	t.Parallel()
	s := newEmptyShop(t, families)
	if pids := s.proxies(); len(pids) > 0 {
		t.Errorf("proxies without a route: %v", pids)
	}
	s.run(fmt.Sprintf(routedJob, "web", 2, 0, `"web.test"`))
	s.run(fmt.Sprintf(routedJob, "chat", 1, 0, `"chat.test"`))
	s.deployed()
	s.served(nil, "http://chat.test/")
	roots := s.ingressAuthority()
	s.served(roots, "https://web.test/")
	echo := s.websocket(s.nodes[1], "chat.test")

	builds := []string{filepath.Join(s.dir, "next"), Binary} // another file is another build: its proxy is replaced
	s.must(exec.Command("cp", Binary, builds[0]).Run())
	s.visitDuring(roots, func() {
		s.run(fmt.Sprintf(routedJob, "web", 2, 1, `"web.test"`))
		s.run(fmt.Sprintf(routedJob, "chat", 1, 0, `["chat.test", "talk.test"]`))
		s.served(roots, "https://talk.test/")
		for round := range upgrades {
			for _, a := range s.nodes {
				a.Signal(syscall.SIGTERM)
				a.Use(builds[round%2])
				a.Start()
				s.complete()
			}
		}
		s.deployed()
		s.Await("one proxy runs on each node, and one more for the websocket", 2*Patience, func() error {
			if pids := s.proxies(); len(pids) != len(s.nodes)+1 {
				return fmt.Errorf("proxies: %v", pids)
			}
			return nil
		})
	})
	s.must(echo())

	s.cli("job", "stop", "-yes", "chat")
	if echo() == nil {
		t.Error("the websocket outlives its instance")
	}
	for _, pid := range s.proxies() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // the websocket's may have ended
	}
	s.served(roots, "https://web.test/")

	for _, a := range s.nodes {
		a.Signal(syscall.SIGKILL)
	}
	s.served(roots, "https://web.test/")
	for _, a := range s.nodes {
		a.Start()
	}
	s.complete()
	s.cli("job", "stop", "-yes", "web")
	s.Await("the proxies end with the last route", 2*Patience, func() error {
		if len(s.proxies()) > 0 {
			return errors.New("some are left")
		}
		return nil
	})
}

func (s *shop) ingressAuthority() *x509.CertPool {
	roots := x509.NewCertPool()
	s.Await("the ingress has an authority", Patience, func() error {
		pem, err := s.nodes[0].CLI("ingress", "authority")
		roots.AppendCertsFromPEM([]byte(pem))
		return err
	})
	return roots
}
