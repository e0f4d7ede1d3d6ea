package dumpfile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

const (
	name  = `(?:"(?:[^"]|"")+"|[\pL_][\pL\d_$]*)`
	names = name + `(?:\s*,\s*` + name + `)*`
	// skip passes over text, but never into a quoted name or a string.
	skip = `(?:"[^"]*"|'[^']*'|[^"'])*?`
	// asLoader follows whatever changes the session's role.
	asLoader = " SET ROLE " + Loader + ";"
)

// A dump loads with an empty search path, and its names mean other functions and operators with any other. But the functions of its
// generated columns, checks and indexes may rely on the usual path, so those that set nothing get that for the time of the load.
// The catalog is written directly, which fires no event trigger. The languages 12 and 13 are internal and C.
const (
	lentPath = `'{"search_path=public, steppe_load"}'`
	lendPath = `UPDATE pg_catalog.pg_proc SET proconfig = ` + lentPath + ` WHERE proconfig IS NULL AND oid >= 16384 AND prolang NOT IN (12, 13)`
	// TakePathBack must follow the load of each database.
	TakePathBack = `UPDATE pg_catalog.pg_proc SET proconfig = NULL WHERE proconfig = ` + lentPath
)

// rule says what becomes of a statement. The groups "role", "owner" and "database" of its pattern become variables first.
type rule struct {
	pattern string
	apply   func(p *Postgres, s *statement) (string, error)
}

// statement is one that a rule has matched, with the roles and the database that it names.
type statement struct {
	text     string
	roles    []*role
	database *database
}

