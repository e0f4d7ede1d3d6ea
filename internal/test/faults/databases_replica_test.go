package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/backup"
)

// The faults of a machine, beside powerCut.
const (
	cablePulled = "partition"
	deaf        = "no packets in"
	mute        = "no packets out"
	pairParted  = "partition from the other member"
	agentFrozen = "frozen agent"
	diskFilled  = "full disk"
	serverHung  = "hung server"
)

var (
	machineFaults = []string{powerCut, powerCut, cablePulled, deaf, mute, pairParted, agentFrozen, diskFilled, serverHung}
	faultRoles    = []string{"primary", "primary", "replica", "leader"}
	plannedWork   = []string{"switch", "demand TLS", "drop the slot", "rotate", "memory", "drain", "backup", "password", "limits"}
)

// blow is a fault of the machine that has a role when the round begins.
type blow struct{ fault, role string }

// replicaRound is planned work, blows, or both. The blows come apart from each other, and are healed after hold.
type replicaRound struct {
	planned     string
	blows       []blow
	apart, hold time.Duration
	// brief faults are healed in the middle of what they cause. Others last until the apps write again, if they can.
	brief bool
}

func (r replicaRound) String() string {
	words := seq.Map(r.blows, func(b blow) string { return b.fault + " of the " + b.role })
	if r.planned != "" {
		words = slices.Insert(words, 0, r.planned)
	}
	text := strings.Join(words, fmt.Sprintf(", after %v ", r.apart))
	if len(r.blows) > 0 {
		text += fmt.Sprintf(map[bool]string{true: ", for only %v", false: ", for at least %v"}[r.brief], r.hold)
	}
	return text
}

// judged is a run of rounds.
type judged struct {
	*paired
	dice *rand.Rand
	// stops has the beginning and the end of each round's longest stop of writes.
	stops []time.Time
	// spoiled has the spans in which a disk was full. Only they may leave a gap in the log.
	spoiled []backup.Window
	// drops has, for each machine, those whose packets it drops.
	drops          map[*Agent][]*Agent
	works, restore int
}

// newJudged starts the load, with backups to a directory. It returns their key.
func newJudged(t *testing.T, backups string) (j *judged, key string, stop func()) {
	j = &judged{paired: newPaired(t, true), dice: rand.New(rand.NewPCG(tier.Seed(t), 0)), drops: map[*Agent][]*Agent{}}
	j.inApp(j.nodes[0], "pgbench", "-i", "-q", "-I", "dtGp")
	key = printedKey(j.cli("backup", "init", "-node", j.nodes[0].Name, backups))
	stop = j.load(true)
	j.settle()
	j.eventually("backup", "run")
	j.windowsUntil(time.Time{})
	return j, key, stop
}

// TestReplicaRounds has faults strike a database with a replica while apps write. No acknowledged row is lost, no two primaries both
// acknowledge, and a restore to an instant of the run has exactly the rows of that instant.
func TestReplicaRounds(t *testing.T) {
	tier.Accept(t, tier.Root)
	testReplicaRounds(t, 15, 3)
}

func TestReplicaRoundsAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testReplicaRounds(t, 100, 20)
}

func testReplicaRounds(t *testing.T, rounds, restores int) {
	t.Parallel()
	j, _, stop := newJudged(t, filepath.Join(t.TempDir(), "backups"))
	began := time.Now()
	for n := range rounds {
		j.play(n+1, j.draw(n))
	}
	ended := time.Now()
	stop()
	j.intact("shop-db")
	if rounds > 3 { // the other copy too
		j.cli("db", "switch", "shop-db")
		j.intact("shop-db")
		j.hasAllRows()
	}
	j.restoreInstants(restores, began, ended)
}

// TestReplicaClusterLoss restores instants of a cluster of which only the backups are left.
func TestReplicaClusterLoss(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	dir := t.TempDir()
	backups, keyFile := filepath.Join(dir, "backups"), filepath.Join(dir, "key")
	j, key, stop := newJudged(t, backups)
	j.must(os.WriteFile(keyFile, []byte(key), 0o600))
	began := time.Now()
	// The last backup of the cluster's state knows nothing of the last primary.
	for n, r := range []replicaRound{{planned: "switch"}, {planned: "rotate"}, {planned: "backup"}, {blows: []blow{{powerCut, "primary"}}}} {
		j.play(n+1, r)
	}
	windows := j.windowsUntil(time.Now())
	shipped := time.Unix(0, windows[len(windows)-1].To)
	j.PowerFails()
	stop()

	rows := j.ledger
	j.paired = newPairedMachines(t, false, "-restore", backups, "-key-file", keyFile)
	j.ledger = rows
	j.eventually("backup", "resume", "-yes")
	j.poll("the replica is in sync", 6*Patience, func() error {
		_, _, err := j.inSync()
		return err
	})
	j.must(rows.exactlyAt(j.sql("shop-db", "SELECT id FROM ledger"), shipped, time.Now()))
	j.intact("shop-db")
	j.restoreInstants(20, began, shipped)
	j.load(false)
	j.settle()
}

