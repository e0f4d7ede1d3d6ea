package outcome

import (
	"strings"
	"testing"
)

func TestEnding(t *testing.T) {
	for text, want := range map[string]string{
		"|": "", "up|up|": "up", "0|1|2|3|4|5": "1|2|3|4|5",
		"Error: old|TypeError: new|0|1|2|3|4|5": "TypeError: new|...|1|2|3|4|5",
		"Error: old|1|2|KeyError: new|4|5":      "1|2|KeyError: new|4|5",
	} {
		if got := strings.Join(ending(strings.ReplaceAll(text, "|", "\n")), "|"); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
