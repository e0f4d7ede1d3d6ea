package dumps

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestLoginOf(t *testing.T) {
	got, err := loginOf("postgres://u:p%2F%20w@[2001:db8::1]:6543/my%20db?sslmode=require&options=-c%20a=b+c\n")
	const want = "PGAPPNAME=steppe db import\nPGCONNECT_TIMEOUT=15\nPGDATABASE=my db\nPGHOST=2001:db8::1\nPGOPTIONS=-c a=b+c\nPGPASSWORD=p/ w\n" +
		"PGPORT=6543\nPGSSLMODE=require\nPGUSER=u\n\n"
	if err != nil || got != want {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
	for _, bad := range []string{
		"", "mysql://u:secret@h/d", "postgres://h/d", "postgres://u:secret@/d", "postgres://u:secret@localhost/d", "postgres://u:secret/x@h/d",
		"postgres://u:1/secret@h/d", "postgres://u:1?secret@h/d", "postgres://u:1#secret@h/d", "postgres://u:secret%@h/d",
		"postgres://u:secret%0APATH=x@h/d", "postgres://u@h/d?passfile=secret", "postgres://u:secret@h/d?sslrootcert=system&sslmode=require",
	} {
		if _, err := loginOf(bad); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: got %v, want a refusal without the password", bad, err)
		}
	}
}

func TestCensus(t *testing.T) {
	original := census{"the table a": {"2 rows", "7"}, "the table b": {"1 rows", "8"}}
	if got := original.differences(census{"the table a": {"2 rows", "1"}, "the table b": {"1 rows", "1"}, "the extension c": {}}); got != "" {
		t.Errorf("got %q for a whole copy", got)
	}
	const want = "the table a has 2 rows, and its copy 0 rows; the copy lacks the table b"
	if got := original.differences(census{"the table a": {Value: "0 rows"}}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if updated := (census{"the table a": {"2 rows", "9"}, "the table b": {"1 rows", "8"}}); updated.digest() == original.digest() {
		t.Error("an update leaves the digest as it was")
	}
}

func TestSystemAuthoritiesAreLentAndCheckTheName(t *testing.T) {
	got, err := loginOf("postgres://u@h/d?sslrootcert=system")
	if want := "PGSSLMODE=verify-full\nPGSSLROOTCERT=" + lentAuthorities + "\n"; err != nil || !strings.Contains(got, want) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}

func TestExcludedNamesAreNoPatterns(t *testing.T) {
	got := exclusion{Schemas: []string{`A*."b`}, Extensions: []string{"uuid-ossp"}}.options()
	if want := []string{`--exclude-schema="A*.""b"`, `--exclude-extension="uuid-ossp"`}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExclusionIsChecked(t *testing.T) {
	source := func(_ context.Context, script string) ([]string, error) {
		if strings.Contains(script, "UNION ALL") {
			return []string{"schema vault", "extension supabase_vault"}, nil
		}
		return nil, nil
	}
	for _, c := range []struct {
		exclusion
		major int
		want  string
	}{
		{exclusion{Schemas: []string{"vault"}}, 15, "<nil>"},
		{exclusion{Schemas: []string{"vault"}, Extensions: []string{"supabase_vault"}}, 17, "<nil>"},
		{exclusion{Extensions: []string{"supabase_vault"}}, 16, "version 17 or later"},
		{exclusion{Schemas: []string{"v*"}}, 17, `no schema "v*"`},
		{exclusion{Extensions: []string{"vault"}}, 17, `no extension "vault"`},
	} {
		if err := c.check(t.Context(), source, c.major); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%v in version %d: got %v, want %s", c.exclusion, c.major, err, c.want)
		}
	}
}
