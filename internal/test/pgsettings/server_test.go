package pgsettings

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	pgdata "github.com/steppe-project/steppe/drivers/storage/postgres"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/postgres/tend"
	"github.com/steppe-project/steppe/model/replica/failover"
)

const (
	// nobody runs the servers if the test is root, which they refuse to be.
	nobody   = 65534
	patience = time.Minute
)

// server is one data directory. The directory around it has its socket, and stands in for the run directory of a member.
type server struct {
	t        *testing.T
	bin, dir string
}

// openDir returns a temporary directory that the servers' user may use.
func openDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/tmp", "steppe-pg-")
	if err == nil {
		t.Cleanup(func() { _ = os.RemoveAll(dir) }) // it is only temporary
		err = os.Chmod(dir, 0o777)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// newServer fills a data directory with a script, and starts a server on it.
func newServer(t *testing.T, bin, fill string) *server {
	s := &server{t: t, bin: bin, dir: openDir(t)}
	t.Cleanup(func() { _, _ = s.shell("pg_ctl stop -m immediate") }) // it may not run
	s.must(`echo token >token; echo starting >state; ` + fill)
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *server) run(ctx context.Context, command []string, input []byte) ([]byte, error) {
	command = slices.Clone(command)
	if i := slices.Index(command, postgres.RunDir); i >= 0 {
		command[i] = s.dir
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	var said bytes.Buffer
	cmd.Dir, cmd.Stdin, cmd.Stderr = s.dir, bytes.NewReader(input), &said
	cmd.Env = []string{"PATH=" + s.bin + ":/usr/bin:/bin", "PGDATA=" + filepath.Join(s.dir, "data"), "LANG=C.UTF-8"}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, bytes.TrimSpace(said.Bytes()))
	}
	return out, err
}

func (s *server) shell(script string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	out, err := s.run(ctx, append([]string{"/bin/sh", "-ec", script, "sh"}, args...), nil)
	return strings.TrimSpace(string(out)), err
}

func (s *server) must(script string, args ...string) string {
	s.t.Helper()
	out, err := s.shell(script, args...)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

func (s *server) sql(statements string) string {
	s.t.Helper()
	return s.must(postgres.Login()+`printf '%s\n' "$1" | sql`, statements)
}

// set does what a user does, and fails if the server refuses the value.
func (s *server) set(name, value string) error {
	_, err := s.shell(postgres.Login()+`echo "ALTER SYSTEM SET $1 = :'value'; SELECT pg_reload_conf()" | sql -v value="$2"`, name, value)
	return err
}

func (s *server) settingsFile() string { return filepath.Join(s.dir, "data", postgres.SettingsFile) }

// load replaces what ALTER SYSTEM has set.
func (s *server) load(settings []byte) {
	s.t.Helper()
	if err := os.WriteFile(s.settingsFile(), settings, 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.must(`read -r pid <data/postmaster.pid && kill -HUP "$pid" || { tail -n 5 log >&2; exit 1; }`)
}

func (s *server) start() error {
	_, err := s.shell(`pg_ctl start -w -l log -o "-c listen_addresses= -k $PWD" || { tail -n 3 log >&2; exit 1; }`)
	return err
}

// restart does what a node does at a reboot, and returns the settings that were rejected.
func (s *server) restart() (rejected []string, err error) {
	s.must("pg_ctl stop -m fast")
	data := pgdata.Settings{Volume: s.dir, Dir: "data"}
	var crashed time.Time
	for range 2 {
		if err := data.Prepare(crashed); err != nil {
			return nil, err
		}
		started := time.Now()
		if err = s.start(); err == nil {
			return data.Confirm(started)
		}
		crashed = started
	}
	return nil, err
}

// tended calls use once a node knows the server's health.
func (s *server) tended(use func(*tend.Server) error) error {
	dial := func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(s.dir, filepath.Base(postgres.Socket)))
	}
	node := tend.New(tend.Config{Run: s.run, Port: dial, Paired: true, Password: func(context.Context) (string, error) { return "", nil }})
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { node.Run(ctx) })
	known := errors.New("its health is known")
	err := node.Watch(ctx, func(r failover.Report) error {
		if r.Health != "" {
			return known
		}
		return nil
	})
	if !errors.Is(err, known) {
		return fmt.Errorf("the node knows nothing of its server: %w", err)
	}
	return use(node)
}

