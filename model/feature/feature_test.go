package feature

import (
	"slices"
	"strings"
	"testing"
)

func TestCommon(t *testing.T) {
	srv := func(name string, understands Level, status string, member bool) Server {
		return Server{ID: name, Name: name, Understands: understands, Status: status, Member: member}
	}
	for _, tt := range []struct {
		name    string
		servers []Server
		want    Level
		why     string
	}{
		{"all new", []Server{srv("a", 3, "alive", true), srv("b", 3, "alive", true)}, 3, ""},
		{"one is newer", []Server{srv("a", 3, "alive", true), srv("b", 9, "alive", true)}, 3, ""},
		{"an old member", []Server{srv("a", 3, "alive", true), srv("b", 1, "alive", true)}, 1, "b understands level 1, not 3"},
		{"one in between", []Server{srv("a", 3, "alive", true), srv("b", 2, "alive", true)}, 2, "b understands level 2, not 3"},
		{"an old one that may come back", []Server{srv("a", 3, "alive", true), srv("b", 1, "failed", false)}, 1, "b understands level 1, not 3 (failed)"},
		{"an old one that left", []Server{srv("a", 3, "alive", true), srv("b", 1, "left", false)}, 3, ""},
		{"a member nobody sees", []Server{srv("a", 3, "alive", true), srv("b", 0, "unknown", true)},
			1, "b is not seen by gossip, so what it understands is not known"},
		{"an old one that has not joined", []Server{srv("a", 3, "alive", true), srv("b", 1, "alive", false)}, 1, "b understands level 1, not 3"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, lacking := Common(1, 3, tt.servers)
			if why := strings.Join(lacking, "; "); got != tt.want || why != tt.why {
				t.Errorf("level %d (%s), want %d (%s)", got, why, tt.want, tt.why)
			}
			if err := Check(3, 1, 3, tt.servers); (err == nil) != (tt.want == 3) {
				t.Errorf("check: %v", err)
			}
		})
	}
	for want, err := range map[string]error{"at feature level 2 already": Check(2, 2, 3, nil), "understands up to 3": Check(4, 2, 3, nil)} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	servers := []Server{{Name: "b", Holds: true, Status: "alive"}, {Name: "a", Holds: true, Status: "failed"}, {Name: "c", Holds: true, Status: "left"}}
	if held := Held(servers); !slices.Equal(held, []string{"a", "b"}) {
		t.Errorf("held by %v", held)
	}
}
