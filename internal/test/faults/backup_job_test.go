package faults

import (
	"errors"
	"os"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// onTwoVolumes starts a writer that has its second volume at ./log, and sets up backups.
func onTwoVolumes(t *testing.T, rows store, settings model.VolumeRequest) *moveSite {
	s := newMoveSite(t, rows)
	job := s.job(settings)
	task := job.TaskGroups[0].Tasks[0]
	task.VolumeMounts = append(task.VolumeMounts, &model.VolumeMount{Volume: "extra", Destination: "/log"})
	task.Resources.MemoryMB = 1024
	s.server.Register(job)
	t.Cleanup(func() { s.server.AwaitGone("writer") })
	s.awaitRows()
	s.write("backup.key", printedKey(must(s.server.CLI("backup", "init", s.path("backups")))))
	return s
}

// backUp returns the ID of a new backup, and how many rows were acknowledged before it.
func (s *moveSite) backUp() (id string, rows int) {
	rows = len(s.acknowledged())
	// A large database on a busy machine takes longer than a command may.
	backups := s.server.API.Backups()
	saving := must(backups.Run(s.t.Context())).Saving
	s.Await("the backup has ended", 10*Patience, func() error {
		saving = must(backups.Status(s.t.Context())).Config.Saving
		if saving.Served < saving.Requested {
			return errors.New("it is under way")
		}
		return nil
	})
	if !saving.OK() {
		status, _ := s.server.CLI("backup", "status") // it exits with 1
		s.t.Fatalf("the backup has failed: %s", status)
	}
	return must(backups.Runs(s.t.Context()))[0].ID, rows
}

// restoreWriter restores the running writer, and returns how many rows it then finds.
func (s *moveSite) restoreWriter(id string) (found int) {
	s.server.succeeds("job", "restore", "writer", "-yes", "-at", id)
	s.awaitRows()
	for _, line := range s.lines("journal") {
		if e := parseEntry(line); e.what == "found" {
			found = e.n
		}
	}
	return found
}

// logApart gives PostgreSQL 120 MB of data, and its log on the second volume. Constant checkpoints recycle that, so that data from another
// instant does not recover.
const logApart = `
scale=8
initdb() { command initdb "$@" && rm -rf log/wal && mv data/new/pg_wal log/wal && ln -s "$(realpath log)/wal" data/new/pg_wal; }
insert() { sql "insert into rows values ($1)" && { [ $(($1 % 10)) != 0 ] || sql checkpoint; }; }
`

func TestBackupsOfPostgresOnTwoVolumes(t *testing.T) {
	tier.Accept(t, tier.Root, "postgresql")
	testBackupsOfPostgres(t, 4)
}

func TestBackupsOfPostgresAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root, "postgresql")
	testBackupsOfPostgres(t, 20)
}

func testBackupsOfPostgres(t *testing.T, backups int) {
	t.Parallel()
	database := postgres(t)
	database.functions += underLoad + logApart
	s := onTwoVolumes(t, database, model.VolumeRequest{})
	ids, rows := make([]string, backups), make([]int, backups)
	for i := range ids {
		s.awaitRows()
		ids[i], rows[i] = s.backUp()
	}
	t.Log(must(s.server.CLI("backup", "list", "data")))
	if got := s.restoreWriter(ids[0]); got < rows[0] {
		t.Errorf("the restored job found %d rows, want at least %d", got, rows[0])
	}
	s.server.AwaitGone("writer")
	for i, id := range ids {
		for _, name := range []string{"data", "extra"} {
			s.remove(name)
			s.server.succeeds("backup", "extract", "-key-file", s.path("backup.key"), "-at", id, s.path("backups"), name, s.path(name))
		}
		s.remove("data/pg/pg_wal")
		must(0, os.Symlink(s.path("extra/wal"), s.path("data/pg/pg_wal")))
		checkDatabase(t, s.path("data/pg"), rows[i])
	}
	t.Logf("%d of %[1]d backups have recovered", len(ids))
}