// rules are tried in order. A space in a pattern stands for any white space.
var rules = []rule{
	{`SET standard_conforming_strings\b`, func(p *Postgres, s *statement) (string, error) {
		p.split.escapes = strings.Contains(strings.ToLower(s.text), "off")
		return s.text, nil
	}},
	// Older versions lack transaction_timeout, which the session of a restore has turned off.
	// With row_security off, a materialized view could not be filled from a table whose policies are forced.
	{`SET (transaction_timeout|default_tablespace|row_security)\b`, drop},
	{`(RESET (SESSION AUTHORIZATION|ROLE|ALL)|SET SESSION AUTHORIZATION DEFAULT)\b`, func(_ *Postgres, s *statement) (string, error) {
		return s.text + asLoader, nil
	}},
	{`SET SESSION AUTHORIZATION (?P<owner>'[^']+'|` + name + `)`, func(p *Postgres, s *statement) (string, error) {
		p.lends = false // that needs a superuser
		return s.text + " SET search_path = public;", nil
	}},
	{`SELECT pg_catalog\.set_config\('search_path', ''`, func(p *Postgres, s *statement) (string, error) {
		p.lends = true
		return s.text + " " + lendPath + ";", nil
	}},
	{`(SET|BEGIN|COMMIT|SELECT pg_catalog\.set_config)\b`, keep},
	{`COPY ` + skip + ` FROM stdin\b`, func(p *Postgres, s *statement) (string, error) {
		p.split.copying = true
		return fill(p, s)
	}},
	{`UPDATE pg_catalog\.pg_database SET datistemplate\b|DROP (DATABASE|ROLE|USER|GROUP|TABLESPACE) (IF EXISTS )?` + name + `( WITH \(FORCE\))?\s*;`, drop},
	{`COPY\b|ALTER SYSTEM\b|(REASSIGN|DROP) OWNED\b|ALTER (DATABASE|ROLE|USER) ` + name + ` RENAME\b|` +
		`(UPDATE|DELETE FROM|INSERT INTO) (pg_catalog\.)?pg_(authid|database|auth_members)\b|` +
		`DO\b.*((ALTER|DROP) (ROLE|USER|DATABASE)\b|dblink)|SELECT (\S+\.)?dblink`, forbid},
	{`(CREATE|ALTER|COMMENT ON|(GRANT|REVOKE) [\w, ]+ ON) TABLESPACE\b`, leave("tablespaces")},
	{`(CREATE|ALTER|COMMENT ON) SUBSCRIPTION\b`, leave("subscriptions")},
	// People freeze a database like this before they move it.
	{`ALTER DATABASE ` + name + ` SET "?default_transaction_read_only\b`, leave("settings that make a database read-only")},

	{`CREATE DATABASE (?P<database>` + name + `)`, createDatabase},
	{`ALTER DATABASE (?P<database>` + name + `) OWNER TO (?P<role>` + name + `)`, func(_ *Postgres, s *statement) (string, error) {
		if len(s.roles) > 0 {
			s.database.owner = s.roles[0]
		}
		return "", nil
	}},
	{`(ALTER|COMMENT ON|SECURITY LABEL ` + skip + `ON) DATABASE (?P<database>` + name + `)`, share},
	{`(GRANT|REVOKE) [\w, ]+ ON DATABASE (?P<database>` + name + `) (TO|FROM) (?P<role>` + names + `)`, share},
	{`(CREATE|ALTER) USER MAPPING (IF NOT EXISTS )?FOR (?P<role>` + name + `)`, fill},
	{`CREATE (ROLE|USER|GROUP) (?P<role>` + name + `)`, createRole},
	{`ALTER (ROLE|USER) (?P<role>` + name + `) (IN DATABASE (?P<database>` + name + `) )?(RE)?SET\b`, share},
	{`(ALTER (ROLE|USER|GROUP)|(COMMENT|SECURITY LABEL ` + skip + `) ?ON ROLE) (?P<role>` + name + `)`, shareIfNew},
	{`(GRANT|REVOKE) ` + skip + ` ON PARAMETER ` + skip + ` (TO|FROM) (?P<role>` + names + `)`, share},
	{`(GRANT|REVOKE) ` + skip + ` ON ` + skip + ` (TO|FROM) (?P<role>` + names + `)`, fill},
	{`(GRANT|REVOKE) (?P<role>` + names + `) (TO|FROM) (?P<role>` + names + `)`, shareMembership},

	// With --clean, a dump first removes what a new database does not have.
	{`DROP\b|SELECT pg_catalog\.lo_unlink\b|ALTER (FOREIGN )?TABLE ` + skip + ` DROP\b`, func(p *Postgres, s *statement) (string, error) {
		if p.current == nil || !p.current.filled {
			return "", nil
		}
		return s.text, nil
	}},
	{`ALTER (FOREIGN )?TABLE ` + skip + ` SET \([^()]*\bpg_attver=\d+[^()]*\)\s*;`, dropColumnVersion},
	{`CREATE SCHEMA "?public"?\s*;`, func(*Postgres, *statement) (string, error) { return "CREATE SCHEMA IF NOT EXISTS public;", nil }},
	{`CREATE SCHEMA (` + name + ` )?AUTHORIZATION (?P<owner>` + name + `)`, fill},
	{`CREATE EXTENSION (IF NOT EXISTS )?"?timescaledb\b`, createTimescale},
	{`CREATE EXTENSION\b`, createExtension},
	{`CREATE (OR REPLACE )?FUNCTION\b`, func(p *Postgres, s *statement) (string, error) {
		if p.lends && len(s.text) < maxStatementBytes && strings.HasSuffix(s.text, ";") && !parsedBody().MatchString(s.text) {
			s.text += " " + lendPath + " AND oid = (SELECT pg_catalog.max(oid) FROM pg_catalog.pg_proc);"
		}
		return fill(p, s)
	}},
	{`CREATE (UNLOGGED )?TABLE\b`, func(p *Postgres, s *statement) (string, error) {
		p.here().hasTables = true
		return fill(p, s)
	}},
	// Only superusers can own these.
	{`CREATE (EVENT TRIGGER|FOREIGN DATA WRAPPER)\b`, func(_ *Postgres, s *statement) (string, error) { return "RESET ROLE; " + s.text + asLoader, nil }},
	{`ALTER (EVENT TRIGGER|FOREIGN DATA WRAPPER) ` + name + ` OWNER TO\b`, drop},
	{`ALTER DEFAULT PRIVILEGES (FOR ROLE (?P<role>` + names + `))?` + skip + ` (TO|FROM) (?P<role>` + names + `)`, fill},
	{`ALTER ` + skip + ` OWNER TO (?P<owner>` + name + `)\s*;`, fill},
	{`CREATE POLICY ` + name + ` ON ` + name + `(\.` + name + `)?( AS \w+)?( FOR \w+)? TO (?P<role>` + names + `)`, fill},
}

