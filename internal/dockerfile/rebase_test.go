package dockerfile

import (
	"strings"
	"testing"
)

func TestRebase(t *testing.T) {
	for text, written := range map[string]string{ // a caret marks what is replaced
		"FROM ^ AS base\nFROM base\nCOPY --from=base base /":                                      "base",
		"ARG B=base\nfrom --platform=linux \\\n# ${B}\n^":                                         "${B}",
		"FROM base2\nCOPY --from=\"^\" base /\nRUN --mount=from=^,dst=/a --mount=dst=/b,from=^ x": "base",
	} {
		got, err := Rebase([]byte(strings.ReplaceAll(text, "^", written)), "", nil, map[string]string{"base": "new"})
		if want := strings.ReplaceAll(text, "^", "new"); err != nil || string(got) != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}
