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
	patterns := []string{`[ab]*a[ab]{12}$`} // it needs more than maxStates
	for range 3000 {
		patterns = append(patterns, draw(syntax, 6))
	}
	for n, pattern := range patterns {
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
			if n == 0 {
				line = draw([]string{"a", "b"}, 2000)
			}
			if got := len(m.candidates([]byte(line+"\n"))) > 0 && m.matches([]byte(line)); got != want.MatchString(line) {
				t.Fatalf("%q on %q = %t, want %t", pattern, line, got, !got)
			}
		}
	}
}

func TestPatternTakesBoundedMemory(t *testing.T) {
	const many = `(?:.?){900}Z`
	q := logsearch.Query{Name: "web", Grep: strings.Repeat(many, 60)}
	if err := q.Validate(); !strings.Contains(fmt.Sprint(err), "too large") {
		t.Errorf("a pattern of 100,000 instructions: got %v, want a refusal", err)
	}
	q.Grep = many + `|a.{9}Y`
	if err := q.Validate(); err != nil {
		t.Fatal(err)
	}
	m, _ := newMatcher(q.Grep)
	for n := range 128 {
		m.matches([]byte(strings.NewReplacer("0", "a", "1", "b").Replace(fmt.Sprintf("%07b", n))))
	}
	threads := 0
	for _, s := range m.quick.states {
		threads += len(s.threads)
	}
	if threads > maxThreads || !m.matches([]byte("abababababY")) {
		t.Errorf("the automaton has %d threads, or no longer matches", threads)
	}
}
