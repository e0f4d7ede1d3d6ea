package alloc

import (
	"strings"
	"testing"
)

func TestLastLines(t *testing.T) {
	half := strings.Repeat("x", tailLineBytes/2)
	for text, want := range map[string]string{
		"1\n2\n3\n\n4\r\n5\r\t6\n\n": "2\n3\n4\n5\n6",
		"\x1b[1;31mbad\x1b[0m \xff":  "bad ?",
		strings.Repeat("x", 9000):    half + "..." + half,
		"Error: boom\n at a (s.js:1:7)\n at b (m.js:2:1)\n at m.js:3:1\n\nNode.js v24": "Error: boom\nat a (s.js:1:7)\nNode.js v24",
		" \n": "",
	} {
		if got := lastLines(text); got != want {
			t.Errorf("%.20q: %q", text, got)
		}
	}
}
