package consensus

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/consensus/logstore"
)

// TestMigration: entries, term and the cluster's name survive each change of the backend.
func TestMigration(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "raft")
	var acked []string
	name, term := "", uint64(0)
	for round, backend := range []string{logstore.BoltDB, logstore.WAL, logstore.BoltDB, logstore.BoltDB, logstore.WAL} {
		m := startAlone(t, dir, func(c *Config) { c.Backend = backend })
		if !slices.Equal(m.all(), acked) || m.Leadership().Term <= term || m.Cluster() == "" || round > 0 && m.Cluster() != name {
			t.Fatalf("round %d: %d of %d entries, term %d after %d, cluster %q after %q",
				round, len(m.all()), len(acked), m.Leadership().Term, term, m.Cluster(), name)
		}
		name, term = m.Cluster(), m.Leadership().Term
		for i := range 10 {
			body := fmt.Sprint("entry ", round, i)
			acked = append(acked, body)
			_, err := m.Propose(testCtx(t), command(body))
			if err == nil && round%2 == 1 && i == 5 {
				err = m.raft.Snapshot().Error()
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := m.stop(); err != nil {
			t.Fatal(err)
		}
	}
}
