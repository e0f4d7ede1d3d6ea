package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/replica"
)

// withPair has db on db1, with its replica on db2, and no backups.
func withPair(t *testing.T, name string, play func(*site)) {
	runBubble(t, name, func(t *testing.T) {
		s := newSite(t, 1, func(*cluster, *operations.Kind) {})
		s.openNetwork()
		s.addMachine("db1", "data", 8000)
		s.addMachine("db2", "data", 8000)
		ask(s, msg.DatabaseCreate, &msg.DatabaseRequest{Database: apps.NewDatabase{Engine: "postgres", Name: "db", Replica: true}})
		s.until("the pair is in sync", func() bool { return s.pair() != nil && s.pair().Mode == replica.InSync })
		s.write("new")
		play(s)
	})
}

func (s *site) pair() *replica.Pair { return s.state().Pair(model.DefaultNamespace, "db") }

// members returns the machines of the primary and the replica.
func (s *site) members() (primary, standby *fakeMachine) {
	snap, p := s.state(), s.pair()
	return s.machines[snap.Volume(p.Primary.VolumeID).NodeName], s.machines[snap.Volume(p.Replica.VolumeID).NodeName]
}

func (s *site) servesOn(m *fakeMachine) {
	s.t.Helper()
	s.until("db serves on "+m.Name, func() bool { return s.volume().NodeID == m.ID && s.trouble() == nil })
	if rows := s.picture().Rows; rows != "new" {
		s.fail("db has the rows %q", rows)
	}
}

func TestASwitchThatLosesTheNewPrimaryIsTakenBack(t *testing.T) {
	withPair(t, "", func(s *site) {
		former, next := s.members()
		ask(s, msg.DatabaseSwitch, &msg.SwitchRequest{Name: "db"})
		for !s.pair().Promoting {
			time.Sleep(time.Millisecond)
		}
		s.locked(next.powerOff)
		s.until("the switch is taken back", func() bool { return s.pair().Takeover.Cause != "" })
		s.servesOn(former)
	})
}

func TestNodeLostGoesBackToAFormerPrimary(t *testing.T) {
	withPair(t, "", func(s *site) {
		former, next := s.members()
		s.locked(former.powerOff)
		s.servesOn(next)
		s.locked(next.powerOff)
		time.Sleep(absence)
		plan := ask(s, msg.NodeLost, &msg.NodeLostRequest{Machine: next.Name, Request: loss.Request{DryRun: true}})
		if d := plan.Data[0]; d.Source != "" || !strings.Contains(d.Problem, "newest copy is on node "+former.Name) {
			s.fail("while both machines are off, the plan is %+v", d)
		}
		s.locked(former.powerOn)
		time.Sleep(time.Minute)
		ask(s, msg.NodeLost, &msg.NodeLostRequest{Machine: next.Name})
		s.complete("node lost")
		s.servesOn(former)
	})
}

func TestNoPlannedSwitchLosesUnloggedTablesUnasked(t *testing.T) {
	withPair(t, "", func(s *site) {
		primary, standby := s.members()
		s.locked(func() { s.diskOf(s.volume()).unreplicated = []string{"the rows of the unlogged table app.sessions"} })
		reboot := func(m *fakeMachine, force bool) error {
			r := &msg.RebootRequest{Machines: []msg.RebootMachine{{ID: m.ID, Name: m.Name}}, Timeout: time.Hour, Force: force}
			r.DryRun = true
			_, err := msg.NodeReboot.Call(s.ctx, s.call, r)
			return err
		}
		for name, try := range map[string]func(accept bool) error{
			"reboot": func(accept bool) error { return reboot(primary, accept) },
			"set": func(accept bool) error {
				_, err := msg.AppChange.Call(s.ctx, s.call, &msg.AppChangeRequest{Name: "db", Change: apps.Change{MemoryMB: 600, Force: accept, DryRun: true}})
				return err
			},
		} {
			if err := try(false); err == nil || !strings.Contains(err.Error(), "app.sessions") {
				s.t.Errorf("%s does not name the table: %v", name, err)
			}
			if err := try(true); err != nil {
				s.t.Errorf("%s does not take the consent: %v", name, err)
			}
		}
		if err := reboot(standby, false); err != nil {
			s.t.Errorf("the replica's machine may reboot: %v", err)
		}
		_, err := msg.DatabaseSwitch.Call(s.ctx, s.call, &msg.SwitchRequest{Name: "db"})
		if err == nil || !strings.Contains(err.Error(), "app.sessions") {
			s.t.Errorf("db switch does not name the table: %v", err)
		}
		ask(s, msg.DatabaseSwitch, &msg.SwitchRequest{Name: "db", Switch: apps.Switch{AcceptLoss: true}})
		s.complete("db switch")
		s.servesOn(standby)
	})
}

func TestADrainAsksAboutUnloggedTables(t *testing.T) {
	withPair(t, "", func(s *site) {
		primary, standby := s.members()
		s.locked(func() { s.diskOf(s.volume()).unreplicated = []string{"the rows of the unlogged table app.sessions"} })
		drain := &msg.NodeDrainRequest{NodeID: primary.ID, Spec: &model.DrainSpec{}}
		if _, err := msg.NodeDrain.Call(s.ctx, s.call, drain); err == nil || !strings.Contains(err.Error(), "app.sessions") {
			s.fail("the drain does not name the table: %v", err)
		}
		ask(s, msg.NodeDrain, &msg.NodeDrainRequest{NodeID: primary.ID, Spec: drain.Spec, AcceptLoss: true})
		s.until("the replica has taken over", func() bool { return s.volume().NodeID == standby.ID })
	})
}

func TestCommitsWaitThroughoutASwitch(t *testing.T) {
	withPair(t, "", func(s *site) {
		ask(s, msg.DatabaseSwitch, &msg.SwitchRequest{Name: "db"})
		for ; s.last("db switch").Status.Active(); time.Sleep(time.Millisecond) {
			if !s.pair().Waits() {
				s.fail("a commit could be on the new primary alone: %+v", s.pair())
			}
		}
		s.complete("db switch")
	})
}
