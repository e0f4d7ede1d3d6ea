package dumpfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const complete = "\n-- PostgreSQL database dump complete\n"

// rewrite returns what becomes of a dump, without its first and last command.
func rewrite(p *Postgres, dump string) (string, error) {
	file, err := Open(strings.NewReader(dump), "postgres")
	if err != nil {
		return "", err
	}
	var out strings.Builder
	err = p.Rewrite(&out, file.Reader)
	_, text, _ := strings.Cut(strings.TrimSuffix(out.String(), commit+"\n"), asLoader)
	return strings.TrimSpace(text), err
}

func TestDataIsNotTakenForStatements(t *testing.T) {
	const bait = "; DROP DATABASE app;\n\\connect app\n"
	for _, dump := range []string{
		"INSERT INTO t VALUES ('it''s" + bait + "\\');",
		"INSERT INTO t VALUES (E'\\'" + bait + "');",
		"INSERT INTO t VALUES ('" + strings.Repeat(bait, maxStatementBytes/10) + "');",
		"CREATE FUNCTION f$a$() AS $_$ $$" + bait + "$_$;",
		`CREATE TABLE "a` + bait + `" (a int /* /* */` + bait + "*/ -- ';\n);",
		"COPY t (a) FROM stdin;\n'" + bait + strings.Repeat("x", bufferBytes) + "\\.\n\\.",
		"COMMENT ON TABLE t IS 'x OWNER TO y;';",
		`ALTER TABLE t ADD CHECK (a <> ' OWNER TO y;');`,
		"SET standard_conforming_strings = off;\nINSERT INTO t VALUES ('\\'" + bait + "');",
	} {
		if got, err := rewrite(&Postgres{}, dump+complete); got != dump || err != nil {
			t.Errorf("%.100q has become %.100q: %v", dump, got, err)
		}
	}
}

func TestStatementsStayInTheirDatabase(t *testing.T) {
	for dump, want := range map[string]string{
		"/* a */ drop database if exists app; DROP ROLE app;":             "",
		"ALTER ROLE postgres PASSWORD 'x'; alter\nuser app password 'x';": "",
		"ALTER DATABASE app ALLOW_CONNECTIONS false;":                     "",
		"ALTER TABLE ONLY t DROP CONSTRAINT c; DROP TABLE t;":             "",
		"\\restrict abc\nSET transaction_timeout = 0;":                    "",
		"\\c app": commit + `\connect :steppe_database_1 \\` + asLoader,
		`GRANT ALL ON "a TO b" TO x, PUBLIC, "Y";`: `GRANT ALL ON "a TO b" TO :"steppe_role_0", PUBLIC, :"steppe_role_1";`,
		`\! ls`:                            `refused: line 1 of the dump has the command \!`,
		`\c app postgres elsewhere`:        `refused: line 1 of the dump has the command \c`,
		"SELECT 1\n\\c app\n;":             "refused: line 2 of the dump has a command of psql within",
		"ALTER SYSTEM SET port = 1;":       "refused: the statement ALTER at line 1",
		"COPY t FROM PROGRAM 'ls';":        "refused: the statement COPY",
		"DO 'BEGIN\nALTER ROLE app; END';": "refused: the statement DO",
		"UPDATE pg_authid SET a = NULL;":   "refused: the statement UPDATE",
		"REASSIGN OWNED BY app TO x;":      "refused: the statement REASSIGN",
		"COPY t FROM stdin;\n1":            "refused: the file is not a complete dump",
		"SELECT 'a":                        "refused: the file is not a complete dump",
		"-- PostgreSQL database cluster dump\n-- PostgreSQL database dump": "refused: the file is not a complete dump",
	} {
		text, err := rewrite(&Postgres{}, dump+complete)
		if got := outcome(t, text, err); got != want && (err == nil || want == "" || !strings.HasPrefix(got, want)) {
			t.Errorf("%q has become %q, want %q", dump, got, want)
		}
	}
}

func TestColumnVersionsAreLeftOut(t *testing.T) {
	const alter = "ALTER TABLE ONLY public.t ALTER COLUMN a SET "
	for options, want := range map[string]string{
		"(pg_attver=1);": "", "(pg_attver=1, n_distinct=2);": alter + "(n_distinct=2);", "(n_distinct=2, pg_attver=1);": alter + "(n_distinct=2);",
		"DEFAULT ' SET (pg_attver=1);';": alter + "DEFAULT ' SET (pg_attver=1);';",
	} {
		if got, err := rewrite(&Postgres{}, alter+options+complete); got != want || err != nil {
			t.Errorf("%s has become %q, want %q: %v", options, got, want, err)
		}
	}
}

