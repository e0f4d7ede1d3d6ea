package faults

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/model/apps"
)

func (y *year) awaitPair(what string, is func(apps.Replication) bool) (r apps.Replication) {
	y.t.Helper()
	y.Await(what, 4*Patience, func() (err error) {
		r, err = replicationOf(y.nodes[0], webDB)
		return errors.Join(err, errorIf(!is(r), fmt.Sprintf("%+v", r)))
	})
	return r
}

func (y *year) awaitReplica() (primary *Agent) {
	y.t.Helper()
	return y.machine(y.awaitPair("the replica is in sync", func(r apps.Replication) bool { return r.InSync && !r.Asynchronous }).Primary)
}

func (y *year) alter(what string) {
	y.cli("db", "shell", "-admin", webDB, "--", "-c", "ALTER "+what, "-c", "SELECT pg_reload_conf()")
}

// commitAsynchronously makes the replica one that may lack rows, which the statuses must say.
func (y *year) commitAsynchronously(*app) {
	for _, scope := range []string{"SYSTEM", "DATABASE template1"} {
		y.alter(scope + " SET synchronous_commit = off")
		y.awaitPair("the leader knows the setting", func(r apps.Replication) bool { return r.InSync && r.Asynchronous })
		y.prints(true, "db list", ", asynchronous")
		y.prints(false, "whatif -lose any", "loses its newest commits")
		y.alter(scope + " RESET synchronous_commit")
		y.awaitReplica()
	}
	y.prints(true, "db list", ", in sync")
}

// changeRuleUnseen changes pg_hba.conf while no agent runs, and then the primary dies.
func (y *year) changeRuleUnseen(*app) {
	primary := y.awaitReplica()
	survivors := y.others(primary)
	for _, m := range y.nodes {
		m.Signal(syscall.SIGKILL)
	}
	y.must(filepath.WalkDir(filepath.Join(primary.DataDir, "host_volumes"), func(path string, e fs.DirEntry, _ error) error {
		if e.Name() != "pg_hba.conf" {
			return nil
		}
		return os.WriteFile(path, append([]byte("host all intruder all reject\n"), must(os.ReadFile(path))...), 0)
	}))
	time.Sleep(3 * time.Second)
	primary.PowerOff()
	for _, m := range survivors {
		m.Start()
	}
	y.blackout(func() {
		y.Await("the replica refuses to take over", 4*Patience, func() error {
			out, _ := survivors[0].CLI("db", "list")
			return errorIf(!strings.Contains(out, "NOT in sync") || !strings.Contains(out, "the replica lacks its last change of pg_hba.conf"), out)
		})
	})
	primary.Start()
	y.complete()
	y.awaitVoters()
	y.awaitReplica()
	y.recovers()
	y.cli("db", "switch", webDB)
	if out := y.cli("db", "shell", "-admin", webDB, "--", "-c", "TABLE pg_hba_file_rules"); !strings.Contains(out, "intruder") {
		y.t.Errorf("the new primary has these rules:\n%s", out)
	}
}
