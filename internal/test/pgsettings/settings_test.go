package pgsettings

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/postgres/tend"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// newestVersion is the last that Steppe is known to work with.
const newestVersion = 18

// cameLate is in some minor releases before version 17, and not in others, so no login can name it there. It then keeps a materialized
// view of a view from being restored.
const cameLate = "restrict_nonsystem_relation_kind"

// unusual has values for the settings for which the choice of unusualValues is refused, or does too little.
var unusual = map[string]string{
	"client_encoding": "LATIN1", "DateStyle": "SQL, DMY", "TimeZone": "Pacific/Chatham", "log_timezone": "Pacific/Chatham",
	"timezone_abbreviations": "Australia", "default_text_search_config": "pg_catalog.simple", "default_tablespace": "pg_global",
	"temp_tablespaces": "pg_default", "default_table_access_method": "heap", "createrole_self_grant": "set", "log_destination": "csvlog",
	"lc_messages": "C", "lc_monetary": "C", "lc_numeric": "C", "lc_time": "C", "wal_consistency_checking": "all",
	"restrict_nonsystem_relation_kind": "view", "debug_io_direct": "wal", "log_connections": "on", "extra_float_digits": "-15",
	"recovery_target": "immediate", "recovery_target_lsn": "FF/0", "recovery_target_time": "2100-01-01 00:00:00+00",
	"recovery_target_timeline": "current", "recovery_target_xid": "99999", "primary_conninfo": "host=/missing", "temp_file_limit": "0",
	"synchronized_standby_slots": "", "commit_timestamp_buffers": "16", "subtransaction_buffers": "16", "transaction_buffers": "16",
	"vacuum_buffer_usage_limit": "128",
	"transaction_timeout":       "10s", // it also limits the login itself, before any setting of the session counts
	// The builds of conda-forge take no other values.
	"huge_page_size": "0", "debug_discard_caches": "0",
}

// setting is a row of pg_settings.
type setting struct{ name, context, kind, value, least, choices string }

func (s *server) settings() (all []setting) {
	// The session's own settings hide the defaults, so it asks for those that were built in.
	rows := s.sql(`SELECT name, context, vartype, CASE source WHEN 'client' THEN boot_val ELSE reset_val END, min_val, array_to_string(enumvals, ',')
FROM pg_settings WHERE context <> 'internal' ORDER BY name`)
	for row := range strings.SplitSeq(rows, "\n") {
		f := strings.Split(row, "|")
		all = append(all, setting{f[0], f[1], f[2], f[3], f[4], f[5]})
	}
	return all
}

// unusualValues chooses the opposite, both ends of a list, the least positive number, or a name that leads nowhere.
func (s setting) unusualValues() []string {
	if value, known := unusual[s.name]; known {
		return []string{value}
	}
	switch s.kind {
	case "bool":
		return []string{map[string]string{"on": "off", "off": "on"}[s.value]}
	case "enum":
		others := slices.DeleteFunc(strings.Split(s.choices, ","), func(choice string) bool { return choice == s.value })
		if len(others) == 0 {
			return nil
		}
		return slices.Compact([]string{others[0], others[len(others)-1]})
	case "string":
		return []string{"missing"}
	}
	if least, _ := strconv.ParseFloat(s.least, 64); least > 0 || s.value == "1" {
		return []string{s.least}
	}
	return []string{"1"}
}

// isFixed reports whether the server has refused a setting whatever its value is.
func isFixed(err error) bool {
	return slices.ContainsFunc([]string{"cannot be changed", "not supported by this build", "not supported on this platform"}, func(words string) bool {
		return strings.Contains(err.Error(), words)
	})
}

// checkList compares Steppe's list with a version's settings.
func checkList(t *testing.T, s *server) {
	major, _ := strconv.Atoi(s.must("cat data/PG_VERSION"))
	all := s.settings()
	for _, own := range postgres.SessionSettings() {
		has := own.Name == "role" || slices.ContainsFunc(all, func(s setting) bool { return s.name == own.Name }) // pg_settings hides the role
		isWithheld := has && (own.Name == cameLate || own.Name == "password_encryption")
		if has != (own.Since <= major) && !isWithheld {
			t.Errorf("the list says that %s exists since version %d. Whether version %d has it: %v", own.Name, own.Since, major, has)
		}
	}
}

// debian returns the directory with the programs of the distribution's version.
func debian(t *testing.T) string {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres") // the pattern is valid
	if len(found) == 0 {
		t.Fatal("the package postgresql has installed no server")
	}
	return filepath.Dir(found[len(found)-1])
}

func TestAllListedSettingsAtOnce(t *testing.T) {
	tier.CI(t, "postgresql")
	t.Parallel()
	p := newPair(t, debian(t))
	checkList(t, p.primary)
	major, _ := strconv.Atoi(p.primary.must("cat data/PG_VERSION"))
	p.primary.sql("CREATE ROLE powerless; ALTER DATABASE copy SET role = powerless; ALTER ROLE postgres SET client_encoding = LATIN1")
	for _, s := range p.primary.settings() {
		if slices.ContainsFunc(postgres.SessionSettings(), func(own postgres.Setting) bool { return own.Name == s.name && own.Since <= major }) {
			if err := p.primary.set(s.name, s.unusualValues()[0]); err != nil {
				t.Errorf("%s: %v", s.name, err)
			}
		}
	}
	p.mirror()
	if err := p.check(); err != nil {
		t.Error(err)
	}
}

