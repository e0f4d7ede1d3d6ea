package faults

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
)

// underLoad makes the writer's database one of 500 MB, and has pgbench write to it for as long as it is open.
const underLoad = `
bench() { [ -e data/filled ] || { pgbench -qi -s 32 postgres && touch data/filled; } && { pgbench -n -c 2 -T 86400 postgres >/dev/null 2>&1 & }; }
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
	reportWorst(b, "ms/worst", func(t takeover) time.Duration { return t.down }, all)
}

// BenchmarkPromotion powers off the database's machine at some time between two renewals of its standby.
func BenchmarkPromotion(b *testing.B) {
	const every = 10 * time.Second
	s, on := loadedDatabase(b, model.VolumeRequest{Standby: true, StandbyInterval: every})
	s.mayLose = true
	slowest := time.Duration(0)
	for b.Loop() {
		s.awaitStandby()
		s.awaitStandby()
		time.Sleep(rand.N(every))
		on.PowerOff()
		began := time.Now()
		s.server.succeeds("volume", "promote", "-yes", "data")
		next := s.awaitRows(on)
		slowest = max(slowest, time.Since(began))
		on.Start()
		s.awaitStandby() // the old data is set aside after the first pass of the new standby
		s.awaitSetAside(on)
		on = next
	}
	s.checkJournal()
	b.ReportMetric(float64(slowest.Milliseconds()), "ms/up")
	reportWorst(b, "ms/lost", func(t takeover) time.Duration { return t.lost }, s.takeovers())
}
