package faults

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/join"
)

// newPairedOn is like newPaired, but calls prepare for each machine before that is set up.
func newPairedOn(t *testing.T, prepare func(*paired, *Agent)) *judged {
	p := newPairedSite(t, plainClient)
	for range 3 {
		a := p.newMachine()
		prepare(p, a)
		p.setUp(a, join.Server)
	}
	p.awaitVoters()
	p.addPair()
	return &judged{paired: p}
}

func volumesOf(a *Agent) string { return filepath.Join(a.DataDir, "host_volumes") }

// withDataDisk puts a machine's volumes on a disk of their own.
func withDataDisk(p *paired, a *Agent) {
	p.shell(`mkdir -p "$1"; truncate -s 2G "$0"; mkfs.ext4 -q "$0"; mount -o loop "$0" "$1"; rmdir "$1/lost+found"`, a.DataDir+".volumes", volumesOf(a))
}

// hangDisk has every write to a machine's volumes wait.
func (p *paired) hangDisk(a *Agent) (heal func()) {
	heal = func() { _ = exec.Command("fsfreeze", "-u", volumesOf(a)).Run() } // it fails if that is done
	p.t.Cleanup(heal)
	p.shell(`fsfreeze -f "$0"`, volumesOf(a))
	return heal
}

// TestServersThatCannotWrite spoils the disk under a primary, and then under a single server.
func TestServersThatCannotWrite(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	j := newPairedOn(t, withDataDisk)
	j.cli("db", "create", "postgres", "-name", "single", "-image", dbimages.Name("postgres"))
	j.load(false)
	faults := map[string]func(*Agent) func(){"hangs": j.hangDisk, "is full": func(a *Agent) func() { return j.fill(volumesOf(a)) }}
	for cause, strike := range faults {
		primary, _ := j.settle()
		began := time.Now()
		heal := strike(primary)
		j.poll("the replica takes over", 2*Patience, func() error { return j.movedFrom(primary) })
		j.awaitWrites(j.others(primary))
		t.Logf("under a primary whose disk %s, writes go on elsewhere after %v", cause, time.Since(began).Round(time.Millisecond))
		if takeover := must(j.database("shop-db")).Replication.Takeover; !strings.Contains(takeover.Cause, cause) {
			t.Errorf("the takeover does not say that the disk %s: %+v", cause, takeover)
		}
		heal()
		j.settle()
		j.hasAllRows()
	}

	single, _, err := j.nodes[0].API.Allocations().Get(short(), must(j.database("single")).AllocID, nil)
	j.must(err)
	for cause, strike := range faults {
		heal := strike(j.machine(single.NodeName))
		j.poll("an alert names the single server", 2*Patience, func() error {
			out, _ := j.nodes[0].CLI("alert", "list", "-json")
			_, about, _ := strings.Cut(out, `group \"single\"`)
			about, _, _ = strings.Cut(about, "\n")
			return errorIf(!strings.Contains(about, "cannot write") || !strings.Contains(about, cause), out)
		})
		if warnings := fmt.Sprint(must(j.database("single")).Warnings); !strings.Contains(warnings, cause) {
			t.Errorf("db list does not say that the disk %s: %s", cause, warnings)
		}
		heal()
		j.poll("the single server writes again", 2*Patience, func() error {
			d, err := j.database("single")
			return errors.Join(err, errorIf(d != nil && strings.Contains(fmt.Sprint(d.Warnings), "cannot write"), "it cannot write"))
		})
	}
}

// TestTendedPair has the things that only a real server shows.
func TestTendedPair(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	j := newPairedOn(t, func(*paired, *Agent) {})
	admin := func(statements ...string) string { return j.admin("shop-db", statements...) }

	// The server itself logs its running transactions once more within 15 seconds of a write. A probe is due every ten.
	const position = "SELECT pg_current_wal_insert_lsn() FROM pg_sleep(%d)"
	idle := strings.Fields(admin("ALTER SYSTEM SET autovacuum = off", "SELECT pg_reload_conf()",
		fmt.Sprintf(position, 0), fmt.Sprintf(position, 17), fmt.Sprintf(position, 22)))
	if idle[2] != idle[3] {
		t.Errorf("the log of an idle database has grown from %s to %s", idle[2], idle[3])
	}

	admin(`\! sed -i '1i host all postgres all reject' "$PGDATA/pg_hba.conf"`, "SELECT pg_reload_conf()")
	j.cli("db", "extension", "list", "shop-db")
	j.cli("db", "dump", "-all", "shop-db", filepath.Join(t.TempDir(), "dump"))
	admin(`\! sed -i '/postgres all reject/d' "$PGDATA/pg_hba.conf"`, "SELECT pg_reload_conf()")

	admin(`\! sed -i '/^local/s/trust/scram-sha-256/' "$PGDATA/pg_hba.conf"`, "SELECT pg_reload_conf()")
	j.load(false)
	j.settle()
	started, url, began := admin("SELECT pg_postmaster_start_time()"), *j.url.Load(), time.Now()
	j.cli("db", "password", "shop-db")
	j.settle()
	stop, _ := j.ledger.longestStop(began)
	t.Logf("a new password has stopped writes for %v", stop)
	if now := admin("SELECT pg_postmaster_start_time()"); now != started {
		t.Errorf("the primary has restarted for its password: it started at %s, and then at %s", started, now)
	}
	out, err := j.nodes[0].CLI("alloc", "exec", must(j.database("shop-db")).AllocID, "psql", url+"&hostaddr=127.0.0.1", "-c", "")
	if err == nil || !strings.Contains(out, "password authentication failed") {
		t.Errorf("the old password gives: %s", out)
	}

	j.sql("shop-db", "CREATE UNLOGGED TABLE empty (n int); CREATE UNLOGGED TABLE sessions AS SELECT 1")
	primary, _ := j.settle()
	for _, args := range [][]string{{"db", "switch", "shop-db"}, {"set", "shop-db", "-memory", "600m"}, {"node", "drain", "-enable", primary.Name}} {
		if out, err := j.nodes[0].CLI(args...); err == nil || !strings.Contains(out, "app.public.sessions") || strings.Contains(out, "public.empty") {
			t.Errorf("%v does not stop at the unlogged table: %s", args, out)
		}
	}
	j.cli("db", "switch", "-yes", "shop-db")
	j.must(j.movedFrom(primary))
	j.settle()
	j.hasAllRows()
}

// TestPairThroughAnUpgrade has a pair of the last release take over under new servers on old nodes, and then with all machines upgraded.
func TestPairThroughAnUpgrade(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	released := Released(t, LastVersion(t))
	j := newPairedOn(t, func(_ *paired, a *Agent) { a.Use(released) })
	j.load(false)
	upgrade := func(a *Agent) {
		a.Use(Binary)
		a.Signal(syscall.SIGTERM)
		a.Start()
		j.settle()
	}
	cutPrimary := func(n int) { j.play(n, replicaRound{blows: []blow{{powerCut, "primary"}}}) }

	upgraded := j.thirdMachine()
	upgrade(upgraded)
	j.poll("the upgraded server leads", 2*Patience, func() error {
		out, _ := j.nodes[0].CLI("operator", "raft", "transfer-leadership", "-peer-address", upgraded.Addr+":4647")
		leader, err := upgraded.Leader()
		return errors.Join(err, errorIf(leader != upgraded, out))
	})
	j.play(1, replicaRound{planned: "switch"})
	cutPrimary(2)
	for _, a := range j.others(upgraded) {
		upgrade(a)
	}
	cutPrimary(3)
	j.play(4, replicaRound{planned: "password"})
	j.play(5, replicaRound{planned: "switch"})
}