// TestReplicaRestoredInPlace takes a pair back to a time at which it allowed more connections than its backup does.
func TestReplicaRestoredInPlace(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	j, _, stop := newJudged(t, filepath.Join(t.TempDir(), "backups"))
	j.limitConnections(150)
	primary, _ := j.settle()
	at := time.Now()
	j.awaitWrites(j.others(primary))
	stop()
	j.cli("db", "restore", "shop-db", "-at", at.Format(time.RFC3339Nano), "-replace", "-yes")
	j.must(j.ledger.exactlyAt(j.sql("shop-db", "SELECT id FROM ledger"), at, at))
	j.thirdMachine() // it waits for the new replica
}

// limitConnections changes a setting that a standby must not have lower than its primary runs with.
func (j *judged) limitConnections(limit int) {
	j.cli("db", "shell", "-admin", "shop-db", "--", "-c", fmt.Sprint("ALTER SYSTEM SET max_connections = ", limit), "-c", "SELECT pg_reload_conf()")
	if limit < 100 {
		j.cli("db", "switch", "shop-db")
		j.settle()
	}
	j.cli("job", "restart", "-yes", "shop-db")
	j.poll("the primary has the new limit", 2*Patience, func() error {
		got := j.sql("shop-db", "SHOW max_connections")
		return errorIf(got != fmt.Sprint(limit), "max_connections is "+got)
	})
}

// demandTLS has the primary refuse replication in the clear, and waits until the replica has connected again.
func (j *judged) demandTLS() {
	j.cli("db", "shell", "-admin", "shop-db", "--", "-c", `\! sed -i '1i hostnossl replication all all reject' "$PGDATA/pg_hba.conf"`,
		"-c", "SELECT pg_reload_conf()")
	j.poll("the replica uses TLS", 2*Patience, func() error {
		const streams = " FROM pg_stat_replication JOIN pg_stat_ssl USING (pid) WHERE client_addr IS NOT NULL AND "
		out := j.cli("db", "shell", "-admin", "shop-db", "--", "-At", "-c", "SELECT pg_terminate_backend(pid)"+streams+"NOT ssl",
			"-c", "SELECT 'encrypted'"+streams+"ssl")
		return errorIf(!strings.Contains(out, "encrypted"), out)
	})
}

// draw returns a round. The first three are those of a short run.
func (j *judged) draw(n int) (r replicaRound) {
	if n < 3 {
		return []replicaRound{{blows: []blow{{powerCut, "primary"}}}, {planned: "switch"}, {blows: []blow{{cablePulled, "primary"}}}}[n]
	}
	upTo := func(limit time.Duration) time.Duration {
		return time.Duration(j.dice.Int64N(int64(limit))).Round(time.Millisecond)
	}
	blows := 1
	switch kind := j.dice.IntN(20); {
	case kind < 4:
		j.works++
		return replicaRound{planned: plannedWork[j.works%len(plannedWork)]}
	case kind < 6:
		r.planned, r.apart = "switch", upTo(2*time.Second)
	case kind < 12:
		blows, r.apart = 2, upTo(6*time.Second)
	}
	for range blows {
		r.blows = append(r.blows, blow{machineFaults[j.dice.IntN(len(machineFaults))], faultRoles[j.dice.IntN(len(faultRoles))]})
	}
	r.brief, r.hold = j.dice.IntN(4) == 0, upTo(20*time.Second)
	if r.brief {
		r.hold /= 4
	}
	return r
}

func (j *judged) play(n int, r replicaRound) {
	roles := map[string]*Agent{}
	roles["primary"], roles["replica"] = j.settle()
	j.Await("there is a leader", Patience, func() (err error) {
		roles["leader"], err = j.nodes[0].Leader()
		return err
	})
	began := time.Now()
	j.t.Logf("%s round %d: %v (primary %s, replica %s, leader %s)", clockTime(began), n, r, roles["primary"].Name, roles["replica"].Name, roles["leader"].Name)
	if len(r.blows) == 0 {
		j.work(r.planned, roles["primary"])
	} else {
		j.disturb(r, roles)
	}
	primary, _ := j.settle()
	if slices.ContainsFunc(r.blows, func(b blow) bool { return b.fault == diskFilled }) {
		j.spoiled = append(j.spoiled, backup.Window{From: began.UnixNano(), To: time.Now().UnixNano()})
	}
	stop, from := j.ledger.longestStop(began)
	j.stops = append(j.stops, from, from.Add(stop))
	j.t.Logf("round %d: writes stopped for %v; in sync after %v, with the primary on %s",
		n, stop.Round(time.Millisecond), time.Since(began).Round(time.Second), primary.Name)
	j.hasAllRows()
}

