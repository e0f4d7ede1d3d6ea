package dumps

import (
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
		"postgres://u:secret%0APATH=x@h/d", "postgres://u@h/d?passfile=secret",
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
