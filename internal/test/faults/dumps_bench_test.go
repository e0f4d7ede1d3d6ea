package faults

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/dbimages"
)

var dumpMB = flag.Int("dump-mb", 2048, "the size of the SQL that BenchmarkDumps restores")

// dumpFormat has shell commands for one kind of dump. fill makes $ROWS rows of 1 kB. The next three run in the container: dump writes
// the file $0, own loads it, and drop removes the tables, whose upkeep would otherwise slow down what follows.
type dumpFormat struct{ name, engine, mount, fill, dump, own, drop, count string }

const (
	fillPostgres = `steppe db shell db -- -c "create table t as select g as id, repeat(md5(g::text), 32) as v from generate_series(1, $ROWS) g" ` +
		`-c 'alter table t add primary key (id)'`
	asPostgres    = `export PGHOST=127.0.0.1 PGUSER=postgres PGPASSWORD=$POSTGRES_PASSWORD; `
	asMariaDB     = `export MYSQL_PWD=$MARIADB_ROOT_PASSWORD; `
	dropPostgres  = asPostgres + `psql -q -c 'drop database if exists own' -c 'drop table if exists t' -c checkpoint app`
	countPostgres = `steppe db shell db -- -Atc 'select count(*) from t'`
)

var dumpFormats = []dumpFormat{
	{
		name: "sql", engine: "postgres", mount: "/var/lib/postgresql/data", fill: fillPostgres, drop: dropPostgres, count: countPostgres,
		dump: asPostgres + `pg_dump -f "$0" app`, own: asPostgres + `createdb own; psql -q -v ON_ERROR_STOP=1 -f "$0" own`,
	},
	{
		name: "custom", engine: "postgres", mount: "/var/lib/postgresql/data", fill: fillPostgres, drop: dropPostgres, count: countPostgres,
		dump: asPostgres + `pg_dump -Fc -Z0 -f "$0" app`, own: asPostgres + `createdb own; pg_restore -e -d own "$0"`,
	},
	{
		name: "mariadb", engine: "mariadb", mount: "/var/lib/mysql", count: `steppe db shell db -- -Ne 'SELECT COUNT(*) FROM t'`,
		fill: `steppe db shell db -- -e "CREATE TABLE t (id int PRIMARY KEY, v text) SELECT seq AS id, REPEAT(MD5(seq), 32) AS v FROM seq_1_to_$ROWS"`,
		dump: asMariaDB + `mariadb-dump -u root app >"$0"`, own: asMariaDB + `mariadb -u root -e 'CREATE DATABASE own'; mariadb -u root own <"$0"`,
		drop: asMariaDB + `mariadb -u root -e 'DROP DATABASE IF EXISTS own; DROP TABLE IF EXISTS app.t'`,
	},
}

// BenchmarkDumps compares steppe db restore, with its upload, against the engine's own client with a file that is in the volume already.
func BenchmarkDumps(b *testing.B) {
	for _, f := range dumpFormats {
		b.Run(f.name, f.measure)
	}
}

func (f dumpFormat) measure(b *testing.B) {
	s := NewSite(b, Loopback)
	a := s.Agent("one", "server {\n enabled = true\n bootstrap_expect = 1\n}\nclient {\n enabled = true\n}\n")
	a.Start()
	awaitOutput(s, a, dbimages.Name(f.engine), "image", "load", must(dbimages.Archive(f.engine)))
	a.succeeds("db", "create", f.engine, "-name", "db", "-image", dbimages.Name(f.engine))
	rows := strconv.Itoa(*dumpMB << 10)
	shell := func(script string, args ...string) (out string, took time.Duration) {
		cmd := exec.Command("sh", append([]string{"-ec", `steppe() { "$STEPPE" "$@"; }; ` + script, "sh"}, args...)...)
		cmd.Env = append(os.Environ(), "STEPPE="+a.bin, "STEPPE_ADDR="+a.URL(), "ROWS="+rows)
		syscall.Sync() // what was written before must not slow this down
		began := time.Now()
		said, err := cmd.CombinedOutput()
		if err != nil {
			b.Fatalf("%s: %v: %s", script, err, said)
		}
		return string(said), time.Since(began)
	}
	file, inside := filepath.Join(s.Dir(), "dump"), f.mount+"/.own"
	const inContainer = `steppe exec db sh -ec "$1" "$2"`
	shell(f.fill)
	shell(inContainer, f.dump, inside)
	shell(inContainer+` >"$3"`, `cat "$0"`, inside, file)
	shell(inContainer, f.drop, inside)
	_, own := shell(inContainer, f.own, inside)
	shell(inContainer, f.drop+`; rm "$0"`, inside)

	for b.Loop() {
		took, command, agent := timeRestore(b, a, file)
		b.ReportMetric(own.Seconds(), "s/own")
		b.ReportMetric(took.Seconds()/own.Seconds(), "times")
		b.ReportMetric(command, "MB/command")
		b.ReportMetric(agent, "MB/agent")
	}
	if out, _ := shell(f.count); strings.TrimSpace(out) != rows {
		b.Fatalf("the table has %s rows, want %s", out, rows)
	}
}

// timeRestore also samples the memory of the command and the agent, without the pages of their binary.
func timeRestore(b *testing.B, a *Agent, file string) (took time.Duration, commandMB, agentMB float64) {
	var said strings.Builder
	cmd := exec.Command(a.bin, "db", "restore", "-yes", "db", file)
	cmd.Env, cmd.Stderr = append(os.Environ(), "STEPPE_ADDR="+a.URL()), &said
	syscall.Sync()
	began, ended := time.Now(), make(chan error)
	must(0, cmd.Start())
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			if err != nil {
				b.Fatalf("%v: %s", err, said.String())
			}
			return time.Since(began), commandMB, agentMB
		case <-time.After(50 * time.Millisecond):
			commandMB, agentMB = max(commandMB, anonymousMB(cmd.Process.Pid)), max(agentMB, anonymousMB(a.PID()))
		}
	}
}

// anonymousMB returns 0 for a process that has ended.
func anonymousMB(pid int) float64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	var kB float64
	_, _ = fmt.Sscan(rest, &kB)
	return kB / 1024
}