func (j *judged) hasAllRows() {
	j.t.Helper()
	asked := time.Now()
	ids := j.sql("shop-db", "SELECT id FROM ledger")
	j.must(errors.Join(j.ledger.exactlyAt(ids, asked, time.Now()), j.ledger.onePrimary()))
}

// work does what an operator plans.
func (j *judged) work(kind string, primary *Agent) {
	moved := func() error { return j.movedFrom(primary) }
	switch kind {
	case "switch":
		j.cli("db", "switch", "shop-db")
		j.must(moved())
	case "memory":
		mb := 512 + 4*j.works
		j.cli("set", "shop-db", "-memory", fmt.Sprint(mb, "m"))
		j.poll("the primary has the new memory", 2*Patience, func() error {
			got := j.sql("shop-db", "SHOW shared_buffers")
			return errorIf(got != fmt.Sprint(mb/4, "MB"), "shared_buffers is "+got)
		})
	case "drain":
		j.cli("node", "drain", "-enable", "-detach", primary.Name)
		j.poll("the primary leaves", 2*Patience, moved)
		j.awaitWrites(j.others(primary))
		j.cli("node", "drain", "-disable", primary.Name)
	case "limits":
		j.limitConnections(100 - j.works)
	case "demand TLS":
		j.demandTLS()
	case "drop the slot": // as after a takeover by a replica that had none yet
		j.cli("db", "shell", "-admin", "shop-db", "--", "-c", "SELECT pg_drop_replication_slot('steppe_log')")
		j.windowsUntil(time.Now())
	case "password":
		j.cli("db", "password", "shop-db")
	case "rotate":
		j.cli("rotate", "variables")
	case "backup":
		j.cli("backup", "run")
	}
}

func (j *judged) movedFrom(primary *Agent) error {
	db, err := j.database("shop-db")
	if err != nil {
		return err
	}
	return errorIf(db.Replication.Primary == primary.Name, "the primary is still on "+primary.Name)
}

func (j *judged) awaitWrites(on []*Agent) {
	j.t.Helper()
	since := time.Now()
	j.Await("the apps write again", 2*Patience, func() error { return j.appsWrote(on, since) })
}

// disturb deals a round's blows, and heals them.
func (j *judged) disturb(r replicaRound, roles map[string]*Agent) {
	var command sync.WaitGroup
	defer command.Wait()
	if r.planned != "" {
		command.Go(func() { _, _ = j.nodes[0].CLI("db", "switch", "shop-db") }) // the fault may end it
	}
	var hit []*Agent
	var heals []func()
	for i, b := range r.blows {
		if i > 0 || r.planned != "" {
			time.Sleep(r.apart)
		}
		a := roles[b.role]
		if slices.Contains(hit, a) {
			a = otherMember(a, roles)
		}
		hit, heals = append(hit, a), append(heals, j.strike(b.fault, a, roles))
	}
	time.Sleep(r.hold)
	// One machine must not stop the others. But a disk that is full need not end a server, and a switch may have left it without a replica.
	if fault := r.blows[0].fault; !r.brief && len(r.blows) == 1 && r.planned == "" && fault != diskFilled {
		if fault == pairParted {
			hit = []*Agent{roles["primary"], roles["replica"]}
		}
		if fault == serverHung && hit[0] == roles["primary"] { // the apps' sessions go on, but nobody else gets in
			j.poll("the replica takes over", 4*Patience, func() error { return j.movedFrom(hit[0]) })
		}
		j.awaitWrites(j.others(hit...))
	}
	for _, heal := range heals {
		heal()
	}
}

func (j *judged) strike(fault string, a *Agent, roles map[string]*Agent) (heal func()) {
	switch fault {
	case powerCut:
		return j.cutPower(a)
	case diskFilled:
		free, end := j.fillDisk(a), j.floodLog()
		return func() {
			end()
			free()
		}
	case agentFrozen:
		a.Freeze()
		return a.Thaw
	case serverHung:
		return j.hangServer(a)
	case cablePulled:
		j.Cut(a)
		return func() { j.Heal(a) }
	case deaf:
		j.drop(a, j.others(a)...)
	case mute:
		for _, other := range j.others(a) {
			j.drop(other, a)
		}
	case pairParted:
		member := otherMember(a, roles)
		j.drop(a, member)
		j.drop(member, a)
	}
	return func() {
		for a := range j.drops {
			j.Clear(a)
		}
		clear(j.drops)
	}
}

