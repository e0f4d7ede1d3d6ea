package faults

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

func TestWrongClock(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	const wrong = 400 * 24 * time.Hour
	s, servers, clients := cluster(t)
	a := clients[0]
	jobs := 0
	stamps := func(ahead time.Duration) {
		t.Helper()
		jobs++
		id := fmt.Sprint("job", jobs)
		a.Register(s.Script(id, model.JobTypeService, "raw_exec", 1, Forever))
		a.AwaitRunning(id, 1)
		if got := time.Until(time.Unix(0, must(a.Allocs(id))[0].ModifyTime)); (got - ahead).Abs() > 5*time.Minute {
			t.Fatalf("the cluster's time is %v ahead, want %v", got, ahead)
		}
	}
	prints := func(words string, args ...string) {
		t.Helper()
		s.Await(fmt.Sprint(args, " prints ", words), 3*Patience, func() error {
			if out, _ := a.CLI(args...); !strings.Contains(out, words) {
				return fmt.Errorf("it prints: %s", out)
			}
			return nil
		})
	}
	stamps(0)

	t.Log("the leader's clock jumps")
	must(servers[0].Leader()).SetClock(wrong)
	stamps(0)
	prints("clock_wrong", "alert", "list")

	t.Log("all clocks jump, and the cluster follows")
	for _, server := range servers {
		server.SetClock(wrong)
	}
	must(a.CLI("operator", "clock", "status"))
	stamps(wrong)
	tick := s.Script("tick", model.JobTypeBatch, "raw_exec", 1, "true")
	tick.Periodic = &model.PeriodicConfig{Enabled: true, SpecType: "cron", Spec: "*/3 * * * * * *"}
	a.Register(tick)

	t.Log("the clocks are corrected, and the cluster is repaired, also for its next leader")
	for _, server := range servers {
		server.SetClock(0)
	}
	prints("behind", "operator", "clock", "status")
	must(a.CLI("operator", "clock", "reset", "-yes"))
	stamps(0)
	leader := must(servers[0].Leader())
	leader.Signal(syscall.SIGKILL)
	leader.Start()
	s.Await("the schedule runs by the right time", Patience, func() error {
		out, _ := a.CLI("job", "status", "tick")
		if !strings.Contains(out, fmt.Sprint("periodic-", time.Now().Unix()/1000)) {
			return fmt.Errorf("its launches are: %s", out)
		}
		return nil
	})
	stamps(0)
}
