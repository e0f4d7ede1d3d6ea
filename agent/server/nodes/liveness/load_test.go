package liveness

import (
	"fmt"
	"testing"
	"time"
)

func TestSeats(t *testing.T) {
	for _, c := range []struct {
		sessions [3]int
		behind   bool // the third is
		of       int
		want     int
		to       string
	}{
		{[3]int{5000, 5000, 0}, false, 0, 1667, "c"},
		{[3]int{5000, 5000, 0}, true, 0, 0, ""},
		{[3]int{5000, 5000, 0}, false, 2, 0, ""},
		{[3]int{4000, 3000, 3000}, false, 0, 0, ""}, // an eighth is chance
		{[3]int{4000, 3000, 3000}, false, 1, 0, ""},
		{[3]int{20, 20, 0}, false, 0, 0, ""},
		{[3]int{60, 50, 10}, false, 0, 20, "c"},
		{[3]int{0, 0, 0}, false, 0, 0, ""},
	} {
		s, now := make(serverLoads), time.Unix(1000, 0)
		for i, n := range c.sessions {
			addr := string(rune('a' + i))
			if i == 2 && c.behind {
				addr = ""
			}
			s.note(now, fmt.Sprint(i), addr, n)
		}
		if n, to := s.surplus(fmt.Sprint(c.of)); n != c.want || to != c.to {
			t.Errorf("%v, behind %v: server %d has %d too many, beside %q, want %d and %q", c.sessions, c.behind, c.of, n, to, c.want, c.to)
		}
	}
}

// TestSeatsOfTheGone: a server that says nothing any more is none to go to.
func TestSeatsOfTheGone(t *testing.T) {
	s, now := make(serverLoads), time.Unix(1000, 0)
	s.note(now, "gone", "a", 0)
	s.note(now, "b", "b", 1000)
	if n, _ := s.surplus("b"); n != 500 {
		t.Errorf("%d too many beside an empty server, want 500", n)
	}
	s.note(now.Add(2*loadTTL), "b", "b", 1000)
	if n, to := s.surplus("b"); n != 0 {
		t.Errorf("%d should go to %q, which is gone", n, to)
	}
}
