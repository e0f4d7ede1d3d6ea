package repair

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/consensus"
)

func TestNeeded(t *testing.T) {
	// Each letter is a server, and the first is the one that leaves: V votes, N does not, and small letters are silent.
	for servers, want := range map[string]string{
		"V": "last server", "Vn": "last server", "VN": "", "VV": "", "Vv": "no majority", "VVV": "", "VVv": "no majority",
		"VVvN": "no majority", "VVVVv": "", "VVVvv": "no majority", "Nvv": "",
	} {
		var list []consensus.Server
		for i, letter := range servers {
			list = append(list, consensus.Server{ID: string(rune('0' + i)), Addr: string(letter), Voter: letter == 'V' || letter == 'v'})
		}
		got := Needed("0", list, func(s consensus.Server) bool { return s.Addr == strings.ToUpper(s.Addr) })
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", servers, got, want)
		}
	}
}