// floodLog has the app write more log than PostgreSQL has segments in stock. Otherwise a full disk might go unnoticed.
func (j *judged) floodLog() (end func()) {
	const flood = "SELECT count(pg_logical_emit_message(true, 'filler', repeat('x', 1 << 20))) FROM generate_series(1, 96)"
	ctx, cancel := context.WithCancel(context.Background())
	var client sync.WaitGroup
	if apps := seq.Select(j.containers(), func(c container) bool { return c.isApp }); len(apps) > 0 {
		client.Go(func() { _ = apps[0].command(ctx, "psql", "-Xc", flood, apps[0].url()).Run() }) // it is meant to fail
	}
	return func() {
		cancel()
		client.Wait()
	}
}

// otherMember returns the primary's machine, or else the replica's.
func otherMember(than *Agent, roles map[string]*Agent) *Agent {
	if than == roles["primary"] {
		return roles["replica"]
	}
	return roles["primary"]
}

func (j *judged) drop(a *Agent, from ...*Agent) {
	j.drops[a] = append(j.drops[a], from...)
	j.Drop(a, j.drops[a]...)
}

// intact checks a database's pages and indexes, and that pgbench's transactions are whole.
func (j *judged) intact(name string) {
	j.t.Helper()
	const sums = `SELECT count(DISTINCT s) FROM (SELECT sum(abalance) s FROM pgbench_accounts UNION SELECT sum(tbalance) FROM pgbench_tellers
		UNION SELECT sum(bbalance) FROM pgbench_branches UNION SELECT coalesce(sum(delta), 0) FROM pgbench_history) sums`
	if got := j.sql(name, sums); got != "1" {
		j.t.Fatalf("%s: pgbench's tables have %s different sums, want one", name, got)
	}
	j.cli("alloc", "exec", must(j.database(name)).AllocID, "pg_amcheck", "-U", "postgres", "--install-missing", "--heapallindexed", "app")
}

// windowsUntil waits until the database can be restored to a time, which the log may be a minute behind.
func (j *judged) windowsUntil(t time.Time) (windows []backup.Window) {
	j.t.Helper()
	j.poll("the log is shipped until "+clockTime(t), 4*Patience, func() error {
		db, err := j.database("shop-db")
		if err != nil {
			return err
		}
		if windows = db.Windows; len(windows) > 0 && !time.Unix(0, windows[len(windows)-1].To).Before(t) {
			return nil
		}
		time.Sleep(time.Second)
		return fmt.Errorf("the windows are %s", spans(windows))
	})
	return windows
}

func spans(windows []backup.Window) []string {
	return seq.Map(windows, func(w backup.Window) string {
		return clockTime(time.Unix(0, w.From)) + " to " + clockTime(time.Unix(0, w.To))
	})
}

// restoreInstants restores n instants of a span. Every other one is close to the beginning or the end of a stop of writes.
func (j *judged) restoreInstants(n int, from, to time.Time) {
	if n == 0 {
		return
	}
	windows := j.windowsUntil(to)
	reached := from.UnixNano()
	for _, w := range windows {
		excused := slices.ContainsFunc(j.spoiled, func(s backup.Window) bool { return s.From < w.From && s.To > reached })
		if w.From > reached && reached < to.UnixNano() && !excused {
			j.t.Errorf("the windows %s lack the time from %s on, in which no disk was full", spans(windows), clockTime(time.Unix(0, reached)))
		}
		reached = max(reached, w.To)
	}
	for j.restore < n {
		at := from.Add(time.Duration(j.dice.Int64N(int64(to.Sub(from)))))
		if j.restore%2 == 1 && len(j.stops) > 0 {
			at = j.stops[j.dice.IntN(len(j.stops))].Add(time.Duration(j.dice.Int64N(int64(time.Second))) - time.Second/2)
		}
		if slices.ContainsFunc(windows, func(w backup.Window) bool { return w.From <= at.UnixNano() && at.UnixNano() <= w.To }) {
			j.restore++
			j.restoreAt(fmt.Sprint("then-", j.restore), at)
		}
	}
}

func (j *judged) restoreAt(name string, at time.Time) {
	began := time.Now()
	j.cli("db", "restore", "shop-db", "-at", at.Format(time.RFC3339Nano), "-name", name, "-yes")
	took, ids := time.Since(began), j.sql(name, "SELECT id FROM ledger")
	if err := j.ledger.exactlyAt(ids, at, at); err != nil {
		j.t.Fatalf("a restore to %s: %v", clockTime(at), err)
	}
	j.intact(name)
	j.t.Logf("a restore to %s took %v, and has its %d rows", clockTime(at), took.Round(time.Millisecond), len(strings.Fields(ids)))
	j.cli("db", "delete", name)
}
