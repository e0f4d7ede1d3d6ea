package pastlogs

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model/logsearch"
)

func TestMatcherAgreesWithRegexp(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	draw := func(parts []string, most int) string {
		var b strings.Builder
		for range dice.IntN(most + 1) {
			b.WriteString(parts[dice.IntN(len(parts))])
		}
		return b.String()
	}
	syntax := strings.Fields(`a b K 1 é . [ab] [^a] \d \w \s \b \B ^ $ (?m:^) * + ? {2} {1,3} | (a|b1) (?i) (a*)`)
	for range 3000 {
		pattern := draw(syntax, 6)
		want, err := regexp.Compile(pattern)
		if err != nil {
			continue
		}
		m, err := newMatcher(pattern)
		if err != nil {
			t.Fatalf("%q: %v", pattern, err)
		}
		for range 30 {
			line := draw([]string{"a", "a", "b", "b", "k", "1", " ", "\r", "é", "\xff"}, 6)
			if got := len(m.candidates([]byte(line+"\n"))) > 0 && m.matches([]byte(line)); got != want.MatchString(line) {
				t.Fatalf("%q on %q = %t, want %t", pattern, line, got, !got)
			}
		}
	}
}

func TestCostlyPatternsAreRefused(t *testing.T) {
	const many = `(?:.?){900}Z`
	q := logsearch.Query{Name: "web", Grep: strings.Repeat(many, 60)}
	if err := q.Validate(); !strings.Contains(fmt.Sprint(err), "too large") {
		t.Errorf("a pattern of 100,000 instructions: got %v, want a refusal", err)
	}
	if err := (&matcher{slowTime: slowGrace, slowBytes: minRate}).checkSpeed(); !strings.Contains(fmt.Sprint(err), "too slow") {
		t.Errorf("a slow pattern: got %v, want a refusal", err)
	}
	if err := (&matcher{slowTime: slowGrace, slowBytes: 10 * minRate}).checkSpeed(); err != nil {
		t.Errorf("a usual pattern on much text: %v", err)
	}
}
