package crash

import (
	"errors"

	"github.com/steppe-project/steppe/agent/consensus/logstore"
)

// Migrate is a lone server that changes its log store to BoltDB and back, and writes to both.
var Migrate = &Work{Name: "migrate", Run: runMigrate, Look: lookServer, Judge: judgeServer}

func runMigrate(dir string, say func(string, ...any)) error {
	d, raft, s, err := openServer(dir, say)
	if err != nil {
		return err
	}
	for _, backend := range []string{logstore.BoltDB, logstore.WAL} {
		for range 4 {
			s.put(1, 900)
		}
		if backend == logstore.WAL { // still on BoltDB here; a snapshot compacts its log
			s.archive()
			s.put(1, 200)
		}
		next := s.next
		if err := s.stop(); err != nil {
			return err
		}
		if s, err = startServer(raft, backend, say); err != nil {
			return err
		}
		s.next = next
		s.put(1, 200)
	}
	return errors.Join(s.stop(), d.Close())
}
