package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
)

// This file has the job that the tests of volumes run: a single writer, whose rows are checked against a journal.

// A store is what a writer keeps its rows in: the shell functions open, close, count and insert.
type store struct{ user, functions string }

var fileStore = store{functions: `
open() { touch data/rows; }
close() { :; }
count() { wc -l <data/rows; }
insert() { echo "$1" >>data/rows; }
`}

// writerScript adds numbered rows, and notes in the site's journal what it found and what was acknowledged. The
// machines of a site share a kernel, so the lock finds a second writer on any of them.
const writerScript = `
note() { echo "$1 $NODE $NOMAD_ALLOC_ID $2 $(date +%s%N)" >>"$JOURNAL"; }
exec 9>>"$JOURNAL.lock"
flock -n 9 || note second-writer 0
trap 'close; exit 0' TERM
open && n=$(count) || exit 1
note found "$n"
while n=$((n + 1)) && insert $n; do
  note wrote $n
  sleep 0.1 9>&-
done
exit 1`

// postgresStore listens only on a socket in its task's directory, whose absolute path is too long for one.
const postgresStore = `
PATH=%s:$PATH
export PGDATA=data/pg PGHOST=/proc/$$/cwd/local
sql() { psql -qAtc "$1" postgres 9>&-; }
open() {
  [ -d data/pg ] || { rm -rf data/new && initdb --no-sync data/new && mv data/new data/pg; } || return 1
  pg_ctl start -o "-c listen_addresses= -k $PGHOST" && sql 'create table if not exists rows (n int primary key)'
}
close() { pg_ctl stop -m fast; }
count() { sql 'select count(*) from rows'; }
insert() { sql "insert into rows values ($1)"; }
`

func postgres(t testing.TB) store {
	return store{user: "postgres", functions: fmt.Sprintf(postgresStore, postgresPrograms(t))}
}

func postgresPrograms(t testing.TB) (dir string) {
	dirs, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	if len(dirs) == 0 {
		t.Fatal("install the package postgresql")
	}
	return dirs[len(dirs)-1]
}

// writerSite is a cluster in which a writer runs.
type writerSite struct {
	*Site
	t       testing.TB
	server  *Agent
	clients []*Agent
	store   store
	mayLose bool // a writer may find fewer rows than were acknowledged
}

// openJournal makes the journal and the writers' lock, for any user.
func (s *writerSite) openJournal() {
	for _, name := range []string{"journal", "journal.lock"} {
		if err := os.Chmod(s.write(name, ""), 0o666); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *writerSite) path(name string) string { return filepath.Join(s.dir, name) }

// write replaces a file of the site in one step, because plugins read them at any time.
func (s *writerSite) write(name, text string) string {
	s.t.Helper()
	path := s.path(name)
	if err := errors.Join(os.WriteFile(path+".new", []byte(text), 0o644), os.Rename(path+".new", path)); err != nil {
		s.t.Fatal(err)
	}
	return path
}

func (s *writerSite) remove(name string) {
	s.t.Helper()
	if err := os.RemoveAll(s.path(name)); err != nil {
		s.t.Fatal(err)
	}
}

// lines returns the complete lines of a file of the site, which may be missing.
func (s *writerSite) lines(name string) []string {
	text, _ := os.ReadFile(s.path(name))
	lines := strings.Split(string(text), "\n")
	return lines[:len(lines)-1]
}

// volumeJob returns a job whose tasks find a volume at ./data.
func (s *writerSite) volumeJob(id, volume, mode string, count int, script string) *model.Job {
	job := s.Script(id, model.JobTypeService, "raw_exec", count, script)
	g := job.TaskGroups[0]
	g.Volumes = map[string]*model.VolumeRequest{"v": {Name: "v", Type: model.VolumeTypeCSI,
		Source: volume, AccessMode: mode, AttachmentMode: model.AttachFileSystem}}
	g.Tasks[0].VolumeMounts = []*model.VolumeMount{{Volume: "v", Destination: "/data"}}
	g.Tasks[0].RestartPolicy.Attempts = 1000
	g.Tasks[0].RestartPolicy.Delay = 100 * time.Millisecond
	g.Update = model.NewUpdateStrategy()
	g.Update.MaxParallel = 0
	g.Migrate = model.NewMigrateStrategy()
	g.Migrate.MinHealthyTime = 100 * time.Millisecond
	return job
}

// writer returns the job that writes rows to the volume "data".
func (s *writerSite) writer() *model.Job {
	job := s.volumeJob("writer", "data", model.AccessWriter, 1, s.store.functions+writerScript)
	task := job.TaskGroups[0].Tasks[0]
	task.User = s.store.user
	task.Env["NODE"] = "${node.unique.name}"
	task.Env["JOURNAL"] = s.path("journal")
	return job
}

// awaitRows waits until a new row is written on a machine that is not excepted, and returns that machine.
func (s *writerSite) awaitRows(except ...*Agent) (on *Agent) {
	s.t.Helper()
	before := len(s.lines("journal"))
	s.Await("the writer adds rows", 2*Patience, func() error {
		if violations := s.lines("san/violations"); len(violations) > 0 {
			s.t.Fatalf("the plugin has refused calls: %q", violations)
		}
		lines := s.lines("journal")
		for _, a := range s.clients {
			if len(lines) > before && !slices.Contains(except, a) && strings.HasPrefix(lines[len(lines)-1], "wrote "+a.Name+" ") {
				on = a
				return nil
			}
		}
		return fmt.Errorf("the journal ends with %q; events:\n%s", lines[max(0, len(lines)-1):], s.events("writer"))
	})
	return on
}

// events returns the events of a job's allocations that should run.
func (s *writerSite) events(job string) string {
	allocs, _ := s.server.Allocs(job) // it is called again
	var text strings.Builder
	for _, a := range allocs {
		for _, state := range a.TaskStates {
			for _, e := range state.Events {
				fmt.Fprintf(&text, "%s: %s\n", a.NodeName, e.DisplayMessage)
			}
		}
	}
	return text.String()
}

func (s *writerSite) awaitEvent(job, words string) {
	s.t.Helper()
	s.Await("an event says "+words, Patience, func() error {
		if events := s.events(job); !strings.Contains(events, words) {
			return fmt.Errorf("the events are:\n%s", events)
		}
		return nil
	})
}

// entry is a line of the journal.
type entry struct {
	what, node, alloc string
	n                 int
	at                int64
}

// parseEntry leaves the fields that a line lacks empty.
func parseEntry(line string) (e entry) {
	_, _ = fmt.Sscan(line, &e.what, &e.node, &e.alloc, &e.n, &e.at)
	return e
}

// checkJournal checks that each writer found all acknowledged rows, and that none wrote after the next had begun.
func (s *writerSite) checkJournal() {
	s.t.Helper()
	var current string
	var rows, starts int
	for _, line := range s.lines("journal") {
		e := parseEntry(line)
		switch {
		case e.what == "found" && (e.n >= rows || s.mayLose) && e.n <= rows+1: // the last writer may have ended before it noted its row
			current = e.alloc
			starts++
		case e.what != "wrote" || e.alloc != current || e.n != rows+1:
			s.t.Fatalf("after %d rows of allocation %s, the journal has: %s", rows, current, line)
		}
		rows = e.n
	}
	s.t.Logf("%d rows were acknowledged, and each of %d writers found all rows before its own", rows, starts)
}
