package alloc

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// shelf is a hold that notes who has something of it.
type shelf struct {
	mu    sync.Mutex
	held  map[string]int // how often it was taken
	fail  error
	given []string
	stuck int // so many more calls of Detach fail
}

func (s *shelf) Attach(_ context.Context, a attach.Alloc) (*attach.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fail != nil {
		return nil, s.fail
	}
	s.held[a.Alloc.ID]++
	return &attach.Result{
		NeedsDetach: true, Network: &model.AllocNetworkStatus{Address: "172.26.64.9"},
		Tasks: map[string]*attach.Task{a.Group.Tasks[0].Name: {Env: map[string]string{"GIVEN": "yes"},
			DNS: &plugins.DNSConfig{Servers: []string{"192.0.2.1"}}}},
	}, nil
}

func (s *shelf) Detach(_ context.Context, id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stuck > 0 {
		s.stuck--
		return errors.New("DEL has failed")
	}
	delete(s.held, id)
	s.given = append(s.given, id)
	return nil
}

func (s *shelf) Attached(context.Context) ([]string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.held)), nil
}

func (s *shelf) count(id string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.held[id]
}

// held is an agent with a shelf.
func held(t *testing.T) (*agent, *shelf) {
	s := &shelf{held: map[string]int{}}
	a := newAgent(t)
	a.stop()
	a.hold = s
	a.start()
	return a, s
}

// What an allocation holds is taken once for all of its tasks, and given back before the
// servers hear of its end.
func TestHold(t *testing.T) {
	a, s := held(t)
	as := allocation(1, model.JobTypeBatch, plainTask("one"), plainTask("two"))
	id := as.Alloc.ID
	a.assign(as, nil)
	a.eventually("both run", func() bool { return a.m.count() == 2 })
	a.eventually("its address is told", func() bool { n := a.status(id).NetworkStatus; return n != nil && n.Address == "172.26.64.9" })
	if c := a.m.running("one").config; c.Env["GIVEN"] != "yes" || c.DNS == nil || s.count(id) != 1 {
		t.Errorf("%v %v, taken %d times", c.Env, c.DNS, s.count(id))
	}
	a.stop() // the agent restarts: the tasks run on, and what they hold is looked after
	a.start()
	a.eventually("it is taken again", func() bool { return s.count(id) == 2 })
	a.m.end("one", plugins.ExitResult{})
	a.m.end("two", plugins.ExitResult{})
	a.await(id, model.ClientComplete)
	if s.count(id) != 0 {
		t.Error("the servers heard of the end before it was given back")
	}
}

// What cannot be taken fails the start in its own words, and is given back.
func TestHoldFails(t *testing.T) {
	a, s := held(t)
	s.mu.Lock()
	s.fail = errors.New("port 80 is taken")
	s.mu.Unlock()
	as := allocation(1, model.JobTypeBatch, plainTask("one"))
	a.assign(as, nil)
	if u := a.await(as.Alloc.ID, model.ClientFailed); !strings.Contains(words(u), "port 80 is taken") {
		t.Error(words(u))
	}
}

func TestHoldThatTimesOutIsRepeated(t *testing.T) {
	a, s := held(t)
	setFailure := func(err error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.fail = err
	}
	setFailure(context.DeadlineExceeded)
	task := plainTask("one")
	task.RestartPolicy = &model.RestartPolicy{Attempts: 1000, Interval: time.Hour, Delay: 10 * time.Millisecond, Mode: "fail"}
	as := allocation(1, model.JobTypeService, task)
	a.assign(as, nil)
	a.eventually("it says so", func() bool { return strings.Contains(words(a.status(as.Alloc.ID)), "were not ready within") })
	setFailure(nil)
	a.eventually("it runs", func() bool { return a.m.count() == 1 })
}

// A release that fails is repeated after the allocation has ended, also by the next agent.
func TestFailedReleaseIsRepeated(t *testing.T) {
	for name, restart := range map[string]bool{"by the same agent": false, "after a restart": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, s := held(t)
			failNext := func(calls int) {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.stuck = calls
			}
			failNext(math.MaxInt)
			as := allocation(1, model.JobTypeBatch, plainTask("one"))
			a.assign(as, nil)
			a.eventually("it runs", func() bool { return a.m.count() == 1 })
			a.m.end("one", plugins.ExitResult{})
			if u := a.await(as.Alloc.ID, model.ClientComplete); !strings.Contains(words(u), "DEL has failed") {
				t.Error(words(u))
			}
			if restart {
				a.stop()
				failNext(detachTries + 1)
				a.start()
			} else {
				failNext(0)
			}
			a.eventually("it is given back", func() bool { return s.count(as.Alloc.ID) == 0 })
		})
	}
}

// What an allocation holds that the node does not know any more is given back, even if that fails at first.
func TestHoldOfNobody(t *testing.T) {
	a, s := held(t)
	const lost = "00000000-0000-4000-8000-000000000099"
	s.mu.Lock()
	s.held[lost], s.stuck = 1, 1
	s.mu.Unlock()
	a.index++
	a.apply(&msg.NodeAssign{Index: a.index, Full: true})
	a.eventually("it is given back", func() bool { return s.count(lost) == 0 })
}