func TestAServerStartsWithItsLastGoodSettings(t *testing.T) {
	tier.CI(t, "postgresql")
	t.Parallel()
	s := newServer(t, debian(t), "initdb --no-sync -U postgres -A trust")
	restart := func(name, value string, rejected ...string) {
		t.Helper()
		if err := s.set(name, value); err != nil {
			t.Fatal(err)
		}
		if failure := s.trySettings(); (failure != "") != (len(rejected) > 0) {
			t.Errorf("the trial of %s says %q", name, failure)
		}
		if got, err := s.restart(); err != nil || !slices.Equal(got, rejected) {
			t.Fatalf("after a change of %s, these are rejected: %q, %v", name, got, err)
		}
		if got := s.sql("SHOW max_connections"); got != "33" {
			t.Errorf("after a change of %s, max_connections is %s", name, got)
		}
	}
	restart("max_connections", "33")
	restart("shared_preload_libraries", "pg_stat_statements,auto_explain", "shared_preload_libraries")
	if got, err := s.restart(); err != nil || len(got) != 1 {
		t.Errorf("a restart that mends nothing says that these are rejected: %q, %v", got, err)
	}
	restart("port", "5433", "port")
	restart("shared_preload_libraries", "pg_stat_statements")
}

func TestATrialLoadsTheLibrariesOfSessions(t *testing.T) {
	tier.CI(t, "postgresql")
	t.Parallel()
	s := newServer(t, debian(t), "initdb --no-sync -U postgres -A trust")
	for _, c := range []struct {
		name, value string
		fails       bool
	}{
		{"session_preload_libraries", "missing", true},
		{"session_preload_libraries", "auto_explain", false},
		{"local_preload_libraries", "missing", true},
	} {
		if err := s.set(c.name, c.value); err != nil {
			t.Fatal(err)
		}
		if failure := s.trySettings(); strings.Contains(failure, c.name) != c.fails || !c.fails && failure != "" {
			t.Errorf("the trial of %s = %s says %q", c.name, c.value, failure)
		}
	}
}

func TestASubscriptionIsAsynchronous(t *testing.T) {
	tier.CI(t, "postgresql")
	t.Parallel()
	s := newServer(t, debian(t), "initdb --no-sync -U postgres -A trust")
	s.sql("CREATE SUBSCRIPTION s CONNECTION 'host=/missing' PUBLICATION p WITH (connect = false); ALTER SUBSCRIPTION s ENABLE")
	for _, commit := range []string{"off", "on"} {
		s.sql("ALTER SUBSCRIPTION s SET (synchronous_commit = '" + commit + "')")
		err := s.inRole(failover.Primary, func(node *tend.Server) error {
			if r := node.Report(); r.Asynchronous != (commit == "off") {
				return fmt.Errorf("with synchronous_commit %s, the node reports %+v", commit, r)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// TestEverySetting gives each setting of each version an unusual value in turn. The servers are those of conda-forge.
func TestEverySetting(t *testing.T) {
	tier.Rotating(t)
	for major := postgres.MinVersion; major <= newestVersion; major++ {
		t.Run(fmt.Sprint(major), func(t *testing.T) {
			t.Parallel()
			prefix := filepath.Join(openDir(t), "programs")
			tier.Run(t, "micromamba", "create", "-qy", "-p", prefix, "-c", "conda-forge", fmt.Sprint("postgresql=", major))
			p := newPair(t, filepath.Join(prefix, "bin"))
			checkList(t, p.primary)
			all := slices.DeleteFunc(p.primary.settings(), func(s setting) bool { return s.name == cameLate && major < 17 })
			needsRestart := func(s setting) bool { return s.context == "postmaster" || s.name == "db_user_namespace" } // which locks all out
			p.tryEach(slices.DeleteFunc(slices.Clone(all), needsRestart), p.checkAfterReload)
			p.standby.must("pg_ctl stop -m immediate") // it cannot follow a primary with higher limits before its node restarts it
			p.tryEach(seq.Select(all, needsRestart), p.checkAfterRestart)
			t.Logf("%d settings were tried", len(all))
		})
	}
}

// tryEach gives one setting after the other its unusual values, and names those with which check fails.
func (p *pair) tryEach(all []setting, check func() error) {
	for _, s := range all {
		for _, value := range s.unusualValues() {
			err := p.primary.set(s.name, value)
			if err == nil {
				err = check()
			}
			if err != nil && !isFixed(err) {
				p.primary.t.Errorf("%s = %s: %v", s.name, value, err)
			}
			p.primary.load(nil)
		}
	}
}

func (p *pair) checkAfterReload() error {
	p.mirror()
	return p.check()
}

func (p *pair) checkAfterRestart() error {
	failure := p.primary.trySettings()
	rejected, err := p.primary.restart()
	switch {
	case err != nil:
		return fmt.Errorf("the server stays down: %w", err)
	case failure != "" && len(rejected) == 0:
		return fmt.Errorf("the server starts, although %s", failure)
	case failure == "" && len(rejected) > 0:
		p.primary.t.Logf("%v passes the trial, and is rejected at the start", rejected)
	}
	return p.checkPrimary()
}
