package faults

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/tier"
)

// admin runs statements as the superuser.
func (p *paired) admin(database string, statements ...string) string {
	p.t.Helper()
	args := []string{"db", "shell", "-admin", database, "--", "-XqAt", "-v", "ON_ERROR_STOP=1"}
	for _, sql := range statements {
		args = append(args, "-c", sql)
	}
	return strings.TrimSpace(p.cli(args...))
}

// intrusiveSettings would each disturb a session of the node, a dump or a restore.
var intrusiveSettings = []string{
	"default_transaction_isolation = serializable", "default_transaction_read_only = on", "statement_timeout = 1", "lock_timeout = 1",
	"idle_session_timeout = 1", "idle_in_transaction_session_timeout = 1", "session_preload_libraries = missing", "temp_file_limit = 0",
	"standard_conforming_strings = off", "default_tablespace = pg_global", "client_encoding = LATIN1", "search_path = missing",
	"password_encryption = md5", "recovery_min_apply_delay = '1h'", "recovery_target = immediate",
}

// TestPairWithIntrusiveSettings has a pair dump, restore, switch and take over, although no other session could do anything.
func TestPairWithIntrusiveSettings(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	j := newPairedOn(t, func(*paired, *Agent) {})
	const words = `é雪\`
	j.sql("shop-db", `CREATE TABLE t AS SELECT '`+words+`' AS words`)
	var statements []string
	for _, setting := range intrusiveSettings {
		statements = append(statements, "ALTER SYSTEM SET "+setting)
	}
	j.admin("shop-db", append(statements, "SELECT pg_reload_conf()")...)
	hasRow := func(when string) {
		t.Helper()
		if got := j.admin("shop-db", "SET client_encoding = UTF8", "SELECT words FROM public.t"); got != words {
			t.Fatalf("%s, the table has %q", when, got)
		}
	}

	dump := filepath.Join(t.TempDir(), "dump")
	j.cli("db", "dump", "shop-db", dump)
	j.admin("shop-db", "DELETE FROM public.t")
	j.cli("db", "restore", "-yes", "shop-db", dump)
	hasRow("after a restore")

	j.cli("db", "switch", "shop-db")
	primary, standby, err := j.inSync()
	j.must(err)
	hasRow("after a switch")

	boot := j.cutPower(primary)
	j.poll("the replica takes over, and serves", 2*Patience, func() error {
		out, err := standby.CLI("db", "shell", "-token", standby.API.Config().Token, "-admin", "shop-db", "--", "-XqAtc", "SELECT pg_is_in_recovery()")
		return errors.Join(err, errorIf(strings.TrimSpace(out) != "f", out))
	})
	boot()
	j.poll("a new replica is in sync", 6*Patience, func() error {
		now, _, err := j.inSync()
		return errors.Join(err, errorIf(now != standby, "the primary is elsewhere"))
	})
	hasRow("after a takeover")
}

// TestAServerWithBadSettings tries to stop a server that could not start again, and then has it crash.
func TestAServerWithBadSettings(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	p := newPairedSite(t, plainClient)
	a := p.newMachine()
	p.setUp(a, "")
	p.eventually("image", "load", must(dbimages.Archive("postgres")))
	p.cli("db", "create", "postgres", "-name", "books", "-image", dbimages.Name("postgres"))
	p.admin("books", "ALTER SYSTEM SET max_connections = 33")
	p.cli("job", "restart", "books")
	p.admin("books", "ALTER SYSTEM SET shared_preload_libraries = 'pg_stat_statements,auto_explain'")
	for _, args := range [][]string{{"job", "restart", "books"}, {"set", "books", "-memory", "600m"}} {
		if out, err := a.CLI(args...); err == nil || !strings.Contains(out, `"pg_stat_statements,auto_explain"`) {
			t.Fatalf("%v does not stop at the setting: %s", args, out)
		}
	}

	_, _ = a.CLI("db", "shell", "-admin", "books", "--", "-c", `\! kill -KILL $(head -n 1 "$PGDATA/postmaster.pid")`) // it ends with the container
	p.poll("an alert names the setting", 2*Patience, func() error {
		out, _ := a.CLI("alert", "list", "-json")
		return errorIf(!strings.Contains(out, "settings_rejected") || !strings.Contains(out, "shared_preload_libraries"), out)
	})
	warnings := func() string { return fmt.Sprint(must(p.database("books")).Warnings) }
	if got := p.admin("books", "SHOW max_connections"); got != "33" || !strings.Contains(warnings(), "shared_preload_libraries") {
		t.Errorf("max_connections is %s, and db list says %s", got, warnings())
	}

	p.admin("books", "ALTER SYSTEM SET shared_preload_libraries = pg_stat_statements, auto_explain")
	p.cli("job", "restart", "books")
	if got := p.admin("books", "SHOW shared_preload_libraries"); !strings.Contains(got, "auto_explain") || strings.Contains(warnings(), "last good") {
		t.Errorf("the libraries are %q, and db list says %s", got, warnings())
	}
}
