package faults

import (
	"errors"
	"fmt"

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
