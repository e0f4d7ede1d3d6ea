package textfile

import (
	"strings"
	"testing"
)

func TestDecode(t *testing.T) {
	for name, saved := range map[string]string{
		"plain": "a\né\n", "CRLF": "a\r\né\r\n", "CR": "a\ré\r", "mixed": "a\né\r\r\n", "BOM": "\ufeffa\né\n", "DOS": "a\r\né\r\n\x1a",
		"UTF-16LE":              "\xff\xfea\x00\r\x00\n\x00\xe9\x00\n\x00",
		"UTF-16BE":              "\xfe\xff\x00a\x00\n\x00\xe9\x00\n",
		"UTF-16 without a mark": "a\x00\n\x00\xe9\x00\n\x00",
		"UTF-32":                "\xff\xfe\x00\x00a\x00\x00\x00\n\x00\x00\x00\xe9\x00\x00\x00\n\x00\x00\x00",
	} {
		if got := string(Decode([]byte(saved))); got != "a\né\n" {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestExplain(t *testing.T) {
	for text, want := range map[string]string{
		"a {\n\u00a0\u00a0b = 1\n}":                     "f:2,1-1: a no-break space (U+00A0); replace it with a space (the file has 2 of them)",
		"{\n\u00a0\"a\": 1}":                            "f:2,1-1: a no-break space",
		"a = “b”\n":                                     "f:1,5-5: a typographic quote",
		"a = <<-EOF \nb\nEOF\n":                         "f:1,11-11: a space after <<-EOF; delete it",
		"a = 1\n\ufeffb = 2\n":                          "f:2,1-1: a byte order mark",
		"a = \"caf\xe9\"\n":                             "0xE9 is not UTF-8",
		"a = \"caf\xe9 au lait\"\n":                     "0xE9 is not UTF-8",
		"{\"a\": \"caf\xe9\"}":                          "0xE9 is not UTF-8",
		"a = \"\u00a0\" # “b”\nc = <<A\ncat <<B \nA\nd": "no diagnostics",
	} {
		if got := Explain("f", []byte(text), BadEncoding("f", []byte(text))).Error(); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
