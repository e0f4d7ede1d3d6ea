package faults

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
)

// underLoad makes the writer's database one of 500 MB, and has pgbench write to it for as long as it is open.
const underLoad = `
scale=32
bench() { [ -e data/filled ] || { pgbench -qi -s $scale postgres && touch data/filled; } && { pgbench -n -c 2 -T 86400 postgres >/dev/null 2>&1 & }; }
count() { bench >&2 9>&-; sql 'select count(*) from rows'; }
`

// loadedDatabase returns a site in which PostgreSQL runs under pgbench, and its machine.
func loadedDatabase(b *testing.B, settings model.VolumeRequest) (*moveSite, *Agent) {
	rows := postgres(b)
	rows.functions += underLoad
	s := newMoveSite(b, rows)
	job := s.job(settings)
	job.TaskGroups[0].Tasks[0].Resources.MemoryMB = 1024
	s.server.Register(job)
	// The site finds its processes by their environment, which PostgreSQL overwrites.
	b.Cleanup(func() { s.server.AwaitGone("writer") })
	return s, s.awaitRows()
}

func reportWorst(b *testing.B, unit string, of func(takeover) time.Duration, all []takeover) {
	worst := slices.MaxFunc(all, func(x, y takeover) int { return int(of(x) - of(y)) })
	b.Logf("takeovers: %+v", all)
	b.ReportMetric(float64(of(worst).Milliseconds()), unit)
}

// BenchmarkBackups backs up the database while it is written to. Each backup must then restore to a consistent
// database, with the rows that were acknowledged before it began.
func BenchmarkBackups(b *testing.B) {
	s, _ := loadedDatabase(b, model.VolumeRequest{})
	address := s.path("backups")
	keyFile := s.write("backup.key", printedKey(must(s.server.CLI("backup", "init", address))))
	type saved struct {
		rows  int
		ended time.Time
	}
	var backups []saved
	for b.Loop() {
		_, rows := s.backUp()
		backups = append(backups, saved{rows, time.Now()})
	}
	s.awaitRows()
	times := s.acknowledged()
	longest := time.Duration(0)
	for i := backups[0].rows; i < len(times); i++ {
		longest = max(longest, times[i].Sub(times[i-1]))
	}
	s.server.AwaitGone("writer")
	for _, backup := range backups {
		dir := s.path("restored")
		s.server.succeeds("backup", "extract", "-key-file", keyFile, "-at", backup.ended.Format(time.RFC3339Nano), address, "data", dir)
		checkDatabase(b, filepath.Join(dir, "pg"), backup.rows)
		s.remove("restored")
	}
	b.ReportMetric(float64(len(backups)), "consistent")
	b.ReportMetric(float64(longest.Milliseconds()), "ms/pause")
}

// acknowledged returns when each row was acknowledged.
func (s *writerSite) acknowledged() (times []time.Time) {
	for _, line := range s.lines("journal") {
		if e := parseEntry(line); e.what == "wrote" {
			times = append(times, time.Unix(0, e.at))
		}
	}
	return times
}

// consistency fails unless the tables and indexes are whole, pgbench's books balance, and the writer's rows have no
// gap and reach a given number. Each statement needs a line of its own.
const consistency = `create extension amcheck
do $$ begin assert not exists (select from pg_class c, verify_heapam(c.oid) where relkind = 'r' and relnamespace = 'public'::regnamespace), ` +
	`'damaged table'; end $$
select bt_index_check(oid, true) from pg_class where relkind = 'i' and relnamespace = 'public'::regnamespace
create view sums as select sum(abalance) from pgbench_accounts union select sum(tbalance) from pgbench_tellers union select sum(delta) from pgbench_history
do $$ begin assert (select count(*) from sums) = 1, 'unbalanced'; end $$
do $$ begin assert (select count(*) = max(n) and max(n) >= %d from rows), 'rows are missing'; end $$
`

// checkDatabase has PostgreSQL recover a data directory, and checks its consistency.
func checkDatabase(t testing.TB, dir string, rows int) {
	must(0, os.Remove(filepath.Join(dir, "postmaster.pid")))
	cmd := exec.Command("runuser", "-u", "postgres", "--", filepath.Join(postgresPrograms(t), "postgres"),
		"--single", "-D", dir, "-c", "exit_on_error=on", "-c", "fsync=off", "postgres")
	cmd.Dir = "/"
	cmd.Stdin = strings.NewReader(fmt.Sprintf(consistency, rows))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the backup after row %d: %v\n%s", rows, err, out)
	}
}

// BenchmarkDrain drains the database's node again and again. After the first round, one agent that takes part is
// killed and started again in each, early in the move or while the database stops. No commit may be lost.
func BenchmarkDrain(b *testing.B) {
	s, on := loadedDatabase(b, model.VolumeRequest{})
	round := 0
	for b.Loop() {
		s.server.succeeds("node", "drain", "-enable", "-move-volumes", "-detach", on.Name)
		to := s.client(s.awaitPhase(model.MoveCopying).Move.NodeName)
		if round > 0 {
			victim := []*Agent{must(s.server.Leader()), to, on}[round%3]
			if round <= 3 {
				s.awaitVolume("is no longer only copied", func(v *model.HostVolume) bool { return v.Move.Phase != model.MoveCopying })
			}
			time.Sleep(rand.N(time.Second))
			s.kill(victim, func() {})
		}
		s.awaitPhase(model.MoveDone)
		next := s.awaitRows(on)
		s.awaitSetAside(on)
		s.server.succeeds("node", "drain", "-disable", on.Name)
		on = next
		round++
	}
	s.checkJournal()
	all := s.takeovers()
	b.ReportMetric(float64(all[0].down.Milliseconds()), "ms/undisturbed")
	reportWorst(b, "ms/killed", func(t takeover) time.Duration { return t.down }, all[min(1, len(all)-1):])
}