func TestSuccessorKeepsAllNames(t *testing.T) {
	p := &Postgres{User: "postgres", Database: "postgres", Succeeds: true}
	const dump = "CREATE DATABASE other; ALTER DATABASE other OWNER TO keeper;\n\\connect other\nCREATE TABLE t (); ALTER TABLE t OWNER TO keeper;"
	if _, err := rewrite(p, dump+complete); err != nil {
		t.Fatal(err)
	}
	plan, err := p.Plan(map[string]bool{"postgres": true})
	if err != nil || plan.Foreign || len(plan.Databases) != 2 || plan.Databases[1].Name != "other" || plan.Databases[1].Owner != "keeper" {
		t.Errorf("got %+v and %v, want the database other, of keeper, beside an empty one for the apps", plan, err)
	}
}

func TestSuccessorGivesTheAppsALoginOfTheirOwn(t *testing.T) {
	const dump = "CREATE ROLE postgres; ALTER ROLE postgres WITH SUPERUSER LOGIN; CREATE ROLE keeper; CREATE ROLE clerk;\n" +
		"CREATE DATABASE other; ALTER DATABASE other OWNER TO postgres;\n\\connect other\nCREATE TABLE t (); ALTER TABLE t OWNER TO clerk;\n" +
		"CREATE DATABASE postgres; ALTER DATABASE postgres OWNER TO postgres;\n\\connect postgres\nCREATE TABLE t (); ALTER TABLE t OWNER TO keeper;\n"
	planOf := func(more string) (*Plan, error) {
		p := &Postgres{User: "app", Database: "app", Succeeds: true, Former: "postgres"}
		if _, err := rewrite(p, dump+more+complete); err != nil {
			t.Fatal(err)
		}
		return p.Plan(map[string]bool{"postgres": true, "app": true})
	}
	plan, err := planOf("")
	if err != nil {
		t.Fatal(err)
	}
	if d := plan.Databases; len(d) != 2 || d[0].Name != "app" || d[0].Owner != "app" || d[1].Name != "other" || d[1].Owner != "app" {
		t.Errorf("got the databases %+v, want app and other, both of app", d)
	}
	// If the first were new, it would get the superuser's attributes.
	want := []Role{{Name: "app"}, {Name: "keeper", New: true, Shared: true}, {Name: "clerk", New: true, Shared: true}}
	if !slices.Equal(plan.Roles, want) {
		t.Errorf("got the roles %+v, want %+v", plan.Roles, want)
	}
	for _, taken := range []string{"CREATE ROLE app;", "CREATE DATABASE app;"} {
		if _, err := planOf(taken); err == nil || !strings.Contains(err.Error(), "rename that") {
			t.Errorf("with %s got %v, want a refusal", taken, err)
		}
	}
}

