package base

import "testing"

func TestFilter(t *testing.T) {
	for text, want := range map[string]string{
		"\x1b[31mred\n":       "\x1b[31mred\x1b[0m\n",
		"\x1b]0;title\a":      `\x1b]0;title\x07`,
		"a\r==> done":         "a\n==\\> done",
		"\u202egnp.exe\x9b2J": `\u202egnp.exe\x9b2J`,
	} {
		var f Filter
		var got []byte
		for i := range len(text) { // a sequence may be cut anywhere
			got = append(got, f.Apply([]byte{text[i]}, i == len(text)-1)...)
		}
		if string(got) != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}
