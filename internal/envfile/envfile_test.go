package envfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestStrict(t *testing.T) {
	for text, want := range map[string]string{
		"\ufeffA=1\r\nexport B = \"x y\" # why\r\n": "map[A:1 B:x y]",
		"A=1\nB=${A}2\nC='$planted'\nD=${E:-x}":     "map[A:1 B:12 C:$planted D:x]",
		"KEY=\"first\nsecond\nthird\"\nA=":          "map[A: KEY:first\nsecond\nthird]",
		"# $A comes first\nA=1\nB=$A":               "map[A:1 B:1]",
	} {
		if got, err := Parse([]byte(text), Strict, nil); err != nil || fmt.Sprint(got.Values) != want {
			t.Errorf("%q: got %v, %v, want %s", text, got, err, want)
		}
	}
}

func TestLinesThatCannotBeRead(t *testing.T) {
	for text, want := range map[string]string{
		"A=1\nplanted\nB=2":         "line 2: the line is not",
		"A=1\n\n# x\nplanted words": "line 4: the line is not",
		"A=1\nplanted words=1":      "line 2: the line is not",
		"A=1\n=planted":             "line 2: the line is not",
		"A=1\nB=\"planted":          "line 2: the line is not",
		"A=1\nB=pa$planted":         "line 2: it has a $NAME",
		"B=${A}\nA=planted":         "line 1: it has a $NAME",
		"A=planted\xe9":             "line 1: the line is not UTF-8",
		"# planted":                 "has none",
		strings.Repeat("${", 9999):  "has more",
	} {
		if _, err := Parse([]byte(text), Strict, nil); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "planted") {
			t.Errorf("%.40q: got %v, want %q and nothing of the file", text, err, want)
		}
	}
}

func TestDialects(t *testing.T) {
	const text = "A='x$y'\nB=pa$s\nHOME\n"
	for dialect, want := range map[Dialect]string{Compose: "map[A:x$y B:pa HOME:/root] [2]", Literal: "map[A:'x$y' B:pa$s HOME:/root] []"} {
		got, err := Parse([]byte(text), dialect, map[string]string{"HOME": "/root"})
		if err != nil || fmt.Sprint(got.Values, got.Unset) != want {
			t.Errorf("dialect %d: got %v, %v, want %s", dialect, got, err, want)
		}
	}
}

func TestFilesHaveOneLimit(t *testing.T) {
	write := func(text string) string {
		name := filepath.Join(t.TempDir(), "env")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	full := write("A=" + strings.Repeat("x", MaxBytes-2))
	for _, dialect := range []Dialect{Strict, Compose, Literal} {
		if got, err := ReadFiles([]string{full}, dialect, nil); err != nil || len(got.Values["A"]) != MaxBytes-2 {
			t.Errorf("dialect %d: a file at the limit is not read whole: %v", dialect, err)
		}
		if _, err := ReadFiles([]string{full, write("B=1")}, dialect, nil); !strings.Contains(fmt.Sprint(err), "more than 256 KiB") {
			t.Errorf("dialect %d: got %v, want the limit", dialect, err)
		}
	}
	got, err := ReadFiles([]string{write("# nothing"), write("A=1"), write("B=${A}2")}, Strict, nil)
	if err != nil || fmt.Sprint(got.Values) != "map[A:1 B:12]" {
		t.Errorf("got %v, %v, want the values of all files", got, err)
	}
}