var patterns = sync.OnceValue(func() (all []*regexp.Regexp) {
	spaces := strings.NewReplacer(`[\w, ]`, `[\w,\s]`, ` ?`, `\s*`, ` `, `\s+`)
	for _, r := range rules {
		all = append(all, regexp.MustCompile(`(?is)^(?:`+spaces.Replace(r.pattern)+`)`))
	}
	return all
})

// parsedBody begins a function whose names are bound when it is created.
var parsedBody = lazy.Regexp(`(?i)\bBEGIN\s+ATOMIC\b`)

var oneName = lazy.Regexp(`'[^']+'|` + name)

// apply returns what the first matching rule makes of a statement.
func (p *Postgres) apply(text string) (string, error) {
	if strings.HasPrefix(text, "INSERT INTO public.") || strings.HasPrefix(text, "SELECT pg_catalog.lowrite") { // the bulk of some dumps
		return fill(p, &statement{text: text})
	}
	for i, pattern := range patterns() {
		at := pattern.FindStringSubmatchIndex(text)
		if at == nil {
			continue
		}
		s, done := &statement{}, 0
		for group, kind := range pattern.SubexpNames() {
			if from, to := at[2*group], at[2*group+1]; kind != "" && from >= 0 {
				s.text += text[done:from] + oneName().ReplaceAllStringFunc(text[from:to], func(name string) string { return p.variable(s, kind, name) })
				done = to
			}
		}
		s.text += text[done:]
		return rules[i].apply(p, s)
	}
	return fill(p, &statement{text: text})
}

// variable notes a name in a statement, and returns what stands for it.
func (p *Postgres) variable(s *statement, kind, quoted string) string {
	name := unquote(quoted)
	if kind == "database" {
		s.database = p.database(name)
		return fmt.Sprintf(`:"steppe_database_%d"`, s.database.number)
	}
	keyword := quoted[0] != '"' && slices.Contains([]string{"all", "current_user", "current_role", "session_user"}, name)
	if keyword || name == "public" || strings.HasPrefix(name, "pg_") {
		return quoted
	}
	r := p.role(name)
	s.roles = append(s.roles, r)
	if kind == "owner" {
		p.here().owners[r] = true
	}
	return fmt.Sprintf(`:"steppe_role_%d"`, r.number)
}

