package faults

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

const siteImage = "localhost/site:1"

// newReleasedShop runs a site of one instance on three machines.
func newReleasedShop(t testing.TB) *shop {
	s := newEmptyShop(t, OnlyIPv4)
	program := buildGuest(t, "sh")
	s.must(WriteImage(program+".tar", siteImage, program))
	s.cli("image", "load", program+".tar")
	s.cli(s.runSite("1")...)
	s.ended(apps.Live, "1 ")
	return s
}

func (s *shop) runSite(version string, options ...string) []string {
	common := []string{"run", "-name", "web", "-domain", "web.test", "-domain-port", "80", "-cpu", "1000", "-e", Mark + "=" + s.tag, "-e", "VERSION=" + version}
	return slices.Concat(common, options, []string{siteImage, "sh"})
}

// ended waits for the end of the newest release, and until every node serves the page.
func (s *shop) ended(want apps.Status, page string) {
	s.t.Helper()
	s.Await("the release ends", 3*Patience, func() error {
		list, _, err := s.nodes[0].API.Apps().Releases(short(), "web", nil)
		if err != nil {
			return err
		}
		if list[0].Status.Active() {
			return fmt.Errorf("it is %+v", list[0])
		}
		if list[0].Status != want {
			s.t.Fatalf("the release is %+v, want it %s", list[0], want)
		}
		return nil
	})
	for _, a := range s.nodes {
		s.Await(a.Name+" serves "+page, Patience, func() error {
			resp, err := s.visitor(a, nil, false).Get("http://web.test/")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if got := string(must(io.ReadAll(resp.Body))); got != page {
				return fmt.Errorf("it serves %q", got)
			}
			return nil
		})
	}
}

func (s *shop) killLeader() {
	var leader *Agent
	s.Await("there is a leader", Patience, func() (err error) {
		leader, err = s.nodes[0].Leader()
		return err
	})
	leader.Signal(syscall.SIGKILL)
	leader.Start()
	s.complete()
}

// loadWithWrk sends requests until the returned function is called.
func (s *shop) loadWithWrk(mayFail bool) (stop func()) {
	var out bytes.Buffer
	wrk := exec.Command("nsenter", "--net=/run/netns/"+s.space("hub"), "nice", "wrk", "-t1", "-c4", "-d1h", "--timeout", "30s",
		"-H", "Host: web.test", "http://"+s.nodes[0].Addr)
	wrk.Stdout = &out
	s.must(wrk.Start())
	return func() {
		s.must(wrk.Process.Signal(os.Interrupt))
		s.must(wrk.Wait())
		s.t.Log(out.String())
		failed := strings.Contains(out.String(), "Non-2xx") || strings.Contains(out.String(), "Socket errors")
		if !strings.Contains(out.String(), "requests in") || failed && !mayFail {
			s.t.Error("requests of wrk have failed")
		}
	}
}

// TestReleases takes a site of one instance through every kind of release, and kills the leader during each.
func TestReleases(t *testing.T) {
	tier.CI(t)
	testReleases(t, false)
}

func TestReleasesAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root, "wrk")
	testReleases(t, true)
}

func testReleases(t *testing.T, withWrk bool) {
	t.Parallel()
	s := newReleasedShop(t)
	var migrations atomic.Int32
	verdicts := make(chan int, 1)
	l := must(inSpace("/run/netns/"+s.space("hub"), func() (net.Listener, error) { return net.Listen("tcp", subnet+"1:0") }))
	database := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		migrations.Add(1)
		select {
		case status := <-verdicts:
			w.WriteHeader(status)
		case <-r.Context().Done():
		}
	})}
	go database.Serve(l)
	defer database.Close()
	migrate := func(version string, nth int32, status int) {
		s.cli(s.runSite(version, "-d", "-release", "http://"+l.Addr().String())...)
		s.Await("the migration runs", Patience, func() error {
			if n := migrations.Load(); n != nth {
				return fmt.Errorf("%d have run, want %d", n, nth)
			}
			return nil
		})
		s.killLeader()
		verdicts <- status
	}
	roots := s.ingressAuthority()
	s.served(roots, "https://web.test/")
	if withWrk {
		defer s.loadWithWrk(false)()
	}
	s.visitDuring(roots, func() {
		migrate("2", 1, http.StatusOK)
		s.ended(apps.Live, "2 ")

		s.cli(s.runSite("crash", "-d")...)
		s.killLeader()
		s.ended(apps.Failed, "2 ")

		s.cli(s.runSite("error", "-d")...)
		s.killLeader()
		s.ended(apps.Failed, "2 ")

		migrate("3", 2, http.StatusConflict)
		s.ended(apps.Failed, "2 ")

		for _, token := range []string{"old", "new"} {
			must(s.nodes[0].API.Apps().Change(short(), "web", &apps.Change{Secrets: map[string]string{"TOKEN": token}}, nil))
			s.killLeader()
			s.ended(apps.Live, "2 "+token)
		}

		s.cli("rollback", "-detach", "web")
		s.killLeader()
		s.ended(apps.Live, "2 old")
	})
	if n := migrations.Load(); n != 2 {
		t.Errorf("%d migrations have run, want 2", n)
	}
}

// TestWatchedReleases lets releases go bad after they are live, under load.
func TestWatchedReleases(t *testing.T) {
	tier.Accept(t, tier.Root, "wrk")
	t.Parallel()
	s := newReleasedShop(t)
	defer s.loadWithWrk(true)()
	fails := func(version string, texts ...string) {
		out, err := s.nodes[0].CLI(s.runSite(version, "-wait-watch")...)
		for _, text := range append(texts, "is live", "v1 serves again") {
			if err == nil || !strings.Contains(out+err.Error(), text) {
				t.Fatalf("the version %s gives %v, want %q: %s", version, err, text, out)
			}
		}
		s.ended(apps.Failed, "1 ")
	}
	fails("late", "the last words")
	list, _, err := s.nodes[0].API.Apps().Releases(short(), "web", nil)
	s.must(err)
	crashed, _, err := s.nodes[0].API.Allocations().Get(short(), list[0].FailedAlloc, nil)
	s.must(err)
	first := slices.Collect(seq.Filter(exits.Of(crashed.TaskStates[list[0].FailedTask]), exits.Exit.IsFailure))[0]
	took := time.Duration(list[0].EndTime - first.Time)
	t.Log("from the crash until the old code is healthy:", took)
	if took > 5*time.Second {
		t.Error("that is more than five seconds")
	}
	fails("decay", "with a server error")
	s.cli(s.runSite("2", "-wait-watch")...)
	s.ended(apps.Live, "2 ")
}

// BenchmarkReleases times the commands for a changed variable and for a version that crashes.
func BenchmarkReleases(b *testing.B) {
	s := newReleasedShop(b)
	var sets, crashes []time.Duration
	for i := 0; b.Loop(); i++ {
		start := time.Now()
		s.cli("env", "set", "web", fmt.Sprint("VERSION=v", i))
		s.ended(apps.Live, fmt.Sprint("v", i, " "))
		sets = append(sets, time.Since(start))
		start = time.Now()
		if out, err := s.nodes[0].CLI("env", "set", "web", "VERSION=crash"); err == nil || !strings.Contains(out+err.Error(), "the last words") {
			b.Fatalf("a crash gives %v: %s", err, out)
		}
		crashes = append(crashes, time.Since(start))
	}
	b.ReportMetric(medianMillis(sets), "ms/set")
	b.ReportMetric(float64(slices.Max(crashes).Milliseconds()), "ms/crash")
}
