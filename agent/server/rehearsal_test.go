package server_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/model/operation"
)

func TestRehearsalThatDropsData(t *testing.T) {
	for name, accepted := range map[string]bool{"refused": false, "accepted": true} {
		runBubble(t, name, func(t *testing.T) {
			s := newSite(t, 1, func(*cluster, *operations.Kind) {})
			s.open(false)
			s.locked(func() { s.droppedTables = `{"ID": "1", "Name": "orders", "Rows": 2}` })
			ask(s, msg.ForkRehearse, &msg.RehearseRequest{Write: *withCommand(shopWith("b")), AcceptLoss: accepted})
			s.until("the rehearsal has ended", func() bool { return !s.last("rehearsal").Status.Active() })
			op := s.last("rehearsal")
			if (op.Status == operation.Done) != accepted || !strings.Contains(describe(op), "dropped the table orders of db, which had 2 rows") {
				t.Error(describe(op))
			}
		})
	}
}
