package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/model/operation"
)

func TestPasswordChangeWarnsOnlyOfStuckNodes(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, 1, func(*cluster, *operations.Kind) {})
		s.open(false)
		changeWarns := func() bool {
			ask(s, msg.DatabasePassword, &msg.NameRequest{Name: "db"})
			s.complete("db password")
			return strings.Contains(describe(s.last("db password")), "some nodes have not confirmed that the services are back")
		}
		if changeWarns() {
			s.fail("it warns although all nodes follow the catalogue")
		}

		stuck := s.machines["db3"]
		s.locked(func() {
			stuck.powerOff()
			stuck.ignoresCatalog = true
			stuck.powerOn()
		})
		if !changeWarns() {
			s.fail("it says nothing of the node that does not follow the catalogue")
		}
	})
}

func TestPasswordChangeGivesUpOnADatabaseThatStaysDown(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, 1, func(*cluster, *operations.Kind) {})
		s.open(false)
		machine := s.machines[s.volume().NodeName]
		s.locked(machine.powerOff)
		ask(s, msg.DatabasePassword, &msg.NameRequest{Name: "db"})
		time.Sleep(16 * time.Minute)
		if op := s.last("db password"); op.Status != operation.Failed || !strings.Contains(describe(op), "its apps have the new URL") {
			s.fail("the change has not given up")
		}
		s.locked(machine.powerOn)
		s.until("the apps log in", func() bool { return s.trouble() == nil })
	})
}
