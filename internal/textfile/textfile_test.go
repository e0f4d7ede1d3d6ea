package textfile

import (
	"strings"
	"testing"
)

func TestDecode(t *testing.T) {
	for name, saved := range map[string]string{
		"plain": "a\né\ufffd\n", "CRLF": "a\r\né\ufffd\r\n", "mixed": "a\né\ufffd\r\n", "BOM": "\ufeffa\né\ufffd\n",
	} {
		if got, err := Decode("f", []byte(saved)); err != nil || string(got) != "a\né\ufffd\n" {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	for saved, want := range map[string]string{
		"\xff\xfea\x00\r\x00\n\x00\xe9\x00\n\x00": "a\né\n", "\xfe\xff\x00a\x00\n\x00\xe9\x00\n": "a\né\n", "": "", "a << b": "a << b",
	} {
		if got, err := Decode("f", []byte(saved)); err != nil || string(got) != want {
			t.Errorf("%q: %q, %v, want %q", saved, got, err, want)
		}
	}
}

func TestDecodeRefuses(t *testing.T) {
	for _, c := range []struct{ saved, want string }{
		{"\xff\xfe\x00\x00a\x00\x00\x00", "f:1: the file is UTF-32: save the file as UTF-8"},
		{"\x00\x00\xfe\xff\x00\x00\x00a", "f:1: the file is UTF-32"},
		{"a\x00\n\x00\xe9\x00", "UTF-16 without a byte order mark"},
		{"\x7fELF\x02\x01\x01\x00", "the file is binary"},
		{"é\r\ncaf\xe9\n", "f:2: the line is not UTF-8"},
		{"\ufeffa\ncaf\xe9", "f:2: the line is not UTF-8"},
		{"\xff\xfea\x00\n\x00\x00\xd8b\x00", "f:2: the line is not valid UTF-16"},
		{"\xff\xfea\x00b", "f:1: the line is not valid UTF-16"},
		{"# a\rb = 1\r", "carriage return"},
	} {
		if _, err := Decode("f", []byte(c.saved)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v, want %s", c.saved, err, c.want)
		}
	}
	if got := string(Unchecked([]byte("\ufeffcaf\xe9\r\n"))); got != "caf\xe9\n" {
		t.Errorf("Latin-1 became %q", got)
	}
}

func TestExplain(t *testing.T) {
	for text, want := range map[string]string{
		"a {\n\u00a0\u00a0b = 1\n}":                     "f:2,1-1: a no-break space (U+00A0); replace it with a space (the file has 2 of them)",
		"{\n\u00a0\"a\": 1}":                            "f:2,1-1: a no-break space",
		"a = “b”\n":                                     "f:1,5-5: a typographic quote",
		"a = <<-EOF \nb\nEOF\n":                         "f:1,11-11: a space after <<-EOF; delete it",
		"a = 1\n\ufeffb = 2\n":                          "f:2,1-1: a byte order mark",
		"a = \"\u00a0\" # “b”\nc = <<A\ncat <<B \nA\nd": "no diagnostics",
	} {
		if got := Explain("f", []byte(text), nil).Error(); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