func TestPlan(t *testing.T) {
	of := func(database, owner string, owners ...string) string {
		dump := fmt.Sprintf("CREATE DATABASE %s; ALTER DATABASE %[1]s OWNER TO %s;\n\\connect %[1]s\n", database, owner)
		for _, o := range owners {
			dump += "CREATE TABLE t (); ALTER TABLE t OWNER TO " + o + ";\n"
		}
		return dump
	}
	for name, c := range map[string]struct{ login, dump, want string }{
		"own":                 {"app", of("app", "app", "app", "postgres", "known", "gone"), "app; app postgres known +gone"},
		"from the old form":   {"app", of("postgres", "postgres", "postgres", "known", "gone"), "app; app known* +gone*"},
		"into the old form":   {"postgres", of("app", "app", "app", "postgres"), "postgres; postgres postgres"},
		"Heroku":              {"app", of("d1", "u1", "u1", "postgres") + "GRANT ALL ON t TO heroku;", "app; app app +heroku"},
		"owner owns nothing":  {"app", of("app", "postgres", "shop"), "app; app app"},
		"owners of a cluster": {"app", "CREATE ROLE web; CREATE ROLE dba SUPERUSER;" + of("shop", "postgres", "postgres", "web", "dba"), "app; +web* app app"},
		"plain":               {"app", "ALTER TABLE t OWNER TO shop; ALTER TABLE u OWNER TO known;", "app; app known*"},
		"own plain":           {"app", "ALTER TABLE t OWNER TO app; ALTER TABLE u OWNER TO postgres;", "app; app postgres"},
		"cluster":             {"app", "\\connect template1\n" + of("shop", "shop", "shop") + "\\connect postgres\n", "app - -; app"},
		"old cluster":         {"app", of("queue", "postgres") + of("postgres", "postgres", "postgres"), "app queue; app"},
		"monitored cluster":   {"app", of("crm", "x", "x") + "\\connect postgres\nCREATE EXTENSION e;", "app postgres; app"},
		"ambiguous":           {"app", of("a", "x", "x") + of("b", "x", "x"), "refused: the dump has the databases a, b"},
		"leaves its own":      {"app", "CREATE TABLE t ();\n\\connect app\nCREATE TABLE u ();", "refused: the dump begins in one database"},
		"only roles":          {"app", "-- PostgreSQL database cluster dump\nCREATE ROLE x;", "refused: the dump has only roles"},
	} {
		p := &Postgres{User: c.login, Database: c.login}
		if _, err := rewrite(p, c.dump+complete); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		plan, err := p.Plan(map[string]bool{"postgres": true, c.login: true, "known": true})
		if got := outcome(t, describe(plan), err); got != c.want && (err == nil || !strings.HasPrefix(got, c.want)) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestNewLoginsAreNamed(t *testing.T) {
	p := &Postgres{User: "app", Database: "app"}
	const dump = `CREATE ROLE a; ALTER ROLE a WITH NOSUPERUSER NOLOGIN PASSWORD 'login'; CREATE USER b; CREATE ROLE c; ALTER ROLE c WITH SUPERUSER LOGIN;`
	if _, err := rewrite(p, dump+complete); err != nil {
		t.Fatal(err)
	}
	if plan, err := p.Plan(nil); err != nil || !strings.HasSuffix(plan.Notes[0], "passwords that they had: b, c (a superuser).") {
		t.Errorf("got %+v, %v", plan, err)
	}
}

func TestScriptWithoutCommentsIsToldWhatItLacks(t *testing.T) {
	if _, err := rewrite(&Postgres{}, "CREATE TABLE t ();"); !strings.Contains(fmt.Sprint(err), strings.TrimSpace(complete)) {
		t.Errorf("got %v, want the line to add", err)
	}
}

func TestDatabaseKeepsItsLocale(t *testing.T) {
	const options = "ENCODING = 'UTF8' LOCALE_PROVIDER = icu LOCALE = 'C' ICU_LOCALE = 'de'"
	p := &Postgres{User: "app", Database: "app"}
	if _, err := rewrite(p, "CREATE DATABASE a WITH TEMPLATE = template0 "+options+" TABLESPACE = fast;"+complete); err != nil {
		t.Fatal(err)
	}
	if plan, err := p.Plan(nil); err != nil || plan.Databases[0].Options != options {
		t.Errorf("got %+v, %v", plan, err)
	}
}

// describe lists databases and roles. A new role has a plus, and one whose member the apps become has a star.
func describe(plan *Plan) string {
	if plan == nil {
		return ""
	}
	var databases, roles []string
	for _, d := range plan.Databases {
		databases = append(databases, map[bool]string{true: "-"}[d.Name == ""]+d.Name)
	}
	for _, r := range plan.Roles {
		roles = append(roles, map[bool]string{true: "+"}[r.New]+r.Name+map[bool]string{true: "*"}[r.Shared])
	}
	return strings.Join(databases, " ") + "; " + strings.Join(roles, " ")
}

func TestTemplateStaysOne(t *testing.T) {
	p := &Postgres{}
	got, err := rewrite(p, "UPDATE pg_catalog.pg_database SET datistemplate = false WHERE datname = 'gis';\nALTER DATABASE gis IS_TEMPLATE = true;"+complete)
	if want := "ALTER DATABASE :\"steppe_database_1\" IS_TEMPLATE = true;\n"; got != "" || err != nil || p.Shared.String() != want {
		t.Errorf("the load has %q and the swap %q, want only %q in the swap: %v", got, p.Shared.String(), want, err)
	}
}

func TestTimescaleIsSuspendedOnceCreated(t *testing.T) {
	for extension, want := range map[string]bool{"timescaledb": true, `"timescaledb"`: true, "timescaledb_toolkit": false, "postgis": false} {
		got, err := rewrite(&Postgres{}, "CREATE EXTENSION IF NOT EXISTS "+extension+" WITH SCHEMA public;"+complete)
		_, after, _ := strings.Cut(got, asLoader)
		if err != nil || strings.Contains(after, "timescaledb_pre_restore()") != want || strings.Contains(got, "\n") {
			t.Errorf("the creation of %s has become %q: %v", extension, got, err)
		}
	}
}
