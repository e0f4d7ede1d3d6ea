package control

import (
	"testing"

	"github.com/steppe-project/steppe/agent/server/memlog"
)

func TestOnce(t *testing.T) {
	log := memlog.New()
	for i := range 2 {
		cmds, _ := NewClusterID("c").Step(log.Now(), log.Store.Snapshot())
		if want := 1 - i; len(cmds) != want {
			t.Fatalf("leader %d proposes %d commands, want %d", i, len(cmds), want)
		}
		if len(cmds) > 0 {
			if _, err := log.Propose(t.Context(), cmds...); err != nil {
				t.Fatal(err)
			}
		}
	}
	if log.Store.Snapshot().ClusterMetadata() == nil {
		t.Error("the cluster has no identity")
	}
}