func unquote(name string) string {
	if quote := name[:1]; quote == `"` || quote == `'` {
		return strings.ReplaceAll(name[1:len(name)-1], quote+quote, quote)
	}
	return strings.Map(func(r rune) rune { // PostgreSQL folds only these
		if r >= 'A' && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, name)
}

func keep(_ *Postgres, s *statement) (string, error) { return s.text, nil }

func drop(*Postgres, *statement) (string, error) { return "", nil }

// fill keeps a statement that adds to the present database.
func fill(p *Postgres, s *statement) (string, error) {
	p.here().filled = true
	return s.text, nil
}

func forbid(p *Postgres, s *statement) (string, error) {
	return "", refuse("the statement %s at line %d of the dump would reach beyond the dump's own data: remove it, and run it in steppe db shell -admin",
		strings.ToUpper(oneName().FindString(s.text)), p.split.line)
}

// leave drops the statements about something that belongs to the dump's own server.
func leave(what string) func(*Postgres, *statement) (string, error) {
	return func(p *Postgres, _ *statement) (string, error) {
		seq.AddOnce(&p.left, what)
		return "", nil
	}
}

func share(p *Postgres, s *statement) (string, error) {
	fmt.Fprintln(&p.Shared, s.text)
	return "", nil
}

var columnVersion = lazy.Regexp(`pg_attver=\d+, |, pg_attver=\d+`)

// dropColumnVersion removes an option that some servers, such as Debian's 15.20, keep on each column for themselves. Only their own
// pg_dump knows to leave it out, and other servers refuse it.
func dropColumnVersion(p *Postgres, s *statement) (string, error) {
	if !columnVersion().MatchString(s.text) {
		return "", nil
	}
	s.text = columnVersion().ReplaceAllString(s.text, "")
	return fill(p, s)
}

// shareIfNew leaves the roles that exist as they are, and so their passwords.
func shareIfNew(p *Postgres, s *statement) (string, error) {
	if len(s.roles) == 0 {
		return "", nil
	}
	r := s.roles[0]
	for _, word := range oneName().FindAllString(s.text, -1) {
		r.login = r.login || strings.EqualFold(word, "login")
		r.superuser = r.superuser || strings.EqualFold(word, "superuser")
	}
	fmt.Fprintf(&p.Shared, "\\if :steppe_new_%d\n%s\n\\endif\n", r.number, s.text)
	return "", nil
}

var (
	createRoleWords = lazy.Regexp(`(?i)^CREATE\s+(\w+)\s+(:"\w+")`)
	grantedBy       = lazy.Regexp(`(?i)\s+GRANTED\s+BY\s+(` + name + `)`)
	withAdmin       = lazy.Regexp(`(?i)\bADMIN\b`)
	databaseOption  = lazy.Regexp(`(?i)\b(ENCODING|LOCALE|LOCALE_PROVIDER|LC_COLLATE|LC_CTYPE|ICU_LOCALE|ICU_RULES|BUILTIN_LOCALE)\b\s*=?\s*('[^'\\]*'|\w+)`)
)

// createRole only sets the attributes, because the role is made before the load.
func createRole(p *Postgres, s *statement) (string, error) {
	if len(s.roles) == 0 {
		return "", nil
	}
	s.roles[0].defined = true
	words := createRoleWords().FindStringSubmatch(s.text)
	login := ""
	if strings.EqualFold(words[1], "user") {
		login = " LOGIN"
	}
	s.text = "ALTER ROLE " + words[2] + login + s.text[len(words[0]):]
	return shareIfNew(p, s)
}

// shareMembership allows for two roles that have become one. It keeps a grantor who may grant the role here, because since version 16
// the grants of different grantors have their own options, and add up.
func shareMembership(p *Postgres, s *statement) (string, error) {
	whole, grantor := s.text, grantedBy().FindStringSubmatch(s.text)
	s.text = grantedBy().ReplaceAllString(s.text, "")
	if len(s.roles) != 2 {
		return share(p, s)
	}
	variable := func(r *role) string { return fmt.Sprintf(":'steppe_role_%d'", r.number) }
	granted, member, may := variable(s.roles[0]), variable(s.roles[1]), "false"
	if at := slices.IndexFunc(p.roles, func(r *role) bool { return grantor != nil && r.name == unquote(grantor[1]) }); at >= 0 {
		by := p.roles[at]
		whole = grantedBy().ReplaceAllLiteralString(whole, fmt.Sprintf(` GRANTED BY :"steppe_role_%d"`, by.number))
		may = fmt.Sprintf("EXISTS (SELECT FROM pg_auth_members WHERE admin_option AND pg_get_userbyid(roleid) = %s AND pg_get_userbyid(member) = %s)",
			granted, variable(by))
		if withAdmin().MatchString(s.text) { // nobody can give that to themselves
			may += " AND " + member + " <> " + variable(by)
		}
	}
	s.text = fmt.Sprintf("SELECT %s = %s AS steppe_same, %s AS steppe_may \\gset\n\\if :steppe_same\n\\elif :steppe_may\n%s\n\\else\n%s\n\\endif",
		granted, member, may, whole, s.text)
	return share(p, s)
}

func createDatabase(_ *Postgres, s *statement) (string, error) {
	s.database.described = true
	s.database.options = strings.Join(databaseOption().FindAllString(s.text, -1), " ")
	return "", nil
}

func createExtension(p *Postgres, s *statement) (string, error) {
	p.here().extended = true
	s.text = AsUserIfAllowed(s.text)
	if p.lends {
		s.text += " " + lendPath + ";"
	}
	return fill(p, s)
}

// createTimescale keeps TimescaleDB from acting on the statements that restore its own tables and catalog. The loader ends that mode.
func createTimescale(p *Postgres, s *statement) (string, error) {
	const suspend = ` DO $steppe$ BEGIN EXECUTE (SELECT pg_catalog.format('SELECT %s.timescaledb_pre_restore()', extnamespace::pg_catalog.regnamespace)` +
		` FROM pg_catalog.pg_extension WHERE extname = 'timescaledb'); END $steppe$;`
	text, err := createExtension(p, s)
	return text + suspend, err
}

// AsUserIfAllowed lets the apps own an extension if they could have created it, since a dump does not tell who did.
func AsUserIfAllowed(statement string) string {
	const attempt = `SET ROLE :"steppe_user"; DO $steppe$ BEGIN %s EXCEPTION WHEN insufficient_privilege THEN RESET ROLE; %[1]s END $steppe$;`
	return fmt.Sprintf(attempt, statement) + asLoader
}
