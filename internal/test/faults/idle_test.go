package faults

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// asleep waits until a job is idle and none of its tasks runs.
func (s *shop) asleep(id string) {
	api := s.nodes[0].API
	s.Await(id+" is idle", 4*Patience, func() error {
		job, _, err := api.Jobs().Get(short(), id, nil)
		if err != nil {
			return err
		}
		allocs, _, err := api.Jobs().Allocations(short(), id, false, nil)
		running := func(a *model.AllocListStub) bool { return a.ClientStatus != model.ClientComplete }
		if !job.AllIdle() || slices.ContainsFunc(allocs, running) {
			return errors.Join(errors.New("it runs"), err)
		}
		return err
	})
}

// crowd sends 100 requests at once, spread over nodes. All must be served.
func (s *shop) crowd(nodes []*Agent, url string) {
	var wg sync.WaitGroup
	for i := range 100 {
		c := s.visitor(nodes[i%len(nodes)], nil, false)
		wg.Go(func() {
			if err := visit(c, url); err != nil {
				s.t.Error(err)
			}
		})
	}
	wg.Wait()
}

// testToZeroAndBack: a group stops without requests while a websocket keeps another running, and requests start it
// again, also after its agents have restarted and while the leader dies.
func testToZeroAndBack(t *testing.T) {
	t.Parallel()
	s := newEmptyShop(t, OnlyIPv4)
	for _, id := range []string{"chat", "web"} {
		s.run(fmt.Sprintf(routedJob, id, 2, 0, fmt.Sprintf("%q\nidle = \"10s\"", id+".test")))
	}
	s.served(nil, "http://chat.test/")
	echo := s.websocket(s.nodes[1], "chat.test")
	s.asleep("web")
	for _, args := range [][]string{{"status"}, {"job", "status", "web"}, {"explain", "web"}, {"route", "list"}} {
		if out := s.cli(args...); !strings.Contains(out, "idle") {
			t.Errorf("steppe %v: %s", args, out)
		}
	}
	s.crowd(s.nodes, "http://web.test/")

	for _, a := range s.nodes {
		a.Signal(syscall.SIGTERM)
		a.Start()
		s.complete()
	}
	s.asleep("web")
	s.must(echo())
	if out := s.cli("stats", "chat"); !strings.Contains(out, "chat.test/") {
		t.Errorf("steppe stats: %s", out)
	}
	leader, err := s.nodes[0].Leader()
	s.must(err)
	leader.Signal(syscall.SIGKILL)
	others := slices.DeleteFunc(slices.Clone(s.nodes), func(a *Agent) bool { return a == leader })
	s.crowd(others, "http://web.test/")
	leader.Start()
	s.complete()

	s.asleep("web")
	s.cli("job", "scale", "web", "0")
	impatient := s.visitor(s.nodes[0], nil, false)
	s.Await("a group that was scaled to 0 is not started", Patience, func() error {
		if err := visit(impatient, "http://web.test/"); !strings.Contains(fmt.Sprint(err), "no instance that is ready") {
			return fmt.Errorf("the answer is: %v", err)
		}
		return nil
	})
}
