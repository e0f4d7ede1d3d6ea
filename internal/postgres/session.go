package postgres

import (
	"fmt"
	"strings"
)

// Setting is a value that Steppe's own sessions have, whatever the defaults of the server, the database and the role are.
type Setting struct {
	Name, Value string
	// Since is the first major version that gets the setting, if that is 10 or later. One that lacks it refuses a login that names it.
	Since int
}

// SessionSettings returns the settings that could disturb a session of a node, a dump or a restore. They are sent with the login,
// because a time limit or a missing library ends a session before its first statement. TestEverySetting of internal/test/pgsettings
// tries all others.
func SessionSettings() []Setting {
	return []Setting{
		// What ends a session, or keeps it from beginning.
		{"statement_timeout", "0", 0},
		{"lock_timeout", "0", 0},
		{"idle_in_transaction_session_timeout", "0", 0},
		{"idle_session_timeout", "0", 14},
		{"transaction_timeout", "0", 17},
		{"exit_on_error", "off", 0},
		{"temp_file_limit", "-1", 0},
		{"session_preload_libraries", "", 0},
		{"local_preload_libraries", "", 0},
		{"post_auth_delay", "0", 0},
		{"jit", "off", 11},

		// What a session may do. A standby refuses every serializable query.
		{"role", "none", 0},
		{"default_transaction_isolation", "read committed", 0},
		{"default_transaction_read_only", "off", 0},
		{"row_security", "on", 0},
		{"session_replication_role", "origin", 0},
		{"restrict_nonsystem_relation_kind", "", 17},

		// What a statement means, and how its result is written.
		{"search_path", "pg_catalog", 0},
		{"standard_conforming_strings", "on", 0},
		{"backslash_quote", "safe_encoding", 0},
		{"array_nulls", "on", 0},
		{"transform_null_equals", "off", 0},
		{"quote_all_identifiers", "off", 0},
		{"DateStyle", "ISO", 0},
		{"IntervalStyle", "postgres", 0},
		{"bytea_output", "hex", 0},
		{"xmloption", "content", 0},
		{"default_tablespace", "", 0},
		{"default_table_access_method", "heap", 12},
		{"client_min_messages", "error", 0},
		{"lc_messages", "C", 0},
		// From version 14 on, the image's rules admit no password that is stored as MD5. Earlier ones admit both kinds.
		{"password_encryption", "scram-sha-256", 14},

		// Statements stay out of the server's log, because some have passwords, and some are repeated four times a second.
		{"log_statement", "none", 0},
		{"log_duration", "off", 0},
		{"log_min_duration_statement", "-1", 0},
		{"log_min_duration_sample", "-1", 13},
		{"log_transaction_sample_rate", "0", 12},
		{"log_min_error_statement", "panic", 0},
		{"debug_print_parse", "off", 0},
		{"debug_print_rewritten", "off", 0},
		{"debug_print_plan", "off", 0},
	}
}

// FindVersion is a line of a shell script in a database's container, which sets major to the server's version. The job's version will not
// do, because its image may have another.
const FindVersion = "major=$(postgres -V) || true; major=${major#*) }; major=${major%%[!0-9]*}\n"

// ExportSettings returns lines of a shell script in a database's container. They give PostgreSQL's clients the SessionSettings that
// its version has, and then further ones of the form NAME=VALUE.
func ExportSettings(further ...string) string {
	var script, always strings.Builder
	script.WriteString(FindVersion)
	var newer []string
	for _, s := range SessionSettings() {
		option := " -c " + s.Name + "=" + strings.ReplaceAll(s.Value, " ", `\ `)
		if s.Since == 0 {
			always.WriteString(option)
		} else {
			newer = append(newer, fmt.Sprintf("[ \"${major:-0}\" -lt %d ] || PGOPTIONS=\"$PGOPTIONS%s\"\n", s.Since, option))
		}
	}
	for _, setting := range further {
		always.WriteString(" -c " + setting)
	}
	fmt.Fprintf(&script, "export PGCLIENTENCODING=UTF8 PGOPTIONS='%s'\n%s", always.String(), strings.Join(newer, ""))
	return script.String()
}

// DumpEncoding follows ExportSettings, and precedes a dump. Text in another encoding may have no form in UTF-8, so if the server has
// such a database, each is dumped in its own.
const DumpEncoding = `[ "$(psql -XwAt -c "SELECT bool_and(encoding = pg_char_to_encoding('UTF8')) FROM pg_database")" = t ] || unset PGCLIENTENCODING
`