// inRole calls use if the node has found that the server has a role, and can write.
func (s *server) inRole(role failover.State, use func(*tend.Server) error) error {
	return s.tended(func(node *tend.Server) error {
		if r := node.Report(); r.State != role || r.Health != failover.Writes && r.Health != failover.Slow {
			return fmt.Errorf("the node reports of the %s: %+v", role, r)
		}
		return use(node)
	})
}

func (s *server) trySettings() (failure string) {
	s.t.Helper()
	err := s.tended(func(node *tend.Server) error {
		failure = node.TrySettings(context.Background())
		return nil
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return failure
}

// sample has what a dump or a restore could get wrong under other settings.
const sample = `CREATE TABLE t (id serial PRIMARY KEY, words text DEFAULT E'a\\b''', f float8, day date, span interval, list text[], b bytea,
  price money, at timestamptz, CHECK (words <> '' OR f = NULL));
INSERT INTO t VALUES (DEFAULT, 'é雪\', 0.1::float8 + 0.2, '2020-01-02', '-1 day 2 hours', '{a,NULL}', '\x00ff', 1234.5, '2020-01-02 03:04Z');
CREATE VIEW v AS SELECT * FROM t; CREATE MATERIALIZED VIEW m AS SELECT * FROM v;
ALTER TABLE t ENABLE ROW LEVEL SECURITY;
CREATE UNLOGGED TABLE u AS SELECT 1 AS n;`

// content is the same for the sample and for a copy of it.
const content = `SELECT words, f = 0.1::float8 + 0.2, day, span, list, b, price::numeric, extract(epoch FROM at)::bigint,
  current_setting('transaction_timeout', true) FROM public.m`

// pair is a primary with the sample, and a standby.
type pair struct {
	primary, standby *server
	content          string
}

func newPair(t *testing.T, bin string) *pair {
	p := &pair{primary: newServer(t, bin, `initdb --no-sync -U postgres -A trust; echo 'fsync = off' >>data/postgresql.conf`)}
	p.content = p.primary.sql("SET search_path = public;\n" + sample + "CREATE DATABASE copy;\n" + content)
	p.standby = newServer(t, bin, `from='host=`+p.primary.dir+` user=postgres'; pg_basebackup -d "$from" -D data --no-sync --checkpoint fast
touch data/standby.signal; echo "primary_conninfo = '$from'" >>data/postgresql.conf`)
	return p
}

// mirror gives the standby the primary's settings.
func (p *pair) mirror() {
	text, err := os.ReadFile(p.primary.settingsFile())
	if err != nil {
		p.primary.t.Fatal(err)
	}
	p.standby.load(text)
}

// check tends both servers, and dumps and restores the sample.
func (p *pair) check() error {
	return errors.Join(p.checkPrimary(), p.standby.inRole(failover.Standby, func(*tend.Server) error { return nil }))
}

func (p *pair) checkPrimary() error {
	survey := func(node *tend.Server) error {
		out, err := node.Obey(context.Background(), &failover.Request{Order: failover.Order{Action: failover.Survey}})
		if err == nil && !slices.Contains(out.Unreplicated, "the rows of the unlogged table postgres.public.u") {
			return fmt.Errorf("the survey has found %q", out.Unreplicated)
		}
		return err
	}
	copied, err := p.primary.shell(postgres.Login()+postgres.DumpEncoding+`pg_dump --format=custom --no-sync --file dump
pg_restore --exit-on-error --clean --if-exists --dbname copy dump
sql -d copy -c "$1"`, content)
	if err == nil && copied != p.content {
		err = fmt.Errorf("the copy has %s, and the original %s", copied, p.content)
	}
	return errors.Join(err, p.primary.inRole(failover.Primary, survey))
}
