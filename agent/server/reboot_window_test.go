package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// setWindow makes both machines need a reboot, in a window that opens in one or two minutes. It returns the window's end.
func (s *site) setWindow(length, bootTime time.Duration) (end time.Time) {
	s.locked(func() {
		for _, m := range s.machines {
			m.needsReboot, m.bootTime = true, bootTime
		}
	})
	start := time.Now().UTC().Add(2 * time.Minute).Truncate(time.Minute)
	end = start.Add(length)
	w, err := operation.ParseRebootWindow(start.Weekday().String(), start.Format("15:04-")+end.Format("15:04"), "UTC")
	if err != nil {
		s.t.Fatal(err)
	}
	ask(s, msg.NodeReboot, &msg.RebootRequest{SetsWindow: true, Window: w})
	time.Sleep(time.Until(start) - time.Second)
	s.hasRebooted(0, "")
	return end
}

// hasRebooted checks the number of reboots that have begun, and what holds back a machine that is still due.
func (s *site) hasRebooted(count int, obstacle string) {
	s.t.Helper()
	begun, obstacles := 0, ""
	for _, op := range s.operations() {
		if op.Kind == "node reboot" {
			begun++
		}
	}
	for _, m := range s.state().RebootWindow().Due {
		obstacles += m.Obstacle + "\n"
	}
	if begun != count || !strings.Contains(obstacles, obstacle) {
		s.fail("%d reboots have begun, want %d; the obstacles are %q, want %q", begun, count, obstacles, obstacle)
	}
}

func TestRebootWindow(t *testing.T) {
	withPair(t, "each machine once", func(s *site) {
		s.setWindow(time.Hour, 20*time.Second)
		s.until("no reboot is due", func() bool { return len(s.state().RebootWindow().Due) == 0 })
		s.hasRebooted(2, "")
		if rows := s.picture().Rows; rows != "new" {
			s.fail("the rows are %q", rows)
		}
	})
	withPair(t, "too short", func(s *site) {
		end := s.setWindow(time.Minute, 70*time.Second)
		time.Sleep(time.Until(end))
		s.complete("node reboot")
		time.Sleep(time.Minute)
		s.hasRebooted(1, "")
		w := s.state().RebootWindow()
		if len(w.Due) != 1 || !w.Missed(w.Due[0], time.Now()) {
			s.fail("due are %v, want one machine that was missed", w.Due)
		}
	})
	withPair(t, "a machine does not return", func(s *site) {
		s.setWindow(time.Hour, 24*time.Hour)
		time.Sleep(17 * time.Minute)
		s.hasRebooted(1, "\n")
		if op := s.last("node reboot"); op.Status != operation.Failed || s.state().RebootWindow().Due[1].Obstacle == "" {
			s.fail("the reboot is %s, and due are %v", op.Status, s.state().RebootWindow().Due)
		}
	})
	withPair(t, "an outage", func(s *site) {
		ask(s, msg.DatabaseCreate, &msg.DatabaseRequest{Database: apps.NewDatabase{Engine: "postgres", Name: "single"}})
		s.setWindow(time.Hour, 0)
		s.until("one machine is due", func() bool { return len(s.state().RebootWindow().Due) == 1 })
		time.Sleep(time.Minute)
		s.hasRebooted(1, "-accept single")
		w := *s.state().RebootWindow()
		w.Accept = []string{"single"}
		ask(s, msg.NodeReboot, &msg.RebootRequest{SetsWindow: true, Window: &w})
		s.until("no reboot is due", func() bool { return len(s.state().RebootWindow().Due) == 0 })
		s.hasRebooted(2, "")
	})
}
