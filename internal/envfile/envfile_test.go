package envfile

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseAlone(t *testing.T) {
	for text, want := range map[string]string{
		"\ufeffA=1\r\nexport B = \"x y\" # why\r\n": "map[A:1 B:x y]",
		"A=1\nB=${A}2\nC='$planted'\nD=${E:-x}":     "map[A:1 B:12 C:$planted D:x]",
		"KEY=\"first\nsecond\nthird\"\nA=":          "map[A: KEY:first\nsecond\nthird]",
		"# $A comes first\nA=1\nB=$A":               "map[A:1 B:1]",
	} {
		if got, err := ParseAlone([]byte(text)); err != nil || fmt.Sprint(got) != want {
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
		if _, err := ParseAlone([]byte(text)); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "planted") {
			t.Errorf("%.40q: got %v, want %q and nothing of the file", text, err, want)
		}
	}
}
