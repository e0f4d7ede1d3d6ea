package dumpfile

import (
	"strings"
	"testing"
)

func TestWithoutValues(t *testing.T) {
	for said, want := range map[string]string{
		`psql:dump:8: ERROR:  relation "missing" does not exist`:                       "",
		`ERROR 1146 (42S02) at line 3: Table 'app.missing' doesn't exist`:              "",
		`ERROR 1273 (HY000) at line 9: Unknown collation: 'utf8mb4_0900_ai_ci'`:        "",
		"The loading server has ended.\nERROR 2013 (HY000) at line 5: Lost connection": "",
		`psql:dump:9: ERROR:  invalid input syntax for type integer: "table "secret"`:  `psql:dump:9: ERROR:  invalid input syntax for type integer: [...]`,
		`ERROR 1062 (23000) at line 4: Duplicate entry 'secret' for key 'PRIMARY'`:     `ERROR 1062 (23000) at line 4: Duplicate entry [...]`,
		"pg_restore: error: COPY failed for table \"t\"\nDETAIL:  Key (a)=(secret)":    `pg_restore: error: COPY failed for table "t" [...]`,
	} {
		if want == "" {
			want = said
		}
		if got := WithoutValues(said); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := WithoutValues(strings.Repeat("secret", 200)); got != "" {
		t.Errorf("the end of a long value stays: %q", got)
	}
}
