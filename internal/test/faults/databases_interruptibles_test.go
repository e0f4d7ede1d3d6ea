package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/test/dbimages"
)

// interruptible is an operation on the database shop-db.
type interruptible struct {
	kind, step, fault string
	// prepare leaves the database with the old data, and returns the command.
	prepare func(*interrupted) []string
	// replaces is set if the operation brings the new data.
	replaces bool
	// undo, if set, brings back the database that the operation deletes.
	undo func(*interrupted)
	// onlyFor names the engine, unless the operation is for all.
	onlyFor string
	// after, if set, checks what else the operation has claimed, and makes shop-db the app's database again.
	after func(*interrupted)
}

// interruptibles lacks db switch and node lost, which TestReplicaRounds and TestNodeLost interrupt.
var interruptibles = []interruptible{
	{
		kind: "db password", step: "generate", fault: leaderKilled,
		prepare: func(s *interrupted) []string {
			s.oldURL = s.inApp(`echo "$URL"`)
			return []string{"db", "password", "shop-db"}
		},
		after: func(s *interrupted) {
			if _, err := s.tryInApp(`URL=$1; `+clients[s.engine][1], s.oldURL); err == nil {
				s.t.Fatal("the earlier password still works")
			}
		},
	},
	{
		kind: "db restore", step: "swap", fault: powerCut, replaces: true,
		prepare: func(s *interrupted) []string {
			var file string
			s.withNewData(func() { file = s.dump() })
			return []string{"db", "restore", "-yes", "shop-db", file}
		},
	},
	{
		kind: "db restore -undo", step: "swap", fault: leaderKilled, replaces: true,
		prepare: func(s *interrupted) []string {
			s.setNewDataAside()
			return []string{"db", "restore", "-yes", "-undo", "shop-db"}
		},
	},
	{
		kind: "db restore -discard", step: "discard", fault: leaderKilled,
		prepare: func(s *interrupted) []string {
			s.setNewDataAside()
			return []string{"db", "restore", "-yes", "-discard", "shop-db"}
		},
		after: func(s *interrupted) {
			s.prints(false, "db restore -yes -undo shop-db", "no data that a restore has set aside")
		},
	},
	{
		kind: "db upgrade", onlyFor: "postgres", step: "dump", fault: powerCut,
		prepare: func(s *interrupted) []string { return s.upgradeCommand("next-db") },
		after: func(s *interrupted) {
			s.write("new")
			s.holdsRows("default", "next-db", "new")
			s.cli("db", "reopen", "shop-db")
			s.leaveSuccessor("next-db")
		},
	},
	{
		kind: "db reopen", onlyFor: "postgres", step: "start", fault: leaderKilled,
		prepare: func(s *interrupted) []string {
			s.cli(s.upgradeCommand("later-db")...)
			return []string{"db", "reopen", "shop-db"}
		},
		after: func(s *interrupted) {
			s.holdsRows("default", "shop-db", "old")
			s.leaveSuccessor("later-db")
		},
	},
	{
		kind: "db import", onlyFor: "postgres", step: "load", fault: leaderKilled, replaces: true,
		prepare: func(s *interrupted) []string {
			source := strings.Replace(s.inApp(`echo "$URL"`), "/app?", "/source?", 1)
			s.inApp(`psql "$URL" -qc 'drop database if exists source with (force)' -c 'create database source'`)
			s.inApp(`URL=$2; `+clients["postgres"][0], "new", source)
			return []string{"db", "import", "-yes", "shop-db", source}
		},
	},
	{
		kind: "db restore -at", onlyFor: "postgres", step: "create", fault: leaderKilled,
		prepare: func(s *interrupted) []string {
			s.cli("backup", "run")
			var at time.Time
			s.withNewData(func() { at = time.Now() })
			return []string{"db", "restore", "-at", at.Format(time.RFC3339Nano), "-name", "past-db", "shop-db"}
		},
		after: func(s *interrupted) {
			s.holdsRows("default", "past-db", "new")
			s.cli("db", "delete", "past-db")
		},
	},
	{
		kind: "db verify", onlyFor: "postgres", step: "recover", fault: leaderKilled,
		prepare: func(s *interrupted) []string {
			s.cli("backup", "run")
			return []string{"db", "verify", "shop-db"}
		},
	},
	{kind: "job restore", step: "restore", fault: commandKilled, replaces: true, prepare: restoreCommand("job", "shop-db")},
	{kind: "volume restore", step: "start", fault: leaderKilled, replaces: true, prepare: restoreCommand("volume", "shop-db-data")},
	{
		kind: "app restore", step: "start", fault: leaderKilled, replaces: true,
		prepare: func(s *interrupted) []string {
			s.withNewData(func() { s.cli("backup", "run") })
			s.cli("env", "set", "shop", "AFTER="+s.newest().ID) // a release that the backup does not fit
			s.cli("db", "password", "shop-db")
			return []string{"app", "restore", "-yes", "shop"}
		},
	},
	{
		kind: "app delete", step: "data", fault: leaderKilled,
		prepare: func(*interrupted) []string { return []string{"app", "delete", "-yes", "shop"} },
		undo: func(s *interrupted) {
			s.hasNoVolumeOf("shop")
			s.cli("undo", "app", "shop")
		},
	},
	{
		kind: "db delete", step: "job", fault: leaderKilled,
		prepare: func(*interrupted) []string { return []string{"db", "delete", "-detach-apps", "shop-db"} },
		undo: func(s *interrupted) {
			s.hasNoVolumeOf("shop-db")
			s.cli("undo", "job", "shop-db")
			s.cli("db", "attach", "-variable", "URL", "shop-db", "shop")
		},
	},
	{
		kind: "volume promote", step: "start", fault: leaderKilled, replaces: true,
		prepare: func(s *interrupted) []string {
			s.withNewData(s.makeStandby)
			s.cli("db", "password", "shop-db")
			return []string{"volume", "promote", "-yes", "-force", "shop-db-data"}
		},
	},
	{
		kind: "node reboot", step: "stop", fault: commandKilled,
		prepare: func(s *interrupted) []string {
			return []string{"node", "reboot", "-yes", "-data-dir", s.first.DataDir, s.machine().Name}
		},
	},
	{
		kind: "job restart", step: "restart", fault: leaderKilled,
		prepare: func(*interrupted) []string { return []string{"job", "restart", "shop-db"} },
	},
	{
		kind: "fork", onlyFor: "postgres", step: "restore", fault: leaderKilled,
		prepare: func(s *interrupted) []string {
			s.cli("backup", "run")
			return []string{"fork", "-name", "copy", "shop"}
		},
		after: func(s *interrupted) {
			s.write("new")
			s.holdsRows("fork-copy--shop", "shop-db", "old")
			s.cli("fork", "delete", "shop", "copy")
		},
	},
	{
		kind: "rehearsal", onlyFor: "postgres", step: "migrate", fault: leaderKilled,
		prepare: func(s *interrupted) []string {
			s.cli("deploy", "-no-auto-rollback", s.till("true"))
			s.cli("db", "attach", "shop-db", "till")
			s.cli("backup", "run")
			return []string{"deploy", "-rehearse-only", "-accept-loss", s.till(migration("DROP TABLE a"))} // it fails if it runs twice
		},
		after: func(s *interrupted) {
			if log := strings.Join(s.newest().Log, "\n"); !strings.Contains(log, "dropped the table") {
				s.t.Fatalf("the rehearsal has not noticed what the migration did:\n%s", log)
			}
		},
	},
}

