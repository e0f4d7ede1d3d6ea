package envsource

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestReadsEnvFilesAndJSON(t *testing.T) {
	want := map[string]string{"KEY": "a$b #c", "COUNT": "12345678901234567890", "EMPTY": ""}
	for _, output := range []string{
		"\ufeff# from the store\r\nexport KEY='a$b #c'\r\nCOUNT=12345678901234567890\r\nEMPTY=\r\n",
		` {"KEY": "a$b #c", "COUNT": 12345678901234567890, "EMPTY": ""}`,
	} {
		var log strings.Builder
		got, err := read(t.Context(), []string{"sh", "-c", `printf %s "$0"; echo "$0" >&2`, output}, &log)
		if err != nil || !maps.Equal(got, want) || log.Len() > 0 {
			t.Errorf("%q: got %q (%v), and the log %q", output, got, err, &log)
		}
	}
}

func TestFailuresSayWhyAndShowNoValue(t *testing.T) {
	t.Setenv("EARLIER", "planted-before")
	for script, want := range map[string]string{
		`true`:                                                    "none of the lines NAME=value",
		`echo '# nothing'`:                                        "none of the lines NAME=value",
		`echo A=1; echo 'planted value'`:                          "line 2",
		`echo '{}'`:                                               "printed no variable",
		`echo A=1; echo 'B="planted'`:                             "a quote before it is not closed",
		`echo 'A=x$planted'`:                                      "line 1",
		`echo '{"A": planted}'`:                                   "not one JSON object",
		`echo '{"data": {"A": "planted"}}'`:                       `member "data"`,
		`yes A=planted | head -c 100000000`:                       "more than 256 KiB",
		`set -x; KEY=planted-new; exit 3`:                         "exit status 3",
		`echo "denied: $EARLIER" >&2; false`:                      "denied: (hidden)",
		`echo A=planted-new; echo no planted-new here >&2; false`: "no (hidden) here",
	} {
		var log strings.Builder
		values, err := read(t.Context(), []string{"sh", "-c", script}, &log)
		if said := fmt.Sprint(&log, err); values != nil || !strings.Contains(said, want) || strings.Contains(said, "planted") {
			t.Errorf("%s: got %q and %q, want %q", script, values, said, want)
		}
	}
}