const tillProject = `name: till
services:
  till:
    image: %s
    init: true
    tmpfs: [/var/lib/postgresql/data] # a release command is refused beside the volume that the image asks for
    entrypoint: []
    command: [sleep, "9999"]
    x-steppe: {release: %q}
`

// till writes the Compose file of a second app, and returns its path.
func (s *interrupted) till(release string) string {
	file := filepath.Join(s.t.TempDir(), "compose.yaml")
	s.must(os.WriteFile(file, fmt.Appendf(nil, tillProject, dbimages.Name(s.engine), release), 0o600))
	return file
}

func (s *interrupted) dump() (file string) {
	file = filepath.Join(s.t.TempDir(), "shop.dump")
	s.cli("db", "dump", "shop-db", file)
	return file
}

// setNewDataAside restores the old data over the new.
func (s *interrupted) setNewDataAside() {
	file := s.dump()
	s.write("new")
	s.cli("db", "restore", "-yes", "shop-db", file)
}

func (s *interrupted) upgradeCommand(successor string) []string {
	version := s.inApp(`echo "$PG_MAJOR"`)
	return []string{"db", "upgrade", "-yes", "-version", version, "-image", dbimages.Name("postgres"), "-name", successor, "shop-db"}
}

func (s *interrupted) leaveSuccessor(name string) {
	s.cli("db", "attach", "-variable", "URL", "shop-db", "shop")
	s.cli("db", "delete", name)
	s.reads("old")
}

func (s *interrupted) hasNoVolumeOf(name string) {
	s.t.Helper()
	if list := s.cli("volume", "list"); strings.Contains(list, name) {
		s.t.Fatalf("a volume of %s is left:\n%s", name, list)
	}
}

// holdsRows checks the data of a PostgreSQL database to which the app is not attached.
func (s *interrupted) holdsRows(namespace, database, value string) {
	s.t.Helper()
	got := s.cli("db", "shell", "-namespace", namespace, database, "--", "-XAtF", " ", "-c", "select * from a, b")
	if want := value + " " + value + "\n"; got != want {
		s.t.Fatalf("%s has %q, want %q", database, got, want)
	}
}

// restoreCommand prepares a backup with the new data and an earlier password.
func restoreCommand(noun, name string) func(*interrupted) []string {
	return func(s *interrupted) []string {
		s.withNewData(func() { s.cli("backup", "run") })
		s.cli("db", "password", "shop-db")
		return []string{noun, "restore", "-yes", name}
	}
}
